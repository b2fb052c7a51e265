#include "cache-node/cache/fill/reservation.h"

#include <errno.h>
#include <stdatomic.h>

#include "cache-node/cache/evict/evictor.h"
#include "cache-node/cache/fill/fetch.h"
#include "common/base/clock.h"

#define LOSSES_MAX   16
#define FAILURES_MAX 3              /* what is just over may not go for a moment ... */
#define FAILURES_NS  (2 * NS_PER_S) /* ... that is long on a busy machine */

/* What readers have open and may never read to its end is nobody's promise: it counts when it comes. */
static bool has_room(const struct tier *t)
{
	return atomic_load(&t->used) + atomic_load(&t->reserved) <= watermark_high(t->bytes_max);
}

/* Promises a load so many bytes of the tier. False: it has not so many. */
static bool promise(struct tier *t, uint64_t bytes)
{
	(void)atomic_fetch_add(&t->reserved, bytes);
	if (has_room(t))
		return tier_due(t, bytes, false);
	(void)atomic_fetch_sub(&t->reserved, bytes);
	return false;
}

static void release(struct cache_object *o)
{
	struct reservation *b = &o->reservation;
	uint16_t number = atomic_exchange(&b->tier, 0);
	if (!number)
		return;
	struct tier *t = &o->cache->storage.tiers[number - 1];
	tier_due_less(t, b->due);
	(void)atomic_fetch_sub(&t->reserved, b->due);
	b->due = 0;
	(void)atomic_fetch_sub(&t->reservations, 1);
}

static void settle(struct cache_object *o, struct tier *t, uint64_t due)
{
	(void)atomic_fetch_add(&t->reservations, 1);
	o->reservation.due = due;
	atomic_store(&o->reservation.tier, (uint16_t)(t - o->cache->storage.tiers + 1));
	o->reservation.lacks = o->reservation.asked = false;
}

/* Asks for room on @t. False: it is being made; true: none can be, and no load is under way there whose end would change that. */
static bool reservation_cannot_succeed(struct cache_object *o, struct tier *t, uint64_t bytes)
{
	struct reservation *b = &o->reservation;
	if (b->asked && atomic_load(&t->wanted))
		return false; /* nobody came to it yet */
	b->failures =
		b->asked && b->alone && atomic_load(&t->stuck) ? MIN(b->failures + 1u, FAILURES_MAX) : 0;
	int64_t now = clock_mono_ns();
	if (b->failures <= 1)
		b->failing_ns = now;
	b->hopeless = b->failures >= FAILURES_MAX && now - b->failing_ns >= FAILURES_NS;
	if (b->hopeless)
		return true;
	b->alone = atomic_load(&t->reservations) == 0;
	b->asked = true;
	uint_fast64_t wanted = atomic_load(&t->wanted);
	while (wanted < bytes && !atomic_compare_exchange_weak(&t->wanted, &wanted, bytes))
		;
	evictor_wake(o->cache);
	return false;
}

/* The rest of a body that others left no room for. */
static bool take_rest(struct cache_object *o)
{
	struct tier *t = o->body->tier;
	if (!has_room(t))
		return reservation_cannot_succeed(o, t, 1);
	settle(o, t, 0);
	return true;
}

static bool could_hold(const struct tier *t, uint8_t kind, uint64_t bytes)
{
	return (!kind || t->kind == kind) && tier_state(t) == TIER_WORKS &&
	       bytes <= watermark_high(t->bytes_max);
}

/* A place for all of it on a tier of @kind (0: any). NULL, and one that could make room in *ret_crowded: who asks is spread over
 * them, or the others would keep for good what nobody reads. */
static struct tier *find(struct cache_object *o, uint8_t kind, uint64_t bytes, struct tier **ret_crowded)
{
	struct cache *c = o->cache;
	size_t first = object_roomy_tier(o, kind);
	for (size_t n = 0; n < c->storage.tier_count; n++) {
		struct tier *t = &c->storage.tiers[(first + n) % c->storage.tier_count];
		if (could_hold(t, kind, bytes) && promise(t, bytes))
			return t;
	}
	for (size_t n = 0; n < c->storage.tier_count && !*ret_crowded; n++) {
		struct tier *t = &c->storage.tiers[(n + object_first_tier(o)) % c->storage.tier_count];
		if (could_hold(t, kind, bytes))
			*ret_crowded = t;
	}
	return NULL;
}

