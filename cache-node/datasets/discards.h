/*
 * discards - takes objects that Larder has deleted or replaced in the store out of the caches (docs/design/peer-cache.md).
 * Private to datasets/.
 *
 * A lost message costs space, which a pinned dataset never gets back. A late one may cost a fetch: where the validator is a
 * hash of the content, the same bytes under the same key have the same id again.
 */
#ifndef CACHE_NODE_DATASETS_DISCARDS_H
#define CACHE_NODE_DATASETS_DISCARDS_H

#include <pthread.h>

#include "cache-node/datasets/discard_log.h"
#include "cache-node/datasets/placement.h"
#include "common/base/list.h"

/* The files that other nodes have not been told of. In a dataset. Only the sending thread changes anything but the log. */
struct discards {
	struct discard_log log; /* guarded by node_dataset.lock, like the next */
	uint64_t sent;          /* the last record that was offered to the nodes that should have it */
	/* The nodes that have missed a record, and are to get all from there on. Owned. */
	struct laggard {
		uint64_t node, told; /* its id, and the last record before that one */
	} * laggards;
	size_t laggard_count;
};

/* Frees its memory. */
void discards_done(struct discards *q);

/* The requests of other nodes that have been answered and not carried out yet. */
struct discard_inbox {
	pthread_mutex_t lock; /* guards the rest; a leaf */
	pthread_cond_t filled;
	struct list requests;
	size_t count;
};

/* Makes it empty. Call it before the first request can arrive. */
void discard_inbox_init(struct discard_inbox *inbox);

/* Starts a thread that sends and one that empties the inbox. They live as long as the process. 0 or -errno. */
MUST_CHECK int discards_start(struct datasets *all);

/* For struct peer_handler, whose ctx is the struct datasets. It does not block. */
enum peer_result datasets_peer_discard(void *ctx, const uint8_t *bytes, size_t len);

#endif
