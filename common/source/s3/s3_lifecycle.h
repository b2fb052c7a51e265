/*
 * s3_lifecycle - reads the response to GetBucketLifecycleConfiguration. Pure.
 */
#ifndef COMMON_SOURCE_S3_S3_LIFECYCLE_H
#define COMMON_SOURCE_S3_S3_LIFECYCLE_H

#include <stdint.h>

#include "common/base/attr.h"

/* The fewest days after which an enabled rule may remove or archive a version below @prefix; 0 if none does. Filters by tag and
 * size are taken to match. 0, -ERR_CORRUPT or -ENOMEM. */
MUST_CHECK int s3_lifecycle_expiry_days(const char *xml, const char *prefix, uint32_t *ret);

#endif
