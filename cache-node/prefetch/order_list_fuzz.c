/*
 * Any bytes as a job's read order: an accepted line has a relative path within the input, and a range that does not overflow.
 *
 * Decoders: cache-node/prefetch/order_list.c
 */
#include <string.h>

#include "cache-node/prefetch/order_list.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const char *at = (const char *)data, *end = at + size;
	struct order_list_item item;

	while (order_list_next(&at, end, &item) > 0) {
		CHECK(item.path_len && item.path + item.path_len <= at && at <= end);
		CHECK(item.path[0] != '/' && !memmem(item.path, item.path_len, "/../", 4) &&
		      !memchr(item.path, 0, item.path_len));
		CHECK(item.offset + item.length >= item.offset);
	}
	return 0;
}
