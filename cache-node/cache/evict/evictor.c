#include "cache-node/cache/evict/evictor.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/cache/boot.h"
#include "cache-node/cache/evict/expire.h"
#include "cache-node/cache/evict/hotness.h"
#include "cache-node/cache/evict/mover.h"
#include "cache-node/cache/evict/restore.h"
#include "cache-node/cache/table/ledger.h"
#include "cache-node/cache/table/state.h"
#include "cache-node/storage/linger.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define VICTIM_TURNS 64       /* objects looked at under one lock */
#define POLL_NS      NS_PER_S /* between checks of free space, and of evicted files that are still open */

#define TIER_THREADS_MAX 32 /* threads; more tiers than this take turns */

/* The eviction of one tier among several, which runs beside the others so that a slow disk delays none of them. */
struct tier_eviction {
	struct work_item job;
	struct cache *cache;
	size_t tier;
	bool queued; /* evictor.lock: the job waits or runs */
	bool again;  /* evictor.lock: the tier needed room meanwhile */
};

struct evictor {
	pthread_mutex_t lock;
	pthread_cond_t wake, rests;
	bool poked, stop, idle; /* guarded by lock */
	bool asked,
		was_asked; /* evictor_wake() was called: since this round began, and before it; guarded by lock */
	size_t evicting_tiers; /* jobs that are queued; guarded by lock */
	struct tier_eviction
		*tiers; /* one for each tier, while the threads run; NULL: there is only one tier */
	struct workqueue tier_threads;
	bool runs;
	pthread_t thread;
	atomic_bool ttls_changed; /* look for expired objects at once */
	atomic_bool taken_over;   /* the journals of the earlier process were read */
};

int evictor_init(struct cache *c)
{
	c->evictor = mem_calloc(1, sizeof *c->evictor);
	if (!c->evictor)
		return -ENOMEM;
	(void)pthread_mutex_init(&c->evictor->lock, NULL);
	clock_cond_init(&c->evictor->wake);
	clock_cond_init(&c->evictor->rests);
	return 0;
}

/* A victim that is live, with a reference, which goes. The bytes that it set free. */
static uint64_t evict_live(struct cache_object *o, size_t tier, enum cache_cause cause)
{
	struct cache *c = o->cache;
	uint64_t freed = 0;
	if (object_drop(o, false, cause, &freed) != 0) { /* somebody was faster: it stays */
		(void)pthread_mutex_lock(&c->table->lock);
		if (o->listed == tier + 1)
			ledger_restore(o, &c->storage.tiers[tier], object_charged(o));
		(void)pthread_mutex_unlock(&c->table->lock);
	}
	(void)cache_put(o);
	return freed;
}

uint64_t evictor_drop_indexed(struct cache *c, uint64_t key, size_t tier, enum cache_cause cause,
			      struct cache_departure *ret)
{
	ASSERT_LOCKED(&c->table->lock);
	struct index_entry e;
	struct evicting mark;
	const struct index_entry *found =
		index_find_key(&c->table->index, key); /* it may be gone, or in use */
	if (!found || found->tier != tier || cache_find_key(c, key))
		return 0;
	e = *found;
	(void)index_take(&c->table->index, &e.id, NULL);
	ledger_remove_indexed(c, &e);
	table_evicting_begin(c, &mark, &e.id);
	(void)pthread_mutex_unlock(&c->table->lock);
	struct tier *t = &c->storage.tiers[tier];
	struct cache_departure d = ledger_describe_indexed(c, &e);
	d.cause = cause;
	if (e.place) {
		tier_remove(t, &e.id, e.place, e.bytes);
		tier_give(t, e.share, e.bytes);
	} else {
		linger_unlink(t, &e.id, -1, e.share, e.bytes);
	}
	tier_left(t, e.share, e.sealed);
	ledger_left(c, &d);
	if (linger_is_any(t))
		evictor_wake(c); /* it looks when that ends */
	*ret = d;
	(void)pthread_mutex_lock(&c->table->lock);
	table_evicting_end(c, &mark);
	return e.bytes;
}

