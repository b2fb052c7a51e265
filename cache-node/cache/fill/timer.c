/*
 * The timer thread: deadlines of waits, fetches that wait for a buffer, loads that keep a pace, segments that stay for a reader,
 * objects that lack room, buffers that nobody uses any more. It sleeps without end when there are none of these.
 */
#include <errno.h>
#include <pthread.h>

#include "cache-node/cache/fill/fetch.h"
#include "cache-node/cache/fill/long_request.h"
#include "cache-node/cache/fill/seal.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define BUFFER_RETRY_NS (50 * NS_PER_MS) /* a resume that met a source not yet paused is repeated */
#define TRIM_NS         (2 * NS_PER_S)
#define TICK_NS         (250 * NS_PER_MS) /* the thread wakes so often while reads wait ... */
#define PAUSED_NS       (3 * TICK_NS) /* ... and after a gap this long, the process was stopped or starved */

#define WAIT_SHARDS 16u

/* The waits that some threads have parked. */
struct wait_shard {
	pthread_mutex_t lock; /* a leaf */
	struct list waits;    /* by deadline */
};

struct timer {
	struct wait_shard shards[WAIT_SHARDS];
	atomic_size_t waiting;      /* waits in all of them */
	_Atomic int64_t ran_ns;     /* when the process was last seen running while reads waited */
	_Atomic int64_t resumed_ns; /* the end of the last gap */
	pthread_mutex_t lock;       /* guards the fields below */
	pthread_cond_t wake;
	_Atomic int64_t next; /* when the thread wakes; also read without the lock */
	bool stop, runs;
	pthread_t thread;
};

static void note_running(struct timer *t, int64_t now)
{
	int64_t ran_ns = atomic_load(&t->ran_ns);

	if (now - ran_ns < NS_PER_MS) /* most calls need not write to the shared field */
		return;
	if (atomic_load(&t->waiting) && now - ran_ns > PAUSED_NS)
		atomic_store(&t->resumed_ns, now);
	while (ran_ns < now && !atomic_compare_exchange_weak(&t->ran_ns, &ran_ns, now))
		;
}

int64_t timer_resumed_ns(struct cache *c, int64_t now_ns)
{
	note_running(c->scheduler->timer, now_ns);
	return atomic_load(&c->scheduler->timer->resumed_ns);
}

/* An object with a wait whose time is over, with a reference; else NULL. Lowers *@next to when the thread has to look again. */
static struct cache_object *first_late(struct timer *t, int64_t now, int64_t *next)
{
	for (size_t i = 0; i < WAIT_SHARDS && atomic_load(&t->waiting); i++) {
		LOCK_GUARD(&t->shards[i].lock);
		if (list_empty(&t->shards[i].waits))
			continue;
		struct wait *w = LIST_ENTRY(t->shards[i].waits.next, struct wait, timed);
		if (w->read->deadline_ns <= now)
			return cache_ref(w->object);
		*next = MIN(*next, MIN(now + TICK_NS, w->read->deadline_ns));
	}
	return NULL;
}

/* True when buffers are still kept warm. */
static bool trim(struct cache *c)
{
	(void)pthread_mutex_lock(&c->scheduler->lock);
	bool warm = pool_trim(&c->scheduler->pool);
	warm |= pool_trim(&c->scheduler->small);
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	return storage_trim(&c->storage) || warm;
}

/* Sleeps until timer_next, which others may move forward meanwhile. Under timer.lock. */
static void sleep_until_next(struct cache *c)
{
	struct timer *t = c->scheduler->timer;
	while (!t->stop && t->next > clock_mono_ns())
		clock_cond_wait_until(&t->wake, &t->lock, t->next);
}

