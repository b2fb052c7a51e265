/*
 * tree - the files of any dataset, by path and by S3 key. The gateway, the CLI, the console and jobs use nothing else.
 *
 * A tree has one of three backends (backend.h): the manifest of a version, the live namespace of the sync modes Lookup and
 * OnDemand, or the volume of a writable dataset. change.h has the calls that only the last one accepts.
 *
 * Open a tree for one request or job. It shows nothing older than spec.freshness allows at the time it was opened.
 * Calls return 0 or -errno, and may leave a message. They block unless they take TREE_NOWAIT.
 *
 * Threads: all calls from any thread. An entry or a file belongs to one thread at a time.
 */
#ifndef CACHE_NODE_TREE_TREE_H
#define CACHE_NODE_TREE_TREE_H

#include <errno.h>

#include "cache-node/datasets/datasets.h"
#include "cache-node/vfs/headers.h"
#include "cache-node/vfs/vfs.h"

#define TREE_KEY_BYTES  (VFS_PATH_MAX + 3)        /* of a key with a slash, one more byte and a NUL */
#define TREE_ETAG_BYTES (VALIDATOR_BYTES_MAX + 1) /* with the NUL */

struct file_tree;
struct volumes;

/* What is known of a file, a directory or a link. Its strings are NUL-terminated and borrowed. */
struct tree_attr {
	struct vfs_attr e;
	uint64_t inode; /* 0: the number is derived from the path */
	uint64_t
		stored_size; /* of its object in the store, which e.key and e.validator name; 0: it has none */
	bool has_own_mode;   /* e.mode applies as it is, whatever spec.access.mode says */
	bool is_special;     /* a pipe, socket or device, whose e.type is VFS_FILE */
	bool is_staged;      /* it has written data that is only on cache nodes */
	int64_t created_ns;  /* of a multipart upload */
	const NsHeaders *headers; /* that an S3 client stored with it; may be NULL */
	const NsInode *record;    /* private to the backend */
};

/* Attributes that own their memory. Zero it before its first use. */
struct tree_entry {
	struct tree_attr a;
	char *strings;  /* private */
	NsReply *reply; /* private */
};

/* Frees the memory of @entry, and zeroes it. */
void tree_entry_done(struct tree_entry *entry);

enum tree_flags {
	TREE_NOWAIT = 1,      /* return -EWOULDBLOCK in place of waiting for a store or a master */
	TREE_LISTED = 2,      /* in the sync mode Lookup, show only the manifest */
	TREE_RESUMES = 4,     /* the caller continues a listing, so a copy of any age will do */
	TREE_FOR_GATEWAY = 8, /* the manifest stays open for the next request */
	TREE_EXACT = 16,      /* a file fails with -ESTALE once its content is not that of its entry */
	TREE_WITH_MODES =
		32, /* a walk of a writable dataset also has the modes of its entries read from the store */
	TREE_LINK_TEXT = 64, /* a symbolic link opens as its object does, with the target as its content */
};

/* ---- trees ---- */

/* Opens version @version of @d, or with 0 what mounts show, and never waits. @d must outlive *ret, which the caller closes.
 * @volumes may be NULL if @d is read-only. -ENOENT if there is no such version; -ERR_UNSUPPORTED if it has no listing. */
MUST_CHECK int tree_open(struct volumes *volumes, struct node_dataset *d, uint64_t version, unsigned flags,
			 struct file_tree **ret, struct err *err);

/* Accepts NULL; returns NULL. */
struct file_tree *tree_close(struct file_tree *t);
DEFINE_CLEANUP(struct file_tree *, tree_close)

/* The number of the version that it is based on; 0 for a writable dataset. */
uint64_t tree_version(const struct file_tree *t);

/* Whether every walk gives the same entries. */
bool tree_is_immutable(const struct file_tree *t);

