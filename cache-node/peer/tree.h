/*
 * tree - arranges the nodes that copy a stripe at about the same time in a binary tree, in the order in which they asked its owner.
 * Each reads from its parent, so no node sends more than two copies. Pure; the owner locks.
 */
#ifndef CACHE_NODE_PEER_TREE_H
#define CACHE_NODE_PEER_TREE_H

#include <stdint.h>

#include "common/base/clock.h"

#define TREES          256u            /* stripes at once */
#define TREE_NODES_MAX 4096u           /* of one; later readers hang below these */
#define TREE_IDLE_NS   (10 * NS_PER_S) /* without a request, after which a tree is forgotten */

struct tree {
	uint64_t stripe;
	int64_t used_ns;
	uint64_t *nodes; /* owned */
	uint32_t count;
};

/* Zeroed at first. */
struct trees {
	struct tree slots[TREES];
};

/* The node from which @node reads the stripe with the hash @stripe; 0 for the owner, which serves the first @direct (1 or 2).
 * It stays the same while the tree is in use. */
uint64_t trees_parent(struct trees *t, uint64_t stripe, uint64_t node, uint32_t direct, int64_t now_ns);

/* Frees their memory. */
void trees_done(struct trees *t);

#define SENT_BLOCK_BYTES (64u << 10)

/* Who was sent about the last 4 GiB of blobs. Zeroed at first. */
struct sent_blocks {
	struct {
		uint32_t tag, node;
	} slots[1u << 16];
};

/* Whether another node was sent the middle of this range of the blob with the hash @blob. If not, notes that @node is. Only whole
 * blocks count, so that readers of neighboring ranges are not taken for readers of the same. */
bool sent_blocks_note(struct sent_blocks *s, uint64_t blob, uint64_t offset, uint32_t length, uint64_t node);

#endif
