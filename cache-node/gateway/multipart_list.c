/*
 * ListParts and ListMultipartUploads.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/gateway/mutation.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"

#define PAGE_MAX 1000u
#define XML_UPLOADER                                                                        \
	"<Initiator><ID>larder</ID><DisplayName>larder</DisplayName></Initiator>" XML_OWNER \
	"<StorageClass>STANDARD</StorageClass>"

/* Leaves *@value if the parameter is missing, and lowers it to @most. */
static enum s3_code read_number(struct exchange *x, const char *name, uint64_t most, uint64_t *value)
{
	const char *text = request_query_or_empty(&x->request, name);

	if (*text && number_parse(text, INT32_MAX, value))
		return S3_FAIL(&x->err, S3_InvalidArgument, "%s must be a number from 0 to %d.", name,
			       INT32_MAX);
	*value = MIN(*value, most);
	return S3_OK;
}

struct part_page {
	struct markup out;
	uint64_t room, last;
};

static int add_part(void *ctx, const struct tree_attr *n)
{
	struct part_page *p = ctx;

	if (!p->room--)
		return 1;
	p->last = strtoull(n->e.path, NULL, 10);
	markup_text(&p->out, "<Part>");
	markup_number(&p->out, "PartNumber", p->last);
	markup_time(&p->out, "LastModified", n->e.mtime_ns / NS_SECOND);
	markup_digests(&p->out, n->headers, false);
	markup_number(&p->out, "Size", n->e.size);
	markup_text(&p->out, "</Part>");
	return 0;
}

static enum s3_code list_parts(struct exchange *x, struct tree_entry *upload)
{
	struct part_page p = {.room = PAGE_MAX};
	char from[12];

	if (read_number(x, "max-parts", PAGE_MAX, &p.room) ||
	    read_number(x, "part-number-marker", PARTS_MAX, &p.last))
		return S3_InvalidArgument;
	enum s3_code code = multipart_find(x, upload);
	if (code)
		return code;
	multipart_begin_result(x, "ListPartsResult", &p.out);
	markup_element(&p.out, "UploadId", upload->a.e.path);
	markup_element(&p.out, "ChecksumAlgorithm", metadata_get(upload->a.headers, FIELD_ALGORITHM));
	markup_element(&p.out, "ChecksumType", metadata_get(upload->a.headers, FIELD_CHECKSUM_TYPE));
	markup_number(&p.out, "PartNumberMarker", p.last);
	markup_number(&p.out, "MaxParts", p.room);
	(void)snprintf(from, sizeof from, PART_NAME, (unsigned)p.last + 1);
	int r = p.room ? tree_upload_list(x->bucket.tree, &upload->a, from, add_part, &p) : 0;
	if (r < 0) {
		(void)mem_free(p.out.text);
		return exchange_error(x, r == -ENOENT ? -ESTALE : r);
	}
	markup_number(&p.out, "NextPartNumberMarker", p.last);
	markup_element(&p.out, "IsTruncated", r ? "true" : "false");
	markup_text(&p.out, XML_UPLOADER "</ListPartsResult>");
	(void)respond_xml(x, 200, &p.out);
	return S3_OK;
}

enum s3_code multipart_list_parts(struct exchange *x)
{
	struct tree_entry upload = {0};
	enum s3_code code = list_parts(x, &upload);

	tree_entry_done(&upload);
	return code;
}

struct upload_page {
	const char *base; /* of the keys of the dataset that is being listed */
	const char *prefix, *delimiter, *key_marker, *id_marker;
	uint64_t max, count; /* one more than `max` shows that the page is truncated */
	struct listed_upload {
		char *key;               /* owned */
		char id[UPLOAD_ID_SIZE]; /* "": a common prefix */
		int64_t created_s;
		enum digest_kind checksum;
		bool composite;
	} items[PAGE_MAX + 2];
};

