/*
 * direct - S3 writes that the store decides before they are answered or visible (docs/design/writes.md).
 *
 * Threads and blocking: as in volume.h.
 */
#ifndef CACHE_NODE_WRITE_DIRECT_H
#define CACHE_NODE_WRITE_DIRECT_H

#include "cache-node/write/volume.h"

struct direct_request {
	const char *key;
	bool if_absent;
	/* Not NULL: the key must exist, and this must accept its ETag. */
	bool (*matches)(void *ctx, const NsInode *n);
	/* May be NULL. Whether the file at the key is the result of an earlier attempt, which ends this one with success. */
	bool (*is_repetition)(void *ctx, const NsInode *n);
	void *ctx;

	/* Only for a put */
	struct volume_file *file; /* a synced temporary file, or NULL and the next */
	const NsObject *copy_of;  /* an object of this dataset, which the store copies */
	bool copies_version;      /* its validator is a version id, which need not be the current one */
	NsHeaders *headers;
	bool replaces_headers; /* of copy_of */
	bool *lacks_tags;      /* as in struct source_writer */
	const NsInode *
		attributes; /* those in the next field go to the new file, whatever its headers say; may be NULL */
	uint32_t attribute_mask;
	const char *request_id; /* that the client repeats in its retries; may be NULL */
};

/* Whether a PUT or DELETE has to use this interface. */
bool volume_store_decides(struct volume *v, bool conditional);

/* Whether the store is an object store, whose keys need not be paths. */
bool volume_has_flat_keys(struct volume *v);

/* Refuses a name that the store would reject only after it was acknowledged, or that would come back as another. */
MUST_CHECK int volume_check_new_path(struct volume *v, const char *path);

/* Waits for the files that were closed before, writes the object, and records it. *ret may be NULL even after a success.
 * -EEXIST, -ECANCELED or -ENOENT: a condition does not hold. -EOPNOTSUPP or -ESTALE: copy_of cannot be copied, or has changed.
 * A refusal by the store has its message in @err; -EBADMSG if it found the request invalid.
 * After -EIO the store may have changed. */
MUST_CHECK int volume_put_direct(struct volume *v, const struct direct_request *q, NsReply **ret,
				 struct err *err);

/* The tag of the object that @q makes, if it has a request_id. */
void volume_direct_tag(const struct direct_request *q, char ret[SOURCE_TAG_MAX + 1]);

/* Replaces the headers of the file at q->key, which the caller saw as @seen, and keeps its inode. A stored file is
 * copied in the store; otherwise the headers go with its upload. -ESTALE: it has changed, so look again. Else as above. */
MUST_CHECK int volume_copy_onto_itself(struct volume *v, const struct direct_request *q, const NsInode *seen,
				       NsReply **ret, struct err *err);

/* As volume_put_direct(), for a deletion. */
MUST_CHECK int volume_delete_direct(struct volume *v, const struct direct_request *q, struct err *err);

/* Uploads what is pending at @key, and has the namespace learn what the store has there now. With @before_commit, it also waits for
 * the files that were closed before. Errors are as for volume_put_direct(). */
MUST_CHECK int volume_refresh_key(struct volume *v, const char *key, bool before_commit, struct err *err);

/* Unconditional deletions that share one request; see tree_delete_begin(). */
#define VOLUME_DELETE_BATCH 250u
MUST_CHECK struct batched_delete *volume_delete_begin(struct volume *v, const char *key);
MUST_CHECK int volume_delete_send(struct batched_delete *const *items, size_t count);
bool volume_delete_end(struct batched_delete *d);

/* An object's message with its storage. Do not copy it. */
struct volume_object {
	NsObject message;
	uint8_t validator[VALIDATOR_BYTES_MAX + 1];
};

/* What the store has at @path now, as Request.replaceable for a PUT or DELETE that is acknowledged before its upload. NULL if it
 * has nothing, does not answer soon, or has no other writers. The result lies in @buffer and borrows @path. */
NsObject *volume_observe(struct volume *v, const char *path, struct volume_object *buffer);

/* The same for a PUT of the file @inode. It asks the store only if the upload would not notice an object that is not known. */
NsObject *volume_observe_for_put(struct volume *v, const char *path, uint64_t inode,
				 struct volume_object *buffer);

#endif
