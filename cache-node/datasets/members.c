/*
 * The nodes that live, and what follows from them for this one: which datasets it lists, and its share of what is promised and
 * allowed on all together. Each computes that alike, by common/placement.h and the nodes' capacities.
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

#include "cache-node/datasets/internal.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define WHOLE (UINT64_C(1) << 32)

uint64_t members_share(const struct datasets *all, uint64_t bytes)
{
	uint64_t mine = WHOLE - atomic_load(&all->others_share);

	/* 0 says that there is no limit, so a share of one is never that. */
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

int datasets_put_members(struct datasets *all, const struct placement_node *nodes, size_t count,
			 uint32_t self)
{
	CHECK(self < count);
	struct placement_node *copy = mem_dup(nodes, count * sizeof *nodes);
	uint64_t others = share_of_others(nodes, count, self);

	if (!copy)
		return -ENOMEM;
	(void)pthread_mutex_lock(&all->lock);
	(void)mem_free(all->members);
	all->members = copy;
	all->member_count = count;
	all->self = self;
	all->member_changes++;
	if (atomic_exchange(&all->others_share, others) != others)
		quotas_tell_cache(all);
	(void)pthread_mutex_unlock(&all->lock);
	return 0;
}

bool node_dataset_is_builder(struct node_dataset *d)
{
	struct datasets *all = d->all;

	LOCK_GUARD(&all->lock);
	if (all->member_count <= 1)
		return true;
	if (d->builder_of == all->member_changes)
		return d->is_builder;
	const struct hash256 key = hash256_of(d->name, strlen(d->name));
	struct placement_rank *ranks = mem_calloc(all->member_count, sizeof *ranks);
	d->is_builder = !ranks || !placement_order(&key, all->members, all->member_count, ranks) ||
			ranks[0].node == all->self;
	d->builder_of = ranks ? all->member_changes : 0;
	(void)mem_free(ranks);
	return d->is_builder;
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

void datasets_peers_changed(struct datasets *all)
{
	LOCK_GUARD(&all->lock);
	quotas_tell_cache(all);
}
