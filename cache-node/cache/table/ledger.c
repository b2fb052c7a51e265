#include "cache-node/cache/table/ledger.h"

#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/cache/table/guesses.h"
#include "cache-node/cache/table/state.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

/* ---- pools ---- */

static void pool_free(struct cache *c, struct pool_of_share *p)
{
	for (size_t i = 0; p->policies && i < c->storage.tier_count; i++)
		(void)policy_free(p->policies[i]);
	p->policies = mem_free(p->policies);
	p->stuck = mem_free(p->stuck);
}

static int pool_add(struct cache *c, uint16_t share)
{
	struct policy_config config = POLICY_DEFAULT;
	struct ledger *l = &c->table->ledger;
	struct pool_of_share *more = mem_resize(l->pools, l->count + 1, sizeof *more);
	int r = more ? 0 : -ENOMEM;
	if (r)
		return r;
	l->pools = more;
	config.entries_max = (uint32_t)(c->config.objects_max + c->config.objects_max / 3);
	more[l->count] =
		(struct pool_of_share){.share = share,
				       .policies = mem_calloc(c->storage.tier_count, sizeof(struct policy *)),
				       .stuck = mem_calloc(c->storage.tier_count, sizeof(bool))};
	r = more[l->count].policies && more[l->count].stuck ? 0 : -ENOMEM;
	for (size_t i = 0; i < c->storage.tier_count && r == 0; i++)
		r = policy_new(&config, &more[l->count].policies[i]);
	if (r) {
		pool_free(c, &more[l->count]);
		return r;
	}
	l->number[share] = (uint16_t)l->count++;
	return 0;
}

int ledger_init(struct cache *c)
{
	(void)pthread_mutex_init(&c->table->ledger.regrouping, NULL);
	c->table->ledger.number = mem_calloc(SHARES_MAX, sizeof *c->table->ledger.number);
	return c->table->ledger.number ? pool_add(c, SHARE_NOBODYS) : -ENOMEM;
}

void ledger_done(struct cache *c)
{
	struct ledger *l = &c->table->ledger;
	for (size_t i = 0; i < l->count; i++)
		pool_free(c, &l->pools[i]);
	l->pools = mem_free(l->pools);
	l->number = mem_free(l->number);
	l->count = 0;
}

static struct policy *policy_at(const struct cache *c, uint16_t share, size_t tier)
{
	return c->table->ledger.pools[c->table->ledger.number[share]].policies[tier];
}

/* The same for the object @key, which moves there now if its share is migrating. */
static struct policy *policy_for(const struct cache *c, uint16_t share, size_t tier, uint64_t key)
{
	const struct migration *m = &c->table->ledger.migration;
	struct policy *p = policy_at(c, share, tier);

	if (m->from && m->share == share)
		policy_transfer(m->from[tier], p, key);
	return p;
}

/* ---- moving a share between pools ---- */

struct migrant {
	uint64_t key;
	int64_t used_ns;
	size_t tier;
};

/* The objects of a share that has just got another pool. */
struct migrants {
	struct migration migration;
	bool in_slices;      /* the lock is given up now and then */
	struct migrant *all; /* owned */
	size_t count, room;
};

static int younger_first(const void *a, const void *b)
{
	const struct migrant *x = a, *y = b;
	return x->used_ns > y->used_ns ? -1 : x->used_ns < y->used_ns;
}

static void let_others_run(struct cache *c)
{
	(void)pthread_mutex_unlock(&c->table->lock);
	(void)sched_yield();
	(void)pthread_mutex_lock(&c->table->lock);
}

/* The object may have gone to another share since it was found. */
static void move_one(struct cache *c, const struct migration *m, struct migrant one)
{
	const struct cache_object *o = cache_find_key(c, one.key);
	const struct index_entry *e = index_find_key(&c->table->index, one.key);

	if (e ? e->share == m->share : o && o->listed && o->share == m->share)
		policy_transfer(m->from[one.tier], policy_at(c, m->share, one.tier), one.key);
}

static void add_migrant(struct cache *c, struct migrants *m, struct migrant one)
{
	if (m->count < m->room)
		m->all[m->count++] = one;
	else
		move_one(c, &m->migration, one);
}

