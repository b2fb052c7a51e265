/*
 * publish - the end of a sync: whether its manifest becomes the next version, and the move of the head.
 */
#ifndef CACHE_NODE_SYNC_PUBLISH_H
#define CACHE_NODE_SYNC_PUBLISH_H

#include "cache-node/sync/sync.h"

/* Compares the stored manifest @root with @before, and sets ret->changes and ret->is_held. The listing began at @began_ns by the
 * wall clock. 0, or -errno with a message. */
MUST_CHECK int sync_review(const struct sync_request *q, struct manifest *before, const struct hash256 *root,
			   int64_t began_ns, struct sync_result *ret, struct err *err);

/* Makes @root the next version unless it is the current one, and sets ret->head and ret->moved. Likewise. */
MUST_CHECK int sync_publish(const struct sync_request *q, const struct hash256 *root, struct sync_result *ret,
			    struct err *err);

#endif
