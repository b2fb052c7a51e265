/*
 * CompleteMultipartUpload: checks the client's list against the stored parts, and joins their extents.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/gateway/mutation.h"
#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/source/web/xml_fields.h"

#define PART_BYTES_MIN   (UINT64_C(5) << 20)
#define LAYOUT_BYTES_MAX 4096

struct part {
	uint64_t number;
	uint8_t md5[16];
	struct digest_value checksum;
	struct tree_part stored;
};

struct completion {
	struct part *parts; /* owned, with room for one more */
	size_t count, found;
	bool unordered, invalid, composite;
	uint64_t size;
	struct digest checksum;
	char etag[DIGEST_TEXT_SIZE], checksum_text[DIGEST_TEXT_SIZE];
	struct markup layout, sums;
	struct tree_entry object; /* that the key has already */
};

static int count_part(void *count, const char *name, const char *text)
{
	(void)text;
	*(size_t *)count += strcmp(name, "Part") == 0;
	return 0;
}

static int read_element(void *ctx, const char *name, const char *text)
{
	struct completion *c = ctx;
	struct part *p = &c->parts[c->count];
	char hex[34];

	if (strcmp(name, "PartNumber") == 0)
		return number_parse(text, INT32_MAX, &p->number);
	if (strcmp(name, "ETag") == 0) {
		c->invalid |= sscanf(text + strspn(text, "\" "), "%33[^\"]", hex) != 1 || strlen(hex) != 32 ||
			      hex_decode(hex, p->md5, sizeof p->md5);
	} else if (strcmp(name, "Part") == 0) {
		c->unordered |= c->count++ && p->number <= p[-1].number;
	} else if (digest_find(name) && *text) {
		p->checksum = digest_parse(digest_find(name), text);
		c->invalid |= !p->checksum.len;
	}
	return 0;
}

static void append_count(char text[DIGEST_TEXT_SIZE], size_t count)
{
	(void)snprintf(text + strlen(text), DIGEST_TEXT_SIZE - strlen(text), "-%zu", count);
}

static enum s3_code read_list(struct exchange *x, struct completion *c)
{
	const char *xml = (const char *)x->buffer;
	struct digest md5 = {.kind = DIGEST_MD5};
	size_t count = 0;

	bool valid = xml_fields(xml, count_part, &count) == 0 && count && count <= PARTS_MAX;
	if (valid && !(c->parts = mem_calloc(count + 1, sizeof *c->parts)))
		return exchange_error(x, -ENOMEM);
	if (!valid || xml_fields(xml, read_element, c))
		return S3_FAIL(&x->err, S3_MalformedXML,
			       "Expected 1 to %u parts, each with a PartNumber and an ETag.", PARTS_MAX);
	if (c->unordered)
		return S3_FAIL(&x->err, S3_InvalidPartOrder, "The parts must be in ascending order.");
	for (size_t i = 0; i < count; i++)
		digest_add(&md5, c->parts[i].md5, sizeof c->parts[i].md5);
	const struct digest_value sum = digest_finish(&md5);
	hex_encode(sum.bytes, sum.len, c->etag);
	append_count(c->etag, count);
	return sum.len ? buffer_acquire(x, count * sizeof *c->parts,
					count * sizeof *c->parts) /* accounts for the list */
		       : exchange_error(x, -ENOMEM);
}