/* No entry changes its segment. One that is missed because it is live meanwhile meets policy_for() on its way. */
static void find_indexed(struct cache *c, struct migrants *m)
{
	struct index_cursor at = {0};
	uint32_t segment = 0;
	size_t seen = 0;

	for (const struct index_entry *e; (e = index_next(&c->table->index, &at)); segment = at.segment) {
		if (m->in_slices && ++seen > INDEX_ENTRIES_AT_ONCE && at.segment != segment) {
			at.slot = 0;
			seen = 0;
			let_others_run(c);
		} else if (e->share == m->migration.share) {
			add_migrant(c, m, (struct migrant){index_key(&e->id), e->used_ns, e->tier});
		}
	}
}

/* They keep the order of their last uses. */
static void migrate(struct cache *c, struct migrants *m, bool scans_index)
{
	if (scans_index)
		find_indexed(c, m);
	hash_table_for_each (struct cache_object, o, by_key, &c->table->live)
		if (o->listed && o->share == m->migration.share)
			add_migrant(c, m,
				    (struct migrant){index_key(&o->id), atomic_load(&o->used_ns),
						     o->listed - 1u});
	if (m->in_slices)
		(void)pthread_mutex_unlock(&c->table->lock);
	qsort(m->all, m->count, sizeof *m->all, younger_first);
	if (m->in_slices)
		(void)pthread_mutex_lock(&c->table->lock);
	for (size_t i = 0; i < m->count; i++) {
		move_one(c, &m->migration, m->all[i]);
		if (m->in_slices && (i + 1) % INDEX_ENTRIES_AT_ONCE == 0)
			let_others_run(c);
	}
}

static void pool_remove(struct cache *c, size_t number)
{
	struct ledger *l = &c->table->ledger;

	pool_free(c, &l->pools[number]);
	l->pools[number] = l->pools[--l->count]; /* the last takes its place */
	if (number < l->count)
		l->number[l->pools[number].share] = (uint16_t)number;
}

/* Gives @share a pool of its own if it has none, and else takes that back. */
static int change_pool(struct cache *c, uint16_t share, bool in_slices)
{
	struct ledger *l = &c->table->ledger;
	size_t number = l->number[share];
	uint64_t objects = share_get(&c->storage.shares, share).objects;
	struct migrants m = {.migration = {share, l->pools[number].policies},
			     .in_slices = in_slices,
			     .room = MIN(objects, c->table->index.count) + c->table->live.count + 1};

	m.all = mem_resize(NULL, m.room, sizeof *m.all);
	int r = !m.all ? -ENOMEM : number ? 0 : pool_add(c, share);
	if (!r) {
		l->number[share] = number ? 0 : l->number[share];
		l->migration = in_slices ? m.migration : l->migration;
		/* A new dataset has no object, and a new joint share only the live one that it was made for. */
		migrate(c, &m, objects > !in_slices);
		l->migration.from = in_slices ? NULL : l->migration.from;
	}
	if (!r && number)
		pool_remove(c, number);
	(void)mem_free(m.all);
	return r;
}

int ledger_split(struct cache *c, uint16_t share)
{
	return c->table->ledger.number[share] ? 0 : change_pool(c, share, false);
}

int ledger_regroup(struct cache *c, uint16_t share)
{
	LOCK_GUARD(&c->table->ledger.regrouping);
	(void)pthread_mutex_lock(&c->table->lock);
	bool has_pool = c->table->ledger.number[share] != 0;
	int r = share_is_apart(&c->storage.shares, share) == has_pool ? 0 : change_pool(c, share, true);

	(void)pthread_mutex_unlock(&c->table->lock);
	return r;
}

void ledger_stats(const struct cache *c, size_t tier, struct policy_stats *ret)
{
	LOCK_GUARD(&c->table->lock);
	*ret = (struct policy_stats){0};
	for (size_t i = 0; i < c->table->ledger.count; i++) {
		struct policy_stats s;
		policy_stats_get(c->table->ledger.pools[i].policies[tier], &s);
		ret->small += s.small;
		ret->main += s.main;
		ret->held += s.held;
		ret->ghosts += s.ghosts;
		ret->bytes += s.bytes;
		ret->ghost_hits += s.ghost_hits;
		ret->evicted += s.evicted;
		ret->demoted += s.demoted;
	}
}

