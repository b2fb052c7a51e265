/*
 * version_page - reads what Cloud Storage and Azure say about versions. Pure.
 */
#ifndef COMMON_SOURCE_REST_VERSION_PAGE_H
#define COMMON_SOURCE_REST_VERSION_PAGE_H

#include "common/source/rest/page.h"
#include "common/source/past.h"

/* Calls @visit for the versions in page->text, with their full names and in its order, and sets page->next.
 * 0, what @visit returned, -ERR_CORRUPT with a message, or -ENOMEM. */
typedef int version_page_parser(struct rest_page *page, source_version_fn *visit, void *ctx, struct err *err);
version_page_parser gcs_versions_parse, azure_versions_parse;

/* Reads the lifecycle rules in the resource of a bucket, as s3_lifecycle_expiry() does. */
struct source_expiry gcs_expiry_of(const cJSON *bucket, const char *prefix, size_t source_len);

#endif