void cache_discard(struct cache *c, const struct hash256 *id, uint32_t dataset)
{
	uint16_t own = atomic_load(&c->share_of[dataset]);
	struct shares *shares = &c->storage.shares;

	(void)pthread_mutex_lock(&c->table->lock);
	struct cache_object *o = cache_find_settled(c, id);
	const struct index_entry *e = o ? NULL : index_find(&c->table->index, id);
	if (o)
		(void)cache_ref(o);
	else if (e && !share_is_others(shares, e->share, own))
		(void)evictor_drop_indexed(c, index_key(id), e->tier, CACHE_CAUSE_ASKED,
					   &(struct cache_departure){.bytes = 0});
	(void)pthread_mutex_unlock(&c->table->lock);
	if (!o)
		return;
	object_lookup(o, false);
	if (!cache_is_others(o, dataset)) {
		atomic_store(&o->is_discarded, true);
		if (atomic_load(&o->openers) && c->config.wanted)
			c->config.wanted(c->config.ctx, id);
	}
	(void)cache_put(o);
}

uint64_t evictor_evict_unlock(struct cache *c, size_t tier, uint64_t key, enum cache_cause cause)
{
	ASSERT_LOCKED(&c->table->lock);
	struct cache_departure d;
	uint64_t freed = 0;
	struct cache_object *o = cache_find_key(c, key);
	if (o)
		(void)cache_ref(o);
	else
		freed = evictor_drop_indexed(c, key, tier, cause, &d);
	(void)pthread_mutex_unlock(&c->table->lock);
	if (o)
		freed = evict_live(o, tier, cause);
	(void)atomic_fetch_add(&c->storage.tiers[tier].evicted, freed > 0);
	(void)atomic_fetch_add(&c->storage.tiers[tier].evicted_bytes, freed);
	return freed;
}

static void evict_tier(struct cache *c, size_t tier)
{
	struct tier *t = &c->storage.tiers[tier];
	if (tier_state(t) != TIER_WORKS) /* what cannot be removed frees nothing */
		return;
	bool pressure = atomic_exchange(&t->pressure, false), wanted = atomic_load(&t->wanted) > 0;
	if (!pressure && !wanted && !tier_is_high(t))
		return;
	if (mover_relieves(c, tier))
		return;
	/* A device may be full before our limit is reached: then a tenth of what we have there goes. */
	uint64_t low = tier_is_high(t) || wanted ? tier_goal(t) : atomic_load(&t->used) / 10 * 9;
	int r = 0;
	while (r != -ENOENT && atomic_load(&t->used) > low && !atomic_load(&c->quit)) {
		uint64_t key;
		(void)pthread_mutex_lock(&c->table->lock);
		r = ledger_victim(c, tier, VICTIM_TURNS, &key);
		if (r == 0 && !hotness_spares(c, tier, key))
			(void)evictor_evict_unlock(c, tier, key, CACHE_CAUSE_ROOM);
		else
			(void)pthread_mutex_unlock(&c->table->lock);
	}
	tier_relieved(t, r == -ENOENT);
}

static void run_tier_eviction(struct work_item *job)
{
	struct tier_eviction *e = LIST_ENTRY(job, struct tier_eviction, job);
	struct evictor *evictor = e->cache->evictor;

	evict_tier(e->cache, e->tier);
	bool journal_is_due = tier_journal_is_due(&e->cache->storage.tiers[e->tier]);
	LOCK_GUARD(&evictor->lock);
	e->queued = false;
	evictor->evicting_tiers--;
	/* Not after every run: a tier whose objects are all in use would keep both threads busy. */
	if (e->again || journal_is_due) {
		evictor->poked = true;
		evictor->idle = false;
		(void)pthread_cond_signal(&evictor->wake);
	}
	e->again = false;
	(void)pthread_cond_broadcast(&evictor->rests);
}

