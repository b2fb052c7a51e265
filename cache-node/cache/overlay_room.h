/*
 * overlay_room - chooses the cache disk for an overlay, and evicts cached data to make room for it.
 */
#ifndef CACHE_NODE_CACHE_OVERLAY_ROOM_H
#define CACHE_NODE_CACHE_OVERLAY_ROOM_H

#include "common/base/err.h"
#include "common/base/overlay.h"

struct cache;

/* Sets the disk, borrowed from @c, and its limit for layer->bytes. Blocks until @until_ns at most. 0; with a message -ENOSPC, or
 * -EAGAIN if eviction has not freed enough yet. */
MUST_CHECK int cache_make_overlay_room(struct cache *c, struct overlay_layer *layer, int64_t until_ns,
				       struct err *err);

#endif