/* ---- what happens to objects ---- */

/* The policy that knows @o; NULL: none. */
static struct policy *policy_of(const struct cache_object *o)
{
	return o->listed ? policy_for(o->cache, o->share, o->listed - 1u, index_key(&o->id)) : NULL;
}

/* Moves @o to the policy of @t. */
static struct policy *list_in(struct cache_object *o, const struct tier *t)
{
	uint16_t listed = (uint16_t)(t - o->cache->storage.tiers + 1);
	if (o->listed != listed)
		ledger_remove(o);
	o->listed = listed;
	return policy_of(o);
}

void ledger_put(struct cache_object *o, struct tier *t, uint64_t bytes)
{
	ASSERT_LOCKED(&o->cache->table->lock);
	struct policy *p = list_in(o, t);
	/* Without memory it is no victim until it is told of again, at its next bytes or when nobody refers to it. */
	(void)!(atomic_load(&o->spare) ? policy_put_spare : policy_put)(p, index_key(&o->id), bytes);
	if (atomic_load(&o->guessed))
		policy_expect(p, index_key(&o->id));
}

void ledger_restore(struct cache_object *o, struct tier *t, uint64_t bytes)
{
	ASSERT_LOCKED(&o->cache->table->lock);
	struct policy *p = list_in(o, t);
	(void)!policy_restore(p, index_key(&o->id), bytes); /* as above */
}

void ledger_restore_indexed(struct cache *c, const struct index_entry *e)
{
	changes_note(c, &e->id, e->share);
	(void)!policy_restore(policy_for(c, e->share, e->tier, index_key(&e->id)), index_key(&e->id),
			      e->bytes);
}

void ledger_prefetch(const struct cache *c, size_t tier, const uint64_t *keys, size_t count)
{
	policy_prefetch(policy_at(c, SHARE_NOBODYS, tier), keys, count);
}

void ledger_remove_indexed(struct cache *c, const struct index_entry *e)
{
	changes_note(c, &e->id, e->share);
	policy_remove(policy_for(c, e->share, e->tier, index_key(&e->id)), index_key(&e->id));
}

bool ledger_again(struct cache *c, size_t tier, uint64_t key)
{
	struct cache_object *o = cache_find_key(c, key);
	const struct index_entry *e = o ? NULL : index_find_key(&c->table->index, key);
	if (o && o->listed == tier + 1)
		ledger_put(o, &c->storage.tiers[tier], object_charged(o));
	else if (e && e->tier == tier)
		(void)!policy_put(policy_for(c, e->share, tier, key), key, e->bytes); /* as above */
	else
		return false;
	return true;
}

void ledger_remove(struct cache_object *o)
{
	ASSERT_LOCKED(&o->cache->table->lock);
	struct policy *p = policy_of(o);
	o->listed = 0;
	if (p)
		policy_remove(p, index_key(&o->id));
}

void ledger_move(struct cache_object *o, uint16_t share, uint64_t bytes)
{
	const struct cache *c = o->cache;
	uint16_t listed = o->listed;
	o->differs_from_index = true;
	(void)policy_of(o); /* it leaves a pool that is being emptied */
	if (listed && c->table->ledger.number[o->share] != c->table->ledger.number[share]) {
		ledger_remove(o);
		o->share = share;
		o->listed = listed;
		(void)!policy_put(policy_of(o), index_key(&o->id), bytes); /* as in ledger_put() */
	}
	o->share = share;
}

uint32_t ledger_touch(struct cache_object *o)
{
	struct cache *c = o->cache;
	(void)pthread_mutex_lock(&c->table->lock);
	struct policy *p = policy_of(o);
	uint64_t key = index_key(&o->id);
	uint32_t uses = p && policy_touch(p, key) ? policy_uses(p, key) : 0;
	(void)pthread_mutex_unlock(&c->table->lock);
	return uses;
}

void ledger_touch_part(struct cache_object *o)
{
	LOCK_GUARD(&o->cache->table->lock);
	struct policy *p = policy_of(o);
	if (p)
		policy_touch_part(p, index_key(&o->id));
}