/* Evicts from a tier, on a thread of its own if there are several. */
static void start_tier_eviction(struct cache *c, size_t tier)
{
	struct evictor *evictor = c->evictor;
	const struct tier *t = &c->storage.tiers[tier];

	if (!evictor->tiers) {
		evict_tier(c, tier);
		return;
	}
	if (!atomic_load(&t->pressure) && !atomic_load(&t->wanted) && !tier_is_high(t))
		return;
	struct tier_eviction *e = &evictor->tiers[tier];
	LOCK_GUARD(&evictor->lock);
	e->again |= e->queued && (evictor->was_asked || evictor->asked);
	if (e->queued)
		return;
	e->queued = true;
	evictor->evicting_tiers++;
	workqueue_add(&evictor->tier_threads, &e->job);
}

/* Who is over a quota gives of its own. */
static void evict_shares(struct cache *c)
{
	while (!atomic_load(&c->quit)) {
		uint64_t key;
		(void)pthread_mutex_lock(&c->table->lock);
		size_t pool = ledger_over(c);
		size_t tier = pool ? ledger_fullest(c, pool) : 0;
		int r = pool ? ledger_victim_of(c, pool, tier, VICTIM_TURNS, &key) : -ENOENT;
		if (r == 0)
			(void)evictor_evict_unlock(c, tier, key, CACHE_CAUSE_QUOTA);
		else
			(void)pthread_mutex_unlock(&c->table->lock);
		if (!pool)
			return;
	}
}

static void evict_surplus_of(struct cache *c, size_t tier)
{
	for (int r = 0;
	     r != -ENOENT && tier_state(&c->storage.tiers[tier]) == TIER_WORKS && !atomic_load(&c->quit);) {
		uint64_t key;
		(void)pthread_mutex_lock(&c->table->lock);
		r = c->table->index.count > c->table->objects_max ? ledger_victim(c, tier, VICTIM_TURNS, &key)
								  : -ENOENT;
		if (r == 0)
			(void)evictor_evict_unlock(c, tier, key, CACHE_CAUSE_ROOM);
		else
			(void)pthread_mutex_unlock(&c->table->lock);
	}
}

/* Small objects fill the index before they fill large tiers: then the tier that has the most of them gives first. */
static void evict_surplus(struct cache *c)
{
	size_t first = 0;
	for (size_t i = 1; i < c->storage.tier_count; i++)
		if (atomic_load(&c->storage.tiers[i].objects) > atomic_load(&c->storage.tiers[first].objects))
			first = i;
	for (size_t n = 0; n < c->storage.tier_count; n++)
		evict_surplus_of(c, (first + n) % c->storage.tier_count);
}

void evictor_make_room(struct cache *c)
{
	(void)pthread_mutex_lock(&c->table->lock);
	ledger_begin(c);
	(void)pthread_mutex_unlock(&c->table->lock);
	for (size_t i = 0; i < c->storage.tier_count; i++)
		linger_look(&c->storage.tiers[i]);
	evict_shares(c);
	for (size_t i = 0; i < c->storage.tier_count; i++)
		start_tier_eviction(c, i);
	evict_surplus(c);
}

/* When the evictor wakes by itself: at @look_ns, or sooner if there is something to poll. */
static int64_t wake_ns(struct cache *c, int64_t look_ns)
{
	for (size_t i = 0; i < c->storage.tier_count; i++)
		if (linger_is_any(&c->storage.tiers[i]) || c->storage.tiers[i].config.keep_free_percent ||
		    c->storage.tiers[i].has_overlays)
			return MIN(look_ns, clock_mono_ns() + POLL_NS);
	return look_ns;
}

/* Only once the tiers' content is accounted for: until then it would count as other programs' files. */
static void fit_tiers(struct cache *c)
{
	for (size_t i = 0; i < c->storage.tier_count; i++)
		tier_fit_to_disk(&c->storage.tiers[i]);
}

