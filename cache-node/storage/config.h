/*
 * config - the settings of tiers and of quota accounts, which the cache passes on to storage.
 */
#ifndef CACHE_NODE_STORAGE_CONFIG_H
#define CACHE_NODE_STORAGE_CONFIG_H

#include <stdint.h>

#include "common/base/hash.h"

enum cache_tier_kind { CACHE_TIER_DISK = 1, CACHE_TIER_DRAM = 2 };
#define CACHE_TIERS_MAX \
	UINT16_MAX /* what a number in the index can name; only those that are given take memory */
#define CACHE_TIER_KINDS 2

struct cache_tier_config {
	enum cache_tier_kind kind;
	int dir_fd; /* the tier's own directory, writable by this uid; duplicated. -1: its device gives errors, it has failed */
	uint64_t bytes_max; /* physical bytes the tier may use, files and sidecars */
	const char *name;   /* for status and errors: a path, or "dram"; borrowed until cache_new returns */
	uint32_t
		keep_free_percent; /* of the file system's bytes and inodes, which the tier shrinks to leave free; 0: none */
	uint64_t keep_free_max; /* caps those bytes; 0: no cap */
};

/* What a dataset is promised of the tiers and what it may have, in physical bytes over all of them (docs/design/eviction.md). */
struct cache_limits {
	uint64_t
		floor; /* what others need never takes; 0: none. Floors that do not fit count in proportion */
	uint64_t quota;  /* is never exceeded: what is beyond is passed by; 0: none */
	uint32_t group;  /* number of its group, below CACHE_GROUPS_MAX; 0: none */
	bool pin;        /* nothing of it makes room for others; its quota holds all the same */
	int64_t ttl_ns;  /* what was not used for so long goes; 0: it stays */
	uint32_t weight; /* of its readers and loads, where datasets want more buffers than there are; 0: 1 */
	uint8_t tiers[CACHE_TIER_KINDS + 1]; /* as in cache_object_spec: for objects that nobody got yet */
};
#define CACHE_GROUPS_MAX 256

#define CACHE_NO_DATASET UINT32_MAX

/* What decides which nodes own an object: its file, and the stripes of that which it covers. */
struct placement_key {
	struct hash256 file;
	uint32_t first, count;
};

#endif
