/*
 * partial_reads - notices when a dataset's readers use only the start of files of 1 to 4 MiB. Such files are otherwise fetched
 * whole on little evidence; smaller ones cost little, and larger ones have a window that grows with what was read.
 *
 * Threads: any, without locks.
 */
#ifndef CACHE_NODE_CACHE_TABLE_PARTIAL_READS_H
#define CACHE_NODE_CACHE_TABLE_PARTIAL_READS_H

#include "cache-node/cache/cache.h"

/* Notes a reader's read of @o, which was cached if @hit. Returns whether read-ahead in @o would probably be wasted. */
bool partial_reads_note(struct cache_object *o, const struct cache_read *r, bool hit);

/* Whether @o is worth fetching whole for a reader that is expected to open it. The caller does so if it is. */
bool partial_reads_allow_prefetch(struct cache_object *o);

#endif
