/*
 * channel - carries requests to the host of one dataset's namespace, and the calls that administration needs.
 *
 * Threads: all calls block, and any number of threads may make them at once.
 */
#ifndef COMMON_NAMESPACE_CHANNEL_H
#define COMMON_NAMESPACE_CHANNEL_H

#include "common/base/err.h"
#include "common/namespace/namespace.h"

struct namespace_channel {
	/* The same on all nodes and after restarts; never that of an earlier dataset of the same name. Not 0. */
	uint64_t dataset;

	/* A @mutation is durable when this returns 0. A query sees every mutation that returned before it began, and none that
	 * could still be lost. Retries for @timeout_ms, then fails with -ETIMEDOUT; the mutation may still take effect.
	 * -ENOENT: the dataset was deleted. */
	int (*call)(struct namespace_channel *channel, bool mutation, struct slice request,
		    unsigned timeout_ms, struct namespace_reply *ret, struct err *err);
};

/* These return 0, or -errno with a message. */
MUST_CHECK int namespace_get_usage(struct namespace_channel *channel, unsigned timeout_ms,
				   struct namespace_usage *ret, struct err *err);

/* Makes the pending changes at or below @path ("": all) due for upload. They are in the store once oldest_pending_ns is
 * 0 or later than *ret_ns. */
MUST_CHECK int namespace_start_flush(struct namespace_channel *channel, const char *path, unsigned timeout_ms,
				     int64_t *ret_ns, struct err *err);

/* Has each directory listed in the store again at its next use. @with_rights does the same for modes and owners. */
MUST_CHECK int namespace_expire_listings(struct namespace_channel *channel, bool with_rights,
					 unsigned timeout_ms, struct err *err);

/* Whether @node holds staged data of the dataset. A draining node hands it to others, and is done when it holds none. */
MUST_CHECK int namespace_node_holds_data(struct namespace_channel *channel, const char *node,
					 unsigned timeout_ms, bool *ret, struct err *err);

#endif