static void *run(void *arg)
{
	struct cache *c = arg;
	struct timer *t = c->scheduler->timer;
	int64_t trim_at = 0;
	(void)pthread_mutex_lock(&t->lock);
	while (!t->stop) {
		int64_t now = clock_mono_ns(), next = INT64_MAX;
		t->next = INT64_MAX;
		(void)pthread_mutex_unlock(&t->lock);
		note_running(t, now);
		struct cache_object *late = first_late(t, now, &next);
		timer_at(c, next);
		if (late) {
			waits_expire(late, now);
			(void)cache_put(late);
			timer_at(c, now); /* there may be more */
		}
		timer_at(c, segments_expire(c, now));
		timer_at(c, loads_go_on(c, now));
		timer_at(c, seal_resume(c, now));
		timer_at(c, long_requests_expire(c, now));
		fetch_grant_budget(c); /* what was let go, here or by others, is room for those who lack it */
		fetch_pass_late(c, now);
		if (fetch_resume_buffer_waiters(c))
			timer_at(c, now + BUFFER_RETRY_NS);
		if (now >= trim_at)
			trim_at = trim(c) ? now + TRIM_NS : now;
		if (trim_at > now)
			timer_at(c, trim_at);
		(void)pthread_mutex_lock(&t->lock);
		sleep_until_next(c);
	}
	(void)pthread_mutex_unlock(&t->lock);
	return NULL;
}

void timer_at(struct cache *c, int64_t when_ns)
{
	struct timer *t = c->scheduler->timer;
	if (when_ns >= atomic_load(&t->next)) /* the thread looks at everything when it wakes */
		return;
	(void)pthread_mutex_lock(&t->lock);
	if (when_ns < t->next) {
		t->next = when_ns;
		(void)pthread_cond_signal(&t->wake);
	}
	(void)pthread_mutex_unlock(&t->lock);
}

void timer_buffers_used(struct cache *c)
{
	timer_at(c, clock_mono_ns() + TRIM_NS);
}

void timer_buffer_wait(struct cache *c)
{
	timer_at(c, clock_mono_ns() + BUFFER_RETRY_NS);
}

void timer_add(struct wait *w)
{
	struct cache *c = w->object->cache;
	struct timer *t = c->scheduler->timer;
	int64_t deadline = w->read->deadline_ns, now = clock_mono_ns();

	w->shard = thread_number() % WAIT_SHARDS;
	struct wait_shard *shard = &t->shards[w->shard];
	note_running(t, now);
	(void)pthread_mutex_lock(&shard->lock);
	struct list *at = &shard->waits; /* most have the same timeout, so the place is at the end */
	while (at->prev != &shard->waits &&
	       LIST_ENTRY(at->prev, struct wait, timed)->read->deadline_ns > deadline)
		at = at->prev;
	list_add_before(at, &w->timed);
	(void)atomic_fetch_add(&t->waiting, 1);
	(void)pthread_mutex_unlock(&shard->lock);
	timer_at(c, MIN(deadline, now + TICK_NS));
}

void timer_remove(struct wait *w)
{
	struct timer *t = w->object->cache->scheduler->timer;

	LOCK_GUARD(&t->shards[w->shard].lock);
	(void)atomic_fetch_sub(&t->waiting, !list_empty(&w->timed));
	list_remove(&w->timed);
}

int timer_start(struct cache *c)
{
	struct timer *t = mem_calloc(1, sizeof *t);
	if (!t)
		return -ENOMEM;
	(void)pthread_mutex_init(&t->lock, NULL);
	clock_cond_init(&t->wake);
	for (size_t i = 0; i < WAIT_SHARDS; i++) {
		(void)pthread_mutex_init(&t->shards[i].lock, NULL);
		list_init(&t->shards[i].waits);
	}
	c->scheduler->timer = t;
	int r = pthread_create(&t->thread, NULL, run, c);
	t->runs = r == 0;
	if (t->runs)
		(void)pthread_setname_np(t->thread, "cache-timer"); /* a name is a courtesy */
	return -r;
}

void timer_stop(struct cache *c)
{
	struct timer *t = c->scheduler->timer;
	if (!t || !t->runs)
		return;
	(void)pthread_mutex_lock(&t->lock);
	t->stop = true;
	(void)pthread_cond_signal(&t->wake);
	(void)pthread_mutex_unlock(&t->lock);
	(void)pthread_join(t->thread, NULL);
	t->runs = false;
}
