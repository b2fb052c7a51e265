/*
 * next_shard - fetches the start of the next large file while a job that scans them in listing order finishes the current one.
 *
 * Threads: any.
 */
#ifndef CACHE_NODE_FUSE_NEXT_SHARD_H
#define CACHE_NODE_FUSE_NEXT_SHARD_H

#include <stdint.h>

struct open_file;
struct session;

/* Zeroed at first. */
struct next_shard {
	_Atomic uint64_t
		expected; /* ordinal of the large file after the last one that was scanned; 0: none */
	struct cache_object *_Atomic awaited; /* counted; the last one whose start was fetched */
};

/* The kernel reads this range of @f. Under no lock. */
void next_shard_note_read(struct session *s, struct open_file *f, uint64_t offset, uint64_t length);

/* Releases its reference. A running fetch ends by itself. */
void next_shard_done(struct next_shard *n);

#endif
