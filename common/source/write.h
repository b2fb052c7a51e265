/*
 * write - changes to the store behind a source: put, multipart upload, copy, delete, directories.
 *
 * Every call blocks and is thread-safe. None may be made from a callback of source.h, or run while the source is freed. Keys are
 * NUL-terminated and relative to the source, as for reads. An object appears whole or not at all.
 *
 * Errors, each with a message in @err:
 *   -ERR_CONFLICT    the condition does not hold
 *   -ESTALE          the original of a copy has changed or is gone; the store has dropped a multipart upload
 *   -ENOENT          stat: no such object; otherwise no such bucket
 *   -EROFS           the source is not writable
 *   -EACCES, -ENOSPC (also quotas), -EFBIG, -ENAMETOOLONG, -EINVAL (a key, tag or metadata that the store cannot hold)
 *   -ENOTDIR, -EISDIR, -ENOTEMPTY   where directories are real
 *   -EBUSY           another client has the file open for writing, or the store reports a passing conflict
 *   -ERR_UNREACHABLE retries did not help. After this and -ECANCELED the change may still have happened
 *   -EIO             a step failed, perhaps after the change was made
 *   -ECANCELED, -ERR_CORRUPT, -EOPNOTSUPP, -ENOMEM, or what the body's read() returned
 */
#ifndef COMMON_SOURCE_WRITE_H
#define COMMON_SOURCE_WRITE_H

#include <errno.h>
#include <stdatomic.h>

#include "common/source/source.h"

#define SOURCE_PART_BYTES     (UINT64_C(16) << 20)
#define SOURCE_PART_BYTES_MAX (UINT64_C(4000) << 20)
#define SOURCE_ONE_REQUEST    UINT64_MAX /* as source_reuse.part_bytes */
#define SOURCE_PARTS_MAX      10000
#define SOURCE_TAG_MAX        127   /* bytes of printable ASCII without spaces */
#define SOURCE_MERGED_BYTES   1800u /* of metadata that Larder adds to; S3 takes 2 KiB, with the tag */
#define SOURCE_METADATA_MAX   32    /* pairs, of 2 KiB in all */

/* Whether @code is a definite refusal: the change did not happen, and repeating it will not help until someone acts. The message
 * of such an error has the store's own code and text. */
bool source_is_refusal(int code);

/* What new objects get unless their attributes or their original say otherwise. Each member may be NULL. */
struct source_defaults {
	char *encryption;     /* a value of x-amz-server-side-encryption */
	char *encryption_key; /* a KMS key of S3 or Cloud Storage, or an encryption scope of Azure */
	char *storage_class;  /* as the store names it */
	char *acl;            /* a canned ACL of S3 */
};

/* The source to write to and the limits of a call. One may serve many calls at once. */
struct source_writer {
	struct source *source;
	const atomic_bool *cancel; /* once set, calls return -ECANCELED within about 100 ms; may be NULL */
	/* If not NULL, and until it is set, .cancel spares a request that is sent whole: the store may carry that out anyway. */
	const atomic_bool *abandon;
	const _Atomic int64_t *deadline_ns; /* like both, once clock_boot_ns() has passed it; may be NULL */
	int64_t timeout_ns; /* how long a request may fail or stall, not counting the body's read(); 0: 30 s */
	const struct source_defaults *defaults; /* may be NULL */
	const int *records_fd; /* a local directory in which unfinished uploads are recorded; may be NULL */
	const struct source_caller *caller; /* may be NULL; otherwise only its thread may use the writer */
	bool awaits_credentials; /* an expired token is retried like an outage, and is no refusal */
	/* For a caller that wants an object's tags; may be NULL. It is set if a description or a copy goes without tags that the
	 * object has or may have. A copy then fails if its original hides_tags. */
	bool *lacks_tags;
};

struct source_body {
	uint64_t size;
	/* Fills all @len bytes (at most 1 MiB) from @offset of this body. 0 or -errno. Runs on the caller's thread and may block.
	 * Offsets come in any order, and may come again. With a source_reuse and no source_caller, other threads call it too. */
	int (*read)(void *ctx, void *buffer, size_t len, uint64_t offset);
	void *ctx;
};