static int match_part(void *ctx, const struct tree_attr *n)
{
	struct completion *c = ctx;
	struct part *p = &c->parts[c->found];
	char etag[33];

	if (c->found == c->count || !n->headers || strtoull(n->e.path, NULL, 10) != p->number)
		return 0;
	const struct digest_value sum =
		digest_parse(metadata_algorithm(n->headers), metadata_get(n->headers, FIELD_CHECKSUM));
	hex_encode(p->md5, sizeof p->md5, etag);
	c->invalid |=
		strcmp(etag, n->headers->etag) != 0 || (p->checksum.len && !digest_equal(&p->checksum, &sum));
	if (c->composite)
		digest_add(&c->checksum, sum.bytes, sum.len);
	else if (c->checksum.kind)
		digest_combine(&c->checksum, &sum, n->e.size);
	if (c->checksum.kind && sum.len && c->sums.len <= LAYOUT_BYTES_MAX) {
		markup_text(&c->sums, metadata_get(n->headers, FIELD_CHECKSUM));
		markup_text(&c->sums, ",");
	}
	p->stored = tree_part_of(n);
	c->size += n->e.size;
	c->found++;
	return 0;
}

static enum s3_code invalid_part(struct exchange *x)
{
	return S3_FAIL(&x->err, S3_InvalidPart, "A part is missing, or has another ETag or checksum.");
}

static enum s3_code check_parts(struct exchange *x, struct completion *c)
{
	const char *size = request_header(&x->request, "x-amz-mp-object-size");
	const struct tree_attr *upload = &x->mutation->upload.a;

	c->checksum.kind = metadata_algorithm(upload->headers);
	c->composite = metadata_is_composite(upload->headers);
	int r = tree_upload_list(x->bucket.tree, upload, "", match_part, c);
	if (r)
		return r == -ENOENT ? invalid_part(x) : exchange_error(x, r);
	if (c->invalid || c->found < c->count)
		return invalid_part(x);
	for (size_t i = 0; i + 1 < c->count; i++)
		if (c->parts[i].stored.size < PART_BYTES_MIN)
			return S3_FAIL(&x->err, S3_EntityTooSmall,
				       "Each part but the last needs at least 5 MiB.");
	if (size && strtoull(size, NULL, 10) != c->size)
		return S3_FAIL(&x->err, S3_InvalidRequest,
			       "The parts do not add up to x-amz-mp-object-size.");
	return S3_OK;
}

static enum s3_code check_checksum(struct exchange *x, struct completion *c)
{
	const struct digest_value sum = digest_finish(&c->checksum);
	const char *type = request_header(&x->request, "x-amz-checksum-type");

	if (!c->checksum.kind)
		return S3_OK;
	if (!digest_format(&sum, c->checksum_text))
		return exchange_error(x, -ENOMEM);
	const char *claimed = request_header(&x->request, digest_types[c->checksum.kind].header);
	bool matches = !claimed || strcmp(claimed, c->checksum_text) == 0;
	if (c->composite)
		append_count(c->checksum_text, c->count);
	if (type && (strcasecmp(type, "COMPOSITE") == 0) != c->composite)
		return S3_FAIL(&x->err, S3_InvalidRequest,
			       "The upload was created with another checksum type.");
	if (!matches && strcmp(claimed, c->checksum_text) != 0)
		return S3_FAIL(&x->err, S3_BadDigest, "The parts do not match the object's checksum.");
	return S3_OK;
}

/* NULL if the sizes are too irregular to record; the object then reads as one part. */
static const char *layout_of(struct completion *c)
{
	char run[48];

	for (size_t first = 0, next = 1; first < c->count; first = next++) {
		while (next < c->count && c->parts[next].stored.size == c->parts[first].stored.size)
			next++;
		(void)snprintf(run, sizeof run, "%zu*%" PRIu64 ",", next - first,
			       c->parts[first].stored.size);
		markup_text(&c->layout, run);
	}
	return c->layout.failed || c->layout.len > LAYOUT_BYTES_MAX ? NULL : c->layout.text;
}

static enum s3_code join_parts(struct exchange *x, struct completion *c)
{
	CLEANUP(mem_free) void *memory = mem_calloc(c->count, sizeof(struct tree_part));
	struct mutation *m = x->mutation;
	struct tree_part *parts = memory;

