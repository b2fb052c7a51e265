/*
 * Finds datasets by name, counts their references, and returns their simple properties.
 */
#include <string.h>

#include "cache-node/datasets/base/base.h"
#include "cache-node/datasets/catch_up.h"
#include "cache-node/datasets/sync_mode.h"

uint32_t datasets_name_hash(const char *name)
{
	return crc32c(0, name, strlen(name));
}

struct node_dataset *datasets_find_locked(struct datasets *all, const char *name)
{
	hash_table_for_each_with (struct node_dataset, d, by_name, &all->by_name, datasets_name_hash(name))
		if (!d->deleted && strcmp(d->name, name) == 0)
			return d;
	return NULL;
}

struct node_dataset *datasets_find(struct datasets *all, const char *full_name)
{
	(void)pthread_mutex_lock(&all->lock);
	struct node_dataset *d = datasets_find_locked(all, full_name);
	if (d)
		d->refs++;
	(void)pthread_mutex_unlock(&all->lock);
	return d;
}

/* datasets.lock is held. */
static void unlink_dataset(struct node_dataset *d)
{
	hash_table_remove(&d->all->by_name, &d->by_name);
	list_remove(&d->link);
}

struct node_dataset *datasets_unref(struct node_dataset *d)
{
	if (!d)
		return NULL;
	struct datasets *all = d->all;
	(void)pthread_mutex_lock(&all->lock);
	CHECK(d->refs > 0);
	bool last = --d->refs == 0 && d->deleted;
	if (last)
		unlink_dataset(d);
	(void)pthread_cond_broadcast(&all->changed);
	(void)pthread_mutex_unlock(&all->lock);
	if (last)
		dataset_destroy(d);
	return NULL;
}

void datasets_each(struct datasets *all, void (*visit)(void *ctx, struct node_dataset *d), void *ctx)
{
	(void)pthread_mutex_lock(&all->lock);
	list_for_each (l, &all->list)
		if (!LIST_ENTRY(l, struct node_dataset, link)->deleted)
			visit(ctx, LIST_ENTRY(l, struct node_dataset, link));
	(void)pthread_mutex_unlock(&all->lock);
}

void datasets_each_unlocked(struct datasets *all, void (*visit)(void *ctx, struct node_dataset *d), void *ctx)
{
	for (struct node_dataset *d = NULL, *next;; d = next) {
		next = NULL;
		(void)pthread_mutex_lock(&all->lock);
		for (struct list *l = d ? d->link.next : all->list.next; l != &all->list && !next;
		     l = l->next)
			if (!LIST_ENTRY(l, struct node_dataset, link)->deleted)
				next = LIST_ENTRY(l, struct node_dataset, link);
		if (next)
			next->refs++;
		(void)pthread_mutex_unlock(&all->lock);
		(void)datasets_unref(d);
		if (!next)
			return;
		visit(ctx, next);
	}
}

uint64_t node_dataset_serial(const struct node_dataset *d)
{
	return d->serial;
}

uint32_t node_dataset_number(const struct node_dataset *d)
{
	return d->number;
}

const char *node_dataset_name(const struct node_dataset *d)
{
	return d->name;
}

void node_dataset_access_get(struct node_dataset *d, struct node_dataset_access *ret)
{
	(void)pthread_mutex_lock(&d->lock);
	const struct dataset *spec = d->set->spec;
	bool is_executable =
		spec->access.mode == 0444 && !spec->volume.noexec; /* the default of a read-only dataset */
	*ret = (struct node_dataset_access){
		.uid = spec->access.uid,
		.gid = spec->access.gid,
		.mode = spec->access.mode,
		.mode_flags = (uint16_t)((is_executable ? ACCESS_EXECUTABLE : 0) |
					 (spec->access.mode == 0444 ? ACCESS_OWNER_WRITES : 0) |
					 (spec->access.stored_modes ? ACCESS_STORED_MODES : 0)),
		.profile = spec->volume.profile,
		.open_wait_ns = spec->volume.open_wait_ns,
		.noexec = spec->volume.noexec};
	(void)pthread_mutex_unlock(&d->lock);
}

void dataset_cache_tiers(const struct dataset *spec, uint8_t tiers[CACHE_TIER_KINDS + 1])
{
	for (size_t i = 0; i < spec->cache.tier_count; i++)
		tiers[i] = spec->cache.tiers[i] == DATASET_TIER_DRAM ? CACHE_TIER_DRAM : CACHE_TIER_DISK;
}

const struct dataset *node_dataset_current_spec(struct node_dataset *d, uint64_t *ret_config)
{
	LOCK_GUARD(&d->lock);
	if (ret_config)
		*ret_config = d->set->config;
	return d->set->spec;
}

struct ring *node_dataset_ring(struct node_dataset *d)
{
	return peers_ring(d->all->config.peers, d->number);
}

uint64_t node_dataset_read_ahead_bytes(const struct node_dataset *d)
{
	struct cache_stats stats;

	cache_stats_get(d->all->config.cache, &stats);
	return stats.read_ahead_max;
}

struct peers *node_dataset_peers(const struct node_dataset *d)
{
	return d->all->config.peers;
}

Larder__V1__CachePolicy__Placement node_dataset_placement(struct node_dataset *d)
{
	LOCK_GUARD(&d->lock);
	return d->set->spec->cache.placement;
}

uint64_t node_dataset_placement_mark(const struct ring *ring, Larder__V1__CachePolicy__Placement placement)
{
	return ring ? ring->mark + 2 * (uint64_t)placement * PLACEMENT_REPLICAS_MAX : 0;
}

uint64_t node_dataset_current_placement(struct node_dataset *d)
{
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(d);

	return node_dataset_placement_mark(ring, node_dataset_placement(d));
}

uint64_t node_dataset_room(struct node_dataset *d)
{
	struct cache *cache = d->all->config.cache;
	uint64_t room = 0;

	for (size_t i = 0; i < cache_tier_count(cache); i++) {
		struct cache_tier_stats s;
		cache_tier_stats_get(cache, i, &s);
		room += s.failed ? 0 : s.bytes_low;
	}
	return MIN(cache_dataset_allowance(cache, d->number), room);
}

int dataset_open_manifest(struct node_dataset *d, const struct hash256 *root, struct manifest **ret)
{
	return catalog_open(d->all->config.catalog, d->name, root, ret, NULL);
}

struct source_set *sources_of_config(struct node_dataset *d, uint64_t config)
{
	struct source_set *set = d->set;

	while (set && set->config != config)
		set = set->older;
	return set;
}

bool datasets_caught_up(struct datasets *all)
{
	return all->caught_up;
}

struct node_dataset *datasets_find_by_number(struct datasets *all, uint32_t number)
{
	LOCK_GUARD(&all->lock);
	list_for_each (at, &all->list) {
		struct node_dataset *d = LIST_ENTRY(at, struct node_dataset, link);
		if (d->number == number && !d->deleted) {
			d->refs++;
			return d;
		}
	}
	return NULL;
}