/* What must be at the key for a change to happen. A NULL pointer to one means SOURCE_IF_ANY. */
struct source_condition {
	enum source_if { SOURCE_IF_ANY, SOURCE_IF_ABSENT, SOURCE_IF_MATCH } kind;
	struct validator validator; /* SOURCE_IF_MATCH */
};

struct source_metadata {
	const char *name, *value; /* name: lower case, without a prefix such as x-amz-meta- */
};

/* Further attributes of an object. A store ignores those that it does not have. */
enum source_field {
	SOURCE_CACHE_CONTROL,
	SOURCE_CONTENT_DISPOSITION,
	SOURCE_CONTENT_ENCODING,
	SOURCE_CONTENT_LANGUAGE,
	SOURCE_EXPIRES,
	SOURCE_REDIRECT,
	SOURCE_CUSTOM_TIME,   /* of Cloud Storage */
	SOURCE_TAGS,          /* URL-encoded: "a=1&b=2" */
	SOURCE_STORAGE_CLASS, /* the store's name, or one of S3 */
	SOURCE_ENCRYPTION,
	SOURCE_ENCRYPTION_KEY,
	SOURCE_BUCKET_KEY,
	SOURCE_ACL,    /* canned */
	SOURCE_GRANTS, /* an ACL in the driver's own form; callers leave it NULL */
	SOURCE_GROUP,  /* of Data Lake Gen2; callers leave it NULL */
	SOURCE_FIELDS
};

/* The lower-case S3 header of a field, or NULL if it has none. */
const char *source_field_header(enum source_field field);

/* Stored with an object. The pointer to it and each member may be NULL. File systems keep only the tag and the mode, and a
 * directory also the metadata of posix_metadata.h. */
struct source_attributes {
	/* Must identify the content: a write whose condition fails succeeds if the object has this tag and size already. */
	const char *tag;
	const char *content_type;
	const struct source_metadata *metadata;
	size_t metadata_count;
	uint32_t
		mode; /* permission bits, where the store has them; 0: those of like, else the store's default */
	/* The key of an object or directory that gives what is not set here, and its group and ACL. It need not exist. */
	const char *like;
	/* Names in `metadata` whose values count only if like has no such name. */
	const char *const *kept_names;
	size_t kept_count;
	bool adds_metadata;    /* like also gives the metadata that has other names */
	bool replaces_headers; /* like gives only encryption, storage class and access rights */
	bool is_new;           /* without like, a file system does not keep the rights of the replaced file */
	bool guesses_type;     /* without a content type, it gets that of the key's extension */
	bool is_short_lived;   /* it gets the standard class in place of one that bills a minimum duration */
	const char *field[SOURCE_FIELDS];
	bool *lacks_metadata; /* is set if the store has no room for a pair of `metadata`, other than the time */
};

struct source_object {
	enum source_type type;
	uint64_t size;
	struct validator validator;   /* as source_stat() and a shallow listing give it */
	char tag[SOURCE_TAG_MAX + 1]; /* "" if it has none */
	bool incomplete;              /* a failed copy left it: it has the tag, but not the data */
	int64_t written_ns; /* by the store's clock, it was written no later than this; 0: unknown */
};

enum source_capability {
	SOURCE_CAN_WRITE = 1,
	SOURCE_CAN_MULTIPART = 2,        /* else source_upload_begin() gives -EOPNOTSUPP */
	SOURCE_CAN_COPY = 4,             /* else source_copy() does */
	SOURCE_HAS_DIRECTORIES = 8,      /* real ones, which outlive their last entry */
	SOURCE_CAN_RENAME = 16,          /* else source_rename() gives -EOPNOTSUPP */
	SOURCE_LISTS_EMPTY_PREFIXES = 32 /* it lists directories that have only delete markers */
};

/* Bits of enum source_capability. Sends nothing, so Data Lake Gen2 has SOURCE_CAN_RENAME only after source_discover(). */
unsigned source_capabilities(struct source *s);

/* Asks the store what source_capabilities() cannot know. Once it is known, it sends nothing. If the store does not
 * tell, it succeeds without those capabilities, and a later call asks again. */
MUST_CHECK int source_discover(const struct source_writer *w, struct err *err);

