/*
 * CopyObject and UploadPartCopy, from any bucket that the key may read.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/gateway/mutation.h"
#include "common/base/mem.h"

#define SELF_COPY_ATTEMPTS \
	4u /* a commit or the end of an upload may come between the lookup and the change */

struct copy {
	struct request source; /* a GET of the original */
	char *scratch;         /* owned */
	struct s3_bucket bucket;
	struct object object;
	uint64_t from, to;
	struct tree_rights rights; /* of the original; the copy's metadata borrows them */
	bool is_outdated;          /* a copy onto itself has to look at the file again */
};

static bool is_onto_itself(const struct exchange *x, const struct copy *c)
{
	return c->bucket.key && c->bucket.dataset == x->bucket.dataset &&
	       strcmp(c->bucket.key, x->bucket.key) == 0;
}

static enum s3_code open_source(struct exchange *x, struct copy *c)
{
	static const char conditions[] = "x-amz-copy-source-";
	const struct request *r = &x->request;
	const char *name = request_header(r, "x-amz-copy-source");
	CLEANUP(free_str) char *target = mem_printf("/%s", name + (*name == '/'));

	c->scratch = target ? mem_alloc(2 * strlen(target) + 2) : NULL;
	if (!c->scratch)
		return exchange_error(x, -ENOMEM);
	for (char *p = target;
	     (p = strchr(p, '+')) != NULL;) /* S3 decodes it as a form value, and s5cmd relies on that */
		*p = ' ';
	if (request_parse(&c->source, target, NULL, c->scratch, &x->err) || !c->source.key[0])
		return S3_FAIL(&x->err, S3_InvalidArgument,
			       "x-amz-copy-source must be BUCKET/KEY, URL-encoded.");
	for (const struct request_field *h = r->headers; h < r->headers + r->header_count; h++)
		if (strncasecmp(h->name, conditions, strlen(conditions)) == 0)
			c->source.headers[c->source.header_count++] =
				(struct request_field){h->name + strlen(conditions), h->value};
	enum s3_code code = bucket_open(x, c->source.bucket, c->source.key, &c->bucket);
	if (!code)
		code = exchange_error(
			x, c->bucket.key ? object_open(&c->bucket, OBJECT_CONTENT, &c->object, &x->err)
					 : -ENOENT);
	if (!code)
		code = object_check_version(&c->object, &c->source, &x->err);
	if (!code && request_conditions(&c->source, c->object.facts.etag, c->object.facts.mtime_s) != 200)
		code = exchange_error(x, -ECANCELED);
	return code;
}

static enum s3_code choose_range(struct exchange *x, struct copy *c)
{
	const char *range = request_header(&c->source, "range"), *dash = range ? strchr(range, '-') : NULL;
	unsigned status = request_range(&c->source, "", 0, c->object.facts.size, &c->from, &c->to);

	if (range && (!put_is_part(x->mutation) || status == 200 || !dash || dash[-1] == '=' || !dash[1]))
		return S3_FAIL(&x->err, S3_InvalidArgument,
			       "x-amz-copy-source-range must be bytes=FIRST-LAST, and is only for parts.");
	if (dash && (status == 416 || strtoull(dash + 1, NULL, 10) >= c->to))
		return S3_FAIL(&x->err, S3_InvalidRange, "The range lies outside the source object.");
	return c->to - c->from > PAYLOAD_BYTES_MAX
		       ? S3_FAIL(&x->err, S3_InvalidRequest,
				 "One request can copy 5 GiB; use a multipart upload.")
		       : S3_OK;
}

static enum s3_code choose_metadata(struct exchange *x, const struct copy *c)
{
	const char *directive = request_header(&x->request, "x-amz-metadata-directive");
	const char *algorithm = request_header(&x->request, "x-amz-checksum-algorithm");
	struct mutation *m = x->mutation;

	m->payload.checksum.kind = algorithm ? digest_find(algorithm) : metadata_algorithm(c->object.headers);
	if (algorithm && !m->payload.checksum.kind)
		return S3_FAIL(&x->err, S3_InvalidRequest, "The checksum algorithm is not supported.");
	if (c->bucket.dataset == x->bucket.dataset)
		metadata_inherit_storage(&m->metadata, c->object.headers);
	if (directive && strcmp(directive, "REPLACE") == 0)
		return S3_OK;
	if (directive && strcmp(directive, "COPY") != 0)
		return S3_FAIL(&x->err, S3_InvalidArgument,
			       "x-amz-metadata-directive must be COPY or REPLACE.");
	if (is_onto_itself(x, c) && !algorithm && !request_header(&x->request, "x-amz-storage-class") &&
	    !request_header(&x->request, "x-amz-server-side-encryption"))
		return S3_FAIL(&x->err, S3_InvalidRequest,
			       "An object can be copied to itself only to replace its metadata.");
	metadata_inherit(&m->metadata, c->object.headers);
	return S3_OK;
}