	if (!parts)
		return exchange_error(x, -ENOMEM);
	enum s3_code code = check_parts(x, c);
	if (!code)
		code = check_checksum(x, c);
	if (code || (code = put_open(x)) != S3_OK)
		return code;
	for (size_t i = 0; i < c->count; i++)
		parts[i] = c->parts[i].stored;
	int r = tree_draft_join(&m->draft, parts, c->count);
	if (r)
		return r == -ECANCELED || r == -ENOENT ? invalid_part(x) : exchange_error(x, r);
	metadata_init(&m->metadata, m->upload.a.headers);
	m->metadata.headers.etag = c->etag;
	metadata_set(&m->metadata, FIELD_UPLOAD, m->upload.a.e.path);
	metadata_set(&m->metadata, FIELD_PARTS, layout_of(c));
	if (!c->sums.failed && c->layout.len + c->sums.len <= LAYOUT_BYTES_MAX)
		metadata_set(&m->metadata, FIELD_PART_SUMS, c->sums.text);
	metadata_set_checksum(&m->metadata, c->checksum.kind, c->checksum_text, c->composite);
	return put_publish(x);
}

/* With data groups of format 1, the earlier attempt may still be waiting for the store, or may have failed there. */
static enum s3_code await_earlier_attempt(struct exchange *x, const struct tree_attr *object)
{
	return exchange_error(x, tree_await_stored(x->bucket.tree, object));
}

static void respond_completed(struct exchange *x, const NsHeaders *h)
{
	const char *host = request_header(&x->request, "host");
	CLEANUP(free_str)
	char *url = mem_printf("http%s://%s%s", x->gateway->config.tls_cert ? "s" : "", host ? host : "",
			       x->request.raw_path);
	struct markup out = {0};

	multipart_begin_result(x, "CompleteMultipartUploadResult", &out);
	markup_element(&out, "Location", url);
	markup_digests(&out, h, true);
	markup_text(&out, "</CompleteMultipartUploadResult>");
	(void)respond_xml(x, 200, &out);
}

/* A client that lost the response repeats the request, and gets the same answer. With @failure, that is the result unless the
 * upload turns out to be completed or gone. */
static enum s3_code complete(struct exchange *x, struct completion *c, enum s3_code failure)
{
	const struct tree_attr *object = &c->object.a;
	enum s3_code code = multipart_find(x, &x->mutation->upload);

	if (code && code != S3_NoSuchUpload)
		return code;
	int r = tree_find_object(x->bucket.tree, x->bucket.key, 0, &c->object, &x->err);
	if (r && r != -ENOENT)
		return exchange_error(x, r);
	const char *id = r ? NULL : metadata_get(object->headers, FIELD_UPLOAD);
	bool repeated = id && strcmp(id, request_query(&x->request, "uploadId")) == 0 &&
			strcmp(object->headers->etag, c->etag) == 0;
	if (!code && !repeated && failure)
		return failure;
	if (!code) {
		code = repeated ? await_earlier_attempt(x, object) : join_parts(x, c);
		if (code || (code = exchange_error(x, multipart_remove(x))) != S3_OK)
			return code;
	} else if (!repeated) {
		return code;
	}
	respond_completed(x, repeated ? object->headers : &x->mutation->metadata.headers);
	return S3_OK;
}

enum s3_code multipart_complete(struct exchange *x)
{
	struct completion c = {0};
	enum s3_code code = read_list(x, &c);

	if (!code)
		code = keepalive_begin(x);
	if (!code)
		code = complete(x, &c, S3_OK);
	if (code == S3_InvalidPart || code == S3_PreconditionFailed) { /* a concurrent attempt may have won */
		tree_draft_close(&x->mutation->draft);
		tree_entry_done(&x->mutation->upload);
		tree_entry_done(&c.object);
		code = complete(x, &c, code);
	}
	tree_entry_done(&c.object);
	(void)digest_finish(&c.checksum);
	(void)mem_free(c.layout.text);
	(void)mem_free(c.sums.text);
	(void)mem_free(c.parts);
	return code;
}
