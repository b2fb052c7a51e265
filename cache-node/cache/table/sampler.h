/*
 * sampler - feeds a cache's reads to sizing.h, and keeps the last estimate. All calls from any thread; its lock is a leaf.
 */
#ifndef CACHE_NODE_CACHE_TABLE_SAMPLER_H
#define CACHE_NODE_CACHE_TABLE_SAMPLER_H

#include "cache-node/cache/table/sizing.h"

/* Creates cache.sampler, which mem_free() frees. 0 or -ENOMEM. */
MUST_CHECK int sampler_init(struct cache *c);

/* Records a read of @o. @flags: enum sizing_flag. */
void sampler_record(struct cache_object *o, uint64_t offset, uint64_t length, unsigned flags);

/* Drops the reads of a dataset whose number may be reused. */
void sampler_forget(struct cache *c, uint32_t dataset);

/* accounting.c: the quota of a dataset or its group, whichever is less; UINT64_MAX if it has neither. */
uint64_t cache_dataset_limit(struct cache *c, uint32_t dataset);

#endif
