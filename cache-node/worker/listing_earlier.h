/*
 * listing_earlier - ls, stat, cat and diff for DATASET@WHEN. Each call blocks, and finishes @call.
 */
#ifndef CACHE_NODE_WORKER_LISTING_EARLIER_H
#define CACHE_NODE_WORKER_LISTING_EARLIER_H

#include "cache-node/worker/node_status.h"
#include "common/rpc/rpc.h"

/* Each answers the call of that name for an earlier state, and finishes @call. They block. */
void earlier_list(const struct status_sources *parts, const Larder__V1__PathRequest *q,
		  struct rpc_call *call);
void earlier_stat(const struct status_sources *parts, const Larder__V1__PathRequest *q,
		  struct rpc_call *call);
void earlier_cat(const struct status_sources *parts, const Larder__V1__CatRequest *q, struct rpc_call *call);
void earlier_diff(const struct status_sources *parts, const Larder__V1__DiffAtRequest *q,
		  struct rpc_call *call);

#endif
