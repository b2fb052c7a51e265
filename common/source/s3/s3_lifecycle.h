/*
 * s3_lifecycle - reads the response to GetBucketLifecycleConfiguration. Pure.
 */
#ifndef COMMON_SOURCE_S3_S3_LIFECYCLE_H
#define COMMON_SOURCE_S3_S3_LIFECYCLE_H

#include "common/source/past.h"

/* Reads the enabled rules that may apply to names that start with @prefix, whose first @source_len bytes are the source's prefix.
 * For the numbers of days, filters by tag and size are taken to match. 0, -ERR_CORRUPT or -ENOMEM. */
MUST_CHECK int s3_lifecycle_expiry(const char *xml, const char *prefix, size_t source_len,
				   struct source_expiry *ret);

#endif
