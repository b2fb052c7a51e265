/*
 * Statistics of the cache and of its tiers.
 */
#include <stdatomic.h>
#include <string.h>

#include "cache-node/cache/fill/scheduler.h"
#include "cache-node/cache/table/ledger.h"

static void histogram_get(struct histogram *h, struct cache_histogram *ret)
{
	for (int i = 0; i < CACHE_LATENCY_BUCKETS; i++)
		ret->count[i] = atomic_load(&h->count[i]);
	ret->sum_ns = atomic_load(&h->sum_ns);
	ret->total = atomic_load(&h->total);
}

static void tier_stats_get(struct tier *t, struct cache_tier_stats *ret)
{
	ret->kind = t->kind;
	memcpy(ret->name, t->name, sizeof ret->name);
	ret->bytes_used = atomic_load(&t->used);
	ret->bytes_max = t->config.bytes_max;
	ret->bytes_usable = t->bytes_max;
	ret->objects = atomic_load(&t->objects);
	ret->claimed = atomic_load(&t->claimed);
	ret->behind = behind_bytes(&t->behind);
	ret->lingering = atomic_load(&t->lingering);
	ret->sealed = atomic_load(&t->sealed);
	ret->evicted = atomic_load(&t->evicted);
	ret->evicted_bytes = atomic_load(&t->evicted_bytes);
	enum tier_state state = tier_state(t);
	ret->failed = state == TIER_FAILED;
	ret->read_only = state == TIER_READ_ONLY;
	ret->failures = atomic_load(&t->failures);
	ret->moved = atomic_load(&t->moved);
	ret->spared = atomic_load(&t->spared);
	ret->moved_bytes = atomic_load(&t->moved_bytes);
	ret->error = ret->failed || ret->read_only ? atomic_load(&t->why) : 0;
	ret->since_ns = atomic_load(&t->since_ns);
	ret->bytes_high = watermark_high(t->bytes_max);
	ret->bytes_low = watermark_low(t->bytes_max);
}

static void policy_stats_add(struct cache *c, size_t tier, struct cache_tier_stats *ret)
{
	struct policy_stats s;
	ledger_stats(c, tier, &s);
	ret->newcomers = s.small;
	ret->residents = s.main;
	ret->held = s.held;
	ret->ghosts = s.ghosts;
	ret->ghost_hits =
		s.ghost_hits - MIN(s.ghost_hits, ret->spared); /* who was spared did not come back */
}

size_t cache_tier_count(const struct cache *c)
{
	return c->storage.tier_count;
}

void cache_tier_stats_get(struct cache *c, size_t tier, struct cache_tier_stats *ret)
{
	CHECK(tier < c->storage.tier_count);
	*ret = (struct cache_tier_stats){0};
	tier_stats_get(&c->storage.tiers[tier], ret);
	policy_stats_add(c, tier, ret);
}

bool cache_is_restored(const struct cache *c)
{
	return atomic_load(&c->counters.restore_ns) != 0;
}

void cache_stats_get(struct cache *c, struct cache_stats *ret)
{
	const struct counters *n = &c->counters;
	*ret = (struct cache_stats){.reads = atomic_load(&n->reads),
				    .read_bytes = atomic_load(&n->read_bytes),
				    .hit_bytes = atomic_load(&n->hit_bytes),
				    .miss_bytes = atomic_load(&n->miss_bytes),
				    .fetches = atomic_load(&n->fetches),
				    .fetched_bytes = atomic_load(&n->fetched_bytes),
				    .sealed = atomic_load(&n->sealed),
				    .corrupt_blocks = atomic_load(&n->corrupt_blocks),
				    .passed_by_bytes = atomic_load(&n->passed_by_bytes),
				    .scrubbed = atomic_load(&n->scrubbed),
				    .scrubbed_bytes = atomic_load(&n->scrubbed_bytes),
				    .reread_bytes = atomic_load(&n->reread_bytes),
				    .warmed_bytes = atomic_load(&n->warmed_bytes),
				    .ahead_bytes = atomic_load(&n->ahead_bytes),
				    .cancelled = atomic_load(&n->cancelled),
				    .pinned_bytes = share_pinned_bytes(&c->storage.shares),
				    .objects_max = c->config.objects_max,
				    .walked_headers = atomic_load(&n->walked_headers),
				    .restore_ns = atomic_load(&n->restore_ns)};
	scheduler_stats(c, ret);
	for (size_t i = 0; i < CACHE_CAUSES; i++)
		ret->left[i] = atomic_load(&n->left[i]);
	histogram_get(&c->read_latency, &ret->read_latency);
	histogram_get(&c->fill_latency, &ret->fill_latency);
}