/* Counts the files of a version. -ENOENT or -ERR_UNSUPPORTED as tree_open(). */
MUST_CHECK int tree_version_stats(struct node_dataset *d, uint64_t version, struct vfs_stats *ret,
				  struct err *err);

/* Reports the differences between two versions, in order. Directories count only when they appear or disappear. */
MUST_CHECK int tree_diff_versions(struct node_dataset *d, uint64_t from, uint64_t to, vfs_change_fn *change,
				  void *ctx, struct err *err);

/* Closes the manifests that the gateway has not used for a minute: an open one cannot be deleted. */
void trees_expire(void);

/* Frees large listings that nobody uses any more. */
void trees_trim(void);

/* Before a sync: waits for the uploads of a writable dataset, and makes the listings of @d expire. With @lists_only, uploads that
 * fail are no error. @proceeds is asked a few times a second; false gives -ECANCELED. */
MUST_CHECK int tree_refresh(struct volumes *volumes, struct node_dataset *d, bool lists_only,
			    bool (*proceeds)(void *ctx), void *ctx, struct err *err);

/* ---- by path: "a/b", or "" for the root. Symbolic links are not followed ---- */

/* Finds @path. The caller passes *ret to tree_entry_done() in any case. -ENOENT with a message if there is no such entry. */
MUST_CHECK int tree_stat(struct file_tree *t, const char *path, struct tree_entry *ret, struct err *err);

enum { TREE_DESCEND = 1 };

/* Borrows @a. A negative result ends the call that visits, which returns it. */
typedef int tree_visit_fn(void *ctx, const struct tree_attr *a);

/* Visits the children of the directory @dir that follow the name @after ("": all), in the order of S3 keys; a manifest sorts by
 * escaped names. @after has the slash of a directory. A positive result of @visit also ends the listing, and is returned. */
MUST_CHECK int tree_list(struct file_tree *t, const struct tree_attr *dir, const char *after,
			 tree_visit_fn *visit, void *ctx, struct err *err);

/* Visits @path, and then depth first the children of each directory for which @visit returns TREE_DESCEND. Entries that are
 * renamed meanwhile may be missed or repeated. -ENOENT as tree_stat(). */
MUST_CHECK int tree_walk(struct file_tree *t, const char *path, tree_visit_fn *visit, void *ctx,
			 struct err *err);

/* Visits each node that has a copy of a piece of the staged file @inode, with the bytes of that piece. 0 or -errno. */
MUST_CHECK int tree_each_holder(struct volumes *volumes, struct node_dataset *d, uint64_t inode,
				int (*visit)(void *ctx, const char *node, uint64_t bytes), void *ctx,
				struct err *err);

/* A dataset_walker, whose context is the node's struct volumes. Files with staged data count as other entries. */
MUST_CHECK int tree_walk_objects(void *volumes, struct node_dataset *d, const char *path,
				 int (*visit)(void *ctx, const struct manifest_found *object), void *ctx);
MUST_CHECK int tree_list_objects(void *volumes, struct node_dataset *d, const char *prefix,
				 int (*visit)(void *ctx, const struct manifest_found *object), void *ctx);

/* Likewise: the subdirectories of @prefix. */
MUST_CHECK int tree_list_directories(void *volumes, struct node_dataset *d, const char *prefix,
				     int (*visit)(void *ctx, const char *path), void *ctx);

/* Likewise: has the names in @prefix at hand for the lookups that follow. Those report any error. */
void tree_prefetch_names(void *volumes, struct node_dataset *d, const char *prefix);

/* The modification time that mounts show, which for a directory of an object store is derived from its content. */
int64_t tree_mtime(struct file_tree *t, const struct tree_attr *a);

/* ---- by key. A key that ends in a slash is a directory's marker. A symbolic link has a key only in an object store ---- */

/* Finds the object @key. It takes TREE_NOWAIT; *ret is as for tree_stat(). -ENOENT if there is none. */
MUST_CHECK int tree_find_object(struct file_tree *t, const char *key, unsigned flags, struct tree_entry *ret,
				struct err *err);

