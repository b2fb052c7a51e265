/*
 * Gives the cache the limits of datasets and namespaces. Each quota of namespaces is a group of the cache (cache_group_limit()),
 * whose members are the datasets of those namespaces.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/datasets/internal.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/source/links.h"

static_assert(QUOTAS_MAX < CACHE_GROUPS_MAX, "group 0 is that of no quota");

/* Guarded by datasets.lock, like the struct cache_limits of each dataset, which holds what the cache was given last. */
struct quotas {
	struct quota *by_group[QUOTAS_MAX + 1];
	uint64_t generation;
};

const struct dataset_part limits_part = {.size = sizeof(struct cache_limits),
					 .shared_size = sizeof(struct quotas)};

static struct quotas *quotas_of(const struct datasets *all)
{
	return all->parts[PART_LIMITS];
}

/* Returns 0 if the namespace has no quota. */
static uint32_t quotas_group_of(const struct datasets *all, const char *namespace_)
{
	for (uint32_t g = 1; g <= QUOTAS_MAX; g++)
		if (quotas_of(all)->by_group[g] && quota_has(quotas_of(all)->by_group[g], namespace_))
			return g;
	return 0;
}

static struct cache_limits limits_of(struct node_dataset *d, const struct dataset *spec)
{
	struct cache_limits limits = {.floor = members_dataset_share(d, spec, spec->cache.floor_bytes),
				      .quota = members_dataset_share(d, spec, spec->cache.quota_bytes),
				      .group = quotas_group_of(d->all, spec->namespace_),
				      .pin = spec->cache.pin,
				      .ttl_ns = spec->cache.ttl_ns,
				      .weight = spec->cache.weight};

	dataset_cache_tiers(spec, limits.tiers);
	return limits;
}

int limits_apply(struct node_dataset *d, const struct dataset *spec)
{
	struct cache_limits *applied = d->parts[PART_LIMITS];

	bool has_limits = false;

	for (size_t i = 0; i < spec->source_count; i++)
		has_limits |= spec->sources[i].s3.bandwidth || spec->sources[i].s3.requests_per_second;
	links_configure(d->number + 1, spec->cache.weight, has_limits);
	peers_set_dataset(d->all->config.peers, d->number, d->name, spec->cache.node_selector.items,
			  spec->cache.node_selector.count, spec->cache.replicas, spec->cache.span_bytes,
			  spec->cache.placement == LARDER__V1__CACHE_POLICY__PLACEMENT__ZONE);
	rebalance_wake(d->all);
	*applied = limits_of(d, spec);
	int r = cache_dataset_tell(d->all->config.cache, d->number, d->name, applied);
	if (r)
		applied->group = UINT32_MAX; /* so that the next update tries again */
	return r;
}

void limits_apply_or_warn(struct node_dataset *d, const struct dataset *spec)
{
	if (limits_apply(d, spec))
		log_write(LOG_WARN, "out of memory: the new cache floor and quota are not enforced yet",
			  LOG_STR("dataset", d->name), NULL);
}

static void update_dataset_limits(struct node_dataset *d)
{
	const struct cache_limits *applied = d->parts[PART_LIMITS], now = limits_of(d, d->set->spec);

	if (now.floor != applied->floor || now.quota != applied->quota || now.group != applied->group)
		limits_apply_or_warn(d, d->set->spec);
}

/* Returns the group of the quota with that name, or else the first free group. */
static size_t place_of(struct quota *const *quotas, const char *name)
{
	size_t vacant = 0;

	for (size_t g = QUOTAS_MAX; g > 0; g--) {
		if (!quotas[g])
			vacant = g;
		else if (strcmp(quotas[g]->name, name) == 0)
			return g;
	}
	return vacant;
}

/* Takes the quotas of @fresh. A quota that existed before keeps its group. datasets.lock is held. */
static void replace_all(struct datasets *all, struct quota *const *fresh, size_t count)
{
	bool named[QUOTAS_MAX + 1] = {false};

	for (size_t i = 0; i < count; i++) {
		size_t g = place_of(quotas_of(all)->by_group, fresh[i]->name);
		if (quotas_of(all)->by_group[g]) /* group 0 has none */
			named[g] = true;
	}
	for (size_t g = 1; g <= QUOTAS_MAX; g++)
		if (!named[g])
			quotas_of(all)->by_group[g] = quota_free(quotas_of(all)->by_group[g]);
	for (size_t i = 0; i < count; i++) {
		size_t g = place_of(quotas_of(all)->by_group, fresh[i]->name);
		CHECK(g > 0);
		(void)quota_free(quotas_of(all)->by_group[g]);
		quotas_of(all)->by_group[g] = fresh[i];
	}
}

/* Datasets come first, so that a new limit never applies to one that has left its group. datasets.lock is held. */
static void update_all_limits(struct datasets *all)
{
	list_for_each (l, &all->list) {
		struct node_dataset *d = LIST_ENTRY(l, struct node_dataset, link);
		if (!d->deleted)
			update_dataset_limits(d);
	}
	for (uint32_t g = 1; g <= QUOTAS_MAX; g++) {
		const struct quota *q = quotas_of(all)->by_group[g];
		cache_group_limit(all->config.cache, g, members_share(all, q ? q->floor_bytes : 0),
				  members_share(all, q ? q->limit_bytes : 0));
	}
}

int datasets_put_members(struct datasets *all, const struct placement_node *nodes, size_t count,
			 uint32_t self)
{
	LOCK_GUARD(&all->lock);
	int r = members_set(all, nodes, count, self);
	if (r > 0)
		update_all_limits(all);
	return MIN(r, 0);
}

void datasets_peers_changed(struct datasets *all)
{
	LOCK_GUARD(&all->lock);
	update_all_limits(all);
	rebalance_wake(all);
}

int quotas_put(struct datasets *all, const Larder__V1__Quotas *message, struct err *err)
{
	struct quota *fresh[QUOTAS_MAX];
	size_t count;

	int r = quotas_from_message(message, fresh, &count, err);
	if (r)
		return r;
	if (message->generation <= quotas_of(all)->generation) {
		for (size_t i = 0; i < count; i++)
			(void)quota_free(fresh[i]);
		return 0;
	}
	replace_all(all, fresh, count);
	quotas_of(all)->generation = message->generation;
	update_all_limits(all);
	return 1;
}

int quotas_message(const struct datasets *all, Larder__V1__Quotas **ret)
{
	const struct quota *quotas[QUOTAS_MAX];
	size_t count = 0;

	for (size_t g = 1; g <= QUOTAS_MAX; g++)
		if (quotas_of(all)->by_group[g])
			quotas[count++] = quotas_of(all)->by_group[g];
	return quotas_to_message(quotas, count, quotas_of(all)->generation, ret);
}

void quotas_done(struct datasets *all)
{
	for (size_t g = 1; g <= QUOTAS_MAX; g++)
		quotas_of(all)->by_group[g] = quota_free(quotas_of(all)->by_group[g]);
}

void datasets_each_quota(struct datasets *all,
			 void (*visit)(void *ctx, const struct quota *q,
				       const struct cache_group_stats *held),
			 void *ctx)
{
	(void)pthread_mutex_lock(&all->lock);
	for (uint32_t g = 1; g <= QUOTAS_MAX; g++) {
		struct cache_group_stats held;
		if (!quotas_of(all)->by_group[g])
			continue;
		cache_group_stats_get(all->config.cache, g, &held);
		visit(ctx, quotas_of(all)->by_group[g], &held);
	}
	(void)pthread_mutex_unlock(&all->lock);
}
