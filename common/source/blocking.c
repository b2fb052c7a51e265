#include "common/source/blocking.h"

#include <pthread.h>

#include "common/base/clock.h"

#define IDLE_NS NS_PER_S

/* NULL: the thread is to exit. The lock is held. */
static struct work_item *next_job(struct blocking_pool *p)
{
	int64_t until_ns = clock_mono_ns() + IDLE_NS;

	if (p->threads > p->threads_max)
		return NULL;
	while (list_empty(&p->jobs)) {
		if (p->stopping || clock_mono_ns() >= until_ns)
			return NULL;
		clock_cond_wait_until(&p->work, &p->lock, until_ns);
	}
	struct work_item *job = LIST_ENTRY(p->jobs.next, struct work_item, link);
	list_remove(&job->link);
	return job;
}

static void *run(void *arg)
{
	struct blocking_pool *p = arg;

	(void)pthread_setname_np(pthread_self(), "source-file");
	pthread_mutex_lock(&p->lock);
	for (struct work_item *job; (job = next_job(p)); p->unfinished--) {
		pthread_mutex_unlock(&p->lock);
		job->run(job);
		pthread_mutex_lock(&p->lock);
	}
	p->threads--;
	pthread_cond_signal(&p->exited);
	pthread_mutex_unlock(&p->lock);
	return NULL;
}

void blocking_pool_init(struct blocking_pool *p, unsigned threads_max, struct workqueue *fallback)
{
	*p = (struct blocking_pool){.threads_max = threads_max, .fallback = fallback};
	(void)pthread_mutex_init(&p->lock, NULL);
	clock_cond_init(&p->work);
	clock_cond_init(&p->exited);
	list_init(&p->jobs);
}

void blocking_pool_resize(struct blocking_pool *p, unsigned threads_max)
{
	pthread_mutex_lock(&p->lock);
	p->threads_max = threads_max;
	pthread_mutex_unlock(&p->lock);
}

void blocking_pool_add(struct blocking_pool *p, struct work_item *job)
{
	pthread_t thread;

	pthread_mutex_lock(&p->lock);
	if (p->unfinished >= p->threads && p->threads < p->threads_max &&
	    pthread_create(&thread, NULL, run, p) == 0) {
		(void)pthread_detach(thread);
		p->threads++;
	}
	if (p->threads) {
		p->unfinished++;
		list_push_back(&p->jobs, &job->link);
		pthread_cond_signal(&p->work);
	} else {
		workqueue_add(p->fallback, job);
	}
	pthread_mutex_unlock(&p->lock);
}

void blocking_pool_done(struct blocking_pool *p)
{
	pthread_mutex_lock(&p->lock);
	p->stopping = true;
	pthread_cond_broadcast(&p->work);
	while (p->threads)
		pthread_cond_wait(&p->exited, &p->lock);
	pthread_mutex_unlock(&p->lock);
	(void)pthread_cond_destroy(&p->work);
	(void)pthread_cond_destroy(&p->exited);
	(void)pthread_mutex_destroy(&p->lock);
}
