/*
 * claim - the directory of a CSI volume, for jobs that may meet it before its first mount. Calls return 0 or -errno with a message.
 */
#ifndef CACHE_NODE_TREE_CLAIM_H
#define CACHE_NODE_TREE_CLAIM_H

#include "cache-node/tree/tree.h"
#include "cache-node/write/fill.h"

/* Creates the directory @path as that mount would, unless it exists or @d is read-only. */
MUST_CHECK int tree_make_claim(struct volumes *volumes, struct node_dataset *d, const char *path,
			       struct err *err);

/* fill_begin() for the directory @path of a writable tree. *ret is valid while @t is open. */
MUST_CHECK int tree_begin_fill(struct file_tree *t, const char *path, bool has_files,
			       struct fill_attempt *ret, struct err *err);

/* Gives the directory @path of a writable tree the limit @bytes of the CSI volume @id, and the quotas of @tenant. */
MUST_CHECK int tree_limit_claim(struct file_tree *t, const char *path, const char *id, uint64_t bytes,
				const char *tenant, struct err *err);

#endif
