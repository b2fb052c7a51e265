/*
 * Any bytes as a piece, an RDMA offer and a list of addresses: what is accepted is within its bounds, and encodes to the same
 * bytes.
 *
 * Decoders: cache-node/peer/bulk_wire.c
 */
#include <string.h>

#include "cache-node/peer/bulk_wire.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	enum peer_frame type = size == PEER_PIECE_BYTES ? PEER_PIECE : PEER_WRITTEN;
	uint8_t again[PEER_OFFER_MAX + PEER_ADDRESSES_BYTES_MAX];
	struct peer_addresses addresses;
	struct peer_offer offer;
	struct peer_piece piece;
	size_t len = 0;

	if (peer_piece_decode(data, size, type, &piece) == 0) {
		CHECK((uint64_t)piece.offset + piece.len <= PEER_BUFFER_BYTES);
		CHECK(peer_piece_encode(&piece, type, again) == size && memcmp(again, data, size) == 0);
	}
	if (peer_offer_decode(data, size, &offer, &len) == 0)
		CHECK(len <= size && peer_offer_encode(&offer, again) == len &&
		      memcmp(again, data, len) == 0);
	if (peer_addresses_decode(data, size, &addresses) == 0) {
		len = peer_addresses_encode(&addresses, again);
		CHECK(len <= size && memcmp(again, data, len) == 0);
	}
	return 0;
}
