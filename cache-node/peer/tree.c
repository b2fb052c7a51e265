#include "cache-node/peer/tree.h"

#include "common/base/mem.h"

#define FAN_OUT 2u

uint64_t trees_parent(struct trees *t, uint64_t stripe, uint64_t node, uint32_t direct, int64_t now_ns)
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
	return at < direct ? 0 : tree->nodes[(at - direct) / FAN_OUT];
}

void trees_done(struct trees *t)
{
	for (uint32_t i = 0; i < TREES; i++)
		t->slots[i] = (struct tree){.nodes = mem_free(t->slots[i].nodes)};
}

bool sent_blocks_note(struct sent_blocks *s, uint64_t blob, uint64_t offset, uint32_t length, uint64_t node)
{
	uint64_t first = (offset + SENT_BLOCK_BYTES - 1) / SENT_BLOCK_BYTES,
		 end = (offset + length) / SENT_BLOCK_BYTES;
	size_t middle = (blob + (first + end) / 2) % LENGTH(s->slots);
	uint32_t tag = (uint32_t)(blob >> 32) | 1;

	if (first < end && s->slots[middle].tag == tag && s->slots[middle].node != (uint32_t)node)
		return true;
	for (uint64_t block = first; block < end; block++) {
		s->slots[(blob + block) % LENGTH(s->slots)].tag = tag;
		s->slots[(blob + block) % LENGTH(s->slots)].node = (uint32_t)node;
	}
	return false;
}
