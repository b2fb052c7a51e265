/*
 * service - larder.v1.Node: what the CLI and the CSI driver may ask of a node. Calls that wait or stream run on threads of
 * their own, a bounded number at once.
 */
#ifndef CACHE_NODE_WORKER_SERVICE_H
#define CACHE_NODE_WORKER_SERVICE_H

#include <stdint.h>

#include "cache-node/worker/node_status.h"
#include "common/base/attr.h"
#include "common/base/err.h"

struct service;

struct service_config {
	struct status_sources parts;
	struct member *member;
	struct console *console;
	int state_fd; /* the state directory; borrowed */
};

/* Starts serving on the node's addresses. 0, -EADDRINUSE and the like with words. */
MUST_CHECK int service_new(const struct service_config *config, struct service **ret, struct err *err);

/* Refuses new calls, ends running ones within @grace_ns. */
struct service *service_free(struct service *s, int64_t grace_ns);

#endif
