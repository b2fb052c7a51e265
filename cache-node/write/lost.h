/*
 * lost - finds the files whose written data no running node has. Threads and blocking are as in volume.h.
 */
#ifndef CACHE_NODE_WRITE_LOST_H
#define CACHE_NODE_WRITE_LOST_H

#include "cache-node/write/volume.h"

/* Borrows its arguments. Returns 0 to go on, or -errno to stop. */
typedef int lost_visit_fn(void *ctx, const char *path, uint64_t size, bool removed);

enum lost_action {
	LOST_LIST,
	LOST_REMOVE,        /* those whose nodes are all gone */
	LOST_REMOVE_FORCED, /* also lost logs, and files that a running node cannot read. Its disk may come back */
};

/* Visits each such file, without listing the store. A removal deletes it first, which only a Scratch dataset allows: elsewhere
 * that would also delete an older object from the store. If it keeps a file, it ends with -EBUSY. It always keeps what a node
 * that is only away may bring back, and looks at no file while it keeps a log. 0, or -errno with a message. */
MUST_CHECK int volume_each_lost(struct volume *v, enum lost_action action, lost_visit_fn *visit, void *ctx,
				struct err *err);

#endif
