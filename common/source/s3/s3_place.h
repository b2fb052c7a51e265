/*
 * s3_place - where a bucket is: from the words of a configuration to the URLs, paths and queries of requests. It reads only
 * the environment, for Amazon's endpoints.
 */
#ifndef COMMON_SOURCE_S3_S3_PLACE_H
#define COMMON_SOURCE_S3_S3_PLACE_H

#include <stddef.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/source/source.h"

struct s3_place {
	char *origin; /* "https://host:port", no slash at the end */
	char *host;   /* as in the Host header: lower case, no port if it is the scheme's */
	char *bucket_path; /* encoded path of the bucket: "/base/bucket", or "/base/" and "/" in virtual-host style */
	char *bucket, *region;
	bool amazon,
		virt; /* no endpoint was given: Amazon's of the region; the bucket stands in the host's name */
	char *prefix; /* "" or ending in "/" */
};

/* Checks the words and fills @ret, which s3_place_done() empties. 0, -EINVAL with words, -ENOMEM. On failure @ret is
 * empty. A prefix without "/" at its end gets one. */
MUST_CHECK int s3_place_init(struct s3_place *ret, const struct source_config *config, struct err *err);
void s3_place_done(struct s3_place *place);

/* The bucket turned out to be in @region: later requests go there, and are signed for it. 0; -EINVAL (no name of a region,
 * or the one it has); -ENOMEM. On failure nothing changed. */
MUST_CHECK int s3_place_move(struct s3_place *place, const char *region);

/* The encoded path of a key below the prefix; owned by the caller, NULL when out of memory. */
MUST_CHECK char *s3_place_key_path(const struct s3_place *place, const char *key);

/* The query of one page of ListObjectVersions, of up to @keys entries; @token: as s3_list gives it. */
MUST_CHECK char *s3_place_versions_query(const struct s3_place *place, const char *prefix, const char *token,
					 int keys);

/* The query of one page of a listing below @prefix (itself below the place's), parameters in order. @token NULL: the
 * first page. Owned by the caller, NULL when out of memory. */
MUST_CHECK char *s3_place_list_query(const struct s3_place *place, const char *prefix, const char *token);
/* The same for a first page of one key. */
MUST_CHECK char *s3_place_first_key_query(const struct s3_place *place, const char *prefix);
/* The token with which a listing of versions starts after @key. Owned by the caller, NULL when out of memory. */
MUST_CHECK char *s3_place_versions_token(const struct s3_place *place, const char *key);
/* Appends the parameter start-after with @key to @query, which it takes. Owned by the caller, NULL when out of memory. */
MUST_CHECK char *s3_place_start_after(const struct s3_place *place, char *query, const char *key);
/* The same as s3_place_list_query() for one level, with pages of @keys. */
MUST_CHECK char *s3_place_level_query(const struct s3_place *place, const char *prefix, const char *token,
				      int keys);

/* Has MinIO list the metadata of objects too. Takes @query, which may be NULL. */
MUST_CHECK char *s3_place_with_metadata(char *query);

#endif
