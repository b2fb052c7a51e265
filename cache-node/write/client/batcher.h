/*
 * batcher - sends the small requests of concurrent callers in one call, and their mutations in one log entry.
 *
 * Nobody waits for a batch to fill: a request goes out at once unless a call is under way, and then with all that have queued up.
 *
 * Threads: as channel.h.
 */
#ifndef CACHE_NODE_WRITE_CLIENT_BATCHER_H
#define CACHE_NODE_WRITE_CLIENT_BATCHER_H

#include <pthread.h>

#include "common/base/list.h"
#include "common/namespace/channel.h"

struct batcher {
	struct namespace_channel prompt; /* the channel to call */
	struct namespace_channel
		lazy; /* the same, but a request waits a few milliseconds for one to go with */
	struct namespace_channel patient; /* and here for longer, since one is expected */
	struct namespace_channel *next;

	pthread_mutex_t lock; /* a leaf; guards the rest */
	struct batch_lane {
		struct list queue;
		unsigned calls; /* under way */
		int64_t sent_ns;
	} lanes[2]; /* of queries and of mutations */
};

/* Borrows @next. There is nothing to free. */
void batcher_init(struct batcher *b, struct namespace_channel *next);

#endif
