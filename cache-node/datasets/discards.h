/*
 * discards - takes objects that Larder has deleted or replaced in the store out of the caches (docs/design/peer-cache.md).
 * Private to datasets/.
 *
 * A lost message costs only space: nobody can ask for such an object, since its id includes its validator.
 */
#ifndef CACHE_NODE_DATASETS_DISCARDS_H
#define CACHE_NODE_DATASETS_DISCARDS_H

#include "cache-node/datasets/placement.h"

/* The files that other nodes have not been told of. In a dataset; guarded by node_dataset.lock. */
struct discards {
	struct discard {
		struct hash256 file;
		uint64_t size;
	} * items; /* owned */
	size_t count, room;
};

/* Tells the other nodes. It blocks for up to two seconds for each hundred files, but only once for a node that does not answer. */
void discards_send(struct node_dataset *d, const struct ring *ring);

/* For struct peer_handler, whose ctx is the struct datasets. */
enum peer_result datasets_peer_discard(void *ctx, const uint8_t *bytes, size_t len);

#endif
