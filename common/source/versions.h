/*
 * versions - the history of objects in a versioned bucket of S3, Cloud Storage or Azure. Calls block and fail as those of write.h.
 * past.h says whether that history is complete.
 */
#ifndef COMMON_SOURCE_VERSIONS_H
#define COMMON_SOURCE_VERSIONS_H

#include "common/source/write.h"

/* A version of an object, or a deletion. Its strings are borrowed, and have no NUL. */
struct source_version {
	const char *key, *id; /* the key of a directory's marker has its slash */
	size_t key_len, id_len;
	uint64_t size;
	int64_t mtime_ns;   /* when it became the current one */
	int64_t changed_ns; /* not 0: it can be changed in place, and last was before this time */
	struct validator
		validator; /* with which it is read; its kind is NONE if the id is too long or not printable */
	struct validator etag;       /* the validator that it has or had as the current object */
	struct posix_metadata posix; /* if the listing shows metadata */
	const char *xattrs;          /* of a marker's record: the value of POSIX_XATTRS_NAME; may be NULL */
	bool is_latest, is_deletion, is_archived;
	bool is_unversioned; /* it was written while versioning was off, and may have replaced another such version */
	bool was_deleted; /* it is the last one, and the store has not recorded when the object was deleted */
	bool is_record;   /* it stands for a marker that the store has forgotten, and cannot be read */
	uint32_t position; /* in its page; of two versions with the same time, the newer one comes first */
};

/* A result other than 0 ends the listing, which returns it. */
typedef int source_version_fn(void *ctx, const struct source_version *version);

/* Visits the versions of the keys that start with @prefix, ordered by key and then from new to old. */
MUST_CHECK int source_each_version(const struct source_writer *w, const char *prefix,
				   source_version_fn *visit, void *ctx, struct err *err);

/* As source_describe(). @key may end in a slash. -ENOENT if there is no such version. Tags that may not be read are left out. */
MUST_CHECK int source_describe_version(const struct source_writer *w, const char *key,
				       const struct validator *version, struct source_description *ret,
				       struct err *err);

/* Whether the store forgets the earlier versions of directory markers, as MinIO and versitygw do. It may send a HEAD. */
MUST_CHECK int source_loses_marker_versions(const struct source_writer *w, bool *ret, struct err *err);

#define MARKER_RECORD_PREFIX ".larder-upload-marker-" /* listings hide it, as a temporary object */

/* In a versioned bucket of MinIO, a marker that Larder replaces or removes leaves a record among the versions in its directory. It
 * was the current one from since_ns until the time of the record, which has its metadata. */
struct marker_record {
	size_t key_len; /* of the marker's key, with which that of the record starts */
	int64_t since_ns;
	bool is_removal;
};

/* Whether @v is such a record. Pure. */
bool marker_record_parse(const struct source_version *v, struct marker_record *ret);

#endif
