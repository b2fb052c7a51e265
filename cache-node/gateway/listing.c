#include "cache-node/gateway/listing.h"

#include <stdio.h>
#include <string.h>

#include "cache-node/gateway/locations.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"

#define KEYS_MAX       1000u
#define SHORT_PAGE_MIN 250u

enum { PAGE_ENDS = 1, PAGE_SEEKS };

void object_facts_of(const struct tree_attr *a, struct object_facts *ret)
{
	tree_etag(a, ret->etag);
	ret->size = a->e.type == VFS_FILE ? a->e.size : a->e.type == VFS_SYMLINK ? a->e.target_len : 0;
	ret->mtime_s = MAX(a->e.mtime_ns / NS_PER_S, 0);
}

struct key_page {
	bool v2, versions, with_owner, truncated;
	const char *prefix, *delimiter;
	uint64_t max, count;
	bucket_locator *locator; /* NULL unless the client has asked for locations */
	void *locator_ctx;
	size_t spans;
	void (*put_key)(struct markup *o, const char *name, const char *value);
	struct markup objects, prefixes;
	char last[KEY_BYTES]; /* the marker, and then the last key or prefix of the page */
	char from[KEY_BYTES]; /* where the scan starts, or goes on */
};

static void add_object(struct key_page *p, const char *key, const struct tree_attr *a)
{
	struct markup *o = &p->objects;
	struct object_facts facts;

	object_facts_of(a, &facts);
	markup_text(o, p->versions ? "<Version>" : "<Contents>");
	p->put_key(o, "Key", key);
	markup_text(o, p->versions ? "<VersionId>null</VersionId><IsLatest>true</IsLatest>" : "");
	markup_time(o, "LastModified", facts.mtime_s);
	markup_text(o, "<ETag>&quot;");
	markup_text(o, facts.etag);
	markup_text(o, "&quot;</ETag>");
	markup_number(o, "Size", facts.size);
	markup_text(o, p->with_owner ? XML_OWNER : "");
	markup_text(o, "<StorageClass>STANDARD</StorageClass>");
	if (p->locator)
		p->spans += p->locator(p->locator_ctx, a, o);
	markup_text(o, p->versions ? "</Version>" : "</Contents>");
}

/* Offers the next key, or with a NULL @a a directory "a/b/". */
static int key_page_add(struct key_page *p, const char *key, const struct tree_attr *a)
{
	size_t len = strlen(p->prefix);

	if (strncmp(key, p->prefix, len) != 0)
		return PAGE_ENDS;
	const char *cut = p->delimiter ? strstr(key + len, p->delimiter) : NULL;
	len = cut ? (size_t)(cut - key) + strlen(p->delimiter) : strlen(key);
	*(char *)mempcpy(p->from, key, len) = 0;
	if (!cut && !a)
		return PAGE_SEEKS;
	if (strcmp(p->from, p->last) > 0) {
		p->truncated = p->count == p->max || p->spans >= LOCATIONS_SPANS_MAX;
		if (p->truncated)
			return PAGE_ENDS;
		p->count++;
		memcpy(p->last, p->from, len + 1);
		if (!cut) {
			add_object(p, key, a);
			return 0;
		}
		markup_text(&p->prefixes, "<CommonPrefixes>");
		p->put_key(&p->prefixes, "Prefix", p->last);
		markup_text(&p->prefixes, "</CommonPrefixes>");
	}
	if (!cut || (!a && !key[len]))
		return 0;
	while (len &&
	       ++((uint8_t *)p->from)[len - 1] == 0) /* to the first key that does not have this prefix */
		len--;
	return len ? PAGE_SEEKS : PAGE_ENDS;
}

/* A page ends without a further request to the store, at the price of a last page that may be empty. It is short if some of the
 * store's keys are not shown, as S3's own pages are among delete markers. */
static int visit(void *page, const char *key, const struct tree_attr *a)
{
	struct key_page *p = page;

	if (!key) {
		p->truncated = p->count == p->max || (p->max == KEYS_MAX && p->count >= SHORT_PAGE_MIN);
		return p->truncated ? PAGE_ENDS : 0;
	}
	return key_page_add(p, key, a);
}

static int scan(bucket_scanner *scanner, void *ctx, struct key_page *p, struct err *err)
{
	char from[KEY_BYTES], after[KEY_BYTES]; /* the page's own change meanwhile */

	(void)snprintf(from, sizeof from, "%s", p->from);
	(void)snprintf(after, sizeof after, "%s", p->last);
	const struct tree_scan q = {
		p->prefix,         from,  after, p->delimiter && strcmp(p->delimiter, "/") == 0,
		p->max - p->count, visit, p};
	return scanner(ctx, &q, err);
}

static enum s3_code read_parameters(const struct request *r, struct key_page *p, struct err *err)
{
	const char *max = request_query(r, "max-keys"), *encoding = request_query(r, "encoding-type");