void ledger_served(struct cache_object *o, uint64_t bytes)
{
	uint64_t before = atomic_fetch_add(&o->served, bytes);
	/* The first pass is the one that its open stands for. */
	if (before / MAX(o->size, 1) < 1 || before / o->size == (before + bytes) / o->size)
		return;
	(void)ledger_touch(o);
}

void ledger_release(struct cache_object *o)
{
	struct cache *c = o->cache;
	(void)pthread_mutex_lock(&c->table->lock);
	struct policy *p = policy_of(o);
	if (p && !atomic_load(&o->openers))
		policy_release(p, index_key(&o->id));
	(void)pthread_mutex_unlock(&c->table->lock);
}

/* ---- victims ---- */

struct asking {
	struct cache *c;
	uint16_t share;
	bool for_others; /* then its floor holds, else those of the other owners */
	bool short_of;   /* something may not go, for the floor's sake */
};

static uint64_t bytes_of(struct cache *c, struct cache_object *o, uint64_t key)
{
	const struct index_entry *e = o ? NULL : index_find_key(&c->table->index, key);
	return o ? object_charged(o) : e ? e->bytes : 0;
}

static bool is_busy(struct cache_object *o)
{
	(void)pthread_mutex_lock(&o->lock);
	bool busy = !list_empty(&o->ops) || !list_empty(&o->waits) || !list_empty(&o->loads);
	(void)pthread_mutex_unlock(&o->lock);
	return busy;
}

/* A new pin or floor also holds for the objects that have yet to leave the common pool. */
static bool is_protected_migrant(struct cache *c, struct cache_object *o, uint64_t key)
{
	const struct migration *m = &c->table->ledger.migration;

	if (m->from != c->table->ledger.pools[0].policies)
		return false;
	const struct index_entry *e = index_find_key(&c->table->index, key);

	return (e ? e->share == m->share : o && o->share == m->share) &&
	       share_is_protected(&c->storage.shares, m->share, bytes_of(c, o, key), false);
}

static enum policy_answer may_go(void *ctx, uint64_t key)
{
	struct asking *a = ctx;
	struct cache_object *o = cache_find_key(a->c, key);
	if (o && atomic_load(&o->openers))
		return POLICY_HOLD;
	if ((o && is_busy(o)) || (a->share == SHARE_NOBODYS && is_protected_migrant(a->c, o, key)))
		return POLICY_LATER;
	if (a->share != SHARE_NOBODYS &&
	    share_is_protected(&a->c->storage.shares, a->share, bytes_of(a->c, o, key), !a->for_others)) {
		a->short_of = true;
		return POLICY_LATER;
	}
	return POLICY_GO;
}

/* When the object @key was used last; INT64_MAX if it is unknown. */
static int64_t used_ns_of(struct cache *c, uint64_t key)
{
	const struct cache_object *o = cache_find_key(c, key);
	const struct index_entry *e = o ? NULL : index_find_key(&c->table->index, key);
	return o ? atomic_load(&o->used_ns) : e ? e->used_ns : INT64_MAX;
}

struct demotion {
	struct cache *cache;
	const struct policy *evicting;
	bool has_other_victim; /* in that policy */
};

static bool demote_guess(void *ctx, uint64_t key)
{
	struct demotion *d = ctx;
	const struct cache_object *o = cache_find_key(d->cache, key);
	const struct index_entry *e = o ? NULL : index_find_key(&d->cache->table->index, key);
	struct policy *p = o ? policy_of(o) : e ? policy_for(d->cache, e->share, e->tier, key) : NULL;

	if (p && !(o && atomic_load(&o->openers)) && policy_demote(p, key))
		d->has_other_victim |= p == d->evicting;
	return o || e;
}

/* Prefetched objects that nobody has read go before whatever was used after they came. True if the victim @key of @p therefore
 * stays for now. Older objects do go first, or nothing could be prefetched into a full cache. */
static bool yields_to_guesses(struct cache *c, struct policy *p, uint64_t key)
{
	struct demotion d = {.cache = c, .evicting = p};
	int64_t used_ns = used_ns_of(c, key);

	if (used_ns == INT64_MAX || guesses_has(c, key))
		return false;
	guesses_visit_older(c, used_ns, demote_guess, &d);
	return d.has_other_victim && policy_restore(p, key, bytes_of(c, cache_find_key(c, key), key)) == 0;
}

