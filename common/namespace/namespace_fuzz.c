/*
 * Any sequence of requests, each behind its length in one byte: all get a reply, and two replicas give the same.
 *
 * Decoders: common/namespace/namespace.c common/namespace/content.c common/namespace/batch.c
 */
#include <errno.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/namespace/namespace.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void run(uint32_t format, const uint8_t *data, size_t size)
{
	CLEANUP(kv_free) struct kv *a = NULL;
	CLEANUP(kv_free) struct kv *b = NULL;

	CHECK(kv_new(&a) == 0 && kv_new(&b) == 0);
	for (size_t at = 0; at < size && data[at] < size - at; at += 1u + data[at]) {
		const struct slice request = {data + at + 1, data[at]};
		struct namespace_reply replies[3];
		CHECK(namespace_apply(a, format, 1, 0, request, &replies[0]) == 0 &&
		      namespace_apply(b, format, 1, 0, request, &replies[1]) == 0);
		CHECK(replies[0].len == replies[1].len &&
		      memcmp(replies[0].bytes, replies[1].bytes, replies[0].len) == 0);
		CHECK(namespace_query(kv_now(a), format, 1, 0, request, &replies[2]) == 0);
		for (size_t i = 0; i < LENGTH(replies); i++)
			(void)mem_free(replies[i].bytes);
	}
	struct namespace_usage usage;
	CHECK(namespace_upgrade(a, 1) != -ENOMEM && namespace_restore(a, 1, 0) != -ENOMEM);
	CHECK(namespace_drop(a, 1, UINT32_MAX) == 0);
	namespace_usage(kv_now(a), 1, &usage);
	CHECK(!usage.files && !usage.pending_changes);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	for (uint32_t format = 1; format <= NAMESPACE_FORMAT; format++)
		run(format, data, size);
	return 0;
}
