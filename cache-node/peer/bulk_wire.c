/*
 * The codec of the frames that move data: pieces, RDMA offers, and the addresses in a greeting.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/peer/bulk_wire.h"
#include "common/base/bytes.h"

size_t peer_piece_encode(const struct peer_piece *p, enum peer_frame type, uint8_t out[PEER_WRITTEN_BYTES])
{
	put_le32(out, p->len);
	put_le32(out + 4, p->checksum);
	put_le32(out + 8, p->slot);
	put_le32(out + 12, p->offset);
	return type == PEER_WRITTEN ? PEER_WRITTEN_BYTES : PEER_PIECE_BYTES;
}

int peer_piece_decode(const uint8_t *bytes, size_t len, enum peer_frame type, struct peer_piece *ret)
{
	if (len != (type == PEER_WRITTEN ? PEER_WRITTEN_BYTES : PEER_PIECE_BYTES))
		return -EBADMSG;
	*ret = (struct peer_piece){.len = get_le32(bytes), .checksum = get_le32(bytes + 4)};
	if (type == PEER_WRITTEN) {
		ret->slot = get_le32(bytes + 8);
		ret->offset = get_le32(bytes + 12);
	}
	return ret->len && ret->len <= PEER_CHUNK_BYTES && ret->slot < PEER_SLOTS_MAX &&
			       ret->offset <= PEER_BUFFER_BYTES - ret->len
		       ? 0
		       : -EBADMSG;
}

static uint8_t *put_field(uint8_t *at, const void *bytes, size_t len)
{
	*at = (uint8_t)len;
	return mempcpy(at + 1, bytes, len);
}

/* Copies a field of 1 to @max bytes that starts with its length. Returns that; 0 if there is no such field. */
static uint8_t take_field(const uint8_t **at, const uint8_t *end, void *out, size_t max)
{
	uint8_t len = *at < end ? **at : 0;

	if (!len || len > max || len >= end - *at)
		return 0;
	memcpy(out, *at + 1, len);
	*at += 1 + len;
	return len;
}

/* Like take_field(), for printable ASCII. @out has @max + 1 bytes. */
static bool take_text(const uint8_t **at, const uint8_t *end, char *out, size_t max)
{
	uint8_t len = take_field(at, end, out, max);

	out[len] = 0;
	for (uint8_t i = 0; i < len; i++)
		if (out[i] <= ' ' || out[i] > '~')
			return false;
	return len > 0;
}

size_t peer_offer_encode(const struct peer_offer *o, uint8_t out[PEER_OFFER_MAX])
{
	uint8_t *at = put_field(out, o->address.provider, strlen(o->address.provider));

	at = put_field(at, o->address.bytes, o->address.len);
	*at++ = o->count;
	for (size_t i = 0; i < o->count; i++, at += PEER_SLOT_BYTES) {
		put_le64(at, o->slots[i].address);
		put_le64(at + 8, o->slots[i].key);
	}
	return (size_t)(at - out);
}

int peer_offer_decode(const uint8_t *bytes, size_t len, struct peer_offer *ret, size_t *ret_len)
{
	const uint8_t *at = bytes, *end = bytes + len;

	*ret = (struct peer_offer){0};
	if (!take_text(&at, end, ret->address.provider, FABRIC_PROVIDER_MAX))
		return -EBADMSG;
	ret->address.len = take_field(&at, end, ret->address.bytes, FABRIC_ADDRESS_MAX);
	if (!ret->address.len || at == end)
		return -EBADMSG;
	ret->count = *at++;
	if (!ret->count || ret->count > PEER_SLOTS_MAX || (size_t)(end - at) / PEER_SLOT_BYTES < ret->count)
		return -EBADMSG;
	for (size_t i = 0; i < ret->count; i++, at += PEER_SLOT_BYTES)
		ret->slots[i] = (struct fabric_target){get_le64(at), get_le64(at + 8)};
	*ret_len = (size_t)(at - bytes);
	return 0;
}

size_t peer_addresses_encode(const struct peer_addresses *a, uint8_t out[PEER_ADDRESSES_BYTES_MAX])
{
	uint8_t *at = out + 1;

	out[0] = a->count;
	for (size_t i = 0; i < a->count; i++)
		at = put_field(at, a->items[i], strlen(a->items[i]));
	return (size_t)(at - out);
}

int peer_addresses_decode(const uint8_t *bytes, size_t len, struct peer_addresses *ret)
{
	if (!len || bytes[0] > PEER_ADDRESSES_MAX)
		return -EBADMSG;
	const uint8_t *at = bytes + 1;
	ret->count = bytes[0];
	for (size_t i = 0; i < ret->count; i++)
		if (!take_text(&at, bytes + len, ret->items[i], PEER_ADDRESS_MAX))
			return -EBADMSG;
	return 0;
}
