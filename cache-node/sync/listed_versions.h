/*
 * listed_versions - lists a source that has `at`: the versions that were current in its bucket then.
 */
#ifndef CACHE_NODE_SYNC_LISTED_VERSIONS_H
#define CACHE_NODE_SYNC_LISTED_VERSIONS_H

#include "cache-node/sync/sync.h"
#include "common/source/write.h"

/* Visits the entries of the source @index, with their modes, and adds to @warnings what may be inexact. Unless it @is_repeated, it
 * refuses a time of which the store may have lost files. 0, or -errno with a message. */
MUST_CHECK int listed_versions_each(const struct sync_request *q, size_t index, bool is_repeated,
				    struct source_visitor visitor, struct dataset_list *warnings,
				    struct err *err);

/* A time is listed once. Later, its versions may have expired without a trace. @before is the newest version, or NULL. */
bool listed_versions_is_final(const struct sync_request *q, struct manifest *before, size_t index);

/* Whether that source has a file that is pinned by its ETag. It gets an id when it is replaced. */
bool listed_versions_has_unpinned(struct manifest *before, size_t index);

/* Whether @e has that id for the file with the path and source of @at. */
bool listed_versions_repins(struct manifest *before, const struct manifest_entry *at,
			    const struct source_entry *e);

#endif