/* Whether eviction is still making room in its quota. A job waits once it was refused, a read order before it fetches. */
static bool waits_for_quota(struct cache_object *o, bool is_job)
{
	struct cache *c = o->cache;
	struct reservation *b = &o->reservation;
	uint16_t share = atomic_load(&c->share_of[o->dataset]);
	if (b->hopeless || (is_job ? !b->refused_ns : b->tier || o->body))
		return false;
	if (is_job ? share_over(&c->storage.shares, share) == SHARE_WITHIN
		   : !share_is_high(&c->storage.shares, share)) {
		b->refused_ns = 0;
		return false;
	}
	if (!b->refused_ns)
		b->refused_ns = clock_mono_ns();
	b->hopeless = clock_mono_ns() - b->refused_ns >= FAILURES_NS;
	evictor_wake(c);
	return !b->hopeless;
}

/* What it fetched now would find no place, and soon it will be known whether there is one. */
static bool waits_for_look(const struct cache_object *o)
{
	const struct cache *c = o->cache;
	if (o->body)
		return tier_state(o->body->tier) == TIER_DOUBTED;
	for (size_t i = 0; i < c->storage.tier_count; i++)
		if (tier_state(&c->storage.tiers[i]) == TIER_WORKS)
			return false;
	return storage_is_suspect(&c->storage);
}

/* The evictor polls the free space, so a load may start before it has seen that space was freed. */
static void refit_shrunk_tiers(struct storage *s)
{
	for (struct tier *t = s->tiers; t < s->tiers + s->tier_count; t++)
		if (t->bytes_max < t->config.bytes_max)
			tier_fit_to_disk(t);
}

bool reservation_take(struct cache_object *o)
{
	struct reservation *b = &o->reservation;
	struct tier *crowded = NULL, *t = NULL;
	bool is_job = loads_are_of_jobs(o), may_wait = loads_may_wait_for_room(o);
	/* A job can fetch a small object again. A read order cannot, because its reader may have passed by then. */
	bool reserves = !o->body && (o->size > SEGMENT_BYTES || !is_job);
	if (waits_for_look(o) || (may_wait && waits_for_quota(o, is_job)))
		return false;
	if (b->tier || b->hopeless || !(reserves || b->lacks) || !may_wait)
		return true;
	if (is_job)
		refit_shrunk_tiers(&o->cache->storage);
	if (o->body)
		return take_rest(o);
	uint64_t bytes = storage_object_bytes(&o->cache->storage, o->size);
	const uint8_t *kinds = object_tier_kinds(o);
	for (size_t i = 0; kinds[i] && !t; i++)
		t = find(o, kinds[i], bytes, &crowded);
	if (!t && (is_job || !crowded)) /* like a read, a read order evicts from the preferred tiers */
		t = find(o, 0, bytes, &crowded);
	if (t)
		settle(o, t, bytes);
	b->hopeless = !t && !crowded;
	return t || !crowded || reservation_cannot_succeed(o, crowded, bytes);
}

bool reservation_lost(struct cache_object *o, int code)
{
	struct reservation *b = &o->reservation;
	bool quota = code == -EDQUOT && cache_bytes_needed(o->size) <= cache_object_room(o);
	if ((code != -ENOSPC && !quota) || b->hopeless || !loads_are_of_jobs(o) || b->losses == LOSSES_MAX)
		return false;
	if (quota && !b->refused_ns)
		b->refused_ns = clock_mono_ns();
	release(o);
	b->losses = (uint8_t)(b->losses + !b->lacks);
	b->lacks = true;
	return true;
}

void reservation_leave(struct cache_object *o)
{
	struct reservation *b = &o->reservation;

	release(o);
	/* Field by field: disk writers read b->tier without the object's lock. */
	b->failing_ns = b->refused_ns = 0;
	b->failures = b->losses = 0;
	b->lacks = b->asked = b->alone = b->hopeless = false;
}
