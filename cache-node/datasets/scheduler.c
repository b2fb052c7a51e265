#include "cache-node/datasets/scheduler.h"

#include "common/base/clock.h"
#include "common/base/lock.h"

#define STARTING_NS NS_PER_S          /* for which a new thread counts */
#define RETRY_NS    (100 * NS_PER_MS) /* after a thread could not be created */

static struct scheduled_task *task_of(struct list *l)
{
	return LIST_ENTRY(l, struct scheduled_task, link);
}

/* The lock is held, as for all of the next. */
static void put(struct task_scheduler *s, struct scheduled_task *t, int64_t at_ns)
{
	list_remove(&t->link);
	t->runs = false;
	t->at_ns = at_ns;
	if (at_ns)
		list_push_back(&s->waiting, &t->link);
	(void)pthread_cond_signal(&s->changed);
}

/* NULL if none waits. */
static struct scheduled_task *earliest(struct task_scheduler *s)
{
	struct scheduled_task *first = NULL;

	list_for_each (l, &s->waiting)
		if (!first || task_of(l)->at_ns < first->at_ns)
			first = task_of(l);
	return first;
}

/* From when another thread may start. */
static int64_t next_start_ns(struct task_scheduler *s)
{
	unsigned count = 0;

	for (struct list *l = s->running.prev; l != &s->running; l = l->prev)
		if (++count == SCHEDULER_STARTING_MAX)
			return task_of(l)->at_ns + STARTING_NS;
	return 0;
}

static void start(struct task_scheduler *s, struct scheduled_task *t, int64_t now_ns)
{
	pthread_t thread;

	if (pthread_create(&thread, NULL, s->run, t) != 0) {
		put(s, t, now_ns + RETRY_NS);
		return;
	}
	(void)pthread_detach(thread);
	list_remove(&t->link);
	list_push_back(&s->running, &t->link);
	t->runs = true;
	s->running_count++;
	t->at_ns = now_ns;
}

static void *dispatch(void *arg)
{
	struct task_scheduler *s = arg;

	(void)pthread_setname_np(pthread_self(), "sync-timer");
	LOCK_GUARD(&s->lock);
	while (!s->stop) {
		struct scheduled_task *t = s->running_count < SCHEDULER_RUNNING_MAX ? earliest(s) : NULL;
		int64_t now_ns = clock_mono_ns(), at_ns = t ? MAX(t->at_ns, next_start_ns(s)) : 0;
		if (!t)
			(void)pthread_cond_wait(&s->changed, &s->lock);
		else if (at_ns > now_ns)
			clock_cond_wait_until(&s->changed, &s->lock, at_ns);
		else
			start(s, t, now_ns);
	}
	return NULL;
}

int task_scheduler_start(struct task_scheduler *s, void *(*run)(void *task))
{
	*s = (struct task_scheduler){.run = run};
	(void)pthread_mutex_init(&s->lock, NULL);
	clock_cond_init(&s->changed);
	clock_cond_init(&s->ended);
	list_init(&s->waiting);
	list_init(&s->running);
	return -pthread_create(&s->thread, NULL, dispatch, s);
}

void task_scheduler_stop(struct task_scheduler *s)
{
	(void)pthread_mutex_lock(&s->lock);
	CHECK(list_empty(&s->waiting) && list_empty(&s->running));
	s->stop = true;
	(void)pthread_cond_signal(&s->changed);
	(void)pthread_mutex_unlock(&s->lock);
	(void)pthread_join(s->thread, NULL);
	(void)pthread_cond_destroy(&s->changed);
	(void)pthread_cond_destroy(&s->ended);
	(void)pthread_mutex_destroy(&s->lock);
}

void task_scheduler_set(struct task_scheduler *s, struct scheduled_task *t, int64_t at_ns)
{
	LOCK_GUARD(&s->lock);
	if (!t->runs && at_ns != t->at_ns)
		put(s, t, at_ns);
}

void task_scheduler_ended(struct task_scheduler *s, struct scheduled_task *t, int64_t at_ns)
{
	LOCK_GUARD(&s->lock);
	s->running_count--;
	put(s, t, at_ns);
	(void)pthread_cond_broadcast(&s->ended);
}

void task_scheduler_cancel(struct task_scheduler *s, struct scheduled_task *t)
{
	LOCK_GUARD(&s->lock);
	while (t->runs)
		(void)pthread_cond_wait(&s->ended, &s->lock);
	put(s, t, 0);
}
