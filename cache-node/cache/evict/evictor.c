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
#include "common/base/task.h"

#define VICTIM_TURNS 64       /* objects looked at under one lock */
#define POLL_NS      NS_PER_S /* between checks of free space, and of evicted files that are still open */

/* The eviction of one tier among several, which runs beside the others so that a slow disk delays none of them. */
struct tier_eviction {
	struct task task;
	struct cache *cache;
	size_t tier;
	bool queued; /* evictor.lock: the task is due or running */
	bool again;  /* evictor.lock: the tier needed room meanwhile */
};

struct evictor {
	struct task task;
	struct tier_eviction *tiers; /* one for each tier; NULL if there is only one */
	int64_t expiry_ns;           /* when to look for expired objects; only for the task, like the next */
	bool has_restored;
	atomic_bool asked, was_asked; /* evictor_wake() was called: since this round began, and before it */
	atomic_uint handovers;        /* counts the wakes between the tasks, for cache_settle() */
	pthread_mutex_t lock;
	pthread_cond_t restored;  /* the last field became true */
	atomic_bool ttls_changed; /* look for expired objects at once */
	atomic_bool taken_over;   /* the journals of the earlier process were read */
};

int evictor_init(struct cache *c)
{
	c->evictor = mem_calloc(1, sizeof *c->evictor);
	if (!c->evictor)
		return -ENOMEM;
	(void)pthread_mutex_init(&c->evictor->lock, NULL);
	clock_cond_init(&c->evictor->restored);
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

static int64_t run_tier_eviction(void *eviction)
{
	struct tier_eviction *e = eviction;
	struct evictor *evictor = e->cache->evictor;

	evict_tier(e->cache, e->tier);
	bool journal_is_due = tier_journal_is_due(&e->cache->storage.tiers[e->tier]);
	LOCK_GUARD(&evictor->lock);
	/* Not after every run: a tier whose objects are all in use would keep both tasks busy. */
	if (e->again || journal_is_due) {
		evictor->handovers++;
		task_wake(&evictor->task);
	}
	e->queued = e->again = false;
	return TASK_NEVER;
}

/* Evicts from a tier, in a task of its own if there are several. */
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
	evictor->handovers++;
	task_wake(&e->task);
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

static int64_t run(void *cache)
{
	struct cache *c = cache;
	struct evictor *e = c->evictor;

	if (!e->has_restored) {
		task_set_activity(&e->task, "restoring");
		restore_run(c);
		e->has_restored = true;
		return TASK_NOW;
	}
	(void)pthread_mutex_lock(&e->lock);
	e->was_asked = atomic_exchange(&e->asked, false);
	(void)pthread_mutex_unlock(&e->lock);
	restore_look(c);
	fit_tiers(c);
	evictor_make_room(c);
	restore_renew(c);
	if (atomic_exchange(&e->ttls_changed, false) || clock_mono_ns() >= e->expiry_ns) {
		int64_t expiry_ns = expire_run(c);
		e->expiry_ns = MIN(expiry_ns, restore_next_ns(c));
	}
	return wake_ns(c, e->expiry_ns);
}

void evictor_wake(struct cache *c)
{
	if (!atomic_exchange(&c->evictor->asked, true))
		task_wake(&c->evictor->task);
}

void cache_settle(struct cache *c)
{
	struct evictor *e = c->evictor;
	unsigned handovers;

	do {
		handovers = e->handovers;
		task_wait_idle(&e->task);
		for (size_t i = 0; e->tiers && i < c->storage.tier_count; i++)
			task_wait_idle(&e->tiers[i].task);
	} while (handovers != e->handovers);
}

int evictor_start(struct cache *c)
{
	struct evictor *e = c->evictor;
	size_t count = c->storage.tier_count;
	int r = 0;

	for (size_t i = 0; i < count; i++) /* before anybody can add to them */
		linger_find(&c->storage.tiers[i]);
	if (count > 1 && !(e->tiers = mem_calloc(count, sizeof *e->tiers)))
		return -ENOMEM;
	for (size_t i = 0; !r && e->tiers && i < count; i++) {
		const struct task_config config = {.name = "cache-evictor",
						   .subject = c->storage.tiers[i].name,
						   .run = run_tier_eviction,
						   .ctx = &e->tiers[i]};
		e->tiers[i] = (struct tier_eviction){.cache = c, .tier = i};
		r = task_start(&e->tiers[i].task, &config, TASK_NEVER);
	}
	return r ? r
		 : task_start(&e->task, &(struct task_config){.name = "cache-evictor", .run = run, .ctx = c},
			      TASK_NOW);
}

void evictor_stop(struct cache *c)
{
	struct evictor *e = c->evictor;

	if (!e)
		return;
	task_stop(&e->task);
	evictor_restored(c); /* the task may never have run */
	for (size_t i = 0; e->tiers && i < c->storage.tier_count; i++)
		task_stop(&e->tiers[i].task);
	e->tiers = mem_free(e->tiers);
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
	(void)pthread_cond_broadcast(&c->evictor->restored);
	(void)pthread_mutex_unlock(&c->evictor->lock);
}

void evictor_wait_restored(struct cache *c)
{
	if (atomic_load(&c->evictor->taken_over))
		return;
	(void)pthread_mutex_lock(&c->evictor->lock);
	while (!atomic_load(&c->evictor->taken_over))
		(void)pthread_cond_wait(&c->evictor->restored, &c->evictor->lock);
	(void)pthread_mutex_unlock(&c->evictor->lock);
}
