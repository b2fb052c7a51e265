/*
 * scrubber - reads all records of a store once a day on a thread of its own, so that damage is found while other replicas
 * are intact.
 *
 * Damage becomes the store's failure. Threads: that of the store.
 */
#ifndef METADATA_STORE_SCRUBBER_H
#define METADATA_STORE_SCRUBBER_H

#include <pthread.h>
#include <stdatomic.h>

#include "metadata/store/store.h"

/* All zero at first. */
struct store_scrubber {
	int64_t due_ns;
	struct store_view *view; /* owned; not NULL while there is a thread */
	pthread_t thread;
	atomic_bool stopping, finished;
};

/* Between transactions: starts a scrub if one is due at the monotonic @now_ns, or cleans up after one. */
void store_scrubber_tick(struct store_scrubber *s, struct store *store, int64_t now_ns);
/* Ends a scrub that is running. */
void store_scrubber_stop(struct store_scrubber *s);

#endif