/* The original's headers lack a mode and owner that the store does not have yet. A client that only wants to change some other
 * header of an object sends back what it was shown, and must not make a private file public. */
static enum s3_code choose_rights(struct exchange *x, struct copy *c)
{
	const char *directive = request_header(&x->request, "x-amz-metadata-directive");
	struct metadata *m = &x->mutation->metadata;

	if (directive && strcmp(directive, "REPLACE") == 0 && !is_onto_itself(x, c))
		return S3_OK;
	tree_rights_of(&c->object.entry.a, &c->rights);
	for (size_t i = 0; i < LENGTH(c->rights.items); i++) {
		const char *name = c->rights.items[i].name, *own = c->rights.items[i].value;
		const char *shown = metadata_get_user(c->object.headers, name);
		const char *given = metadata_get_user(&m->headers, name);
		const char *value = *own && (!shown || c->rights.is_pending) ? own : shown;

		if (value && (!given || (shown && strcmp(given, shown) == 0)) &&
		    !metadata_set_user(m, name, value))
			return S3_FAIL(&x->err, S3_MetadataTooLarge,
				       "User metadata can have %d names, including mode, uid and gid.",
				       SOURCE_METADATA_MAX);
	}
	return S3_OK;
}

static enum s3_code choose_tags(struct exchange *x, const struct copy *c)
{
	const char *directive = request_header(&x->request, "x-amz-tagging-directive");
	bool replace = directive && strcmp(directive, "REPLACE") == 0;
	struct metadata *m = &x->mutation->metadata;

	if (directive && !replace && strcmp(directive, "COPY") != 0)
		return S3_FAIL(&x->err, S3_InvalidArgument,
			       "x-amz-tagging-directive must be COPY or REPLACE.");
	metadata_replace(m, FIELD_TAGS, replace ? m->tags : metadata_get(c->object.headers, FIELD_TAGS));
	return S3_OK;
}

/* An object whose data is still staged shares it with its copy. */
static bool share_extents(struct exchange *x, struct copy *c)
{
	struct mutation *m = x->mutation;
	const NsHeaders *h = c->object.headers;

	if (put_is_part(m) || !c->to || c->bucket.dataset != x->bucket.dataset ||
	    c->object.entry.a.e.type != VFS_FILE || tree_is_stored(&c->object.entry.a) ||
	    m->payload.checksum.kind != metadata_algorithm(h) || metadata_is_composite(h) || put_open(x))
		return false;
	const struct tree_part original = tree_part_of(&c->object.entry.a);
	if (tree_draft_join(&m->draft, &original, 1) != 0)
		return false;
	m->metadata.headers.etag = c->object.facts.etag;
	metadata_set_checksum(&m->metadata, metadata_algorithm(h), metadata_get(h, FIELD_CHECKSUM), false);
	return true;
}

/* 1 if the store cannot make this copy: the original is not there as it is, or needs a checksum that only its bytes give. */
static int copy_in_store(struct exchange *x, struct copy *c)
{
	struct mutation *m = x->mutation;
	const NsHeaders *h = c->object.headers;
	const char *directive = request_header(&x->request, "x-amz-metadata-directive");

	if (put_is_part(m) || c->bucket.dataset != x->bucket.dataset || !tree_is_stored(&c->object.entry.a) ||
	    !c->to || m->payload.checksum.kind != metadata_algorithm(h) || metadata_is_composite(h) ||
	    x->request.key[strlen(x->request.key) - 1] == '/')
		return 1;
	const struct metadata before = m->metadata;
	m->metadata.headers.etag = c->object.facts.etag;
	metadata_set_checksum(&m->metadata, metadata_algorithm(h), metadata_get(h, FIELD_CHECKSUM), false);
	int r = put_object(x, &c->object.entry.a, directive && strcmp(directive, "REPLACE") == 0);
	if (r != -EOPNOTSUPP && r != -ESTALE)
		return r;
	m->metadata = before;
	x->err = (struct err){0};
	return 1;
}

