/*
 * What datasets are promised and may have, and whose an object is: shares (share.h) by the numbers and names of datasets.
 */
#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/cache/evict/evictor.h"
#include "cache-node/cache/fill/scheduler.h"
#include "cache-node/cache/table/ledger.h"
#include "cache-node/cache/table/sampler.h"
#include "cache-node/cache/table/weights.h"

int cache_dataset_tell(struct cache *c, uint32_t dataset, const char *name, const struct cache_limits *limits)
{
	CHECK(dataset < CACHE_DATASETS_MAX && limits->group < CACHE_GROUPS_MAX);
	uint16_t number = share_tell(&c->storage.shares, share_name(name), dataset);
	if (number == SHARE_NOBODYS)
		return -ENOMEM;
	struct dataset_counters *d = &c->datasets[dataset];
	if (strcmp(d->name, name) != 0)
		(void)snprintf(d->name, sizeof d->name, "%s", name);
	cache_note_tiers(c, dataset, limits->tiers);
	atomic_store(&c->share_of[dataset], number);
	share_limit(&c->storage.shares, number, limits);
	scheduler_set_weight(c, dataset, MAX(limits->weight, 1));
	int r = table_regroup(c, number);
	evictor_limits_changed(c); /* it may be over its quota, or keep what is not used */
	return r;
}

/* The next dataset with this number starts from zero. */
static void reset_counters(struct dataset_counters *d)
{
	d->source_bytes = d->served_bytes = d->local_bytes = d->writes = 0;
	d->direct_bytes = d->passthrough_bytes = d->load_bytes = d->benchmark_bytes = 0;
	d->unfinished_files = d->inherited_window = 0;
	d->whole_reads_until_ns = 0;
	for (size_t i = 0; i < GUESS_KINDS; i++)
		atomic_store(&d->guess_debts[i], 0);
}

void cache_dataset_forget(struct cache *c, uint32_t dataset)
{
	uint16_t number = atomic_exchange(&c->share_of[dataset], SHARE_NOBODYS);
	scheduler_set_weight(c, dataset, 1);
	sampler_forget(c, dataset);
	reset_counters(&c->datasets[dataset]);
	if (number == SHARE_NOBODYS || !share_forget(&c->storage.shares, number, dataset))
		return;
	(void)!table_regroup(c, number); /* without memory they keep a pool of their own, which is no harm */
	evictor_wake(c);                 /* what it owned with others is theirs now */
}

void cache_group_limit(struct cache *c, uint32_t group, uint64_t floor, uint64_t limit)
{
	CHECK(group < CACHE_GROUPS_MAX);
	share_group_limit(&c->storage.shares, (uint16_t)group, floor, limit);
	evictor_wake(c);
}

void cache_group_stats_get(struct cache *c, uint32_t group, struct cache_group_stats *ret)
{
	CHECK(group < CACHE_GROUPS_MAX);
	struct share_group g = share_group_get(&c->storage.shares, (uint16_t)group);
	*ret = (struct cache_group_stats){.bytes = g.used, .floor = g.floor};
}

void cache_count_as_benchmark(struct cache_object *o, bool enabled)
{
	atomic_store(&o->is_benchmarked, enabled);
}

void cache_passed_through(struct cache_object *o)
{
	(void)atomic_fetch_add(&o->cache->datasets[o->dataset].passthrough_bytes, o->size);
	cache_count_direct_read(o, 0, o->size);
	weights_note_passthrough(o);
}

void cache_dataset_stats_get(struct cache *c, uint32_t dataset, struct cache_dataset_stats *ret)
{
	CHECK(dataset < CACHE_DATASETS_MAX);
	const struct dataset_counters *d = &c->datasets[dataset];
	uint16_t number = atomic_load(&c->share_of[dataset]);
	*ret = (struct cache_dataset_stats){.source_bytes = atomic_load(&d->source_bytes),
					    .writes = atomic_load(&d->writes),
					    .served_bytes = atomic_load(&d->served_bytes),
					    .local_bytes = atomic_load(&d->local_bytes)};
	ret->read_bytes = ret->served_bytes + atomic_load(&d->direct_bytes);
	ret->passthrough_bytes = atomic_load(&d->passthrough_bytes);
	ret->benchmark_bytes = atomic_load(&d->benchmark_bytes);
	ret->load_bytes = atomic_load(&d->load_bytes);
	scheduler_dataset_stats(c, dataset, ret);
	if (number == SHARE_NOBODYS)
		return;
	struct share share = share_get(&c->storage.shares, number);
	ret->cached_bytes = share.whole;
	ret->charged_bytes = share.used;
	ret->cached_objects = share.objects;
	ret->floor = share_floor(&c->storage.shares, number);
}
