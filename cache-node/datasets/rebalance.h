/*
 * rebalance - moves cached stripes to the nodes that should own them. Private to datasets/.
 *
 * A node walks its cache and offers what it holds of each stripe, and the owners pull that.
 * That one mechanism serves a join, a drain, new replicas and
 * the repair after a loss. A lost node is given time to come back first, and then gets only what it has missed.
 */
#ifndef CACHE_NODE_DATASETS_REBALANCE_H
#define CACHE_NODE_DATASETS_REBALANCE_H

#include <errno.h>
#include <stdatomic.h>

#include "cache-node/datasets/placement.h"

/* In a dataset; only the rebalancer's thread uses it, except that tests watch the atomic members. */
struct rebalance_state {
	struct ring *settled;  /* a reference; the ring of the last successful pass */
	_Atomic uint64_t seen; /* mark of the newest ring */
	bool draining;         /* this node, in that ring; the mark does not tell if it owns nothing anyway */
	_Atomic int64_t due_ns; /* of the next pass; 0: none is needed */
	int64_t retry_ns;       /* delay after the last failed pass */
	bool offered_all;       /* since the worker started */
	uint64_t failed;        /* offers of the last pass */
	int64_t replicate_ns;   /* new stripes are not looked for before */
	uint64_t writes;        /* changes of the cache, at the last pass */
	int64_t replicated_ns;  /* since 1970; what was cached before was offered to the other replicas */
	uint64_t cursor;        /* of cache_walk(), so that a pass continues where a cancelled one stopped */
	uint64_t left_bytes;    /* that the last pass for a new ring could not offer to anybody */
	uint64_t *absent;       /* owned; ids of the nodes of `settled` that a later ring has lacked */
	size_t absent_count;
};

/* In struct datasets. */
struct rebalancer {
	atomic_bool drained;             /* a whole round ended while this node was draining */
	atomic_uint_fast64_t failed;     /* offers in that round */
	atomic_uint_fast64_t left_bytes; /* in that round */
	atomic_uint_fast64_t moved_bytes;
};

/* Starts the thread, which lives as long as the process. 0 or -errno. */
MUST_CHECK int rebalance_start(struct datasets *all);

/* Frees the state of a dataset. */
void rebalance_done(struct rebalance_state *s);

#endif