static int ask(struct cache *c, size_t pool, size_t tier, bool for_others, uint32_t turns, uint64_t *ret_key)
{
	struct pool_of_share *p = &c->table->ledger.pools[pool];
	struct asking a = {.c = c, .share = p->share, .for_others = for_others};
	int r = policy_evict(p->policies[tier], may_go, &a, turns, ret_key);
	if (r == 0 && yields_to_guesses(c, p->policies[tier], *ret_key))
		return -EAGAIN;
	p->stuck[tier] = r == -ENOENT || (r == -EAGAIN && a.short_of);
	return p->stuck[tier] ? -ENOENT : r;
}

/* When the pool's next victim was used last; INT64_MAX: all were used since their turn. */
static int64_t next_used_ns(struct cache *c, const struct policy *p)
{
	uint64_t key;
	return policy_peek(p, &key, 1) ? used_ns_of(c, key) : INT64_MAX;
}

static bool may_give(struct cache *c, size_t pool, size_t tier)
{
	const struct pool_of_share *p = &c->table->ledger.pools[pool];
	struct policy_stats s;
	policy_stats_get(p->policies[tier], &s);
	return !p->stuck[tier] && s.bytes > 0 &&
	       (p->share == SHARE_NOBODYS || !share_is_protected(&c->storage.shares, p->share, 1, false));
}

/* The pool that gives room on a tier: of those beyond their floors that whose next victim was used
 * longest ago. *ret; false: none. */
static bool giver(struct cache *c, size_t tier, size_t *ret)
{
	int64_t oldest = INT64_MAX;
	bool found = false;
	if (c->table->ledger.count == 1) { /* the usual case needs no comparison */
		*ret = 0;
		return !c->table->ledger.pools[0].stuck[tier];
	}
	for (size_t i = 0; i < c->table->ledger.count; i++) {
		if (!may_give(c, i, tier))
			continue;
		int64_t used_ns = next_used_ns(c, c->table->ledger.pools[i].policies[tier]);
		if (found && used_ns >= oldest)
			continue;
		oldest = used_ns;
		found = true;
		*ret = i;
	}
	return found;
}

void ledger_begin(struct cache *c)
{
	for (size_t i = 0; i < c->table->ledger.count; i++)
		memset(c->table->ledger.pools[i].stuck, 0, c->storage.tier_count * sizeof(bool));
}

int ledger_victim(struct cache *c, size_t tier, uint32_t turns, uint64_t *ret_key)
{
	size_t pool;
	if (!giver(c, tier, &pool))
		return -ENOENT;
	int r = ask(c, pool, tier, true, turns, ret_key);
	return r == -ENOENT ? -EAGAIN : r; /* another may give */
}

int ledger_victim_of(struct cache *c, size_t pool, size_t tier, uint32_t turns, uint64_t *ret_key)
{
	return ask(c, pool, tier, false, turns, ret_key);
}

int64_t ledger_coldest_ns(struct cache *c, size_t tier)
{
	size_t pool;
	return giver(c, tier, &pool) ? next_used_ns(c, c->table->ledger.pools[pool].policies[tier])
				     : INT64_MAX;
}

size_t ledger_fullest(const struct cache *c, size_t pool)
{
	size_t fullest = 0;
	uint64_t most = 0;
	for (size_t i = 0; i < c->storage.tier_count; i++) {
		struct policy_stats s;
		policy_stats_get(c->table->ledger.pools[pool].policies[i], &s);
		if (s.bytes <= most || c->table->ledger.pools[pool].stuck[i])
			continue;
		most = s.bytes;
		fullest = i;
	}
	return fullest;
}

/* Whether there is nothing on any tier that may go. */
static bool is_stuck(const struct cache *c, const struct pool_of_share *p)
{
	for (size_t i = 0; i < c->storage.tier_count; i++) {
		struct policy_stats s;
		policy_stats_get(p->policies[i], &s);
		if (s.bytes && !p->stuck[i])
			return false;
	}
	return true;
}

