/*
 * tagging - sets, lists and deletes tags at the masters, for larder tag and for pods that name one. Calls block.
 */
#ifndef CACHE_NODE_WORKER_TAGGING_H
#define CACHE_NODE_WORKER_TAGGING_H

#include "cache-node/datasets/fresh.h"
#include "common/rpc/rpc.h"

/* Answers the call Tags. @masters may be NULL. */
void tagging_answer(struct masters *masters, struct node_dataset *d, const Larder__V1__TagsRequest *q,
		    struct rpc_call *call);

/* Whether the volume of @q begins a use of the newest version. It then sets its kind in @fresh. @granted may be NULL. */
bool tagging_needs_fresh(struct node_dataset *d, const Larder__V1__AdmitRequest *q,
			 const Larder__V1__AuthorizeReply *granted, struct fresh_request *fresh);

/* The version that a pod's volume is to keep. */
struct pod_version {
	const char *tag; /* borrowed; NULL: the volume follows its dataset */
	uint64_t version;
};

/* Finds it for the volume of @q, by the tag or pin in @granted (may be NULL). Creates or renews an automatic tag, and waits for
 * the version until @deadline_ns. Returns 0, or -errno with a message that names the tag. */
MUST_CHECK int tagging_admit(struct masters *masters, struct node_dataset *d,
			     const Larder__V1__AdmitRequest *q, const Larder__V1__AuthorizeReply *granted,
			     int64_t deadline_ns, struct pod_version *ret, struct err *err);

#endif
