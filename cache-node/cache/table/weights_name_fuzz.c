/*
 * Any bytes as a path: the number of a shard lies within it, and another number names the same model.
 *
 * Decoders: cache-node/cache/table/weights_name.c
 */
#include <string.h>

#include "cache-node/cache/table/weights_name.h"
#include "common/base/mem.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(free_str) char *path = mem_strndup((const char *)data, size);
	struct weights_name name;

	CHECK(!weights_name_sniff(data, size, &name) || name.shards == 1);
	if (!path || !weights_name_parse(path, &name))
		return 0;
	CHECK(name.shards && name.shards <= WEIGHTS_SHARDS_MAX && name.number_at <= name.number_end &&
	      name.number_end < strlen(path));
	CLEANUP(free_str)
	char *other = mem_printf("%.*s%s%s", (int)name.number_at, path, name.number_end ? "7" : "",
				 path + name.number_end);
	CHECK(!other || weights_name_same_model(path, other));
	return 0;
}
