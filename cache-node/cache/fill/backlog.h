/*
 * backlog - whether a writer that is behind copies into the page cache, or writes directly. Pure.
 *
 * Copying helps a slow disk. But where it is slower than the disk, a writer would stay behind for good after one short stall. So
 * after a run of copies it tries direct writes, and keeps to them while they are faster than that run was.
 */
#ifndef CACHE_NODE_CACHE_FILL_BACKLOG_H
#define CACHE_NODE_CACHE_FILL_BACKLOG_H

#include <stdint.h>

/* Starts zeroed. Private to one writer. */
struct backlog {
	int64_t since_ns; /* the start of the current run */
	uint64_t bytes;   /* written in it */
	double copy_rate; /* bytes a nanosecond of the last run of copies; 0 during such a run */
	unsigned losses;  /* trials in a row that the disk lost; each doubles the next run of copies */
};

/* Call before each write of @bytes. True if it should go through the page cache. */
bool backlog_should_copy(struct backlog *b, bool is_behind, uint64_t bytes, int64_t now_ns);

#endif
