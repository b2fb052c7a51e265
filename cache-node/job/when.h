/*
 * when - finds the state of a dataset that DATASET@WHEN names. Calls block, and return 0 or -errno with a message.
 */
#ifndef CACHE_NODE_JOB_WHEN_H
#define CACHE_NODE_JOB_WHEN_H

#include "cache-node/job/copy_origin.h"

/* At most one of the three is set; none means the present. It must outlive the use of its queue. */
struct state {
	uint64_t version;
	int64_t at_ns;
	bool is_snapshot;
	Larder__V1__JobSpec spec; /* private, like the next */
	Larder__V1__SnapshotSpec snapshot;
};

/* @when may be NULL. For a snapshot, it gives @q a spec that names it. */
MUST_CHECK int when_resolve(struct file_queue *q, const Larder__V1__When *when, struct state *ret,
			    struct err *err);

/* The version that a job which can read only versions is to read, or 0 for the present. */
MUST_CHECK int when_resolve_version(struct node_dataset *d, const Larder__V1__When *when, uint64_t *ret,
				    struct err *err);

/* Opens @s as tree_origin_open() does. Of @q, it takes all but the version and the time. */
MUST_CHECK int state_open(const struct state *s, struct origin_request q, struct copy_origin **ret,
			  struct err *err);

#endif