/* Puts and deletes a hidden object of one byte that is named after @id, with the writer's defaults. Returns the error of the put.
 * If only the delete fails, it returns 0 and leaves that error in @err; otherwise 0 clears @err. */
MUST_CHECK int source_check_writable(const struct source_writer *w, uint64_t id, struct err *err);

/* 1 if listings omit the keys in the directory @key, else 0 or -errno. MinIO does so if a deleted object had that name and
 * still has versions. */
MUST_CHECK int source_hides_keys(const struct source_writer *w, const char *key, struct err *err);

/* Whether the store has the directory @prefix (with or without a final slash): an object or marker below it, or a real one. */
MUST_CHECK int source_has_keys(const struct source_writer *w, const char *prefix, bool *ret, struct err *err);

/* Whether the store itself enforces conditions on put and multipart completion. If not, they are checked by a stat just before, and
 * a change in between is overwritten. On S3 the first call writes and deletes a temporary object; until it has succeeded,
 * every conditional write costs that stat. The object is named after @id, which no other node may use, or randomly if that is 0.
 * If the call is interrupted, source_clean_recorded() removes it. */
MUST_CHECK int source_probe_conditions(const struct source_writer *w, uint64_t id, bool *ret_enforced,
				       struct err *err);

/* Another node has probed the same store, and found that it enforces them. */
void source_trust_conditions(struct source *s);

/* The size, validator and tag of one object. */
MUST_CHECK int source_head(const struct source_writer *w, const char *key, struct source_object *ret,
			   struct err *err);

#define SOURCE_HIDDEN_TAGS \
	"it has tags that may not be read; allow s3:GetObjectTagging and s3:GetObjectVersionTagging"

/* An object with its attributes, which point into it. */
struct source_description {
	struct source_object object;
	struct source_attributes attributes;
	struct source_metadata metadata[96];
	const char *version_id; /* of S3; NULL if it has none */
	bool overflows;         /* some attributes did not fit */
	bool hides_tags;        /* the store has announced tags, and refused to show them */
	size_t text_len;
	char text[24 << 10];
};

/* As source_head(), with headers and metadata, and with the tags if the store announces any. -EOPNOTSUPP where objects have no
 * headers. */
MUST_CHECK int source_describe(const struct source_writer *w, const char *key, struct source_description *ret,
			       struct err *err);

/* The same for the marker of the directory @key, which has no final slash. */
MUST_CHECK int source_describe_marker(const struct source_writer *w, const char *key,
				      struct source_description *ret, struct err *err);

/* As one of those two. A file source gives the mode and owner of the file or directory as metadata. */
MUST_CHECK int source_describe_rights(const struct source_writer *w, const char *key, bool is_directory,
				      struct source_description *ret, struct err *err);

/* Writes an object of any size, in parallel parts if it is large. Creates missing parent directories. */
MUST_CHECK int source_put(const struct source_writer *w, const char *key, const struct source_body *body,
			  const struct source_condition *condition,
			  const struct source_attributes *attributes, struct source_object *ret,
			  struct err *err);

/* The version of an object to copy or rename. */
struct source_original {
	const char *key;
	uint64_t size;
	struct validator validator;
	bool is_directory; /* only for a rename; size and validator are then unused */
	/* Only for source_copy(). With either, the copy takes no attributes from the original. */
	struct source *
		source; /* not NULL: it is in this source, at the same service and with the same credentials */
	bool is_version; /* its validator is the id of an S3 version, which need not be the current one */
};

/* Copies an object of any size inside the store. The original is the `like` of @attributes. Even with
 * SOURCE_CAN_COPY, some objects may give -EOPNOTSUPP. */
MUST_CHECK int source_copy(const struct source_writer *w, const char *key, const struct source_original *from,
			   const struct source_condition *condition,
			   const struct source_attributes *attributes, struct source_object *ret,
			   struct err *err);

/* Renames a file, a link or a whole directory atomically, and creates missing parents. A directory replaces nothing, whatever the
 * condition. -ESTALE if @from has changed or is gone, unless it is at @key already, as after a lost reply: for a directory, any
 * directory there counts. The validator of a file may change; its tag stays. */
