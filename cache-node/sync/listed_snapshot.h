/*
 * listed_snapshot - lists a source that shows a snapshot, from the snapshot's index.
 */
#ifndef CACHE_NODE_SYNC_LISTED_SNAPSHOT_H
#define CACHE_NODE_SYNC_LISTED_SNAPSHOT_H

#include "cache-node/sync/sync.h"

/* Visits the files, directories and symbolic links of source @index on the calling thread. 0, or -errno with a message. */
MUST_CHECK int listed_snapshot_each(const struct sync_request *q, size_t index, struct source_visitor visitor,
				    struct err *err);

#endif
