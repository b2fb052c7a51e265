/*
 * lost - finds the files whose written data no running node has. Threads and blocking are as in volume.h.
 */
#ifndef CACHE_NODE_WRITE_LOST_H
#define CACHE_NODE_WRITE_LOST_H

#include "cache-node/write/volume.h"

/* Borrows its arguments. Returns 0 to go on, or -errno to stop. */
typedef int lost_visit_fn(void *ctx, const char *path, uint64_t size, bool removed);

/* Visits each such file, without listing the store. With @remove it deletes them first, which only a Scratch dataset allows:
 * elsewhere that would also delete an older object from the store. What a node that is only away may bring back is kept, with
 * -EBUSY at the end. While such a node has a log, no file is looked at. 0, or -errno with a message. */
MUST_CHECK int volume_each_lost(struct volume *v, bool remove, lost_visit_fn *visit, void *ctx,
				struct err *err);

#endif
