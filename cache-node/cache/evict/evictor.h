/*
 * evictor - the thread that accounts for what an earlier process left on the tiers, and then frees space when it is woken.
 * With several tiers, each one is evicted by another thread.
 */
#ifndef CACHE_NODE_CACHE_EVICT_EVICTOR_H
#define CACHE_NODE_CACHE_EVICT_EVICTOR_H

#include "cache-node/cache/table/table.h"

/* Creates cache.evictor, which the cache frees, and then starts and stops its thread. 0 or -errno. */
MUST_CHECK int evictor_init(struct cache *c);
MUST_CHECK int evictor_start(struct cache *c);
void evictor_stop(struct cache *c);

/* There may be something to evict. Any thread, under any other lock. */
void evictor_wake(struct cache *c);

/* The same after a quota or a TTL changed. */
void evictor_limits_changed(struct cache *c);

/* Waits until what the log of a former process says is known: who writes before that would go beyond limits that are used up. For
 * threads that write to tiers; milliseconds, two seconds for a million objects. */
void evictor_wait_restored(struct cache *c);

/* Ends that wait. */
void evictor_restored(struct cache *c);

/* Evicts what has to go now, or starts that for each of several tiers. The evictor's thread alone. */
void evictor_make_room(struct cache *c);
/* The victim @key of a tier goes. The bytes that it set free. Under table.lock, which it lets go. */
uint64_t evictor_evict_unlock(struct cache *c, size_t tier, uint64_t key, enum cache_cause cause);
/* Removes the files of an object that nobody refers to, and tells what went; cache_get() of it waits meanwhile. Bytes set free;
 * 0: it is not there any more, or in use. Under table.lock, which it lets go meanwhile. */
uint64_t evictor_drop_indexed(struct cache *c, uint64_t key, size_t tier, enum cache_cause cause,
			      struct cache_departure *ret);

#endif
