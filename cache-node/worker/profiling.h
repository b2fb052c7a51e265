/*
 * profiling - the call Profile, on this node or on another.
 */
#ifndef CACHE_NODE_WORKER_PROFILING_H
#define CACHE_NODE_WORKER_PROFILING_H

#include "cache-node/worker/console.h"

/* Blocks for as long as @q asks, and finishes @call. */
void profiling_answer(const struct console *c, struct rpc_call *call, const Larder__V1__ProfileRequest *q);

/* Starts or collects a profile for another node. */
void profiling_answer_peer(const struct console *c, const Larder__V1__PeerQuery *q,
			   Larder__V1__PeerReport *report);

#endif
