/*
 * staged - temporary copies of staged blobs, with which the readers of a file share its sending (docs/design/peer-cache.md).
 *
 * A copy is a cache object with the first bytes of a blob. It belongs to no dataset, so that no pin keeps it.
 *
 * Threads: all calls from any thread, without a lock of the datasets.
 */
#ifndef CACHE_NODE_DATASETS_STAGED_H
#define CACHE_NODE_DATASETS_STAGED_H

#include "cache-node/datasets/placement.h"

#define STAGED_DATASET (CACHE_DATASETS_MAX - 1) /* the number under which the cache keeps the copies */

/* The copy of the first @q->size bytes of a blob, which the caller puts. @q has the namespace, the blob and its holder as a
 * request between readers does. 0, -ESTALE if @d has another namespace, or -ENOMEM. */
MUST_CHECK int staged_copy_get(struct node_dataset *d, const struct peer_request *q,
			       struct cache_object **ret);

/* Gives the copies their quota. Call it once, before the first copy. 0 or -ENOMEM. */
MUST_CHECK int staged_copies_limit(struct cache *cache);

#endif
