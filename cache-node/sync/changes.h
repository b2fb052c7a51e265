/*
 * changes - a summary of how a listing differs from the current version, for deciding whether an upload is in progress. Pure.
 */
#ifndef CACHE_NODE_SYNC_CHANGES_H
#define CACHE_NODE_SYNC_CHANGES_H

#include <stdint.h>

#include "common/manifest/manifest.h"

struct listing_changes {
	uint64_t all, deletions; /* fingerprints that do not depend on the order; 0: there are none */
	int64_t age_ns;          /* of the youngest changed object when the listing began; can be negative */
};

#define LISTING_UNCHANGED ((struct listing_changes){.age_ns = INT64_MAX})

/* Adds a difference. @old is NULL for a new object, and @new_ for a deleted one. The listing began at @began_ns by the store's
 * clock. Directories and Larder's own upload markers do not count. */
void listing_changes_add(struct listing_changes *c, const struct manifest_entry *old,
			 const struct manifest_entry *new_, int64_t began_ns);

/* Counts only the age of an object, for a listing that has no version to be compared with. */
void listing_changes_add_age(struct listing_changes *c, int64_t mtime_ns, int64_t began_ns);

/* Whether @version has a file of that @source at or below @path. */
bool changes_had_files(struct manifest *version, uint16_t source, const char *path, size_t len);

#endif
