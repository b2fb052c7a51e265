/*
 * state_diff - what differs between two states of files, whatever their origins.
 */
#ifndef CACHE_NODE_JOB_STATE_DIFF_H
#define CACHE_NODE_JOB_STATE_DIFF_H

#include "cache-node/job/copy_origin.h"

/* @from is NULL for an entry that was added, and @to for one that was removed. Returns 0 or -errno. */
typedef int state_change_fn(void *ctx, const struct snapshot_entry *from, const struct snapshot_entry *to);

/* Reports the entries whose type or content differs, or that only one has: those that @to has in its order, and then the others.
 * Where the validators do not tell, files are read. Either origin may be NULL, and is empty then. 0, or -errno with a message. */
MUST_CHECK int state_diff(struct copy_origin *from, struct copy_origin *to, state_change_fn *report,
			  void *ctx, struct err *err);

#endif
