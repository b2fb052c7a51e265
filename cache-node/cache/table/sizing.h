/*
 * sizing - estimates what a smaller or larger cache would fetch, by replaying a sample of the reads through the eviction policy.
 *
 * Objects are sampled by their id, so a sampled object has all its reads, and a cache scaled down by the sampling rate behaves
 * like the real one. Pure; the owner locks. docs/design/observability.md has the reasons.
 */
#ifndef CACHE_NODE_CACHE_TABLE_SIZING_H
#define CACHE_NODE_CACHE_TABLE_SIZING_H

#include "cache-node/cache/cache.h"

#define SIZING_USES_MAX 32768u
#define SIZING_PARTS    64u /* of an object */

enum sizing_flag {
	SIZING_FOR_PEER = 1,  /* the read is counted on another node, but a miss is fetched here */
	SIZING_FROM_PEER = 2, /* misses of this object go to another node, which counts them */
	SIZING_STREAMED = 4,  /* as FROM_PEER, and it takes no space */
	SIZING_LOAD = 8,      /* a job loads it: neither a read nor a miss */
	SIZING_PREFETCH = 16, /* a mount expects it to be read: no read, but it may miss */
	SIZING_PACKED = 32    /* it has no sidecar file */
};

/* Consecutive reads of one object, up to one pass over it. */
struct sizing_use {
	uint64_t key, size;
	uint64_t bytes, parts; /* how much was read, and a bit for each part that was */
	uint16_t dataset, flags;
	uint64_t all_bytes; /* that applications read of the dataset since its previous use, in any object */
};

/* Starts zeroed. */
struct sizing_sample {
	uint32_t shift; /* one object in 2^shift is sampled */
	uint32_t count;
	uint32_t warm_up;                   /* so many uses at the front only fill the simulated cache */
	uint32_t recent[256];               /* by key: where its last use may be */
	uint64_t carry[CACHE_DATASETS_MAX]; /* all_bytes of dropped uses, for the dataset's next one */
	struct sizing_use uses[SIZING_USES_MAX];
};

static inline bool sizing_is_sampled(uint64_t key, uint32_t shift)
{
	return (key >> 32 & ((UINT64_C(1) << shift) - 1)) == 0;
}

/* The parts of an object of @size bytes that a range within it touches. */
uint64_t sizing_parts(uint64_t size, uint64_t offset, uint64_t length);

/* Adds @use, which it may change. A full sample is thinned, as far as a cache of @capacity bytes stays meaningful. */
void sizing_add(struct sizing_sample *s, struct sizing_use *use, uint64_t capacity);

struct sizing_space {
	uint64_t capacity, pinned; /* bytes of all tiers, and of those what pinned datasets hold */
	uint64_t own
		[CACHE_DATASETS_MAX]; /* for a dataset with a quota or a pin, which is simulated alone; 0: it shares the rest */
};

/* Fills CACHE_DATASETS_MAX results, with zeros where too few objects were sampled. 0 or -ENOMEM. */
MUST_CHECK int sizing_replay(const struct sizing_sample *s, const struct sizing_space *space,
			     struct cache_sizing *ret);

#endif