static void *run(void *arg)
{
	struct cache *c = arg;
	int64_t look_ns = 0;
	restore_run(c);
	(void)pthread_mutex_lock(&c->evictor->lock);
	while (!c->evictor->stop) {
		c->evictor->was_asked = c->evictor->asked;
		c->evictor->poked = c->evictor->asked = false;
		(void)pthread_mutex_unlock(&c->evictor->lock);
		restore_look(c);
		fit_tiers(c);
		evictor_make_room(c);
		restore_renew(c);
		if (atomic_exchange(&c->evictor->ttls_changed, false) || clock_mono_ns() >= look_ns)
			look_ns = MIN(expire_run(c), restore_next_ns(c));
		int64_t until_ns = wake_ns(c, look_ns);
		(void)pthread_mutex_lock(&c->evictor->lock);
		c->evictor->idle = !c->evictor->poked;
		(void)pthread_cond_broadcast(&c->evictor->rests);
		while (!c->evictor->poked && !c->evictor->stop && clock_mono_ns() < until_ns)
			clock_cond_wait_until(&c->evictor->wake, &c->evictor->lock, until_ns);
		c->evictor->idle = false;
	}
	(void)pthread_mutex_unlock(&c->evictor->lock);
	return NULL;
}

void evictor_wake(struct cache *c)
{
	(void)pthread_mutex_lock(&c->evictor->lock);
	c->evictor->poked = c->evictor->asked = true;
	c->evictor->idle = false;
	(void)pthread_cond_signal(&c->evictor->wake);
	(void)pthread_mutex_unlock(&c->evictor->lock);
}

void cache_settle(struct cache *c)
{
	(void)pthread_mutex_lock(&c->evictor->lock);
	while (!c->evictor->idle || c->evictor->evicting_tiers)
		(void)pthread_cond_wait(&c->evictor->rests, &c->evictor->lock);
	(void)pthread_mutex_unlock(&c->evictor->lock);
}

static int tier_threads_start(struct cache *c)
{
	size_t count = c->storage.tier_count;
	struct tier_eviction *tiers = mem_calloc(count, sizeof *tiers);
	int r = tiers ? workqueue_init(&c->evictor->tier_threads, (int)MIN(count, TIER_THREADS_MAX),
				       "cache-evictor")
		      : -ENOMEM;

	for (size_t i = 0; !r && i < count; i++)
		tiers[i] = (struct tier_eviction){.job = {.run = run_tier_eviction}, .cache = c, .tier = i};
	c->evictor->tiers = r ? mem_free(tiers) : tiers;
	return r;
}

int evictor_start(struct cache *c)
{
	for (size_t i = 0; i < c->storage.tier_count; i++) /* before anybody can add to them */
		linger_find(&c->storage.tiers[i]);
	int r = c->storage.tier_count > 1 ? tier_threads_start(c) : 0;
	if (r)
		return r;
	r = pthread_create(&c->evictor->thread, NULL, run, c);
	c->evictor->runs = r == 0;
	if (c->evictor->runs)
		(void)pthread_setname_np(c->evictor->thread, "cache-evictor"); /* a name is a courtesy */
	return -r;
}

void evictor_stop(struct cache *c)
{
	if (!c->evictor)
		return;
	(void)pthread_mutex_lock(&c->evictor->lock);
	c->evictor->stop = true;
	(void)pthread_cond_signal(&c->evictor->wake);
	(void)pthread_mutex_unlock(&c->evictor->lock);
	if (c->evictor->runs)
		(void)pthread_join(c->evictor->thread, NULL);
	c->evictor->runs = false;
	if (c->evictor->tiers)
		workqueue_done(&c->evictor->tier_threads);
	c->evictor->tiers = mem_free(c->evictor->tiers);
}

void evictor_limits_changed(struct cache *c)
{
	atomic_store(&c->evictor->ttls_changed, true);
	evictor_wake(c);
}

void evictor_restored(struct cache *c)
{
	atomic_store(&c->counters.restore_ns, (uint64_t)MAX(clock_wall_ns() - c->began_ns, 0));
	(void)pthread_mutex_lock(&c->evictor->lock);
	atomic_store(&c->evictor->taken_over, true);
	(void)pthread_cond_broadcast(&c->evictor->rests);
	(void)pthread_mutex_unlock(&c->evictor->lock);
}

void evictor_wait_restored(struct cache *c)
{
	if (atomic_load(&c->evictor->taken_over))
		return;
	(void)pthread_mutex_lock(&c->evictor->lock);
	while (!atomic_load(&c->evictor->taken_over))
		(void)pthread_cond_wait(&c->evictor->rests, &c->evictor->lock);
	(void)pthread_mutex_unlock(&c->evictor->lock);
}
