/*
 * bulk_wire - the bodies of the peer frames that move data, after the call number. Pure. The format is docs/formats/peer.md.
 */
#ifndef CACHE_NODE_PEER_BULK_WIRE_H
#define CACHE_NODE_PEER_BULK_WIRE_H

#include "cache-node/peer/buffers.h"
#include "cache-node/peer/wire.h"

#define PEER_PIECE_BYTES   8u
#define PEER_WRITTEN_BYTES 16u
#define PEER_SLOTS_MAX     16u /* buffers of one offer, which cover a stripe */
#define PEER_SLOT_BYTES    16u
#define PEER_OFFER_MAX     (3u + FABRIC_PROVIDER_MAX + FABRIC_ADDRESS_MAX + PEER_SLOTS_MAX * PEER_SLOT_BYTES)
#define PEER_ADDRESSES_MAX 16u
#define PEER_ADDRESS_MAX   55u /* bytes of "[IPv6 address]:PORT" */
#define PEER_ADDRESSES_BYTES_MAX (1u + PEER_ADDRESSES_MAX * (1u + PEER_ADDRESS_MAX))

/* The next bytes of an answer. */
struct peer_piece {
	uint32_t len, checksum;
	uint32_t slot, offset; /* of PEER_WRITTEN: the offered buffer that has them, and where */
};

/* Buffers of PEER_BUFFER_BYTES into which the server may write the answer to one request. */
struct peer_offer {
	struct fabric_address address;
	uint8_t count;
	struct fabric_target slots[PEER_SLOTS_MAX];
};

/* Where a server listens besides the address that the masters know. */
struct peer_addresses {
	uint8_t count;
	char items[PEER_ADDRESSES_MAX][PEER_ADDRESS_MAX + 1];
};

/* @type is PEER_PIECE or PEER_WRITTEN. Returns the length. */
size_t peer_piece_encode(const struct peer_piece *p, enum peer_frame type, uint8_t out[PEER_WRITTEN_BYTES]);

/* 0, and the piece lies within a buffer; -EBADMSG. */
MUST_CHECK int peer_piece_decode(const uint8_t *bytes, size_t len, enum peer_frame type,
				 struct peer_piece *ret);

/* Returns the length. */
size_t peer_offer_encode(const struct peer_offer *o, uint8_t out[PEER_OFFER_MAX]);

/* Decodes the offer at the start of @bytes, which takes *ret_len of them. 0 or -EBADMSG. */
MUST_CHECK int peer_offer_decode(const uint8_t *bytes, size_t len, struct peer_offer *ret, size_t *ret_len);

/* Returns the length. */
size_t peer_addresses_encode(const struct peer_addresses *a, uint8_t out[PEER_ADDRESSES_BYTES_MAX]);

/* Ignores what follows the list. 0 or -EBADMSG. */
MUST_CHECK int peer_addresses_decode(const uint8_t *bytes, size_t len, struct peer_addresses *ret);

#endif
