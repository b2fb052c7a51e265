/*
 * packed_names - the entries of a listing without their paths, at about 40 bytes each. They can be looked up but not listed. Pure.
 */
#ifndef CACHE_NODE_VFS_PACKED_NAMES_H
#define CACHE_NODE_VFS_PACKED_NAMES_H

#include "cache-node/vfs/directory.h"

struct packed_names {
	size_t count, stride; /* entries, and the bytes of each */
	/* What all entries have in common. */
	size_t key_start; /* in the path */
	uint16_t source;
	uint8_t entries[]; /* in the order of their cookies */
};

/* Packs the merged directory @d. It leaves out each entry that would not come back exactly, such as a link. The caller passes
 * the result to mem_free(). NULL: out of memory. */
MUST_CHECK struct packed_names *packed_names_new(const struct directory *d);

/* Finds the first @len bytes of @path. The strings of *ret point into @path. */
bool packed_names_find(const struct packed_names *p, const char *path, size_t len, struct vfs_attr *ret);

#endif
