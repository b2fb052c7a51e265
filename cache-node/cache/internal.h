/*
 * internal - the parts of a cache. Each part keeps its own state, and calls only the parts listed after it:
 *
 *   cache/   life cycle, limits, statistics, disk health, scrubbing
 *   fill/    fetch scheduler: reads, loads, buffers, writers, sealing
 *   evict/   evictor: eviction, expiry, moves between tiers, recovery at start
 *   table/   object table: live objects, the index, eviction order
 *   cache-node/storage/
 *
 * A lower part notifies a higher one only through struct cache_hooks.
 *
 * Lock order: object.file_lock, table.lock, object.lock, then one of the locks of scheduler, timer, evictor, mover, health, journal
 * and storage; shares.lock is last. source_op_cancel(), _resume() and _hurry() are called under scheduler.lock, which keeps the
 * operation alive: its done callback takes that lock. Callbacks to the owner and cache_put() run under no lock.
 */
#ifndef CACHE_NODE_CACHE_INTERNAL_H
#define CACHE_NODE_CACHE_INTERNAL_H

#include "cache-node/cache/cache.h"
#include "cache-node/storage/storage.h"
#include "common/base/clock.h"

struct counters {
	atomic_uint_fast64_t reads, read_bytes, hit_bytes, miss_bytes, fetches, fetched_bytes, sealed,
		corrupt_blocks, passed_by_bytes, reread_bytes, scrubbed, scrubbed_bytes, warmed_bytes,
		ahead_bytes, cancelled, restore_ns, walked_headers, left[CACHE_CAUSES];
};

struct histogram {
	atomic_uint_fast64_t count[CACHE_LATENCY_BUCKETS], sum_ns, total;
};

#define GUESS_KINDS 8

struct dataset_counters {
	atomic_uint_fast64_t source_bytes, served_bytes, local_bytes, writes;
	atomic_uint_fast64_t direct_bytes, passthrough_bytes, load_bytes, benchmark_bytes;
	atomic_uint_fast64_t unfinished_files;    /* partial_reads.h: begun since one was read through */
	atomic_int_fast64_t whole_reads_until_ns; /* partial_reads.h; CLOCK_MONOTONIC */
	_Atomic uint64_t inherited_window;        /* plan_inherit_window() */
	_Atomic uint64_t last_workload;           /* that missed; prefetches in the background count for it */
	_Atomic uint64_t prefetch_shares;         /* prefetcher_reserve() */
	_Atomic uint64_t guess_debts[GUESS_KINDS]; /* guesses.h */
	char name[128];                            /* for spans; set before the dataset has objects */
	_Atomic uint32_t
		tier_kinds; /* a bit for each enum cache_tier_kind that its objects may lie on; 0: any */
};

/* An object that has failed its listed checksum (fill/rejection.h). */
struct rejection {
	_Atomic uint64_t key; /* the first bytes of its id; 0: none */
	_Atomic int64_t retry_ns,
		pause_ns; /* when it may be fetched again (CLOCK_MONOTONIC), and after which pause */
};

struct cache_hooks {
	void (*file_dropped)(struct cache_object *o); /* its cache file is gone; under object.lock */
	void (*refetch)(struct cache_object *o);      /* cached bytes were lost; under no lock */
	void (*space_needed)(struct cache *c);        /* eviction may have work; under any lock */
	void (*scratch_used)(struct cache *c);        /* storage_trim() should follow later */
};

struct cache {
	struct storage storage;
	struct object_table *table;
	struct evictor *evictor;
	struct mover *mover;
	struct scheduler *scheduler;
	struct health *health;
	struct scrubber *scrubber;
	struct sampler *sampler;
	struct shuffled_rows *shuffled_rows;
	struct guesses *guesses;
	struct prefetch_observer *prefetch_observer;
	struct rejection rejected[1024];
	const struct cache_hooks *hooks;
	struct cache_remote local_stripes; /* serves files that are split (fill/split.c) */
	struct cache_config config;        /* without its tiers */

	struct counters counters;
	struct histogram read_latency, fill_latency;
	struct dataset_counters *datasets; /* CACHE_DATASETS_MAX */
	_Atomic uint16_t *share_of;        /* quota account by dataset number; SHARE_NOBODYS: none yet */
	atomic_uint fetching;              /* running fetches */
	int64_t began_ns;                  /* since 1970 */
	atomic_bool quit;                  /* background work stops early */
};

/* Borrows a buffer of SCRATCH_BYTES; NULL if memory is exhausted. */
static inline uint8_t *scratch_take(struct cache *c)
{
	bool first;
	uint8_t *buf = storage_scratch_take(&c->storage, &first);

	if (first)
		c->hooks->scratch_used(c);
	return buf;
}

static inline void scratch_give(struct cache *c, uint8_t *buf)
{
	storage_scratch_give(&c->storage, buf);
}

static inline void histogram_add(struct histogram *h, int64_t ns)
{
	int i = 0;
	while (i < CACHE_LATENCY_BUCKETS - 1 && ns > (INT64_C(1000) << i))
		i++;
	(void)atomic_fetch_add(&h->count[i], 1);
	(void)atomic_fetch_add(&h->sum_ns, (uint64_t)MAX(ns, 0));
	(void)atomic_fetch_add(&h->total, 1);
}

#endif
