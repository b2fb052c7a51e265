/*
 * admit - the call Admit of a node, repeated for as long as the node waits for a sync.
 */
#ifndef COMMON_ADMIT_H
#define COMMON_ADMIT_H

#include "api/larder/v1/node.pb-c.h"
#include "common/rpc/rpc.h"

/* Each call takes at most @timeout_ns, and the node ends the wait after a minute. Returns as rpc_unary(). */
MUST_CHECK int admit_call(struct rpc_client *node, const Larder__V1__AdmitRequest *q, int64_t timeout_ns,
			  ProtobufCMessage **ret, struct err *err);

#endif
