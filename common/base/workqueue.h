/*
 * workqueue - a fixed pool of threads that run jobs in FIFO order.
 *
 * Threads: all calls from any thread. A job is part of what it works on, so queueing one allocates nothing and the
 * queue is bounded by what there is to work on.
 */
#ifndef COMMON_BASE_WORKQUEUE_H
#define COMMON_BASE_WORKQUEUE_H

#include <pthread.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/list.h"

#define WORKQUEUE_THREADS_MAX 64

struct work_item {
	struct list link;
	void (*run)(struct work_item *job); /* @job may be freed or queued again in it */
};

struct workqueue {
	pthread_mutex_t lock;
	pthread_cond_t wake;
	struct list jobs; /* lock */
	bool stopping;    /* lock */
	uint32_t owed;    /* lock: wakes that threads have put off */
	pthread_t threads[WORKQUEUE_THREADS_MAX];
	int thread_count;
};

/* Starts @threads (at most WORKQUEUE_THREADS_MAX) named @name (at most 15 bytes). 0, -errno; nothing to end after a failure. */
MUST_CHECK int workqueue_init(struct workqueue *w, int threads, const char *name);

/* Runs what is queued, then joins the threads. */
void workqueue_done(struct workqueue *w);

/* Queues @job behind the others; any thread. It runs once; its owner keeps it until then. */
void workqueue_add(struct workqueue *w, struct work_item *job);

/* The same for a job that is short and waits for nothing: a thread that is plugged (plug.h) wakes one worker for all of these. */
void workqueue_add_soon(struct workqueue *w, struct work_item *job);

/* Takes @job, whose link was initialized, out of the queue. False: it is not there, or not any more. */
MUST_CHECK bool workqueue_take_back(struct workqueue *w, struct work_item *job);

#endif
