/*
 * loop - the sockets, events and timers of one thread. Everything here is called on that thread, and all callbacks come
 * on it, so nothing needs a lock; other threads only post tasks.
 *
 * Time is read once a turn. It comes from a function, so that a test can bend it.
 */
#ifndef COMMON_FRAME_LOOP_H
#define COMMON_FRAME_LOOP_H

#include <stdint.h>
#include <sys/epoll.h>

#include "common/base/attr.h"
#include "common/base/list.h"

#define LOOP_NEVER INT64_MAX

struct loop;

/* Nanoseconds that never fall; @arg is the giver's. */
struct loop_clock {
	int64_t (*now_ns)(void *arg);
	void *arg;
};

/* Makes a loop; @clock is copied, NULL: CLOCK_BOOTTIME. 0 and hands *ret to the caller; -ENOMEM, -EMFILE. */
MUST_CHECK int loop_new(const struct loop_clock *clock, struct loop **ret);

/* Frees @l (NULL is fine), returns NULL. Nothing may be watched, no timer set. */
struct loop *loop_free(struct loop *l);
DEFINE_CLEANUP(struct loop *, loop_free)

/* Waits until something is ready, a timer is due or @until_ns has come, and tells all whom it concerns. 0 or -errno. */
MUST_CHECK int loop_turn(struct loop *l, int64_t until_ns);

/* The time as of this turn. */
int64_t loop_now_ns(const struct loop *l);

/* ---- descriptors ---- */

struct loop_watch {
	int fd; /* -1: not watched */
	uint32_t events;
	void (*ready)(struct loop_watch *w, uint32_t events);
};

/* Makes @w, not watched. Its memory is the caller's, and stays while it is watched. */
void loop_watch_init(struct loop_watch *w, void (*ready)(struct loop_watch *w, uint32_t events));

/* Calls ready() while any of @events (EPOLLIN...) holds for @fd; again with others to change them. 0 or -errno. */
MUST_CHECK int loop_watch(struct loop *l, struct loop_watch *w, int fd, uint32_t events);

/* As @events for an eventfd: ready() comes after each write to it, or once for several, and need not read it. */
#define LOOP_BELL ((uint32_t)EPOLLIN | (uint32_t)EPOLLET)

/* Not any more, not even for what this turn has found. Before @w's descriptor is closed. */
void loop_unwatch(struct loop *l, struct loop_watch *w);

/* ---- tasks ---- */

struct loop_task {
	struct list node; /* guarded by the loop's lock */
	void (*run)(struct loop_task *t);
};

/* Makes @t, not posted. Its memory is the caller's, and stays until run() was called. */
void loop_task_init(struct loop_task *t, void (*run)(struct loop_task *t));

/* Runs @t soon on the loop's thread; one that waits already runs once. Any thread; it must have returned before loop_free(). */
void loop_post(struct loop *l, struct loop_task *t);

/* Takes back a task, posted or not: it does not run any more. The loop's thread. */
void loop_unpost(struct loop *l, struct loop_task *t);

/* ---- timers ---- */

struct loop_timer {
	struct list node;
	int64_t at_ns;
	void (*fire)(struct loop_timer *t);
};

/* Makes @t, not set. Its memory is the caller's, and stays while it is set. */
void loop_timer_init(struct loop_timer *t, void (*fire)(struct loop_timer *t));

/* Sets @t to fire once, not before @at_ns; LOOP_NEVER turns it off. */
void loop_timer_set(struct loop *l, struct loop_timer *t, int64_t at_ns);

#endif
