/*
 * landing - the buffers that a reader offers for the RDMA writes of one call.
 *
 * A remote write cannot be cancelled, so the cache's own buffers are never offered, and a landing outlives its call. A buffer is
 * reused only after the server has said that it no longer writes to it. Where that word does not come, the buffer is retired.
 *
 * Threads: all calls on the loop of the struct peer_rdma.
 */
#ifndef CACHE_NODE_PEER_LANDING_H
#define CACHE_NODE_PEER_LANDING_H

#include "cache-node/peer/bulk_wire.h"

/* One loop's RDMA endpoint. */
struct peer_rdma {
	struct fabric *fabric;               /* NULL: it is not open */
	struct err error;                    /* why not */
	struct peer_buffers landing_buffers; /* its `idle_max` also limits `offered` */
	size_t offered;                      /* buffers that landings hold */
};

struct peer_landing {
	struct list link; /* the owner's */
	uint64_t call;
	struct peer_rdma *rdma;
	uint8_t count;
	uint8_t released; /* so many of the first buffers are back in the pool */
	struct peer_buffer *buffers[PEER_SLOTS_MAX];
};

/* Takes a buffer for each MiB of the file that the range touches, or as many as the limit allows. 0 and hands *ret to the caller;
 * -ENOBUFS if it allows none; another -errno with a message. */
MUST_CHECK int peer_landing_new(struct peer_rdma *rdma, uint64_t offset, uint32_t length,
				struct peer_landing **ret, struct err *err);

/* What the server needs to know of it. */
void peer_landing_offer(const struct peer_landing *l, struct peer_offer *ret);

/* The server has written @piece, and is done with the buffers before that one. Returns its bytes, which are valid until the next
 * call; NULL if the server may not write there. */
const uint8_t *peer_landing_written(struct peer_landing *l, const struct peer_piece *piece);

/* Frees @l after the server has ended the call, so that no write is on its way. */
void peer_landing_release(struct peer_landing *l);

/* Frees @l while writes may still arrive. */
void peer_landing_retire(struct peer_landing *l);

#endif
