/*
 * version_driver - what a kind of store implements for versions.h.
 */
#ifndef COMMON_SOURCE_WRITE_VERSION_DRIVER_H
#define COMMON_SOURCE_WRITE_VERSION_DRIVER_H

#include "common/source/past.h"
#include "common/source/write/driver.h"

/* The job's key is that of the object, or the prefix. */
struct version_driver {
	int (*each)(const struct write_job *job, source_version_fn *visit, void *ctx);
	int (*describe)(struct write_job *job, const struct validator *version,
			struct source_description *ret);
	/* Fills the zeroed @ret as source_get_versioning() does. If it may not ask, that is unknown and no error. */
	int (*get_versioning)(const struct write_job *job, struct source_past *ret);
	int (*get_expiry)(const struct write_job *job,
			  struct source_expiry *ret); /* NULL: the store does not tell */
	/* Whether an object with that prefix that was current at @at_ns is soft-deleted. May be NULL. */
	int (*find_soft_deleted)(const struct write_job *job, int64_t at_ns, bool *ret);
};

extern const struct version_driver s3_versions, gcs_versions, azure_versions;

/* Requests the page at @token, which is NULL for the first, and calls @visit for its versions, whose keys have the source's
 * prefix. The caller frees *ret_next, which stays NULL on the last page. */
typedef int version_page_fn(const struct write_job *job, const char *token, source_version_fn *visit,
			    void *ctx, char **ret_next);

/* An each() for a store that lists the versions of a key in any order. @source_prefix is removed from the keys. */
MUST_CHECK int versions_each_reordered(const struct write_job *job, const char *source_prefix,
				       version_page_fn *read_page, source_version_fn *visit, void *ctx);

/* The describe() of two drivers, which share it with their write drivers. */
MUST_CHECK int gcs_describe_version(struct write_job *job, const struct validator *version,
				    struct source_description *ret);
MUST_CHECK int azure_describe_version(struct write_job *job, const struct validator *version,
				      struct source_description *ret);

#endif