	p->versions = request_query(r, "versions");
	p->v2 = !p->versions && strcmp(request_query_or_empty(r, "list-type"), "2") == 0;
	p->with_owner = !p->v2 || strcasecmp(request_query_or_empty(r, "fetch-owner"), "true") == 0;
	p->prefix = request_query_or_empty(r, "prefix");
	p->delimiter = *request_query_or_empty(r, "delimiter") ? request_query(r, "delimiter") : NULL;
	p->put_key = encoding ? markup_url_element : markup_element;
	p->max = KEYS_MAX;
	if (max && number_parse(max, INT32_MAX, &p->max))
		return S3_FAIL(err, S3_InvalidArgument, "max-keys must be a number from 0 to %d.", INT32_MAX);
	p->max = MIN(p->max, KEYS_MAX);
	if (encoding && strcmp(encoding, "url") != 0)
		return S3_FAIL(err, S3_InvalidArgument, "encoding-type must be url.");
	const char *token = p->v2 ? request_query_or_empty(r, "continuation-token") : "";
	if (!*token)
		(void)snprintf(p->last, sizeof p->last, "%s",
			       request_query_or_empty(r, p->v2         ? "start-after"
							 : p->versions ? "key-marker"
								       : "marker"));
	else if (strlen(token) / 2 >= sizeof p->last ||
		 hex_decode(token, (uint8_t *)p->last, strlen(token) / 2))
		return S3_FAIL(err, S3_InvalidArgument, "The continuation token is not valid.");
	(void)snprintf(p->from, sizeof p->from, "%s", strcmp(p->prefix, p->last) > 0 ? p->prefix : p->last);
	return S3_OK;
}

static void put_markers(const struct request *r, const struct key_page *p, struct markup *out)
{
	char token[2 * KEY_BYTES];

	if (p->versions) {
		p->put_key(out, "KeyMarker", request_query_or_empty(r, "key-marker"));
		p->put_key(out, "NextKeyMarker", p->truncated ? p->last : NULL);
		markup_element(out, "NextVersionIdMarker", p->truncated ? "null" : NULL);
	} else if (p->v2) {
		hex_encode((const uint8_t *)p->last, strlen(p->last), token);
		p->put_key(out, "StartAfter", request_query(r, "start-after"));
		markup_element(out, "ContinuationToken", request_query(r, "continuation-token"));
		markup_element(out, "NextContinuationToken", p->truncated ? token : NULL);
		markup_number(out, "KeyCount", p->count);
	} else {
		p->put_key(out, "Marker", request_query_or_empty(r, "marker"));
		p->put_key(out, "NextMarker", p->truncated && p->delimiter ? p->last : NULL);
	}
}

static void move_into(struct markup *out, struct markup *part)
{
	if (part->len)
		markup_bytes(out, part->text, part->len);
	out->failed |= part->failed;
	(void)mem_free(part->text);
}

enum s3_code gateway_list(const struct request *r, bucket_scanner *scanner, bucket_locator *locator,
			  void *ctx, struct markup *out, struct err *err)
{
	struct key_page p = {.locator = request_query(r, "x-larder-locations") ? locator : NULL,
			     .locator_ctx = ctx};

	enum s3_code code = read_parameters(r, &p, err);
	if (code)
		return code;
	int result = p.max ? PAGE_SEEKS : PAGE_ENDS;
	while (result == PAGE_SEEKS)
		result = scan(scanner, ctx, &p, err);
	markup_text(out, p.versions ? XML_HEAD "<ListVersionsResult" XML_NAMESPACE ">"
				    : XML_HEAD "<ListBucketResult" XML_NAMESPACE ">");
	markup_element(out, "Name", r->bucket);
	p.put_key(out, "Prefix", p.prefix);
	put_markers(r, &p, out);
	markup_number(out, "MaxKeys", p.max);
	p.put_key(out, "Delimiter", p.delimiter);
	markup_element(out, "EncodingType", request_query(r, "encoding-type"));
	markup_element(out, "IsTruncated", p.truncated ? "true" : "false");
	/* Any other server ignores the parameter, so a client can tell from this what it may send. */
	markup_text(
		out,
		p.locator
			? "<LarderFeature>Locations</LarderFeature><LarderFeature>RenameObject</LarderFeature>"
			: "");
	move_into(out, &p.objects);
	move_into(out, &p.prefixes);
	markup_text(out, p.versions ? "</ListVersionsResult>" : "</ListBucketResult>");
	if (result >= 0)
		return S3_OK;
	const struct err cause = *err;
	return S3_FAIL(err, result == -ERR_CORRUPT ? S3_InternalError : S3_ServiceUnavailable,
		       "Cannot list the dataset: %s", err_words(&cause, result));
}
