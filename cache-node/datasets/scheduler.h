/*
 * scheduler - starts a thread for a task when it is due, so that a task has none while it waits. Private to datasets/.
 *
 * Only a few threads start at a time, or a thousand datasets would ask the masters at once. A thread that has run for a second
 * does not count any more, so tasks that hang hold up no others, up to a limit:
 * slow masters must not be answered with ever more threads.
 *
 * Threads: all calls from any thread. Its lock is a leaf.
 */
#ifndef CACHE_NODE_DATASETS_SCHEDULER_H
#define CACHE_NODE_DATASETS_SCHEDULER_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/list.h"

#define SCHEDULER_STARTING_MAX 16
#define SCHEDULER_RUNNING_MAX  256

/* Guarded by the scheduler's lock. */
struct scheduled_task {
	struct list link; /* in `waiting` or `running`, or alone */
	int64_t at_ns;    /* when it is due, or was started; CLOCK_MONOTONIC */
	bool runs;
};

struct task_scheduler {
	void *(*run)(
		void *task); /* the body of a thread; its last use of the task is task_scheduler_ended() */
	pthread_t thread;
	pthread_mutex_t lock; /* guards the rest */
	pthread_cond_t changed, ended;
	struct list waiting, running; /* the second in the order of their starts */
	unsigned running_count;
	bool stop;
};

/* 0, or -errno with nothing to stop. */
MUST_CHECK int task_scheduler_start(struct task_scheduler *s, void *(*run)(void *task));

/* No task may wait or run. */
void task_scheduler_stop(struct task_scheduler *s);

/* @t, whose link was initialized, is due at @at_ns; 0: never. Ignored while it runs. */
void task_scheduler_set(struct task_scheduler *s, struct scheduled_task *t, int64_t at_ns);

/* From the task's thread: it ends, and is due again at @at_ns; 0: never. */
void task_scheduler_ended(struct task_scheduler *s, struct scheduled_task *t, int64_t at_ns);

/* Waits until @t does not run, and makes it not due. */
void task_scheduler_cancel(struct task_scheduler *s, struct scheduled_task *t);

#endif
