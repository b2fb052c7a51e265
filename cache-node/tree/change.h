/*
 * change - writes to a tree by S3 key. All calls but the first need a tree that is writable.
 *
 * They block, and return 0 or an -errno that a file system may return. A refusal by the store has the store's words in @err.
 */
#ifndef CACHE_NODE_TREE_CHANGE_H
#define CACHE_NODE_TREE_CHANGE_H

#include <errno.h>

#include "cache-node/tree/tree.h"

/* Whether it accepts the calls below. */
bool tree_is_writable(const struct file_tree *t);

/* Whether the store can encrypt single objects on request. */
bool tree_can_encrypt(struct file_tree *t);

/* Whether the first @len bytes of @key can name a new object. */
bool tree_can_hold_key(const char *key, size_t len);

/* ---- content without a name ---- */

/* A file that vanishes when it is closed, unless it was published. Zero it before its first use. */
struct tree_draft {
	struct volume_file *file; /* NULL: it is not open */
	uint64_t inode;
};

enum tree_draft_kind {
	DRAFT_OTHER,
	DRAFT_PLAIN_PUT, /* it is written, and then published without a condition */
	DRAFT_PART,      /* of a multipart upload; it gets synced copies in every write mode */
};

/* Creates an empty draft for @key, of @size bytes if that is known. */
MUST_CHECK int tree_draft_open(struct file_tree *t, const char *key, enum tree_draft_kind kind, uint64_t size,
			       struct tree_draft *ret);

/* Writes at most VFS_READ_MAX bytes. */
MUST_CHECK int tree_draft_write(struct tree_draft *d, uint64_t offset, const uint8_t *bytes, uint32_t len);

/* One version of a file of the tree. */
struct tree_part {
	uint64_t inode, version, size;
};
struct tree_part tree_part_of(const struct tree_attr *a);

/* Makes @parts its content, without copying. -EXDEV if one has bytes only in the store; -ECANCELED if one has changed. */
MUST_CHECK int tree_draft_join(struct tree_draft *d, const struct tree_part *parts, size_t count);

/* Closes @d if it is open. */
void tree_draft_close(struct tree_draft *d);

/* ---- objects ---- */

/* A test of the object that a key has now. */
typedef bool tree_test_fn(void *ctx, const struct tree_attr *a);

struct tree_change {
	const char *key;
	bool if_absent;
	tree_test_fn *matches; /* not NULL: the key must exist, and pass this */
	tree_test_fn *
		is_repetition; /* may be NULL. Whether an earlier attempt made the object, which ends this one with success */
	void *ctx;

	/* Only for a put. With neither a draft nor an original, the key is a directory's marker. */
	struct tree_draft *draft;
	const struct tree_attr
		*copy_of; /* an object for which tree_is_stored() holds, and which the store copies */
	NsHeaders *headers;
	bool replaces_headers; /* of copy_of */
	bool is_onto_itself; /* copy_of is the file at the key, stored or not, and only its headers change */
	const char *request_id; /* that the client repeats in its retries; may be NULL */
};

/* Whether the content of @a is exactly its object in the store. */
bool tree_is_stored(const struct tree_attr *a);

/* Whether a copy of @a onto itself can keep the file, with is_onto_itself. Otherwise it has to replace the file. */
bool tree_can_copy_onto_itself(const struct tree_attr *a);

/* The mode and owner of a file, as the metadata of its object has them. */
struct tree_rights {
	struct {
		const char *name;
		char value[12]; /* empty: it is that of the mount */
	} items[NS_RIGHTS];
	bool is_pending; /* the store still has earlier ones */
};

/* Whether the store may have another mode or owner for @a than the tree. */
bool tree_has_expired_rights(const struct tree_attr *a);

/* Accepts an entry of any tree. */
void tree_rights_of(const struct tree_attr *a, struct tree_rights *ret);

/* Makes the object durable as the write mode promises, and then visible. -EEXIST, -ECANCELED or -ENOENT: a condition does not hold.
 * -EOPNOTSUPP or -ESTALE: copy_of cannot be copied, or has changed. -EBADMSG: the store found the request invalid. */
MUST_CHECK int tree_put(struct file_tree *t, const struct tree_change *q, int64_t *ret_mtime_ns,
			struct err *err);

/* Deletes an object. One that does not exist is no error. */
MUST_CHECK int tree_delete(struct file_tree *t, const struct tree_change *q, struct err *err);

/* Prepares an unconditional deletion that shares its request to the store with others. NULL: use tree_delete(), but only after
 * ending all prepared ones. */
MUST_CHECK struct batched_delete *tree_delete_begin(struct file_tree *t, const char *key);

/* Sends 1 to TREE_DELETE_BATCH of one tree. -EIO if the store does not respond. */
#define TREE_DELETE_BATCH 250u
MUST_CHECK int tree_delete_send(struct batched_delete *const *items, size_t count);

/* Records and frees @d. Returns whether the store has confirmed it. */
bool tree_delete_end(struct batched_delete *d);

/* Replaces the headers of @a, and its tags in the store by the Tagging document @xml (NULL: none). -EBUSY if @a has changed. */
MUST_CHECK int tree_set_tags(struct file_tree *t, const struct tree_attr *a, NsHeaders *headers,
			     const char *xml, struct err *err);

/* In WriteThrough, waits until the store has @a. */
MUST_CHECK int tree_await_stored(struct file_tree *t, const struct tree_attr *a);

/* As volume_await_removed_directories(). Until then, the store's listing changes, and it refuses copies to those paths. */
void tree_await_removed_directories(struct file_tree *t, const char *path, bool (*proceeds)(void *ctx),
				    void *ctx);

/* Deletes the directory @path, which is not the root, and all that is in it. One that does not exist is no error. @proceeds is
 * asked before each entry; false gives -ECANCELED. */
MUST_CHECK int tree_remove_directory(struct file_tree *t, const char *path, bool (*proceeds)(void *ctx),
				     void *ctx, struct err *err);

/* The same, but the directory stays, and may be the root. */
MUST_CHECK int tree_empty_directory(struct file_tree *t, const char *path, bool (*proceeds)(void *ctx),
				    void *ctx, struct err *err);

/* ---- multipart uploads: each is a directory outside the tree, whose path is its id, with a file for each part ---- */

/* Starts the upload @id, whose object will get @headers. */
MUST_CHECK int tree_upload_create(struct file_tree *t, const char *id, NsHeaders *headers);

/* *ret is as for tree_stat(). -ENOENT if there is no such upload. */
MUST_CHECK int tree_upload_find(struct file_tree *t, const char *id, struct tree_entry *ret);

/* Visits the parts of @upload, or with NULL all uploads, from the name @from on. Their paths are their names. */
MUST_CHECK int tree_upload_list(struct file_tree *t, const struct tree_attr *upload, const char *from,
				tree_visit_fn *visit, void *ctx);

/* Makes q->draft the part q->key of @upload. -ENOENT if the upload is gone. */
MUST_CHECK int tree_upload_put(struct file_tree *t, const struct tree_attr *upload,
			       const struct tree_change *q, int64_t *ret_mtime_ns);

/* Removes @upload and its parts. One that is gone is no error. */
MUST_CHECK int tree_upload_remove(struct file_tree *t, const struct tree_attr *upload);

/* The size above which a draft exceeds a quota, however much is uploaded meanwhile; UINT64_MAX without one. */
uint64_t tree_draft_bytes_max(const struct file_tree *t);

#endif
