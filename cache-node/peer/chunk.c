#include "cache-node/peer/chunk.h"

#include "common/base/mem.h"

struct peer_chunk *peer_chunk_new(struct peer_buffers *pool, atomic_size_t *account, uint64_t offset,
				  uint32_t len, uint32_t piece_bytes)
{
	bool is_small = len < PEER_BUFFER_LEAST;
	struct peer_chunk *c = mem_alloc(sizeof *c + (is_small ? len : 0));

	CHECK(offset % PEER_BUFFER_BYTES + len <= PEER_BUFFER_BYTES && piece_bytes >= PEER_BLOB_PIECE_BYTES);
	if (!c)
		return NULL;
	*c = (struct peer_chunk){.len = len,
				 .piece_bytes = piece_bytes,
				 .skew = (uint32_t)(offset % piece_bytes),
				 .buffer = is_small ? NULL : peer_buffers_take(pool),
				 .pool = pool,
				 .account = account,
				 .capacity = (uint32_t)peer_chunk_cost(len),
				 .slot = -1};
	if (!is_small && !c->buffer)
		return mem_free(c);
	c->bytes = is_small ? c->own_bytes : c->buffer->bytes;
	(void)atomic_fetch_add(account, c->capacity);
	return c;
}

void peer_chunk_discharge(struct peer_chunk *c)
{
	if (c->account)
		(void)atomic_fetch_sub(c->account, c->capacity);
	c->account = NULL;
}

struct peer_chunk *peer_chunk_free(struct peer_chunk *c)
{
	if (!c)
		return NULL;
	CHECK(!c->writing);
	peer_chunk_discharge(c);
	if (c->buffer)
		peer_buffers_give(c->pool, c->buffer);
	return mem_free(c);
}

static uint32_t piece_length(const struct peer_chunk *c, uint32_t at)
{
	return MIN(c->len - at, c->piece_bytes - (c->skew + at) % c->piece_bytes);
}

struct peer_piece peer_chunk_piece(const struct peer_chunk *c, uint32_t at)
{
	return (struct peer_piece){.len = piece_length(c, at),
				   .checksum = c->checksums[(c->skew + at) / c->piece_bytes],
				   .slot = (uint32_t)c->slot,
				   .offset = at};
}

void peer_chunk_sum(struct peer_chunk *c)
{
	for (uint32_t at = 0, i = 0; at < c->len; at += piece_length(c, at))
		c->checksums[i++] = crc32c(0, c->bytes + at, piece_length(c, at));
}
