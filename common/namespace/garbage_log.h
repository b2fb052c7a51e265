/*
 * garbage_log - the blobs of one dataset that have most recently lost their last reference, in the leader's memory.
 *
 * It only tells nodes which blobs to ask about. A node that has missed entries looks at all of its blobs instead. Pure.
 */
#ifndef COMMON_NAMESPACE_GARBAGE_LOG_H
#define COMMON_NAMESPACE_GARBAGE_LOG_H

#include "common/namespace/txn.h"

/* All zero at first, except for `id`. */
struct garbage_log {
	uint64_t id;          /* differs between leaders */
	uint64_t count;       /* of all entries ever added */
	struct blob_id *ring; /* owned */
	size_t capacity;
};

/* Adds the blobs that @t has dropped. */
void garbage_log_add(struct garbage_log *log, const struct txn *t);
/* Answers the GARBAGE request of @t, inside txn_run(). */
void garbage_log_answer(const struct garbage_log *log, struct txn *t);
/* Frees its memory. */
void garbage_log_done(struct garbage_log *log);

#endif
