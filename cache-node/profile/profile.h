/*
 * profile - records, for a while, how long operations take, what they wait for, and which requests the stores get.
 *
 * While nothing is recorded, each call costs one load. Threads: all calls from any thread, under any lock.
 */
#ifndef CACHE_NODE_PROFILE_PROFILE_H
#define CACHE_NODE_PROFILE_PROFILE_H

#include <stdatomic.h>

#include "common/kube/json.h"
#include "common/source/source.h"

#define PROFILE_SECONDS_MAX 600u

enum profile_wait {
	WAIT_LOCAL,
	WAIT_DATA,
	WAIT_NAMES,
	WAIT_UPLOAD,
	WAIT_MASTERS,
	WAIT_STAGING,
	WAIT_OTHER_CALLS,
	WAIT_MODES,
	WAIT_KINDS
};

/* One call to a mount or to the gateway. NULL is one that is not recorded, and every function accepts it. */
struct profile_op;

extern atomic_bool profile_is_on;
extern thread_local struct profile_op *profile_current; /* what this thread works on */

/* Whether the operations of @dataset are being recorded. Test profile_is_on first. */
bool profile_covers(const char *dataset);

/* Copies its arguments. @name, a child of @path, may be NULL. The caller ends the result. */
MUST_CHECK struct profile_op *profile_begin(const char *dataset, const char *operation, const char *path,
					    const char *name);

/* From now on @op waits for that. Returns @op, or NULL if it is waiting already: the outermost wait counts. */
struct profile_op *profile_wait(struct profile_op *op, enum profile_wait cause);
void profile_resume(struct profile_op *op);

/* Counts and frees @op. */
void profile_end(struct profile_op *op);

/* Counts one request to a store of @dataset. */
void profile_note_request(const char *dataset, const char *key, enum source_request_kind kind);

static inline void profile_leave(struct profile_op *const *op)
{
	if (*op)
		profile_resume(*op);
}

/* The thread's operation waits for @cause until the end of the block. */
#define PROFILE_WAIT(cause)                                                                   \
	__attribute__((cleanup(profile_leave), unused)) struct profile_op *const waiting_op = \
		profile_current ? profile_wait(profile_current, cause) : NULL

/* Records @dataset ("": all; "namespace/name:/a/b": only that directory) under @id. It ends by itself soon after @seconds.
 * 0, or -errno with a message. */
MUST_CHECK int profile_start(uint64_t id, const char *dataset, uint32_t seconds, struct err *err);

/* Ends it, and returns the list "datasets" of the JSON report, which the caller owns. NULL: no such id, or no memory. */
MUST_CHECK cJSON *profile_collect(uint64_t id);

#endif
