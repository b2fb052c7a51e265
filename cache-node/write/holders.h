/*
 * holders - names the nodes that have a file's written data. Threads and blocking are as in volume.h.
 */
#ifndef CACHE_NODE_WRITE_HOLDERS_H
#define CACHE_NODE_WRITE_HOLDERS_H

#include "cache-node/write/volume.h"

/* Borrows @node. Returns 0 to go on, or -errno to stop. */
typedef int holder_visit_fn(void *ctx, const char *node, uint64_t bytes);

/* Visits each recorded copy of each staged piece of the file @inode, with the bytes of it that the file uses. 0 or -errno. */
MUST_CHECK int volume_each_holder(struct volume *v, uint64_t inode, holder_visit_fn *visit, void *ctx);

#endif
