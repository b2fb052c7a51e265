/*
 * entry_xattrs - gives an entry the extended attributes that an object's metadata has.
 */
#ifndef CACHE_NODE_TREE_ENTRY_XATTRS_H
#define CACHE_NODE_TREE_ENTRY_XATTRS_H

#include "cache-node/snapshot/index.h"
#include "common/namespace/stored_xattrs.h"

struct entry_xattrs {
	struct stored_xattrs stored;
	struct snapshot_xattr items[STORED_XATTRS_MAX];
};

/* @e borrows from @memory. @text is the value of POSIX_XATTRS_NAME, or NULL. */
void entry_take_xattrs(struct snapshot_entry *e, const char *text, struct entry_xattrs *memory);

#endif
