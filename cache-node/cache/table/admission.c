#include "cache-node/cache/table/admission.h"

#include "cache-node/cache/table/ledger.h"
#include "cache-node/cache/table/state.h"
#include "common/base/lock.h"

#define STALE_NS   (600 * NS_PER_S) /* space whose content was not used for this long counts as unused */
#define SPLIT_ROOM (3 * CACHE_STRIPE_BYTES) /* a smaller cache would evict stripes while they are read */

/* Two reads of a file are close if the node read less than this in between. */
static uint64_t horizon(const struct cache *c)
{
	uint64_t bytes = 0;

	for (size_t i = 0; i < c->storage.tier_count; i++)
		bytes += c->storage.tiers[i].bytes_max;
	return bytes / 2;
}

void admission_note_reads(struct cache_object *o)
{
	uint64_t bytes = atomic_load(&o->read_here);

	ASSERT_LOCKED(&o->cache->table->lock);
	if (bytes)
		reuse_note(&o->cache->table->reuse, index_key(&o->id), o->size, bytes, horizon(o->cache));
}

static enum reuse_level level_of(struct cache_object *o)
{
	LOCK_GUARD(&o->cache->table->lock);
	return reuse_level(&o->cache->table->reuse, index_key(&o->id), o->size, atomic_load(&o->read_here),
			   horizon(o->cache));
}

/* The size of the largest object that can stay on a tier. */
static uint64_t largest_object(struct cache_object *o)
{
	const struct storage *s = &o->cache->storage;
	uint64_t bytes = 0;

	for (size_t i = 0; i < s->tier_count; i++)
		if (tier_state(&s->tiers[i]) == TIER_WORKS)
			bytes = MAX(bytes, watermark_high(s->tiers[i].bytes_max));
	return MIN(bytes, cache_dataset_allowance(o->cache, o->dataset));
}

static bool fits_quota(struct cache_object *o)
{
	struct cache *c = o->cache;
	uint64_t allowance = cache_dataset_allowance(c, o->dataset);

	return allowance == UINT64_MAX || share_get(&c->storage.shares, cache_share_of(c, o->dataset)).used +
							  cache_bytes_needed(o->size) <=
						  allowance;
}

static bool fits_free_space(struct cache_object *o)
{
	const struct storage *s = &o->cache->storage;

	for (const struct tier *t = s->tiers; t < s->tiers + s->tier_count; t++)
		if (tier_state(t) == TIER_WORKS &&
		    atomic_load(&t->used) + atomic_load(&t->due) + tier_object_bytes(t, o->size) <=
			    watermark_low(t->bytes_max))
			return true;
	return false;
}

static bool next_victim_is_stale(struct cache *c)
{
	LOCK_GUARD(&c->table->lock);
	for (size_t i = 0; i < c->storage.tier_count; i++)
		if (ledger_coldest_ns(c, i) < clock_wall_ns() - STALE_NS)
			return true;
	return false;
}

bool admission_is_free(struct cache_object *o)
{
	return (fits_quota(o) && fits_free_space(o)) || next_victim_is_stale(o->cache);
}

enum form { FORM_WHOLE, FORM_SPARE, FORM_SPLIT, FORM_STREAMED };

static enum form form_of_copy(struct cache_object *o, enum cache_keep keep)
{
	enum reuse_level level = level_of(o);

	if (object_charged(o))
		return level == REUSE_HOT ? FORM_WHOLE : FORM_SPARE;
	if (cache_bytes_needed(o->size) > largest_object(o))
		return FORM_STREAMED;
	if (level == REUSE_HOT)
		return FORM_WHOLE;
	if ((keep == CACHE_KEEP_IF_REREAD && level == REUSE_NEW) || !fits_quota(o))
		return FORM_STREAMED;
	if (fits_free_space(o))
		return FORM_SPARE;
	return keep == CACHE_KEEP_IF_ROOM && next_victim_is_stale(o->cache) ? FORM_WHOLE : FORM_STREAMED;
}

static enum form form_of(struct cache_object *o, enum cache_keep keep)
{
	if (keep == CACHE_KEEP_IF_ROOM || keep == CACHE_KEEP_IF_REREAD)
		return form_of_copy(o, keep);
	if (keep == CACHE_KEEP_OR_SPLIT && o->size > CACHE_STRIPE_BYTES && !object_charged(o)) {
		uint64_t largest = largest_object(o);
		return cache_bytes_needed(o->size) > largest && largest >= SPLIT_ROOM ? FORM_SPLIT
										      : FORM_WHOLE;
	}
	return keep == CACHE_KEEP_NEVER ? FORM_STREAMED : FORM_WHOLE;
}

void admission_apply(struct cache_object *o, const struct cache_object_spec *spec)
{
	enum form form = form_of(o, spec->keep);

	atomic_store(&o->spare, form == FORM_SPARE || form == FORM_STREAMED);
	LOCK_GUARD(&o->lock);
	o->streamed = form == FORM_STREAMED || form == FORM_SPLIT;
	o->route = form == FORM_SPLIT ? (struct cache_route){.remote = &o->cache->local_stripes, .split = o}
				      : spec->route;
	o->route.is_copy =
		!o->streamed && (spec->keep == CACHE_KEEP_IF_ROOM || spec->keep == CACHE_KEEP_IF_REREAD);
}
