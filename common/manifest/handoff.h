/*
 * handoff - a thread that works on one thing while its owner makes the next. Things are worked on in the order in which they are
 * given, one at a time.
 */
#ifndef COMMON_MANIFEST_HANDOFF_H
#define COMMON_MANIFEST_HANDOFF_H

#include <pthread.h>

#include "common/base/attr.h"

struct handoff {
	const char *name;                    /* of the thread, at most 15 bytes; only for people */
	int (*work)(void *ctx, void *thing); /* 0 or -errno; runs on the thread */
	void *ctx;
	/* Private from here. */
	pthread_t thread;
	bool started;
	pthread_mutex_t lock;
	pthread_cond_t change; /* of thing or stop */
	void *thing;           /* the thread's from the moment that it is set until it is NULL again */
	bool stop;
	int rc; /* of the first that failed */
};

/* The thread starts with the first thing. @h stays where it is until handoff_done(). */
void handoff_init(struct handoff *h, const char *name, int (*work)(void *ctx, void *thing), void *ctx);

/* Gives @thing once the one before is done. 0, what an earlier one failed with (then it was not given), or -EAGAIN: no thread. */
MUST_CHECK int handoff_give(struct handoff *h, void *thing);

/* Waits for what was given and ends the thread. 0, or what the first failed with. May be called again. */
int handoff_end(struct handoff *h);

/* Ends it and frees what handoff_init() made. */
void handoff_done(struct handoff *h);

#endif
