#include "cache-node/peer/tree.h"

#include "common/base/mem.h"

#define FAN_OUT 2u

uint64_t trees_parent(struct trees *t, uint64_t stripe, uint64_t node, int64_t now_ns)
{
	struct tree *tree = &t->slots[stripe % TREES];
	uint32_t at = 0;

	if (!tree->count || now_ns - tree->used_ns > TREE_IDLE_NS) {
		tree->stripe = stripe;
		tree->count = 0;
	}
	if (tree->stripe !=
	    stripe) /* a tree in use must not change, or its nodes could wait for each other */
		return 0;
	tree->used_ns = now_ns;
	while (at < tree->count && tree->nodes[at] != node)
		at++;
	if (at == TREE_NODES_MAX)
		return tree->nodes[node % TREE_NODES_MAX];
	if (at == tree->count) {
		uint64_t *more = mem_resize(tree->nodes, at + 1, sizeof *more);
		if (!more)
			return 0;
		tree->nodes = more;
		tree->nodes[tree->count++] = node;
	}
	return at < FAN_OUT ? 0 : tree->nodes[at / FAN_OUT - 1];
}

void trees_done(struct trees *t)
{
	for (uint32_t i = 0; i < TREES; i++)
		t->slots[i] = (struct tree){.nodes = mem_free(t->slots[i].nodes)};
}
