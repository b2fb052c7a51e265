/*
 * live - the namespace of the sync modes Lookup and OnDemand: the manifest, and what the stores say.
 *
 * Its entries are records (record.h) and not references into a tree. Answers of the stores are kept in one cache per node,
 * for as long as spec.freshness allows. Calls return 0, -EWOULDBLOCK (see live_request.tree) or -errno with a message.
 *
 * Threads: all calls from any thread.
 */
#ifndef CACHE_NODE_VFS_LIVE_H
#define CACHE_NODE_VFS_LIVE_H

#include <errno.h>

#include "cache-node/vfs/discover.h"
#include "common/base/cancel.h"
#include "common/base/clock.h"
#include "common/base/list.h"

#define LIVE_TTL_NS      (60 * NS_PER_S) /* the default lifetime of listings and attributes */
#define LIVE_MISS_TTL_NS NS_PER_S        /* the default lifetime of a miss in a mount */

/* One user of the namespace. It holds no resources. */
struct vfs_live {
	struct vfs *fs;
	struct node_dataset *dataset;
	struct cancel_token cancel;
};

struct live_request {
	struct vfs_version version;
	const char *path;
	struct vfs_tree
		*tree; /* of that version. Given: the call returns -EWOULDBLOCK in place of asking a store */
	int64_t asked_ns;  /* when the user asked (CLOCK_MONOTONIC); lifetimes count up to this time */
	int64_t waited_ns; /* counts against the timeouts of the sources */
	const struct source_caller *caller; /* as in struct discovery */
	bool resumes;                       /* the call continues a listing, so a copy of any age will do */
	bool rechecks_misses;               /* misses are not reused unless the spec says so */
};

/* @fs, the snapshot backend of @d, and @d must outlive the result. NULL: out of memory. */
MUST_CHECK struct vfs_live *vfs_live_new(struct vfs *fs, struct node_dataset *d);

/* Makes this user's calls that wait for a store fail soon. */
void vfs_live_stop(struct vfs_live *live);

/* Accepts NULL; returns NULL. */
struct vfs_live *vfs_live_free(struct vfs_live *live);

/* ---- names ---- */

/* Finds a path. Call it with a tree first: only then is the manifest consulted. *ret is owned by the caller, and NULL if there is
 * no such name. Either answer may be reused until *ret_expires_ns. */
MUST_CHECK int vfs_live_lookup(struct vfs_live *live, const struct live_request *q, struct vfs_record **ret,
			       int64_t *ret_expires_ns, struct err *err);

/* Finds the object whose key is q->path, without the manifest. *ret is as above, with the key as its path. The dataset must
 * satisfy discover_can_seek(). */
MUST_CHECK int vfs_live_find_object(struct vfs_live *live, const struct live_request *q,
				    struct vfs_record **ret, struct err *err);

/* Whether an entry of the manifest is shown without asking the store whether it has changed. */
bool vfs_live_trusts_manifest(struct node_dataset *d, const struct vfs_attr *e);

/* Whether the manifest is shown in place of a listing of @path that failed. */
bool vfs_live_may_fall_back(struct node_dataset *d, const char *path);

/* ---- listings ---- */

/* A position in a directory, for a mount. Zero it before its first use. */
struct live_cursor {
	struct live_item *item; /* a reference */
	size_t next;
	bool streams;
};

/* Places @ret after the entry with @cookie, or with 0 at the start. -ESTALE if a streamed listing cannot find that entry again. */
MUST_CHECK int vfs_live_readdir(struct vfs_live *live, const struct live_request *q, uint64_t cookie,
				struct live_cursor *ret, struct err *err);

/* Whether a listing of q->path lasts long enough to be fetched ahead of its use. */
bool vfs_live_listing_lasts(struct vfs_live *live, const struct live_request *q);

/* The next entry that is at hand, borrowed from @c, or NULL. Only a first result of NULL means the end of the directory. */
const struct vfs_record *live_cursor_next(struct live_cursor *c, uint64_t *ret_cookie,
					  int64_t *ret_expires_ns);

/* Places the zeroed @ret after the file q->path in a cached listing of any age: in the order of names, or else that of cookies.
 * Entries that follow each other have consecutive places. False if there is no such listing; it never asks a store. */
bool vfs_live_locate(struct vfs_live *live, const struct live_request *q, bool by_name,
		     struct live_cursor *ret, uint64_t *ret_place);

/* The hash of the sources that the entries of a placed cursor refer to. */
uint64_t live_cursor_config(const struct live_cursor *c);

/* Releases the listing, if there is one. */
void live_cursor_done(struct live_cursor *c);

/* Gets an entry and its name or key, with the slash of a directory. A non-zero result ends the listing, which returns it. */
typedef int live_visit_fn(void *ctx, const char *name, const struct vfs_record *record);

/* Visits the children of q->path whose names, as in keys, are not less than @from, in that order. */
MUST_CHECK int vfs_live_list(struct vfs_live *live, const struct live_request *q, const char *from,
			     live_visit_fn *visit, void *ctx, struct err *err);

/* Visits the keys of @range that are not less than @from, in order, as the store lists them. Before each further request it calls
 * @visit with NULL for both. The dataset must satisfy discover_can_seek(). */
MUST_CHECK int vfs_live_scan(struct vfs_live *live, const struct live_request *q,
			     const struct discover_range *range, const char *from, live_visit_fn *visit,
			     void *ctx, struct err *err);

/* ---- the cache ---- */

/* @path has changed in the store: what is known of it and the listing of its directory expire. */
void vfs_live_invalidate(struct vfs_live *live, const char *path);

/* An event has named the file @path of @d: all that could show it, or a directory above it, expires. */
void vfs_live_expire(struct node_dataset *d, const char *path);

/* Everything that is known of @d expires. */
void vfs_live_forget(struct node_dataset *d);

/* The same for the paths that start with @prefix, and the listings that have them. */
void vfs_live_expire_below(struct node_dataset *d, const char *prefix);

/* ---- the kernel's names ---- */

/* A mount whose kernel caches answers. Set the first three. */
struct live_mount {
	const struct node_dataset *dataset;
	/* Begins to expire the kernel's names and does not wait. Then it calls vfs_live_mount_expired() with @round. */
	void (*expire)(void *ctx, uint64_t round);
	void *ctx;
	struct list link;
	uint64_t asked, expired; /* rounds */
	int64_t fresh_ns;
};

/* `expire` is called only between these two. Removing a zeroed mount does nothing. */
void vfs_live_mount_add(struct live_mount *m);
void vfs_live_mount_remove(struct live_mount *m);

/* The names that cannot be revoked time out at @fresh_ns (CLOCK_MONOTONIC). */
void vfs_live_mount_expired(struct live_mount *m, uint64_t round, int64_t fresh_ns);

/* Makes the kernel look up the names in all mounts of @d again, and waits for that. False if @until_ns or the cancellation came
 * first; the names still expire later. */
MUST_CHECK bool vfs_live_expire_mounts(const struct node_dataset *d, struct cancel_token *cancel,
				       int64_t until_ns);

/* ---- memory ---- */

/* Drops the large listings that nobody is reading, to make room after -ENOBUFS from directory_add(). */
void vfs_live_reclaim(void);

/* Drops the large listings that were not used for ten minutes. */
void vfs_live_trim(void);

#endif