struct tree_scan {
	const char *prefix; /* of the keys that matter; the scan may go beyond them */
	const char *from;   /* the first key to visit, which need not exist */
	const char *after;  /* the last key that the caller has seen, or ""; it is not greater than `from` */
	bool by_level;      /* the caller groups keys at the next slash after the prefix */
	size_t count;       /* about how many keys the caller wants */
	/* A NULL @a offers the directory "a/b/" in place of its keys; to see those, scan again from that key. With a NULL @key too,
	 * more keys follow, but cost a request. A non-zero result ends the scan, which returns it. */
	int (*visit)(void *ctx, const char *key, const struct tree_attr *a);
	void *ctx;
};

/* Visits keys in byte order. */
MUST_CHECK int tree_scan(struct file_tree *t, const struct tree_scan *scan, struct err *err);

/* Writes the ETag, without quotes. It is the store's if that is known. Otherwise it is derived from the validator and ends in
 * "-1", so that no client takes it for an MD5. It does not change when a written file is uploaded. */
void tree_etag(const struct tree_attr *a, char ret[TREE_ETAG_BYTES]);

/* Returns @r. If that is -EIO and @err, which may be NULL, has no message, it gets the last failure of a writable dataset. */
int tree_name_cause(const struct file_tree *t, int r, struct err *err);

/* The headers of the object of @a in the store, as vfs_headers_get() gives them. */
MUST_CHECK int tree_stored_headers(struct file_tree *t, const struct tree_attr *a, enum headers_effort effort,
				   NsHeaders **ret, struct err *err);

/* A read of @a has failed, so what is known of it may be outdated. */
void tree_invalidate(struct file_tree *t, const struct tree_attr *a);

/* ---- content ---- */

/* An open regular file. Zero it before its first use. */
struct tree_file {
	const struct tree_file_ops *ops; /* NULL: it is not open */
	struct cache_object *
		object; /* not NULL: all of the content, which cache_read_start() may read without blocking */
	uint64_t size;  /* of its entry */
	struct volume_file *written; /* private */
	const char *target;          /* private */
	uint64_t version;            /* private */
	bool exact;                  /* private */
};

/* Opens the file @a. It takes TREE_EXACT, and TREE_LINK_TEXT if @a outlives *ret. The caller passes *ret to tree_file_close() in
 * any case. */
MUST_CHECK int tree_file_open(struct file_tree *t, const struct tree_attr *a, unsigned flags,
			      struct tree_file *ret, struct err *err);

/* Reads *@len bytes, at most VFS_READ_MAX, or sets it to fewer at the end of the file. */
MUST_CHECK int tree_file_read(struct tree_file *f, uint64_t offset, uint8_t *buffer, uint32_t *len,
			      struct err *err);

/* A read-only descriptor of a cache file with exactly its content, which the caller closes; else -errno. */
MUST_CHECK int tree_file_descriptor(struct tree_file *f);

/* Closes @f if it is open, and zeroes it. */
void tree_file_close(struct tree_file *f);

/* Describes the object of the file @a to the calls of datasets.h. Only ret->e is set, and it borrows the strings of @a. */
void tree_describe_object(const struct tree_attr *a, struct manifest_found *ret);

struct changed_keys;

/* Events have named @keys: has the store asked about them at their next use. For a writable dataset this covers all nodes,
 * otherwise only this one. 0, or -errno with a message. */
MUST_CHECK int tree_expire(struct node_dataset *d, const struct changed_keys *keys, struct err *err);

/* Has this node ask the store of a read-only dataset again about the paths that start with @prefix. */
void tree_expire_below(struct node_dataset *d, const char *prefix);

/* After tree_refresh(): makes the Lookup and OnDemand mounts of @d look up their names again. False if one has not done so
 * within ten seconds. */
struct cancel_token;
MUST_CHECK bool tree_refresh_mounts(struct node_dataset *d, struct cancel_token *cancel);

#endif
