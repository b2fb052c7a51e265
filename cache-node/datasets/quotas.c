/*
 * Quotas of namespaces as told. Each is a group of the cache (cache_group_limit()), whose members are the datasets of its
 * namespaces.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/datasets/internal.h"
#include "common/base/log.h"
#include "common/base/mem.h"

_Static_assert(QUOTAS_MAX < CACHE_GROUPS_MAX, "group 0 is that of no quota");

uint32_t quotas_group_of(const struct datasets *all, const char *namespace_)
{
	for (uint32_t g = 1; g <= QUOTAS_MAX; g++)
		if (all->quotas[g] && quota_has(all->quotas[g], namespace_))
			return g;
	return 0;
}

/* The group of the quota of that name; that of none: the first free one. */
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

/* Takes the quotas of @fresh. One that was there before keeps its group. datasets.lock is held. */
static void replace_all(struct datasets *all, struct quota *const *fresh, size_t count)
{
	bool named[QUOTAS_MAX + 1] = {false};

	for (size_t i = 0; i < count; i++) {
		size_t g = place_of(all->quotas, fresh[i]->name);
		if (all->quotas[g]) /* group 0 has none */
			named[g] = true;
	}
	for (size_t g = 1; g <= QUOTAS_MAX; g++)
		if (!named[g])
			all->quotas[g] = quota_free(all->quotas[g]);
	for (size_t i = 0; i < count; i++) {
		size_t g = place_of(all->quotas, fresh[i]->name);
		CHECK(g > 0);
		(void)quota_free(all->quotas[g]);
		all->quotas[g] = fresh[i];
	}
}

/* Members first: a limit never meets those that left its group. datasets.lock is held. */
void quotas_tell_cache(struct datasets *all)
{
	list_for_each (l, &all->list) {
		struct node_dataset *d = LIST_ENTRY(l, struct node_dataset, link);
		if (!d->deleted)
			registry_tell_cache(d, d->set->spec);
	}
	for (uint32_t g = 1; g <= QUOTAS_MAX; g++) {
		const struct quota *q = all->quotas[g];
		cache_group_limit(all->config.cache, g, members_share(all, q ? q->floor_bytes : 0),
				  members_share(all, q ? q->limit_bytes : 0));
	}
}

int datasets_put_quotas(struct datasets *all, const Larder__V1__Quotas *message, struct err *err)
{
	struct quota *fresh[QUOTAS_MAX];
	size_t count;

	int r = quotas_from_message(message, fresh, &count, err);
	if (r)
		return r;
	(void)pthread_mutex_lock(&all->lock);
	bool newer = message->generation > all->quotas_generation;
	if (newer) {
		replace_all(all, fresh, count);
		all->quotas_generation = message->generation;
		quotas_tell_cache(all);
		if (!all->loading)
			saved_write(all);
	}
	(void)pthread_mutex_unlock(&all->lock);
	for (size_t i = 0; i < count && !newer; i++)
		(void)quota_free(fresh[i]);
	return 0;
}

int quotas_message(const struct datasets *all, Larder__V1__Quotas **ret)
{
	const struct quota *quotas[QUOTAS_MAX];
	size_t count = 0;

	for (size_t g = 1; g <= QUOTAS_MAX; g++)
		if (all->quotas[g])
			quotas[count++] = all->quotas[g];
	return quotas_to_message(quotas, count, all->quotas_generation, ret);
}

void quotas_done(struct datasets *all)
{
	for (size_t g = 1; g <= QUOTAS_MAX; g++)
		all->quotas[g] = quota_free(all->quotas[g]);
}

void datasets_each_quota(struct datasets *all,
			 void (*visit)(void *ctx, const struct quota *q,
				       const struct cache_group_stats *held),
			 void *ctx)
{
	(void)pthread_mutex_lock(&all->lock);
	for (uint32_t g = 1; g <= QUOTAS_MAX; g++) {
		struct cache_group_stats held;
		if (!all->quotas[g])
			continue;
		cache_group_stats_get(all->config.cache, g, &held);
		visit(ctx, all->quotas[g], &held);
	}
	(void)pthread_mutex_unlock(&all->lock);
}
