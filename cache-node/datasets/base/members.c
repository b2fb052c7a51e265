/*
 * The live nodes, and what follows from them for this node: which datasets it lists, and its share of floors and quotas.
 * All nodes get the same results, from common/placement.h and the nodes' capacities.
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

#include "cache-node/datasets/base/base.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define WHOLE (UINT64_C(1) << 32)

/* Guarded by datasets.lock, as is the next. */
struct members {
	struct placement_node *nodes; /* NULL: only this node is known */
	size_t count;
	uint32_t self; /* its index */
	uint64_t changes;
	_Atomic uint64_t others_share; /* of the total capacity, as a fraction of WHOLE */
};

/* Caches node_dataset_is_builder(). */
struct builder {
	uint64_t changes; /* members.changes at the time */
	bool is_self;
};

const struct dataset_part members_part = {.size = sizeof(struct builder),
					  .shared_size = sizeof(struct members)};

static struct members *members_of(const struct datasets *all)
{
	return all->parts[PART_MEMBERS];
}

uint64_t members_share(const struct datasets *all, uint64_t bytes)
{
	uint64_t mine = WHOLE - atomic_load(&members_of(all)->others_share);

	/* A share is at least 1, because 0 means no limit. */
	return bytes ? MAX((bytes >> 32) * mine + ((bytes & (WHOLE - 1)) * mine >> 32), UINT64_C(1)) : 0;
}

static uint64_t total_of(const struct placement_node *nodes, size_t count)
{
	uint64_t total = 0;

	for (size_t i = 0; i < count; i++)
		total += MIN(nodes[i].share_bytes, UINT64_MAX - total);
	return total;
}

static uint64_t share_of_others(const struct placement_node *nodes, size_t count, uint32_t self)
{
	uint64_t total = total_of(nodes, count);

	return total ? (uint64_t)((double)(total - nodes[self].share_bytes) / (double)total * (double)WHOLE)
		     : 0;
}

int members_set(struct datasets *all, const struct placement_node *nodes, size_t count, uint32_t self)
{
	CHECK(self < count);
	struct members *m = members_of(all);
	struct placement_node *copy = mem_dup(nodes, count * sizeof *nodes);
	uint64_t others = share_of_others(nodes, count, self);

	if (!copy)
		return -ENOMEM;
	(void)mem_free(m->nodes);
	m->nodes = copy;
	m->count = count;
	m->self = self;
	m->changes++;
	return atomic_exchange(&m->others_share, others) != others;
}

void members_done(struct datasets *all)
{
	(void)mem_free(members_of(all)->nodes);
}

bool members_is_alone(const struct datasets *all)
{
	return members_of(all)->others_share == 0;
}

bool node_dataset_is_builder(struct node_dataset *d)
{
	const struct members *m = members_of(d->all);
	struct builder *builder = d->parts[PART_MEMBERS];

	LOCK_GUARD(&d->all->lock);
	if (m->count <= 1)
		return true;
	if (builder->changes == m->changes)
		return builder->is_self;
	const struct hash256 key = hash256_of(d->name, strlen(d->name));
	struct placement_rank *ranks = mem_calloc(m->count, sizeof *ranks);
	builder->is_self =
		!ranks || !placement_order(&key, m->nodes, m->count, ranks) || ranks[0].node == m->self;
	builder->changes = ranks ? m->changes : 0;
	(void)mem_free(ranks);
	return builder->is_self;
}

uint64_t members_dataset_share(struct node_dataset *d, const struct dataset *spec, uint64_t bytes)
{
	bool selects = bytes && (spec->cache.node_selector.count ||
				 spec->cache.placement == LARDER__V1__CACHE_POLICY__PLACEMENT__ZONE);
	CLEANUP(ring_unref) struct ring *ring = selects ? node_dataset_ring(d) : NULL;

	if (!ring)
		return members_share(d->all, bytes);
	/* A draining node keeps its part, or it would evict its stripes before it has handed them over. */
	bool drains = ring->draining && ring->nodes[ring->count].node == PEER_SELF;
	double own = (double)ring->members->weights[PEER_SELF].share_bytes;
	double part = ring->has_self || drains ? own / ((double)ring->capacity + (drains ? own : 0)) : 0;
	return MAX((uint64_t)((double)bytes * part), UINT64_C(1));
}