/* Uploads come in the order of their ids; the page keeps those with the first keys. */
static int add_upload(void *ctx, const struct tree_attr *n)
{
	struct upload_page *p = ctx;
	const char *inner = metadata_get(n->headers, FIELD_KEY);
	CLEANUP(free_str) char *full = inner ? mem_printf("%s%s", p->base, inner) : NULL;
	size_t at = p->count;

	if (inner && !full)
		return -ENOMEM;
	if (!full || strncmp(full, p->prefix, strlen(p->prefix)) != 0)
		return 0;
	const char *cut = *p->delimiter ? strstr(full + strlen(p->prefix), p->delimiter) : NULL;
	CLEANUP(free_str)
	char *key = mem_strndup(full, cut ? (size_t)(cut - full) + strlen(p->delimiter) : strlen(full));
	if (!key)
		return -ENOMEM;
	int order = strcmp(key, p->key_marker);
	if (order < 0 || (order == 0 && (cut || !*p->id_marker || strcmp(n->e.path, p->id_marker) <= 0)))
		return 0;
	while (at && strcmp(p->items[at - 1].key, key) > 0)
		at--;
	if (cut && at && strcmp(p->items[at - 1].key, key) == 0)
		return 0;
	memmove(p->items + at + 1, p->items + at, (p->count++ - at) * sizeof *p->items);
	p->items[at] = (struct listed_upload){.key = TAKE(key),
					      .created_s = n->created_ns / NS_SECOND,
					      .checksum = metadata_algorithm(n->headers),
					      .composite = metadata_is_composite(n->headers)};
	(void)snprintf(p->items[at].id, UPLOAD_ID_SIZE, "%s", cut ? "" : n->e.path);
	if (p->count > p->max + 1)
		(void)mem_free(p->items[--p->count].key);
	return 0;
}

static void respond_uploads(struct exchange *x, const struct upload_page *p)
{
	const char *encoding = request_query(&x->request, "encoding-type");
	void (*put_key)(struct markup *, const char *, const char *) =
		encoding ? markup_url_element : markup_element;
	size_t count = MIN(p->count, p->max);
	struct markup out = {0};

	multipart_begin_result(x, "ListMultipartUploadsResult", &out);
	put_key(&out, "KeyMarker", p->key_marker);
	markup_element(&out, "UploadIdMarker", p->id_marker);
	put_key(&out, "NextKeyMarker", count ? p->items[count - 1].key : "");
	markup_element(&out, "NextUploadIdMarker", count ? p->items[count - 1].id : "");
	put_key(&out, "Prefix", p->prefix);
	put_key(&out, "Delimiter", *p->delimiter ? p->delimiter : NULL);
	markup_element(&out, "EncodingType", encoding);
	markup_number(&out, "MaxUploads", p->max);
	markup_element(&out, "IsTruncated", p->count > count ? "true" : "false");
	for (const struct listed_upload *u = p->items; u < p->items + count; u++) {
		if (!u->id[0])
			continue;
		markup_text(&out, "<Upload>");
		put_key(&out, "Key", u->key);
		markup_element(&out, "UploadId", u->id);
		markup_time(&out, "Initiated", u->created_s);
		markup_element(&out, "ChecksumAlgorithm", digest_types[u->checksum].name);
		if (u->checksum)
			markup_element(&out, "ChecksumType", u->composite ? "COMPOSITE" : "FULL_OBJECT");
		markup_text(&out, XML_UPLOADER "</Upload>");
	}
	for (const struct listed_upload *u = p->items; u < p->items + count; u++) {
		if (u->id[0])
			continue;
		markup_text(&out, "<CommonPrefixes>");
		put_key(&out, "Prefix", u->key);
		markup_text(&out, "</CommonPrefixes>");
	}
	markup_text(&out, "</ListMultipartUploadsResult>");
	(void)respond_xml(x, 200, &out);
}

static enum s3_code add_uploads(struct exchange *x, struct file_tree *t, const char *base,
				struct upload_page *p)
{
	p->base = base;
	return tree_is_writable(t) ? exchange_error(x, tree_upload_list(t, NULL, "", add_upload, p)) : S3_OK;
}

static enum s3_code add_shared_uploads(struct exchange *x, struct upload_page *p)
{
	struct routes routes = {0};

	enum s3_code code = bucket_routes(x, x->request.bucket, &routes);
	for (const struct route *route = routes.items; !code && route < routes.items + routes.count;
	     route++) {
		struct s3_bucket b = {0};
		if (prefixes_overlap(route->prefix, p->prefix) &&
		    (code = bucket_open_route(x, route, &b)) == S3_OK)
			code = add_uploads(x, b.tree, route->prefix, p);
		bucket_release(x->gateway, &b);
	}
	routes_done(&routes);
	return code;
}

enum s3_code multipart_list_uploads(struct exchange *x)
{
	const struct request *r = &x->request;
	struct upload_page p = {.prefix = request_query_or_empty(r, "prefix"),
				.delimiter = request_query_or_empty(r, "delimiter"),
				.key_marker = request_query_or_empty(r, "key-marker"),
				.id_marker = request_query_or_empty(r, "upload-id-marker"),
				.max = PAGE_MAX};

	enum s3_code code = read_number(x, "max-uploads", PAGE_MAX, &p.max);
	if (!code && p.max)
		code = x->bucket.is_shared ? add_shared_uploads(x, &p)
					   : add_uploads(x, x->bucket.tree, "", &p);
	if (!code)
		respond_uploads(x, &p);
	while (p.count)
		(void)mem_free(p.items[--p.count].key);
	return code;
}
