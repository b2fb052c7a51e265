/*
 * backend - what a kind of tree implements. It is private to cache-node/tree.
 */
#ifndef CACHE_NODE_TREE_BACKEND_H
#define CACHE_NODE_TREE_BACKEND_H

#include <errno.h>

#include "cache-node/tree/tree.h"
#include "cache-node/vfs/dataset.h"
#include "cache-node/vfs/keys.h"
#include "cache-node/vfs/live.h"

/* Each is the function of tree.h with that name. Paths are valid, and -ENOENT needs no message. */
struct file_tree_ops {
	int (*stat)(struct file_tree *t, const char *path, struct tree_entry *ret, struct err *err);
	int (*list)(struct file_tree *t, const struct tree_attr *dir, const char *after, tree_visit_fn *visit,
		    void *ctx, struct err *err);
	/* Walks what is below @dir. Its message names the directory that failed. */
	int (*walk)(struct file_tree *t, const struct tree_attr *dir, tree_visit_fn *visit, void *ctx,
		    struct err *err);
	int (*find_object)(struct file_tree *t, const char *key, unsigned flags, struct tree_entry *ret,
			   struct err *err);
	int (*scan)(struct file_tree *t, const struct tree_scan *scan, struct err *err);
	int (*stored_headers)(struct file_tree *t, const struct tree_attr *a, enum headers_effort effort,
			      NsHeaders **ret, struct err *err);
	/* These two may be NULL. */
	void (*prefetch_names)(struct file_tree *t, const char *path);
	void (*invalidate)(struct file_tree *t, const struct tree_attr *a);
	int (*file_open)(struct file_tree *t, const struct tree_attr *a, struct tree_file *ret,
			 struct err *err);
};

/* Each is the function of tree.h with that name. */
struct tree_file_ops {
	int (*read)(struct tree_file *f, uint64_t offset, uint8_t *buffer, uint32_t *len, struct err *err);
	int (*descriptor)(struct tree_file *f);
	void (*close)(struct tree_file *f); /* may be NULL */
};

extern const struct file_tree_ops listed_tree_ops, live_tree_ops, volume_tree_ops;

struct file_tree {
	const struct file_tree_ops *ops;
	struct node_dataset *dataset;
	unsigned flags;
	int64_t opened_ns;
	uint64_t config; /* hash of the sources that its entries refer to */

	struct vfs_keys *keys; /* the open version, shared with other trees; NULL in a writable dataset */
	struct vfs_dataset backend;
	struct vfs_live live;

	struct volume *volume;     /* a reference; NULL in a read-only dataset */
	struct flat_listing *flat; /* owned; of a recursive scan of it */
};

/* tree.c: makes the zeroed @entry a copy of @a, whose strings need no NUL. 0 or -ENOMEM. */
MUST_CHECK int tree_entry_set(struct tree_entry *entry, const struct tree_attr *a);

/* tree.c: returns @r, and if it is negative, a message that names @path and has that of @cause. */
int tree_explain(const struct file_tree *t, const char *path, int r, const struct err *cause,
		 struct err *err);

/* tree.c: visits the children of @dir ("" or "a/") as keys, from the name @from on; with "" its own marker comes first. It returns
 * 0, also if there is no such directory, the result of scan->visit, or -errno. */
typedef int directory_scanner(struct file_tree *t, const char *dir, const char *from,
			      const struct tree_scan *scan, struct err *err);

/* tree.c: tree_scan() for a backend that lists one directory at a time. */
MUST_CHECK int tree_scan_directories(struct file_tree *t, directory_scanner *scanner,
				     const struct tree_scan *scan, struct err *err);

/* versions.c: sets t->keys to the open @version of t->dataset. 0, or -errno with a message. */
MUST_CHECK int tree_version_acquire(struct file_tree *t, const struct vfs_version *version, struct err *err);

/* versions.c: gives t->keys back, if it has them. */
void tree_version_release(struct file_tree *t);

/* listed.c: the attributes of an entry of a read-only dataset, which borrow its strings. */
struct tree_attr tree_attr_of(const struct vfs_attr *e);

/* listed.c: the operation stored_headers of both read-only backends. */
MUST_CHECK int object_stored_headers(struct file_tree *t, const struct tree_attr *a,
				     enum headers_effort effort, NsHeaders **ret, struct err *err);

/* listed.c: the operation file_open of both read-only backends. */
MUST_CHECK int object_file_open(struct file_tree *t, const struct tree_attr *a, struct tree_file *ret,
				struct err *err);

/* volume.c: the attributes of @n, which borrow it, @path and @key. 0 or -errno. */
MUST_CHECK int volume_attr_of(const struct file_tree *t, const NsInode *n, const char *path,
			      char key[VFS_PATH_MAX + 1], struct tree_attr *ret);

/* volume.c: makes the zeroed @entry describe the inode of *@reply, which it takes. 0 or -errno. */
MUST_CHECK int volume_entry_set(const struct file_tree *t, NsReply **reply, const char *path,
				struct tree_entry *entry);

/* volume.c: visits the entries of the directory with the inode @dir and the path @path, from the name @from on. */
MUST_CHECK int volume_visit(struct file_tree *t, uint64_t dir, const char *path, const char *from,
			    tree_visit_fn *visit, void *ctx);

/* entry_source.c: like tree_stat(), with the mode, the owner and the symbolic link that an object's metadata may hold. */
MUST_CHECK int tree_stat_with_rights(struct file_tree *t, const char *path, struct tree_entry *ret,
				     struct err *err);

struct entry_source;
struct entry_target;
struct entry_result;
struct snapshot_entry;

/* entry.c: the attributes of @e, which they borrow; and the bits of those that it has. */
NsInode entry_attributes(const struct snapshot_entry *e);
uint32_t entry_attribute_mask(const struct snapshot_entry *e);

/* entry.c: the name of t->path in its parent. */
const char *entry_name(const struct entry_target *t);

/* entry.c: gives @inode the extended attributes of @e. 0 or -errno. */
MUST_CHECK int entry_set_xattrs(struct file_tree *t, uint64_t inode, const struct snapshot_entry *e);

/* entry_file.c: creates a regular file. -EEXIST if the name exists; -ENOENT without a message if its parent is gone. */
MUST_CHECK int entry_create_file(const struct entry_target *t, struct entry_source *s,
				 struct entry_result *ret, struct err *err);

/* volume.c: drops the slash of a directory's marker, and says whether there was one. */
bool volume_path_of_key(const char *key, char ret[TREE_KEY_BYTES]);

/* volume.c: whether an error of the volume means that there is no such path. */
bool volume_lacks_path(int error);

#endif
