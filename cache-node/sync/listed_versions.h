/*
 * listed_versions - lists a source that has `at`: the versions that were current in its bucket then.
 */
#ifndef CACHE_NODE_SYNC_LISTED_VERSIONS_H
#define CACHE_NODE_SYNC_LISTED_VERSIONS_H

#include "cache-node/sync/sync.h"
#include "common/source/write.h"

/* Visits the entries of the source @index, with their modes, and adds to @warnings what may be inexact. 0, or -errno with a
 * message. */
MUST_CHECK int listed_versions_each(const struct sync_request *q, size_t index, struct source_visitor visitor,
				    struct dataset_list *warnings, struct err *err);

#endif
