/*
 * removal_runs - recognizes a series of deletions, such as `rm -r`, and predicts the entries that it will reach next.
 *
 * The leader revokes the leases on those at once. A wrong guess costs other nodes a lookup, so it predicts little at first.
 */
#ifndef COMMON_NAMESPACE_REMOVAL_RUNS_H
#define COMMON_NAMESPACE_REMOVAL_RUNS_H

#include "common/namespace/txn.h"

#define REMOVAL_RUNS_MAX 64u

/* Of one dataset, by a hash of the deleting node. All zero at first. */
struct removal_runs {
	struct removal_run {
		uint64_t node;
		uint64_t top;              /* the deepest directory that has had all of its entries */
		uint64_t count, predicted; /* deletions so far, and as of the last prediction */
		int64_t last_ns;
	} items[REMOVAL_RUNS_MAX];
};

/* Counts the REMOVE that @t has just made. If other nodes had the name, it may @visit up to @limit entries that follow
 * it; else that is 0. */
void removal_runs_note(struct removal_runs *runs, struct txn *t, int64_t mono_ns, size_t limit,
		       void (*visit)(struct txn *t, const NsInode *n));

#endif
