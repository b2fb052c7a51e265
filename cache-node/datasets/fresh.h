/*
 * fresh - the first use of a dataset waits for a sync that is due, so that a job sees what was uploaded before it started. All who
 * wait share that sync. From any thread.
 */
#ifndef CACHE_NODE_DATASETS_FRESH_H
#define CACHE_NODE_DATASETS_FRESH_H

#include "cache-node/datasets/datasets.h"

struct fresh_request {
	int64_t began_ns;                /* of the use; this and the next are monotonic */
	int64_t until_ns;                /* when this call returns at the latest */
	bool is_pin;                     /* the use keeps its version */
	bool must_succeed;               /* it fails rather than begin with the last version */
	bool (*is_abandoned)(void *ctx); /* may be NULL */
	void *ctx;
};

/* Returns 0 once the use may begin. If that is with the last version although a sync is due, @notice says why. -EINPROGRESS: call
 * again; -ECANCELED; -ERR_UNREACHABLE with a message, only with must_succeed. */
MUST_CHECK int node_dataset_await_fresh(struct node_dataset *d, const struct fresh_request *q,
					struct err *notice, struct err *err);

/* Whether a request to the gateway has to call the second first: it is the first in a minute, and a sync is due. The first never
 * blocks. The second returns before clients time out, counted from @began_ns. */
bool node_dataset_gateway_must_wait(struct node_dataset *d);
void node_dataset_gateway_wait(struct node_dataset *d, int64_t began_ns);

/* Whether a version after @shown exists or is being made, or a read has started a sync that begins before @until_ns. Never if the
 * spec names a version. */
bool node_dataset_expects_version(struct node_dataset *d, uint64_t shown, int64_t until_ns);

#endif
