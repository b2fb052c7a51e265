/*
 * chunk - the data of one step of a reply, with the CRC32C of each of its pieces. Pieces end at multiples of their size in the
 * file, so that the checksums which the owner has stored are the ones that the reader stores.
 *
 * Threads: made on any thread, freed on the loop of its pool.
 */
#ifndef CACHE_NODE_PEER_CHUNK_H
#define CACHE_NODE_PEER_CHUNK_H

#include <stdatomic.h>

#include "cache-node/peer/bulk_wire.h"

#define PEER_PIECES_MAX (PEER_BUFFER_BYTES / PEER_BLOB_PIECE_BYTES)

struct peer_chunk {
	uint8_t *bytes;
	uint32_t len;
	uint32_t piece_bytes;
	uint32_t skew; /* offset of its first byte within a piece */
	uint32_t checksums[PEER_PIECES_MAX];
	struct peer_buffer *buffer; /* has the bytes; NULL: the chunk is small, and has them itself */
	struct peer_buffers *pool;
	atomic_size_t *account; /* is charged with peer_chunk_cost(); NULL: no longer */
	uint32_t capacity;

	/* For the transport that has taken it. */
	struct list link;
	void *owner;
	uint64_t call;
	int slot; /* number of the reader's buffer that it is written to by RDMA; -1: none */
	bool writing;
	struct fabric_write write;

	uint8_t own_bytes[];
};

/* The memory that a chunk of @len bytes takes. */
static inline size_t peer_chunk_cost(uint64_t len)
{
	return len < PEER_BUFFER_LEAST ? len : PEER_BUFFER_BYTES;
}

/* A chunk for the @len bytes at @offset of a file, which cross no multiple of PEER_BUFFER_BYTES. NULL if memory is exhausted. */
MUST_CHECK struct peer_chunk *peer_chunk_new(struct peer_buffers *pool, atomic_size_t *account,
					     uint64_t offset, uint32_t len, uint32_t piece_bytes);

/* Accepts NULL; returns NULL. */
struct peer_chunk *peer_chunk_free(struct peer_chunk *c);

/* Stops charging a chunk that may never be freed. */
void peer_chunk_discharge(struct peer_chunk *c);

/* The piece that starts at byte @at of the chunk. */
struct peer_piece peer_chunk_piece(const struct peer_chunk *c, uint32_t at);

/* Computes the checksums. */
void peer_chunk_sum(struct peer_chunk *c);

#endif
