/*
 * http_index - what a page that lists a folder of a web server says: nginx's autoindex as HTML or JSON, and the pages of
 * other servers as far as they link each name of the folder. Pure.
 *
 * Bytes nobody vouches for: bounded length and entries; a name that cannot be one is left out.
 */
#ifndef COMMON_SOURCE_HTTP_HTTP_INDEX_H
#define COMMON_SOURCE_HTTP_HTTP_INDEX_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"

#define HTTP_INDEX_BYTES_MAX   (64u << 20) /* of one page */
#define HTTP_INDEX_ENTRIES_MAX 1000000u    /* of one page */

struct http_index_entry {
	char *name;  /* decoded path below the page's directory, without a slash at its end */
	char *query; /* of a file's link, with the "?"; NULL: none */
	bool dir;
	bool has_stat; /* JSON: the two below are exact */
	uint64_t size;
	int64_t mtime_ns; /* whole seconds */
};

struct http_index_skipped {
	size_t count;
	char first[120];
};

struct http_index {
	struct http_index_entry *entries; /* in the page's order, no name twice in a row */
	size_t count, room;
	struct http_index_skipped bad_names, foreign_links;
	bool doubtful; /* HTML that does not look like a directory index, and links to no data file or directory */
	bool has_more; /* it links to a further page of the index */
};

/* Reads a page; links are resolved against its @url. JSON is what starts with "[". 0 with *ret
 * owned by the caller; -ERR_CORRUPT with words, -ENOMEM. */
MUST_CHECK int http_index_parse(const char *text, size_t len, const char *url, struct http_index **ret,
				struct err *err);
struct http_index *http_index_free(struct http_index *x);
DEFINE_CLEANUP(struct http_index *, http_index_free)

#endif
