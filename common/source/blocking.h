/*
 * blocking - the threads on which one source makes calls that may hang: file systems and credential lookups.
 *
 * Each source has its own, so that it delays no other. They start on demand and exit when idle.
 */
#ifndef COMMON_SOURCE_BLOCKING_H
#define COMMON_SOURCE_BLOCKING_H

#include <pthread.h>

#include "common/base/list.h"
#include "common/base/workqueue.h"

struct blocking_pool {
	pthread_mutex_t lock; /* guards the rest */
	pthread_cond_t work, exited;
	struct list jobs;
	unsigned unfinished, threads, threads_max;
	bool stopping;
	struct workqueue *fallback; /* runs jobs when no thread can be started */
};

/* Starts no thread. @fallback must outlive the pool. */
void blocking_pool_init(struct blocking_pool *p, unsigned threads_max, struct workqueue *fallback);

/* Changes the limit, which is at least 1. Surplus threads exit after their current job. */
void blocking_pool_resize(struct blocking_pool *p, unsigned threads_max);

/* As workqueue_add(). */
void blocking_pool_add(struct blocking_pool *p, struct work_item *job);

/* Waits for all jobs and threads. */
void blocking_pool_done(struct blocking_pool *p);

#endif
