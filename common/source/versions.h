/*
 * versions - the history of objects in a versioned S3 bucket. Calls block and fail as those of write.h, and need an S3 source.
 */
#ifndef COMMON_SOURCE_VERSIONS_H
#define COMMON_SOURCE_VERSIONS_H

#include "common/source/write.h"

/* A version of an object, or a delete marker. Its strings are borrowed, and have no NUL. */
struct source_version {
	const char *key, *id; /* the key of a directory's marker has its slash */
	size_t key_len, id_len;
	uint64_t size;
	int64_t mtime_ns;
	struct validator etag;
	bool is_latest, is_deletion, is_archived;
	uint32_t position; /* in its page; of two versions with the same time, the newer one comes first */
};

/* Visits the versions of the keys that start with @prefix, ordered by key and then from new to old. A result other than 0 ends
 * the listing, which returns it. */
MUST_CHECK int source_each_version(const struct source_writer *w, const char *prefix,
				   int (*visit)(void *ctx, const struct source_version *version), void *ctx,
				   struct err *err);

/* As source_describe(), without tags. @key may end in a slash. -ENOENT if there is no such version. */
MUST_CHECK int source_describe_version(const struct source_writer *w, const char *key,
				       const struct validator *version, struct source_description *ret,
				       struct err *err);

/* The id of the current version of @object, if that is still unchanged; else -ESTALE. Its kind is NONE if it has none. */
MUST_CHECK int source_find_version(const struct source_writer *w, const struct source_original *object,
				   struct validator *ret, struct err *err);

enum bucket_versioning { VERSIONING_NEVER, VERSIONING_SUSPENDED, VERSIONING_ENABLED };

/* A store without that call has VERSIONING_NEVER. */
MUST_CHECK int source_get_versioning(const struct source_writer *w, enum bucket_versioning *ret,
				     struct err *err);

/* Whether the store forgets the earlier versions of directory markers, as MinIO and versitygw do. It may send a HEAD. */
MUST_CHECK int source_loses_marker_versions(const struct source_writer *w, bool *ret, struct err *err);

/* The fewest days after which a lifecycle rule may remove or archive a version below the source's prefix; 0 if none does. */
MUST_CHECK int source_get_expiry_days(const struct source_writer *w, uint32_t *ret, struct err *err);

#endif
