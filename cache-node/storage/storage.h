/*
 * storage - the tiers of a node and what they share: quota accounts, the descriptor budget and read buffers.
 *
 * This layer stores, verifies and deletes files (body.h, pack.h). It does not know which objects are in use, what to fetch or what
 * to evict.
 *
 * Threads: all calls but init and done from any thread.
 */
#ifndef CACHE_NODE_STORAGE_STORAGE_H
#define CACHE_NODE_STORAGE_STORAGE_H

#include "cache-node/storage/pool.h"
#include "cache-node/storage/tier.h"

#define READ_MAX      (1u << 20)
#define SCRATCH_BYTES (READ_MAX + 2 * SIDECAR_BLOCK_BYTES) /* a read, widened to whole blocks */

#define SCRATCH_SHARDS_MAX 32u

/* The read buffers of some threads. */
struct scratch_shard {
	pthread_mutex_t lock; /* a leaf */
	struct pool pool;
};

struct storage {
	struct tier *tiers;
	size_t tier_count;
	struct descriptors descriptors;
	struct shares shares;
	uint8_t boot[SIDECAR_BOOT_BYTES];
	bool has_cachestat; /* see residency.h */
	struct scratch_shard scratch[SCRATCH_SHARDS_MAX];
	unsigned scratch_shards; /* that are used */
};

/* Initializes zeroed @s and its tiers, without opening their directories. 0 or -errno with a message; call storage_done() in
 * either case. */
MUST_CHECK int storage_init(struct storage *s, const struct cache_tier_config *tiers, size_t count,
			    const uint8_t boot[SIDECAR_BOOT_BYTES], struct err *err);
void storage_done(struct storage *s);

/* Whether a tier returned an I/O error and has not been checked since. */
bool storage_is_suspect(const struct storage *s);

/* Borrows a buffer of SCRATCH_BYTES; NULL if memory is exhausted. With *ret_first, the caller schedules storage_trim(). */
uint8_t *storage_scratch_take(struct storage *s, bool *ret_first);
void storage_scratch_give(struct storage *s, uint8_t *buf);

/* Unmaps the buffers that were idle since the last call. True if some remain. */
bool storage_trim(struct storage *s);

/* Enough for an object of @size bytes in files of its own, on whichever tier. */
uint64_t storage_object_bytes(const struct storage *s, uint64_t size);

#endif
