/*
 * vfs - the namespace of a dataset as its front ends see it: lookup, getattr, readdir, open and read.
 *
 * A struct vfs stands for a dataset, and a struct vfs_tree for one version of it. Backends embed both and fill in the operation
 * tables; snapshot.h is the backend for listed versions. An entry is identified within its tree by a 64-bit reference, which is the
 * same in every process, so that a mount can keep references in shared memory across a restart of the worker.
 *
 * live.h adds the names that are asked of the stores on demand.
 *
 * Opening a file yields its cache object. Read it with vfs_read(), or asynchronously with cache_read_start().
 *
 * Threads: all calls from any thread. A struct vfs_entry belongs to one thread at a time.
 */
#ifndef CACHE_NODE_VFS_VFS_H
#define CACHE_NODE_VFS_VFS_H

#include "cache-node/cache/cache.h"
#include "common/source/posix_metadata.h"
#include "common/base/etag.h"

#define VFS_NAME_MAX 255        /* bytes of one path component */
#define VFS_PATH_MAX 4095       /* bytes of a path, without the NUL */
#define VFS_READ_MAX (1u << 20) /* bytes of one vfs_read() */
#define VFS_ROOT     0          /* reference of the root directory */

enum vfs_type { VFS_FILE = 1, VFS_DIR, VFS_SYMLINK };

/* Identifies a version of a dataset. */
struct vfs_version {
	uint64_t number;     /* not 0 */
	struct hash256 root; /* hash of its content */
	uint64_t config;     /* hash of the list of sources that its entries refer to */
};

/* Attributes of an entry. The strings are NUL-terminated and borrowed. */
struct vfs_attr {
	enum vfs_type type;
	uint16_t mode;   /* permission bits in the store; 0: it has none */
	uint16_t source; /* index among the dataset's sources */
	uint64_t size;
	int64_t mtime_ns;
	struct validator validator;
	struct etag etag;            /* may be known if the validator is a version id */
	struct posix_metadata posix; /* only in the listings that a writable dataset imports */
	uint64_t ref;                /* references ascend in depth-first order */
	uint64_t end;                /* the first reference after this entry and everything below it */
	uint64_t version, config;    /* of its tree */
	size_t path_len, key_len, target_len;
	const char *path;   /* "a/b"; "" for the root */
	const char *key;    /* object key in its source */
	const char *target; /* of a symbolic link, else NULL */
};

/* An entry together with the memory of its strings. It stays valid after its tree is closed. Do not copy it. */
struct vfs_entry {
	struct vfs_attr e;
	uint64_t backend[1600]; /* private: strings and the readdir position */
};

struct vfs_stats {
	uint64_t entries, files, bytes;
	uint64_t size_histogram[48]; /* [0]: empty files; [k]: sizes in [2^(k-1), 2^k) */
};

enum vfs_access {
	VFS_READ,     /* the dataset is charged for the cached bytes */
	VFS_PREFETCH, /* the same, but no reader has asked for the file yet */
	VFS_INSPECT   /* only to ask what is cached */
};

/* A non-zero result stops the walk, which then returns it. */
typedef int vfs_visit_fn(void *ctx, const struct vfs_attr *e);
/* @old is NULL for an added entry, @new_ for a removed one. */
typedef int vfs_change_fn(void *ctx, const struct vfs_attr *old, const struct vfs_attr *new_);

struct vfs;
struct vfs_tree;

/* What a backend implements. The functions below say what each operation does. */
struct vfs_ops {
	int (*tree_open)(struct vfs *fs, const struct vfs_version *version, struct vfs_tree **ret,
			 struct err *err);
	void (*tree_close)(struct vfs_tree *t);
	void (*statfs)(struct vfs_tree *t, struct vfs_stats *ret);
	int (*getattr)(struct vfs_tree *t, uint64_t ref, struct vfs_entry *ret);
	int (*lookup)(struct vfs_tree *t, uint64_t dir, const char *name, size_t len, struct vfs_entry *ret);
	int (*resolve)(struct vfs_tree *t, const char *path, size_t len, struct vfs_entry *ret);
	int (*readdir)(struct vfs_tree *t, uint64_t dir, uint64_t from, struct vfs_entry *ret);
	int (*walk)(struct vfs_tree *t, uint64_t from, uint64_t end, vfs_visit_fn *visit, void *ctx);
	int (*diff)(struct vfs_tree *old, struct vfs_tree *new_, vfs_change_fn *change, void *ctx,
		    struct err *err);
	int (*open)(struct vfs *fs, const struct vfs_entry *file, enum vfs_access access,
		    struct cache_object **ret, struct err *err);
};

