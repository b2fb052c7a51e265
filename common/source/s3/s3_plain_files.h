/*
 * s3_plain_files - finds the objects in a page of ListObjectsV2 that cannot be symbolic links. Pure.
 *
 * Amazon lists each object's checksum algorithm, which for a link is CRC32C. MinIO lists metadata if asked to.
 */
#ifndef COMMON_SOURCE_S3_S3_PLAIN_FILES_H
#define COMMON_SOURCE_S3_S3_PLAIN_FILES_H

#include "common/base/attr.h"
#include "common/base/etag.h"

/* Borrows the decoded key in the bucket. */
typedef void s3_plain_file_fn(void *ctx, const char *key, const struct etag *etag);

/* Visits them. 0, -ERR_CORRUPT or -ENOMEM; what was visited before an error still holds. */
MUST_CHECK int s3_plain_files(const char *xml, s3_plain_file_fn *visit, void *ctx);

#endif
