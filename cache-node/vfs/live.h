/*
 * live - the namespace of the sync modes Lookup and OnDemand: the manifest first, then the stores.
 *
 * Its entries are records (record.h) and not references into a tree. Listings are cached for a minute, in bounded memory.
 * Threads: all calls from any thread.
 */
#ifndef CACHE_NODE_VFS_LIVE_H
#define CACHE_NODE_VFS_LIVE_H

#include <errno.h>

#include "cache-node/vfs/discover.h"
#include "common/base/clock.h"

#define LIVE_TTL_NS (60 * NS_PER_S)

struct vfs_live;

struct live_request {
	struct vfs_version version;
	const char *path;
	struct vfs_tree
		*tree; /* of that version. Given: the call returns -EWOULDBLOCK in place of asking a store */
	int64_t waited_ns; /* counts against the timeouts of the sources */
	bool resumes;      /* a listing of any age will do */
};

struct live_listing {
	struct directory entries;
	_Atomic int64_t expires_ns; /* CLOCK_MONOTONIC */
};

/* @fs, the snapshot backend of @d, and @d must outlive the result. NULL: out of memory. */
MUST_CHECK struct vfs_live *vfs_live_new(struct vfs *fs, struct node_dataset *d);

/* Makes calls that wait for a store fail soon. */
void vfs_live_stop(struct vfs_live *live);

/* Accepts NULL; returns NULL. */
struct vfs_live *vfs_live_free(struct vfs_live *live);

/* Finds a path. Call it with a tree first: only then is the manifest consulted. 0 with *ret owned by the caller, or NULL if there
 * is no such name; -EWOULDBLOCK; -errno with a message. */
MUST_CHECK int vfs_live_lookup(struct vfs_live *live, const struct live_request *q, struct vfs_record **ret,
			       int64_t *ret_expires_ns, struct err *err);

/* Lists a directory. 0, and the caller passes *ret to vfs_live_release(); -EWOULDBLOCK; -errno with a message. */
MUST_CHECK int vfs_live_list(struct vfs_live *live, const struct live_request *q, struct live_listing **ret,
			     struct err *err);
void vfs_live_release(struct vfs_live *live, struct live_listing *listing);

/* @path has changed in the store: the listing of its directory expires. */
void vfs_live_invalidate(struct vfs_live *live, const char *path);

/* Drops the large listings of all mounts that nobody is reading, to make room after -ENOBUFS from directory_add(). */
void vfs_live_reclaim(void);

#endif
