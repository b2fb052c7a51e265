/*
 * turns - a pass over a large cache file by the sealers of its disk. Several threads take its ranges in turn, and each goes to the
 * end of the queue after one range, so that a huge file holds up no other.
 *
 * Threads: any, under no lock.
 */
#ifndef CACHE_NODE_CACHE_FILL_TURNS_H
#define CACHE_NODE_CACHE_FILL_TURNS_H

#include "cache-node/cache/fill/disks.h"

struct turns {
	/* Set by the owner. */
	uint64_t blocks; /* from the start of the file */
	bool is_ordered; /* one range follows the other, on one thread at a time */
	/* Handles the blocks from @first to before @end. False: no further range is wanted. */
	bool (*run)(struct turns *t, uint64_t first, uint64_t end);
	void (*done)(struct turns *t); /* once, after all calls of run(); it may free @t */

	/* Private, and zero at first. */
	struct workqueue *queue;
	_Atomic uint64_t next;
	atomic_uint running;
	struct turn_taker {
		struct work_item job;
		struct turns *turns;
	} takers[SEALERS_MAX];
};

/* Starts the pass over @b. It goes on after cache.quit, unless run() ends it. */
void turns_start(struct turns *t, struct cache *c, const struct body *b);

#endif