/* For a copy onto itself, it only computes the digests. */
static enum s3_code copy_bytes(struct exchange *x, struct copy *c)
{
	struct mutation *m = x->mutation;
	enum digest_kind kind = m->payload.checksum.kind;
	enum s3_code code = buffer_acquire(x, CHUNK_BYTES, MIN(c->to - c->from, (uint64_t)VFS_READ_MAX));

	m->payload = (struct payload){
		.expected_length = c->to - c->from, .md5.kind = DIGEST_MD5, .checksum.kind = kind};
	for (uint64_t at = c->from; !code && at < c->to; at += x->buffer_size) {
		uint32_t len = (uint32_t)MIN(x->buffer_size, c->to - at);
		int r = object_read(&c->object, at, x->buffer, len, &x->err);
		size_t hashed = len;
		code = r                   ? exchange_error(x, r)
		       : m->is_onto_itself ? payload_decode(&m->payload, x->buffer, &hashed, &x->err)
					   : put_append(x, len);
	}
	m->metadata.headers.etag = m->payload.etag;
	metadata_set_checksum(&m->metadata, kind, m->payload.checksum_text, false);
	return code ? code : payload_finish(&m->payload, &x->err);
}

static enum s3_code copy_through_node(struct exchange *x, struct copy *c)
{
	enum s3_code code = share_extents(x, c) ? S3_OK : copy_bytes(x, c);

	tree_file_close(&c->object.file); /* an open original would delay the upload of a copy onto itself */
	return code ? code : put_publish(x);
}

/* The file stays, so whoever has it open goes on writing to it. */
static enum s3_code copy_onto_itself(struct exchange *x, struct copy *c)
{
	struct mutation *m = x->mutation;
	const NsHeaders *h = c->object.headers;
	enum s3_code code = S3_OK;

	m->is_onto_itself = true;
	if (m->payload.checksum.kind != metadata_algorithm(h) || metadata_is_composite(h)) {
		code = copy_bytes(x, c);
	} else {
		m->metadata.headers.etag = c->object.facts.etag;
		metadata_set_checksum(&m->metadata, metadata_algorithm(h), metadata_get(h, FIELD_CHECKSUM),
				      false);
	}
	tree_file_close(&c->object.file);
	if (code)
		return code;
	int r = put_object(x, &c->object.entry.a, true);
	c->is_outdated = r == -ESTALE;
	return store_error(x, r);
}

static enum s3_code copy_content(struct exchange *x, struct copy *c)
{
	if (!put_is_part(x->mutation) && is_onto_itself(x, c) &&
	    tree_can_copy_onto_itself(&c->object.entry.a))
		return copy_onto_itself(x, c);
	int r = copy_in_store(x, c);
	return r > 0 ? copy_through_node(x, c) : store_error(x, r);
}

static enum s3_code run_copy(struct exchange *x, struct copy *c)
{
	struct mutation *m = x->mutation;
	struct markup out = {0};

	enum s3_code code = open_source(x, c);
	if (!code)
		code = choose_range(x, c);
	if (!code && !put_is_part(m))
		code = choose_metadata(x, c);
	if (!code && !put_is_part(m))
		code = choose_rights(x, c);
	if (!code && !put_is_part(m))
		code = choose_tags(x, c);
	if (!code)
		code = copy_content(x, c);
	if (code)
		return code;
	markup_text(&out, put_is_part(m) ? XML_HEAD "<CopyPartResult" XML_NAMESPACE ">"
					 : XML_HEAD "<CopyObjectResult" XML_NAMESPACE ">");
	markup_time(&out, "LastModified", m->mtime_s);
	markup_digests(&out, &m->metadata.headers, !put_is_part(m));
	markup_text(&out, put_is_part(m) ? "</CopyPartResult>" : "</CopyObjectResult>");
	(void)respond_xml(x, 200, &out);
	return S3_OK;
}

enum s3_code copy_finish(struct exchange *x)
{
	for (unsigned attempt = 1;; attempt++) {
		struct copy c = {.source = {.method = "GET", .key = ""}};
		enum s3_code code = run_copy(x, &c);

		object_close(&c.object);
		bucket_release(x->gateway, &c.bucket);
		(void)mem_free(c.scratch);
		if (!c.is_outdated || attempt == SELF_COPY_ATTEMPTS)
			return code;
		x->err = (struct err){0};
		x->mutation->is_onto_itself = false;
		payload_done(&x->mutation->payload);
		x->mutation->payload = (struct payload){0};
		buffer_release(x);
		code = put_prepare(x);
		if (code)
			return code;
	}
}