struct vfs {
	const struct vfs_ops *ops;
};

struct vfs_tree {
	const struct vfs_ops *ops;
	struct vfs_version version;
};

/* Opens a version; the caller closes *ret. 0 or -errno with a message. */
MUST_CHECK static inline int vfs_tree_open(struct vfs *fs, const struct vfs_version *version,
					   struct vfs_tree **ret, struct err *err)
{
	return fs->ops->tree_open(fs, version, ret, err);
}

/* Accepts NULL; returns NULL. */
static inline struct vfs_tree *vfs_tree_close(struct vfs_tree *t)
{
	if (t)
		t->ops->tree_close(t);
	return NULL;
}
DEFINE_CLEANUP(struct vfs_tree *, vfs_tree_close)

static inline void vfs_statfs(struct vfs_tree *t, struct vfs_stats *ret)
{
	t->ops->statfs(t, ret);
}

/* Finds an entry by reference. This and the next three return 0, -ENOENT, or -ERR_CORRUPT or -EIO for unreadable metadata. */
MUST_CHECK static inline int vfs_getattr(struct vfs_tree *t, uint64_t ref, struct vfs_entry *ret)
{
	return t->ops->getattr(t, ref, ret);
}

/* Finds a name in the directory @dir; -ENOTDIR if that is no directory. */
MUST_CHECK static inline int vfs_lookup(struct vfs_tree *t, uint64_t dir, const char *name, size_t len,
					struct vfs_entry *ret)
{
	return t->ops->lookup(t, dir, name, len, ret);
}

/* Finds a path from the root. Symbolic links are not followed. */
MUST_CHECK static inline int vfs_resolve(struct vfs_tree *t, const char *path, size_t len,
					 struct vfs_entry *ret)
{
	return t->ops->resolve(t, path, len, ret);
}

/* Finds the next child of @dir: start with @from = @dir + 1, then pass the last child's `end`. -ENOENT after the last one. To
 * resume in the middle, *ret must be zeroed or as the previous call left it. */
MUST_CHECK static inline int vfs_readdir(struct vfs_tree *t, uint64_t dir, uint64_t from,
					 struct vfs_entry *ret)
{
	return t->ops->readdir(t, dir, from, ret);
}

/* Visits the entries with references in [@from, @end), in order. */
MUST_CHECK static inline int vfs_walk(struct vfs_tree *t, uint64_t from, uint64_t end, vfs_visit_fn *visit,
				      void *ctx)
{
	return t->ops->walk(t, from, end, visit, ctx);
}

/* Reports the differences between two trees of one vfs, in order. Directories count only when they appear or disappear. */
MUST_CHECK static inline int vfs_diff(struct vfs_tree *old, struct vfs_tree *new_, vfs_change_fn *change,
				      void *ctx, struct err *err)
{
	return old->ops->diff(old, new_, change, ctx, err);
}

/* Opens a regular file that is not empty; the caller puts *ret. 0, or -ESTALE, -EIO or -ENOMEM with a message. */
MUST_CHECK static inline int vfs_open(struct vfs *fs, const struct vfs_entry *file, enum vfs_access access,
				      struct cache_object **ret, struct err *err)
{
	return fs->ops->open(fs, file, access, ret, err);
}

/* The type and permission bits to show for @e, in a dataset whose spec.access.mode is @access_mode, with its ACCESS_* flags. */
uint32_t vfs_mode(const struct vfs_attr *e, uint32_t access_mode);

/* The modification time to show for @e. Object stores keep none for directories, and tools such as zip reject 1970. Such a
 * directory gets its marker's second or the newest among the last 64 entries below it, and a fraction that follows its names. */
int64_t vfs_mtime(struct vfs_tree *t, const struct vfs_attr *e);

/* Reads exactly @length bytes, which must lie within the file, and blocks until they are there. Reads with the same non-zero
 * @stream share a read-ahead window. 0, or an error of cache_read with a message. */
MUST_CHECK int vfs_read(struct cache_object *file, uint64_t stream, uint64_t offset, void *buf,
			uint32_t length, struct err *err);

/* The same for the range and stream of @read. With a @caller it outlasts an outage, and gives -ECANCELED once that has given up.
 * If read.done is set, it gets the bytes instead of @buf, on any thread, and is not called after a failure. */
MUST_CHECK int vfs_read_for(const struct source_caller *caller, struct cache_object *file,
			    struct cache_read read, void *buf, struct err *err);

#endif
