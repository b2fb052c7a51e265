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

/* The node from which @node reads the stripe with the hash @stripe; 0 for the owner. It stays the same while the tree is in use. */
uint64_t trees_parent(struct trees *t, uint64_t stripe, uint64_t node, int64_t now_ns);

/* Frees their memory. */
void trees_done(struct trees *t);

#endif
