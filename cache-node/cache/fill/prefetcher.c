#include "cache-node/cache/fill/prefetcher.h"

#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/cache/table/guesses.h"
#include "cache-node/cache/table/object.h"
#include "cache-node/cache/table/partial_reads.h"
#include "common/base/lock.h"

#define WHOLE_BUDGET (UINT64_C(1) << 40)
#define MULTIPLE     32u /* bytes to fetch at most for each byte read */

static const struct {
	bool is_requested; /* by the reader, so it is no guess */
	bool yields;       /* to readers, as a job does */
	unsigned multiple; /* 0: it needs no credit, because it has a window or has been paid for by misses */
	unsigned
		payback; /* as in struct guess; 0: its debt is not kept, because its window or credit shrinks by itself */
} kinds[] = {
	[PREFETCH_NEXT_FILE] = {0},
	[PREFETCH_SHUFFLE] = {.yields = true, .multiple = MULTIPLE},
	[PREFETCH_ROWS] = {.yields = true},
	/* The cache completes a file of which it has three quarters. */
	[PREFETCH_MODEL] = {.multiple = MULTIPLE / 4 * 3, .payback = 2},
	[PREFETCH_MODULES] = {.multiple = 4, .payback = 5},
	[PREFETCH_LIBRARY] = {.multiple = MULTIPLE, .payback = 16},
	[PREFETCH_ORDER] = {.is_requested = true},
	[PREFETCH_OPEN_WAIT] = {.is_requested = true},
};

static_assert(LENGTH(kinds) <= GUESS_KINDS, "each kind has a debt");

void prefetcher_release(struct prefetcher *p)
{
	if (p->budget)
		(void)atomic_fetch_sub(p->budget, p->share);
	p->budget = NULL;
}

bool prefetcher_reserve(struct prefetcher *p, struct cache *c, uint32_t dataset, uint64_t bytes,
			uint64_t room)
{
	_Atomic uint64_t *budget = &c->datasets[dataset].prefetch_shares;

	prefetcher_release(p);
	p->share = room ? (uint64_t)((double)MIN(bytes, room) / (double)room * (double)WHOLE_BUDGET) : 0;
	uint64_t taken = atomic_load(budget);
	do {
		if (!kinds[p->kind].is_requested && (bytes > room || taken + p->share > WHOLE_BUDGET))
			return false;
	} while (!atomic_compare_exchange_weak(budget, &taken, taken + p->share));
	p->budget = budget;
	return true;
}

bool prefetcher_admit(struct prefetcher *p, struct cache_object *o, uint64_t bytes)
{
	uint64_t room = cache_object_room(o); /* without any, the bytes wait in buffers or on their owners */

	return (kinds[p->kind].is_requested || partial_reads_allow_prefetch(o)) &&
	       prefetcher_reserve(p, o->cache, o->dataset, MIN(bytes, room), room);
}

void prefetcher_earn(struct prefetcher *p, uint64_t read_bytes)
{
	p->credit += (int64_t)(kinds[p->kind].multiple * read_bytes);
}

bool prefetcher_spend(struct prefetcher *p, uint64_t bytes)
{
	if (kinds[p->kind].multiple && p->credit < (int64_t)bytes)
		return false;
	p->credit -= (int64_t)bytes;
	return true;
}

bool prefetcher_is_trusted(const struct prefetcher *p, struct cache_object *o, uint64_t read_bytes)
{
	return guesses_debt(o->cache, o->dataset, p->kind) <= kinds[p->kind].multiple * read_bytes;
}

void prefetcher_note_guess(enum prefetch_kind kind, struct cache_object *o, uint64_t bytes)
{
	unsigned payback = kinds[kind].payback;
	uint64_t cost = kind == PREFETCH_MODULES ? PREFETCH_MODULE_COST : bytes;

	if (!kinds[kind].is_requested)
		guesses_add(o, (struct guess){kind, bytes, payback ? cost : 0, payback});
}

uint64_t prefetcher_size_of(const struct cache_object *o)
{
	return o->size;
}

bool prefetcher_is_loading(struct cache_object *o)
{
	LOCK_GUARD(&o->lock);
	return !list_empty(&o->loads) || !list_empty(&o->ops);
}

void prefetcher_load(struct prefetcher *p, struct cache_object *o, struct cache_load *load)
{
	load->guess = !kinds[p->kind].yields;
	load->certain = p->kind == PREFETCH_ORDER;
	load->by_opener = p->kind == PREFETCH_OPEN_WAIT;
	load->credit = p->kind == PREFETCH_MODEL ? &p->credit : NULL;
	/* A load with credit may end early, so each of its requests is noted instead. */
	uint64_t missing = load->credit ? 0 : o->size - cache_object_cached_bytes(o);
	enum prefetch_kind kind = p->kind; /* done() may free @p, and put the caller's reference */
	CLEANUP(cache_put) struct cache_object *ref = cache_ref(o);

	cache_load_start(ref, load);
	prefetcher_note_guess(kind, ref, missing);
}

void prefetcher_read(struct prefetcher *p, struct cache_object *o, struct cache_read *read)
{
	read->prefetch = true;
	read->stream = (uintptr_t)p;
	prefetcher_note_guess(p->kind, o, MAX(read->until, read->offset) - read->offset);
	cache_read_start(o, read);
}

void prefetcher_observe(struct cache *c, struct prefetch_observer *observer)
{
	c->prefetch_observer = observer;
}

void prefetcher_report(enum prefetch_kind kind, struct cache_object *o)
{
	struct prefetch_observer *observer = o->cache->prefetch_observer;

	(void)pthread_mutex_lock(&o->lock);
	const struct cache_object_spec file = {.id = o->id,
					       .size = o->size,
					       .key = o->key,
					       .validator = o->validator,
					       .dataset = o->dataset,
					       .route = o->route};
	(void)pthread_mutex_unlock(&o->lock);
	if (observer && !file.route.split) /* else it is larger than the cache */
		observer->report(observer, kind, o, &file);
}
