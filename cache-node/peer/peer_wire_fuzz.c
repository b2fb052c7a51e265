/*
 * Any bytes as a request of the peer cache: one that is accepted lies within its file, and encodes to the same bytes.
 *
 * Decoders: cache-node/peer/wire.c
 */
#include <string.h>

#include "cache-node/peer/wire.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	uint8_t again[PEER_REQUEST_MAX];
	struct peer_request q;

	if (peer_request_decode(data, size, &q) != 0)
		return 0;
	CHECK(q.offset + q.length <= q.size && q.length <= CACHE_STRIPE_BYTES);
	size -= q.kind == PEER_LOG_APPEND ? q.query_len : 0;
	CHECK(peer_request_encode(&q, again) == size && memcmp(again, data, size) == 0);
	return 0;
}
