/*
 * reader - reads a database for an event loop, which may wait for the disk only briefly.
 *
 * What RocksDB has in its block cache is read at once. Anything else goes to a thread, and the caller waits for it as long as its
 * budget allows. After that the call fails with -EINPROGRESS, and a later one finds the result. Results are cached, and stay valid
 * until db_reader_release() or db_reader_set_snapshot().
 *
 * Threads: one at a time.
 */
#ifndef METADATA_STORE_READER_H
#define METADATA_STORE_READER_H

#include "metadata/store/database.h"

struct db_reader;

/* Owned by the caller; NULL: out of memory. It has no snapshot yet, and an unlimited budget. */
MUST_CHECK struct db_reader *db_reader_new(void);

/* Waits for a read in progress. Accepts NULL; returns NULL. */
struct db_reader *db_reader_free(struct db_reader *r);

/* Reads from @s from now on, which the caller keeps alive until it sets another. */
void db_reader_set_snapshot(struct db_reader *r, struct db_snapshot *s);

/* Lets the following calls wait for @ns in total. */
void db_reader_set_budget(struct db_reader *r, int64_t ns);

/* Ends the validity of earlier results, so that the cache can shrink. */
void db_reader_release(struct db_reader *r);

/* As db_get(), or -EINPROGRESS. */
MUST_CHECK int db_reader_get(struct db_reader *r, struct slice key, struct kv_record *ret);

/* As db_seek(), or -EINPROGRESS. Sets *ret_slow if the block cache was not enough. */
MUST_CHECK int db_reader_seek(struct db_reader *r, struct slice from, struct slice end, struct kv_record *ret,
			      bool *ret_slow);

#endif
