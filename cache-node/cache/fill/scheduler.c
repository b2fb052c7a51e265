#include "cache-node/cache/fill/scheduler.h"

#include <errno.h>
#include <pthread.h>

#include "cache-node/cache/fill/fetch.h"
#include "cache-node/cache/fill/seal.h"
#include "common/base/clock.h"
#include "common/base/cpus.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define UNREAD_NS          NS_PER_S
#define LATE_NS            (2 * NS_PER_S)
#define TURN_NS            (100 * NS_PER_MS)
#define REPLIERS_PER_QUEUE 4u

static int repliers_start(struct scheduler *s)
{
	unsigned threads = MAX(cpus_available() / 2, 2u);
	unsigned queues = MIN(MAX(threads / REPLIERS_PER_QUEUE, 1u), REPLY_QUEUES_MAX);
	int each = (int)MIN(threads / queues, 2 * REPLIERS_PER_QUEUE), r = 0;

	s->repliers = mem_calloc(queues, sizeof *s->repliers);
	if (!s->repliers)
		return -ENOMEM;
	while (!r && s->reply_queues < queues) {
		r = workqueue_init(&s->repliers[s->reply_queues], each, "cache-replier");
		s->reply_queues += r == 0;
	}
	return r;
}

int scheduler_start(struct cache *c)
{
	struct scheduler *s = mem_calloc(1, sizeof *s);

	if (!s)
		return -ENOMEM;
	c->scheduler = s;
	c->local_stripes = split_ops;
	(void)pthread_mutex_init(&s->lock, NULL);
	(void)pthread_cond_init(&s->fetch_idle, NULL);
	list_init(&s->ops);
	list_init(&s->long_requests);
	list_init(&s->running[0]);
	list_init(&s->running[1]);
	list_init(&s->buffer_wait);
	list_init(&s->queued);
	list_init(&s->budget_wait);
	list_init(&s->paced);
	list_init(&s->deferred);
	list_init(&s->unread);
	s->unread_max_ns = UNREAD_NS;
	s->late_ns = LATE_NS;
	s->turn_ns = TURN_NS;
	s->uring = !c->config.without_uring;
	s->pool = pool_of(SEGMENT_BYTES, (size_t)(c->config.memory_max / SEGMENT_BYTES));
	s->small = pool_of(SIDECAR_BLOCK_BYTES, SIZE_MAX);
	int r = fair_init(&s->fair, CACHE_DATASETS_MAX);
	if (!r)
		r = disks_start(c);
	if (!r)
		r = repliers_start(s);
	return r ? r : timer_start(c);
}

/* Forgets @s (NULL: all). True: it was the one that is fetched from. Under object.lock. */
static bool remove_source(struct cache_object *o, const struct source *s)
{
	for (size_t i = o->spare_count; i-- > 0;)
		if (!s || o->spares[i] == s)
			o->spares[i] = o->spares[--o->spare_count];
	if (!o->source || (s && o->source != s))
		return false;
	o->source = o->spare_count ? o->spares[--o->spare_count] : NULL;
	return true;
}

/* Ends the fetches of @s (NULL: of all), without waiting. */
static int cancel_of_source(struct cache *c, const struct source *s)
{
	struct cache_object **all;
	size_t n;
	int r = cache_live_objects(c, &all, &n);
	if (r)
		return r;
	for (size_t i = 0; i < n; i++) {
		struct cache_object *o = all[i];
		struct list launch;
		list_init(&launch);
		(void)pthread_mutex_lock(&o->lock);
		if (remove_source(o, s)) {
			fetch_cancel_all(o);
			fetch_collect(o, &launch); /* without another source it tells those who wait */
		}
		(void)pthread_mutex_unlock(&o->lock);
		fetch_launch(&launch);
		(void)cache_put(o);
	}
	(void)mem_free(all);
	return 0;
}

void cache_source_gone(struct cache *c, struct source *s)
{
	while (cancel_of_source(c, s) ==
	       -ENOMEM) { /* must not fail: others give memory back sooner or later */
		struct timespec t = {.tv_nsec = 10 * NS_PER_MS};
		(void)nanosleep(&t, NULL);
	}
	(void)pthread_mutex_lock(&c->scheduler->lock);
	while (fetch_uses_source(c, s))
		(void)pthread_cond_wait(&c->scheduler->fetch_idle, &c->scheduler->lock);
	(void)pthread_mutex_unlock(&c->scheduler->lock);
}

void cache_source_follows(struct cache *c, struct source *s, const struct source *former)
{
	struct cache_object **all;
	size_t n;
	if (cache_live_objects(c, &all, &n) != 0)
		return;
	for (size_t i = 0; i < n; i++) {
		(void)pthread_mutex_lock(&all[i]->lock);
		if (all[i]->source == former)
			all[i]->source = s;
		(void)pthread_mutex_unlock(&all[i]->lock);
		(void)cache_put(all[i]);
	}
	(void)mem_free(all);
}

void cache_reroute(struct cache *c, uint32_t dataset)
{
	struct cache_object **all;
	size_t n;
	(void)atomic_fetch_add(&c->scheduler->reroutes, 1);
	if (cache_live_objects(c, &all, &n) != 0)
		return;
	for (size_t i = 0; i < n; i++) {
		(void)pthread_mutex_lock(&all[i]->lock);
		if (all[i]->route.remote && all[i]->route.dataset == dataset && !all[i]->route.split)
			fetch_cancel_unanswered(all[i]);
		(void)pthread_mutex_unlock(&all[i]->lock);
		(void)cache_put(all[i]);
	}
	(void)mem_free(all);
}

void scheduler_cancel_all(struct cache *c)
{
	if (!c->scheduler)
		return;
	(void)pthread_mutex_lock(&c->scheduler->lock);
	c->scheduler->stopping = true;
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	cache_source_gone(c, NULL);
	fetch_grant_budget_all(c);
	(void)loads_go_on(c, INT64_MAX);
	(void)seal_resume(c, INT64_MAX);
}

void scheduler_stop(struct cache *c)
{
	struct scheduler *s = c->scheduler;

	if (!s)
		return;
	timer_stop(c);
	disks_stop(c);
	for (unsigned i = s->reply_queues; i-- > 0;)
		workqueue_done(&s->repliers[i]);
	(void)mem_free(s->repliers);
	pool_done(&s->pool);
	pool_done(&s->small);
	fair_done(&s->fair);
	(void)mem_free(s->timer);
	c->scheduler = mem_free(s);
}

void scheduler_set_weight(struct cache *c, uint32_t dataset, uint32_t weight)
{
	LOCK_GUARD(&c->scheduler->lock);
	fair_weigh(&c->scheduler->fair, dataset, weight);
}

void scheduler_stats(struct cache *c, struct cache_stats *ret)
{
	struct scheduler *s = c->scheduler;

	LOCK_GUARD(&s->lock);
	ret->uring = s->uring;
	ret->buffers_used = pool_bytes_out(&s->pool) + pool_bytes_out(&s->small);
	ret->buffers_max = scheduler_buffer_bytes(s);
	ret->read_ahead_max = scheduler_ahead_bytes(s);
}

void scheduler_dataset_stats(struct cache *c, uint32_t dataset, struct cache_dataset_stats *ret)
{
	LOCK_GUARD(&c->scheduler->lock);
	ret->reading_bytes = c->scheduler->fair.parties[fair_party(dataset, false)].taken;
	ret->loading_bytes = c->scheduler->fair.parties[fair_party(dataset, true)].taken;
}