/* Of the pools of joint shares, or of the others. */
static size_t over_of(struct cache *c, bool joint)
{
	size_t most_over = 0;
	int64_t most = INT64_MIN;
	for (size_t i = 1; i < c->table->ledger.count; i++) {
		const struct pool_of_share *p = &c->table->ledger.pools[i];
		/* Its oldest objects arrive last. */
		bool is_migrating =
			c->table->ledger.migration.from && c->table->ledger.migration.share == p->share;
		if (is_migrating || share_is_joint(&c->storage.shares, p->share) != joint)
			continue;
		enum share_over over = share_over(&c->storage.shares, p->share);
		if (over == SHARE_WITHIN || is_stuck(c, p))
			continue;
		if (over == SHARE_OVER_QUOTA)
			return i;
		/* In a group who is furthest beyond its own floor gives. */
		int64_t beyond = (int64_t)share_get(&c->storage.shares, p->share).used -
				 (int64_t)share_floor(&c->storage.shares, p->share);
		if (beyond > most) {
			most = beyond;
			most_over = i;
		}
	}
	return most_over;
}

size_t ledger_over(struct cache *c)
{
	size_t own = over_of(c, false);
	return own ? own : over_of(c, true);
}

/* ---- what left ---- */

void ledger_left(struct cache *c, const struct cache_departure *d)
{
	if (!d->bytes)
		return;
	CHECK((size_t)d->cause < CACHE_CAUSES);
	(void)atomic_fetch_add(&c->counters.left[d->cause], 1);
	(void)pthread_mutex_lock(&c->table->lock);
	struct cache_departure *at = &c->table->left[c->table->left_count++ % CACHE_DEPARTURES];
	*at = *d;
	at->when_ns = clock_wall_ns();
	(void)pthread_mutex_unlock(&c->table->lock);
}

struct cache_departure ledger_describe(const struct cache_object *o, size_t tier, uint64_t bytes)
{
	struct cache_departure d = {.id = o->id,
				    .bytes = bytes,
				    .used_ns = atomic_load(&o->used_ns),
				    .dataset = o->dataset,
				    .tier = tier};
	sidecar_name(d.key, o->key);
	return d;
}

struct cache_departure ledger_describe_indexed(struct cache *c, const struct index_entry *e)
{
	struct cache_departure d = {.id = e->id,
				    .bytes = e->bytes,
				    .used_ns = e->used_ns,
				    .dataset = share_get(&c->storage.shares, e->share).dataset,
				    .tier = e->tier};
	struct sidecar_header h;
	if (tier_header(&c->storage.tiers[e->tier], &e->id, e->place, &h))
		memcpy(d.key, h.key, sizeof d.key);
	return d;
}

size_t cache_departures(struct cache *c, struct cache_departure ret[CACHE_DEPARTURES])
{
	(void)pthread_mutex_lock(&c->table->lock);
	size_t n = (size_t)MIN(c->table->left_count, CACHE_DEPARTURES);
	for (size_t i = 0; i < n; i++)
		ret[i] = c->table->left[(c->table->left_count - 1 - i) % CACHE_DEPARTURES];
	(void)pthread_mutex_unlock(&c->table->lock);
	return n;
}

size_t cache_next(struct cache *c, size_t tier, struct cache_departure ret[CACHE_NEXT_MAX])
{
	uint64_t keys[4 * CACHE_NEXT_MAX];
	struct index_entry indexed[CACHE_NEXT_MAX];
	bool is_live[CACHE_NEXT_MAX];
	size_t n = 0, pool;
	CHECK(tier < c->storage.tier_count);
	(void)pthread_mutex_lock(&c->table->lock);
	ledger_begin(c);
	uint32_t found = giver(c, tier, &pool) ? policy_peek(c->table->ledger.pools[pool].policies[tier],
							     keys, LENGTH(keys))
					       : 0;
	for (uint32_t i = 0; i < found && n < CACHE_NEXT_MAX; i++) {
		struct cache_object *o = cache_find_key(c, keys[i]);
		const struct index_entry *e = o ? NULL : index_find_key(&c->table->index, keys[i]);
		is_live[n] = o != NULL;
		if (o && !atomic_load(&o->openers)) {
			ret[n] = ledger_describe(o, tier, object_charged(o));
			n++;
		}
		if (e)
			indexed[n++] = *e;
	}
	(void)pthread_mutex_unlock(&c->table->lock);
	for (size_t i = 0; i < n; i++)
		if (!is_live[i])
			ret[i] = ledger_describe_indexed(c, &indexed[i]);
	return n;
}
