/*
 * s3_list - the answer to ListObjectsV2 or ListObjectVersions: a streaming parser that turns one page of XML into entries.
 * Of versions only the latest count, and those that delete markers hide do not.
 *
 * Bytes nobody vouches for: no document type, bounded depth, text and entries. Pure.
 */
#ifndef COMMON_SOURCE_S3_S3_LIST_H
#define COMMON_SOURCE_S3_S3_LIST_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/source/versions.h"

#define S3_LIST_ENTRIES_MAX 10000 /* a page we ask for has 1,000 */
#define S3_LIST_BYTES_MAX \
	(8u << 20) /* of XML in one page: 1,000 of the longest keys, escaped, are half of it */

struct s3_list;

/* Of a listing of what lies @below (or "") the source's @prefix: keys outside both are refused, and @prefix is cut off; borrowed
 * for the parser's life. 0, -ENOMEM. */
MUST_CHECK int s3_list_new(const char *prefix, const char *below, struct s3_list **ret);
struct s3_list *s3_list_free(struct s3_list *l);
DEFINE_CLEANUP(struct s3_list *, s3_list_free)

/* Forgets everything: the next bytes are the start of a page. */
void s3_list_reset(struct s3_list *l);

/* For a listing by delimiter: CommonPrefixes become directory entries. */
void s3_list_take_prefixes(struct s3_list *l);

/* For ListObjectVersions: a page has all versions and delete markers, in place of entries. */
void s3_list_take_history(struct s3_list *l);

/* More bytes of the page. 0, -ERR_CORRUPT with words, -ENOMEM. */
MUST_CHECK int s3_list_feed(struct s3_list *l, const void *bytes, size_t len, struct err *err);

/* A parsed page; valid until the parser is reset. */
struct s3_list_page {
	/* A marker "a/" is the DIR entry "a", and its slash still follows the key in memory. A marker with content is the FILE
	 * entry "a/". The prefix itself has no entry. */
	struct source_entry *entries;
	size_t count;
	struct source_version *versions; /* after s3_list_take_history() */
	size_t version_count;
	/* Of the next page, or NULL after the last. ListObjectsV2: as received. ListObjectVersions: encoded query parameters. */
	const char *token;
	size_t keys;             /* in the response, including old versions and delete markers */
	bool prefix_has_content; /* an object with content has the source's prefix as its key, and so no name */
	bool has_common_prefixes; /* the store grouped keys into directories */
};

/* Call after the last byte of a page. 0, -ERR_CORRUPT with a message, -ENOMEM. */
MUST_CHECK int s3_list_finish(struct s3_list *l, struct s3_list_page *ret, struct err *err);

#endif
