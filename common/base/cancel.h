/*
 * cancel - a cancellation token: a flag that is set once, and that wakes the threads which wait with it.
 *
 * A zeroed token is ready for use and needs no cleanup. Functions that check or wait accept NULL, which is never cancelled.
 *
 * Threads: all calls from any thread.
 */
#ifndef COMMON_BASE_CANCEL_H
#define COMMON_BASE_CANCEL_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include "common/base/attr.h"

/* Interrupts a wait that is not on a condition variable, such as an RPC. */
struct cancel_callback {
	void (*run)(void *ctx);
	void *ctx;
	struct cancel_callback *next; /* private, like the next */
	bool is_running;
};

struct cancel_token {
	atomic_bool is_cancelled;
	struct cancel_callback *callbacks; /* private */
};

static inline bool cancel_is_requested(const struct cancel_token *token)
{
	return token && atomic_load(&token->is_cancelled);
}

/* Sets the flag, wakes the waiters and runs the callbacks. It takes each waiter's mutex, so the caller must hold neither that
 * mutex nor one that is locked after it. */
void cancel_request(struct cancel_token *token);

/* Like clock_cond_wait_until(), but it also returns once @token is cancelled, and then with false. */
bool cancel_cond_wait(struct cancel_token *token, pthread_cond_t *cond, pthread_mutex_t *lock,
		      int64_t until_ns);

/* Sleeps until @until_ns (CLOCK_MONOTONIC). Returns false as soon as @token is cancelled. */
bool cancel_sleep_until(struct cancel_token *token, int64_t until_ns);

/* Has @callback run once when @token is cancelled. If that has happened already, it runs before this call returns. */
void cancel_callback_add(struct cancel_token *token, struct cancel_callback *callback);

/* Unregisters @callback. If it is running, this waits until it has returned. */
void cancel_callback_remove(struct cancel_token *token, struct cancel_callback *callback);

#endif
