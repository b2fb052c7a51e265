/*
 * buffers - a pool of equal buffers that keep their RDMA registration while they are reused. Those that stay idle are unmapped.
 *
 * Threads: a pool belongs to one event loop. Only peer_buffers_take() may be called from other threads.
 */
#ifndef CACHE_NODE_PEER_BUFFERS_H
#define CACHE_NODE_PEER_BUFFERS_H

#include <pthread.h>

#include "common/fabric/fabric.h"

#define PEER_BUFFER_BYTES (UINT32_C(1) << 20)
#define PEER_BUFFER_LEAST (UINT32_C(128) << 10) /* less data is not worth a buffer, or an RDMA write */

struct peer_buffer {
	struct list link; /* private */
	uint8_t *bytes;
	struct fabric_region region; /* registered by its first user that needs it */
};

struct peer_buffers {
	struct loop *loop;
	struct loop_timer trim;
	size_t idle_max;
	pthread_mutex_t lock; /* guards the fields below; a leaf */
	struct list idle;     /* the most recently used first */
	size_t idle_count;
	size_t idle_least; /* since the last trim */
};

/* Makes an empty pool that keeps up to @idle_max buffers for reuse. */
void peer_buffers_init(struct peer_buffers *pool, struct loop *loop, size_t idle_max);

/* Unmaps the idle buffers. */
void peer_buffers_done(struct peer_buffers *pool);

/* NULL if memory is exhausted. */
MUST_CHECK struct peer_buffer *peer_buffers_take(struct peer_buffers *pool);

/* Takes back a buffer that nothing can access any more. */
void peer_buffers_give(struct peer_buffers *pool, struct peer_buffer *b);

/* Frees a buffer into which a remote write may still arrive. Its key is revoked and its pages are released. Its addresses stay
 * mapped and are never used again, because a provider that runs in software finishes a write that it has begun. */
void peer_buffer_retire(struct peer_buffer *b);

#endif
