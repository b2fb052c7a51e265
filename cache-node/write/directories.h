/*
 * directories - creates the directory of a volume's subPath. Threads and blocking are as in volume.h.
 */
#ifndef CACHE_NODE_WRITE_DIRECTORIES_H
#define CACHE_NODE_WRITE_DIRECTORIES_H

#include "cache-node/write/volume.h"

/* As mkdir -p in the writable dataset @d. Like the root, new directories get owner and mode from each mount. 0, or -errno with a
 * message. The last one becomes a scope for uploads. */
MUST_CHECK int volumes_make_directories(struct volumes *all, struct node_dataset *d, const char *path,
					struct err *err);

#endif
