/*
 * shuffled_rows - watches the reads of large, incomplete files, and detects those whose rows are read in random order (jumps.h).
 * The evidence outlives the object, because some loaders open their file again for each batch.
 *
 * Threads: any.
 */
#ifndef CACHE_NODE_CACHE_TABLE_SHUFFLED_ROWS_H
#define CACHE_NODE_CACHE_TABLE_SHUFFLED_ROWS_H

#include "cache-node/cache/cache.h"

/* Sets cache.shuffled_rows, which mem_free() frees. 0 or -ENOMEM. */
MUST_CHECK int shuffled_rows_init(struct cache *c);

/* Notes a reader's read of an object that is not sealed. True now and then during a shuffle. Under no lock. */
bool shuffled_rows_note(struct cache_object *o, const struct cache_read *r, bool hit);

/* Whether @key names a table. Threads that read a few columns of it look like a shuffle, or like the loader of a model. */
bool shuffled_rows_is_columnar(const char *key);

/* When such a read of @o was last noted (CLOCK_MONOTONIC); 0 if that is not known. */
int64_t shuffled_rows_read_ns(const struct cache_object *o);

/* Drops the evidence for @o, so that each load of it is paid for by new misses. */
void shuffled_rows_reset(const struct cache_object *o);

#endif
