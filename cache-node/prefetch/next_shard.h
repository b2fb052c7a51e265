/*
 * next_shard - fetches the start of the next large file while a job that scans them in listing order finishes the current one.
 *
 * Threads: any.
 */
#ifndef CACHE_NODE_PREFETCH_NEXT_SHARD_H
#define CACHE_NODE_PREFETCH_NEXT_SHARD_H

#include <stdint.h>

#include "cache-node/prefetch/listing.h"

/* Zeroed at first. */
struct next_shard {
	_Atomic uint64_t
		expected; /* ordinal of the large file after the last one that was scanned; 0: none */
	struct cache_object *_Atomic awaited; /* counted; the last one whose start was fetched */
};

/* Counts a read of a file of @size in *@read_bytes. Returns whether it is the one at which a scan has come near the end. */
bool next_shard_is_due(uint64_t size, _Atomic uint64_t *read_bytes, uint64_t offset, uint64_t length);

/* After that: fetches the start of the file after @ordinal, if the one before was scanned too. No lock is held. */
void next_shard_fetch(struct next_shard *n, const struct prefetch_listing *l, uint64_t ordinal,
		      uint64_t size);

/* Releases its reference. A running fetch ends by itself. */
void next_shard_done(struct next_shard *n);

#endif
