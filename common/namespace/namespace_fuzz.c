/*
 * Any sequence of requests, each behind its length in one byte: all get a reply, and two replicas give the same.
 * The second replica gets the parts of a batch one by one. An empty request also advances the clock, so that timeouts expire.
 * The codec must treat each request as protobuf-c does.
 *
 * Decoders: common/namespace/namespace.c common/namespace/codec.c common/namespace/sharing/commit.c common/namespace/batch.c
 */
#include <errno.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/namespace/batch.h"
#include "common/namespace/codec.h"
#include "common/namespace/namespace.h"
#include "common/namespace/txn.h"
#include "common/namespace/unused.h"

#define PAUSE_NS INT64_C(10000000000)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void apply_singly(struct kv *kv, uint32_t format, int64_t now_ns, struct slice request,
			 struct namespace_reply *ret)
{
	struct slice rest = request, part;

	*ret = (struct namespace_reply){0};
	while (ns_format_has(format, NS_BATCHES) && batch_next(&rest, &part)) {
		struct namespace_reply reply;
		/* Batches do not nest: an inner one is refused like any request that starts with a zero. */
		CHECK(namespace_apply(kv, format, 1, now_ns, batch_is(part) ? (struct slice){"", 1} : part,
				      &reply) == 0);
		CHECK(batch_add(ret, (struct slice){reply.bytes, reply.len}) == 0);
		(void)mem_free(reply.bytes);
	}
	if (!ret->bytes)
		CHECK(namespace_apply(kv, format, 1, now_ns, request, ret) == 0);
}

static void *arena_alloc(void *txn, size_t size)
{
	return txn_alloc(txn, size);
}

static void arena_free(UNUSED void *txn, UNUSED void *p)
{
}

static void check_decoding(struct slice request)
{
	struct txn memory = {0};
	ProtobufCAllocator arena = {arena_alloc, arena_free, &memory};
	const NsRequest *ours = codec_decode(NS_TYPE(request), &arena, request);
	const NsRequest *theirs = larder__ns__request__unpack(&arena, request.len, request.p);

	CHECK(!ours == !theirs);
	if (ours) {
		struct codec_buffer encoded = {0};
		uint8_t *packed = txn_alloc(&memory, larder__ns__request__get_packed_size(theirs) + 1);
		size_t len = larder__ns__request__pack(theirs, packed);

		CHECK(codec_encode(&encoded, &ours->base) == 0);
		CHECK(encoded.len == len && memcmp(encoded.bytes, packed, len) == 0);
		(void)mem_free(encoded.bytes);
	}
	CHECK(!namespace_asks_last_restore(request) || (ours && ours->op == NS_OP(LAST_RESTORE)));
	CHECK(!namespace_is_about_accounts(request) ||
	      (ours && (ours->op == NS_OP(SET_ACCOUNTS) || ours->n_accounts)));
	txn_done(&memory);
}

static void run(uint32_t format, const uint8_t *data, size_t size)
{
	CLEANUP(kv_free) struct kv *a = NULL;
	CLEANUP(kv_free) struct kv *b = NULL;
	int64_t now_ns = 0;

	CHECK(kv_new(&a) == 0 && kv_new(&b) == 0);
	for (size_t at = 0; at < size && data[at] < size - at; at += 1u + data[at]) {
		const struct slice request = {data + at + 1, data[at]};
		struct namespace_reply replies[3];
		now_ns += request.len ? 0 : PAUSE_NS;
		if (format == NAMESPACE_FORMAT)
			check_decoding(request);
		CHECK(namespace_apply(a, format, 1, now_ns, request, &replies[0]) == 0);
		apply_singly(b, format, now_ns, request, &replies[1]);
		CHECK(replies[0].len == replies[1].len &&
		      memcmp(replies[0].bytes, replies[1].bytes, replies[0].len) == 0);
		CHECK(namespace_query(kv_now(a), format, 1, now_ns, request, &replies[2]) == 0);
		for (size_t i = 0; i < LENGTH(replies); i++)
			(void)mem_free(replies[i].bytes);
	}
	struct namespace_usage usage;
	namespace_usage(kv_now(a), 1, &usage);
	CHECK(namespace_is_unused(kv_now(a), 1) == 0 || (!usage.files && !usage.pending_changes));
	CHECK(namespace_has_holder(kv_now(a), 1, "n1") >= 0);
	CHECK(namespace_upgrade(a, 1, 1, NAMESPACE_FORMAT) != -ENOMEM &&
	      namespace_restore(a, 1, now_ns) != -ENOMEM);
	CHECK(namespace_keep_last_restore(a, 1, 0) == 0);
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
