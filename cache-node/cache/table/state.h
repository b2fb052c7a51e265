/*
 * state - the state of the object table. Private to table/ and to evict/, which scans it; `make tidy` checks that.
 */
#ifndef CACHE_NODE_CACHE_TABLE_STATE_H
#define CACHE_NODE_CACHE_TABLE_STATE_H

#include "cache-node/cache/table/changes.h"
#include "cache-node/cache/table/policy.h"
#include "cache-node/cache/table/reuse.h"
#include "cache-node/cache/table/table.h"

/* Objects that compete for room among each other, by tier: those of one share that has limits, or all others. */
struct pool_of_share {
	uint16_t share;           /* SHARE_NOBODYS: of all that have no pool of their own */
	struct policy **policies; /* one for each tier */
	bool *stuck;              /* for each tier: nothing there may go, as eviction found a moment ago */
};

struct ledger {
	struct pool_of_share *pools; /* the first is that of all others */
	size_t count;
	uint16_t *number;           /* of a share's pool; SHARES_MAX of them */
	pthread_mutex_t regrouping; /* held throughout a migration; before table.lock */
	struct migration {
		uint16_t share;
		struct policy **from; /* those that some of its objects are still in; NULL: none migrates */
	} migration;
};

struct object_table {
	pthread_mutex_t lock;   /* guards all fields */
	struct hash_table live; /* by index_key() */
	struct index index;
	size_t objects_max; /* index entries above which eviction starts */
	struct change_log changes;
	struct ledger ledger;
	struct reuse reuse;
	struct cache_departure left[CACHE_DEPARTURES]; /* a ring of the latest evictions */
	uint64_t left_count;
	struct list evicting; /* struct evicting */
	pthread_cond_t evicted;
};

#endif
