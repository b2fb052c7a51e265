#include "cache-node/gateway/request.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "common/base/percent.h"

/* Percent-decodes in place. False for a broken escape or a NUL. */
static bool decode(char *text, bool plus_is_space)
{
	if (!percent_is_valid(text))
		return false;
	size_t len = (plus_is_space ? percent_decode_form : percent_decode)(text, strlen(text));
	text[len] = 0;
	return strlen(text) == len;
}

bool request_add_form(struct request *r, char *query)
{
	for (char *value; (value = strsep(&query, "&")) != NULL;) {
		if (!*value)
			continue;
		char *name = strsep(&value, "=");
		if (r->query_count == REQUEST_FIELDS_MAX || !decode(name, true) ||
		    (value && !decode(value, true)))
			return false;
		r->query[r->query_count++] = (struct request_field){name, value ? value : ""};
	}
	return true;
}

/* The length of what stands before ".DOMAIN" in a Host; 0 if it does not end so. */
static size_t subdomain(const char *host, const char *domain)
{
	size_t len = strcspn(host, ":"), tail = strlen(domain);

	return len > tail + 1 && host[len - tail - 1] == '.' &&
			       strncasecmp(host + len - tail, domain, tail) == 0
		       ? len - tail - 1
		       : 0;
}

enum s3_code request_parse(struct request *r, const char *target, const char *domain, char *scratch,
			   struct err *err)
{
	size_t size = strlen(target) + 1;
	char *query = memcpy(scratch, target, size);

	r->raw_path = strsep(&query, "?");
	char *path = memcpy(scratch + size, r->raw_path, strlen(r->raw_path) + 1);
	if (path[0] != '/' || !decode(path, false) || !request_add_form(r, query))
		return S3_FAIL(err, S3_InvalidURI, "The URI is malformed, or has more than %d parameters.",
			       REQUEST_FIELDS_MAX);
	r->path = path;
	r->key = path + 1;
	const char *bucket = request_header(r, "host");
	size_t len = bucket ? subdomain(bucket, domain ? domain : "localhost") : 0;
	r->virtual_host = len;
	if (!len) {
		bucket = path + 1;
		len = strcspn(bucket, "/");
		r->key = bucket + len + (bucket[len] == '/');
	}
	(void)snprintf(r->bucket, sizeof r->bucket, "%.*s", (int)MIN(len, sizeof r->bucket - 1), bucket);
	return S3_OK;
}

const char *request_query(const struct request *r, const char *name)
{
	for (size_t i = 0; i < r->query_count; i++)
		if (strcmp(r->query[i].name, name) == 0)
			return r->query[i].value;
	return NULL;
}

const char *request_header(const struct request *r, const char *name)
{
	for (size_t i = 0; i < r->header_count; i++)
		if (strcasecmp(r->headers[i].name, name) == 0)
			return r->headers[i].value;
	return NULL;
}

const char *request_query_or_empty(const struct request *r, const char *name)
{
	const char *value = request_query(r, name);

	return value ? value : "";
}

bool request_is_query_header(const struct request *r, const struct request_field *parameter)
{
	return strncasecmp(parameter->name, "x-amz-", 6) == 0 && !request_header(r, parameter->name);
}

enum s3_code request_add_query_headers(struct request *r, struct err *err)
{
	for (const struct request_field *f = r->query; f < r->query + r->query_count; f++) {
		if (!request_is_query_header(r, f))
			continue;
		if (r->header_count == REQUEST_FIELDS_MAX || strpbrk(f->name, ":\r\n") ||
		    strpbrk(f->value, "\r\n"))
			return S3_FAIL(
				err, S3_InvalidArgument,
				"The URL has too many x-amz- parameters, or one that is no valid header.");
		/* SDKs presign the checksum of an empty body when they do not know the real one. */
		if (strncasecmp(f->name, "x-amz-checksum-crc", 18) != 0 || f->value[strspn(f->value, "A=")])
			r->headers[r->header_count++] = *f;
	}
	return S3_OK;
}

bool request_is_read(const struct request *r)
{
	return strcmp(r->method, "GET") == 0 || strcmp(r->method, "HEAD") == 0;
}

enum s3_code request_check_version(const char *version, struct err *err)
{
	if (!version || !*version || strcmp(version, "null") == 0)
		return S3_OK;
	return S3_FAIL(err, S3_NoSuchVersion,
		       "Only the version of an object that the Dataset shows can be read; "
		       "use the bucket NAME--vN for version N of a Dataset.");
}

int64_t request_time(const char *text, const char *format)
{
	struct tm tm = {0};
	const char *end = text ? strptime(text, format, &tm) : NULL;

	return end && !*end ? MAX(timegm(&tm), (time_t)0) : -1;
}

int64_t request_date(const char *text)
{
	static const char *const formats[] = {HTTP_DATE, "%a, %d %b %Y %H:%M:%S +0000",
					      "%a, %d %b %Y %H:%M:%S -0000"};
	int64_t seconds = -1;

	for (size_t i = 0; seconds < 0 && i < LENGTH(formats); i++)
		seconds = request_time(text, formats[i]);
	return seconds;
}

/* Clients send ETags with and without quotes. */
bool request_lists_etag(const char *list, const char *etag)
{
	for (size_t len; *(list += strspn(list, "\", ")); list += len) {
		len = strcspn(list, "\", ");
		if ((len == 1 && *list == '*') || (len == strlen(etag) && memcmp(list, etag, len) == 0))
			return true;
	}
	return false;
}

unsigned request_conditions(const struct request *r, const char *etag, int64_t mtime_s)
{
	const char *match = request_header(r, "if-match"), *none_match = request_header(r, "if-none-match");
	int64_t unmodified = request_time(request_header(r, "if-unmodified-since"), HTTP_DATE);
	int64_t modified = request_time(request_header(r, "if-modified-since"), HTTP_DATE);

	if (match ? !request_lists_etag(match, etag) : unmodified >= 0 && mtime_s > unmodified)
		return 412;
	return (none_match ? request_lists_etag(none_match, etag) : modified >= 0 && mtime_s <= modified)
		       ? 304
		       : 200;
}

unsigned request_range(const struct request *r, const char *etag, int64_t mtime_s, uint64_t size,
		       uint64_t *ret_from, uint64_t *ret_to)
{
	const char *range = request_header(r, "range"), *condition = request_header(r, "if-range");

	*ret_from = 0;
	*ret_to = size;
	if (!range || strncmp(range, "bytes=", 6) != 0 ||
	    (condition && !request_lists_etag(condition, etag) &&
	     request_time(condition, HTTP_DATE) != mtime_s))
		return 200;
	const char *first = range + 6, *dash = first + strspn(first, "0123456789");
	if (*dash != '-' || dash[1 + strspn(dash + 1, "0123456789")] || (dash == first && !dash[1]))
		return 200;
	uint64_t last = dash[1] ? strtoull(dash + 1, NULL, 10) : UINT64_MAX; /* saturates */
	uint64_t from = dash == first ? size - MIN(last, size) : strtoull(first, NULL, 10);
	if (dash == first ? last && !size : last < from)
		return 200;
	if (from >= size)
		return 416;
	*ret_from = from;
	*ret_to = dash == first || last >= size ? size : last + 1;
	return 206;
}
