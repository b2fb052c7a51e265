/*
 * page - one page of a listing, as the parser of a store fills it in. Pure.
 */
#ifndef COMMON_SOURCE_REST_PAGE_H
#define COMMON_SOURCE_REST_PAGE_H

#include <errno.h>

#include "common/base/json.h"
#include "common/source/source.h"
#include "common/source/web/response.h"

struct rest_page {
	/* Input, borrowed. */
	const char *text; /* the body, NUL-terminated */
	size_t len;
	const char *prefix;          /* that was listed, including the source's own */
	const char *link;            /* the Link header; "" if there is none */
	bool shallow;                /* it was listed by delimiter */
	const struct response *head; /* of the response to a request for one object, whose name is `prefix` */
	bool is_directory, has_link_mode; /* the headers of that response say so */
	/* Kept from page to page, for stores that list at one commit. */
	char commit[65];
	int64_t mtime_ns;
	/* Output, owned. */
	struct source_entry *entries; /* keys are full names in the store, NUL-terminated */
	size_t count, capacity;
	char *next; /* token of the next page; NULL on the last */
};

/* 0; -ERR_CORRUPT or -ENOTDIR with a message; -ENOMEM. */
typedef int rest_page_parser(struct rest_page *page, struct err *err);
rest_page_parser gcs_page_parse, gcs_object_parse, azure_page_parse, hdfs_page_parse, hf_page_parse;

/* Adds @e under the name @directory + @name. Returns as a parser does; a name outside the prefix is an error. */
MUST_CHECK int rest_page_add(struct rest_page *page, const char *directory, const char *name,
			     const struct source_entry *e, struct err *err);

/* Sets the token of the next page, unless it is empty. 0 or -ENOMEM. */
MUST_CHECK int rest_page_continue(struct rest_page *page, const char *token);

/* Frees the output. */
void rest_page_clear(struct rest_page *page);

/* Reads a member that is a whole number below 2^63, written as a number or a string. False if it is none. */
MUST_CHECK bool rest_json_count(const cJSON *object, const char *path, uint64_t *ret);

/* Reads a member that is a time in UTC, with its fraction of a second. 0 if it is none. */
int64_t rest_json_time(const cJSON *object, const char *path);

#endif
