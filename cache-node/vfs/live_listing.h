/*
 * live_listing - what the lookups and the listings of live.h share. It is private to them.
 */
#ifndef CACHE_NODE_VFS_LIVE_LISTING_H
#define CACHE_NODE_VFS_LIVE_LISTING_H

#include "cache-node/vfs/live_cache.h"

/* The key of an item about the first @len bytes of @path, which it borrows. */
struct live_key live_key_of(const struct vfs_live *live, const struct live_request *q, enum live_kind kind,
			    const char *path, size_t len);

/* How to ask the stores for @q. */
struct discovery live_discovery(struct vfs_live *live, const struct live_request *q);

/* The newest spec.freshness, which lives as long as @d. */
const struct freshness *live_freshness(struct node_dataset *d);

/* How long the attributes of @record may be reused. */
int64_t live_record_lifetime(const struct freshness *f, const struct vfs_record *record);

/* Lists the start of the directory q->path, unless a listing that began at @since_ns or later is running. */
MUST_CHECK int live_list_anew(struct vfs_live *live, const struct live_request *q, int64_t since_ns,
			      struct err *err);

#endif