MUST_CHECK int source_rename(const struct source_writer *w, const char *key,
			     const struct source_original *from, const struct source_condition *condition,
			     struct source_object *ret, struct err *err);

/* As source_copy(), but a store without versions may move the object, which leaves no billed copy. Callers allow for both. */
MUST_CHECK int source_move(const struct source_writer *w, const char *key, const struct source_original *from,
			   const struct source_condition *condition,
			   const struct source_attributes *attributes, struct source_object *ret,
			   struct err *err);

/* Makes a symbolic link; -EOPNOTSUPP unless it is a file source. Finding the same link there is a success under any condition. */
MUST_CHECK int source_symlink(const struct source_writer *w, const char *key, const char *target,
			      const struct source_condition *condition, struct source_object *ret,
			      struct err *err);

/* Replaces the tags of an object by the Tagging document @xml, or deletes them if it is NULL. The condition is checked by a stat.
 * -EOPNOTSUPP unless the store is S3 and has tags. */
MUST_CHECK int source_set_tags(const struct source_writer *w, const char *key, const char *xml,
			       const struct source_condition *condition, struct err *err);

/* Deletes an object. One that is gone already is a success under any condition. */
MUST_CHECK int source_delete(const struct source_writer *w, const char *key,
			     const struct source_condition *condition, struct err *err);

/* The same for a temporary object of Larder's, of which a versioned S3 bucket then keeps no version either. */
MUST_CHECK int source_delete_temporary(const struct source_writer *w, const char *key,
				       const struct source_condition *condition, struct err *err);

/* Deletes up to 1,000 objects without a condition, in one request. Sets those of @ret_deleted that the store has confirmed.
 * -EOPNOTSUPP if it has no such request. */
MUST_CHECK int source_delete_batch(const struct source_writer *w, const char *const *keys, size_t count,
				   bool *ret_deleted, struct err *err);

/* @key has no final slash. Idempotent. Object stores get the marker "key/". Of @attributes, real directories take mode and like,
 * also if they exist, and markers the metadata. -ERR_CONFLICT: the metadata would replace an object with data. */
MUST_CHECK int source_mkdir(const struct source_writer *w, const char *key,
			    const struct source_attributes *attributes, struct err *err);

/* The reverse of source_mkdir(); a marker is deleted whatever is below it. @asked_ns is the clock_boot_ns() at which an S3 client
 * deleted the object "key/", or SOURCE_ANY_AGE for an rmdir. -ERR_CONFLICT: that object stays, because it was written after
 * @asked_ns, or has data. */
#define SOURCE_ANY_AGE INT64_MAX
MUST_CHECK int source_rmdir(const struct source_writer *w, const char *key, int64_t asked_ns,
			    struct err *err);

/* A multipart upload, whose size need not be known at its start. */
struct source_upload;

struct source_range {
	uint64_t offset, length;
	const struct source_original
		*from;        /* in source_reuse: has these bytes in place of its base; may be NULL */
	uint64_t from_offset; /* where they start in that */
};

/* Bytes of a body that the store has already. */
struct source_reuse {
	struct source_original
		base; /* an object that equals the body in these ranges, which are sorted and disjoint */
	const struct source_range *ranges;
	size_t range_count;
	/* In: NULL, or an unfinished upload of the same body. Out: NULL, or a failed upload that is worth continuing, which the
	 * caller frees or passes in again. */
	struct source_upload *upload;
	/* Not 0: the body is sent in parts of this size, or in one request. This decides the ETag in S3. It excludes ranges. */
	uint64_t part_bytes;
};

/* As source_put(), but sends only what the store lacks. A continued upload may keep the tag with which it began. */
MUST_CHECK int source_put_reusing(const struct source_writer *w, const char *key,
				  const struct source_body *body, struct source_reuse *reuse,
				  const struct source_condition *condition,
				  const struct source_attributes *attributes, struct source_object *ret,
				  struct err *err);

/* Copies its arguments; w->cancel must outlive the upload. The caller frees *ret with source_upload_free(). */
MUST_CHECK int source_upload_begin(const struct source_writer *w, const char *key,
				   const struct source_attributes *attributes, struct source_upload **ret,
				   struct err *err);

/* Sends part @index (from 0, below SOURCE_PARTS_MAX), which starts at @offset of the object. All but the last are multiples of
 * SOURCE_PART_BYTES. Different parts may be sent at once and in any order; sending one again replaces it. */
MUST_CHECK int source_upload_part(struct source_upload *u, uint32_t index, uint64_t offset,
				  const struct source_body *body, struct err *err);

/* Later calls use @w, which is of the same source. No part may be in flight. */
void source_upload_set_writer(struct source_upload *u, const struct source_writer *w);

/* Makes the object of the first @count parts (at least one); -EINVAL unless they were sent and are contiguous. No part may be in
 * flight. May be called again after a failure. */
MUST_CHECK int source_upload_complete(struct source_upload *u, uint32_t count,
				      const struct source_condition *condition, struct source_object *ret,
				      struct err *err);

/* Aborts the upload unless it was completed, trying for about 2 s even if canceled. Accepts NULL; returns NULL. */
struct source_upload *source_upload_free(struct source_upload *u);
DEFINE_CLEANUP(struct source_upload *, source_upload_free)

/* Frees @u without a request, and leaves what it has stored to source_clean_recorded(). Accepts NULL. */
void source_upload_abandon(struct source_upload *u);

/* Removes what the uploads recorded in w->records_fd have left in the store, except those that still run, and counts them. */
MUST_CHECK int source_clean_recorded(const struct source_writer *w, uint64_t *ret_count, struct err *err);

/* It is called on another thread, and must not block. A result other than 0 ends the listing with it. */
struct source_visitor {
	int (*visit)(void *ctx, const struct source_entry *e);
	void *ctx;
};

/* Removes Larder's temporary objects that are older than @age_ns from an object store, and counts them. They may be those of a
 * node that is gone. It sends one listing, and nothing to a file system. @other, which may be NULL, gets the other
 * objects at the top
 * whose names start with ".larder-". */
MUST_CHECK int source_clean_uploads(const struct source_writer *w, int64_t age_ns,
				    const struct source_visitor *other, uint64_t *ret_count, struct err *err);

/* A multipart upload that any client has begun, and has neither completed nor aborted. */
struct source_open_upload {
	const char *key, *id;
	int64_t begun_ns; /* 0: unknown */
};

/* Borrows its arguments, and may block. A result other than 0 ends the listing with it. */
typedef int source_upload_fn(void *ctx, const struct source_open_upload *upload);

/* Visits the open uploads whose keys start with @prefix. Only S3 keeps and bills them without end, so other stores have none. */
MUST_CHECK int source_each_upload(const struct source_writer *w, const char *prefix, source_upload_fn *visit,
				  void *ctx, struct err *err);

/* Deletes the parts of @upload. 0 also if it has ended meanwhile. */
MUST_CHECK int source_abort_upload(const struct source_writer *w, const struct source_open_upload *upload,
				   struct err *err);

/* Visits the files and directories directly below @prefix, which is empty or ends with a slash. It needs no writable source. */
MUST_CHECK int source_each_child(const struct source_writer *w, const char *prefix,
				 struct source_visitor visitor, struct err *err);

/* Visits the directories directly below @prefix that have an object, in an S3 bucket that may also list those that have only delete
 * markers. It takes up to one request for each. */
MUST_CHECK int source_each_used_directory(const struct source_writer *w, const char *prefix,
					  struct source_visitor visitor, struct err *err);

/* Visits everything below @prefix, which is empty or ends with a slash, including Larder's hidden objects. */
MUST_CHECK int source_each_entry(const struct source_writer *w, const char *prefix,
				 struct source_visitor visitor, struct err *err);

/* As source_head(), and as source_delete_temporary() without a condition, but also for the temporary file of an upload. */
MUST_CHECK int source_head_hidden(const struct source_writer *w, const char *key, struct source_object *ret,
				  struct err *err);
MUST_CHECK int source_delete_hidden(const struct source_writer *w, const char *key, struct err *err);

/* Deletes the directory @key and everything in it, up to a million entries. Links are not followed.
 * @check runs before each deletion; a result other than 0 ends the call with it. */
MUST_CHECK int source_delete_tree(const struct source_writer *w, const char *key, int (*check)(void *ctx),
				  void *ctx, struct err *err);

#endif
