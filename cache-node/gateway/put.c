/*
 * PutObject and UploadPart: the data goes into a draft, which is then published.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/gateway/mutation.h"
#include "common/base/clock.h"

#define S3_KEY_MAX 1024

static bool writes_marker(const struct exchange *x)
{
	return x->request.key[strlen(x->request.key) - 1] == '/';
}

static enum s3_code marker_has_data(struct exchange *x)
{
	return S3_FAIL(&x->err, S3_InvalidRequest,
		       "A key that ends in a slash is a directory, and cannot hold data.");
}

enum s3_code put_prepare(struct exchange *x)
{
	if (strlen(x->request.key) > S3_KEY_MAX)
		return exchange_error(x, -ENAMETOOLONG);
	if (!tree_can_hold_key(x->bucket.key, strlen(x->bucket.key) - writes_marker(x)))
		return exchange_error(x, -EINVAL);
	if (writes_marker(x) && request_query(&x->request, "uploads"))
		return marker_has_data(x);
	return metadata_parse(&x->mutation->metadata, &x->request, tree_can_encrypt(x->bucket.tree), &x->err);
}

bool put_is_part(const struct mutation *m)
{
	return m->part_name[0] != 0;
}

static enum tree_draft_kind kind_of_draft(const struct exchange *x)
{
	const struct request *r = &x->request;

	if (put_is_part(x->mutation))
		return DRAFT_PART;
	return strcmp(r->method, "PUT") != 0 || request_header(r, "x-amz-copy-source") ||
			       request_header(r, "if-match") || request_header(r, "if-none-match")
		       ? DRAFT_OTHER
		       : DRAFT_PLAIN_PUT;
}

enum s3_code put_open(struct exchange *x)
{
	struct mutation *m = x->mutation;

	if (m->draft.file)
		return S3_OK;
	return writes_marker(x)
		       ? marker_has_data(x)
		       : exchange_error(x, tree_draft_open(x->bucket.tree, x->bucket.key, kind_of_draft(x),
							   m->payload.expected_length, &m->draft));
}

enum s3_code put_append(struct exchange *x, size_t len)
{
	struct mutation *m = x->mutation;
	uint64_t offset = m->payload.length;

	enum s3_code code = payload_decode(&m->payload, x->buffer, &len, &x->err);
	if (code || !len || (code = put_open(x)) != S3_OK)
		return code;
	return exchange_error(x, tree_draft_write(&m->draft, offset, x->buffer, (uint32_t)len));
}

bool has_listed_etag(void *match, const struct tree_attr *a)
{
	char etag[ETAG_BYTES];

	tree_etag(a, etag);
	return request_lists_etag(match, etag);
}

enum s3_code store_error(struct exchange *x, int error)
{
	if (error == -ENOSPC && x->err.code)
		return S3_InsufficientStorage;
	if (error == -EBADMSG && x->err.code) /* the store found the request invalid */
		return S3_InvalidRequest;
	return error == -EPERM || error == -EROFS ? exchange_error(x, -EACCES) : exchange_error(x, error);
}

static bool matches_request(void *exchange, const struct tree_attr *a)
{
	const struct exchange *x = exchange;

	return has_listed_etag(ns_text(request_header(&x->request, "if-match")), a);
}

/* Whether an earlier CompleteMultipartUpload with the same parts has made @a. */
static bool is_same_completion(void *exchange, const struct tree_attr *a)
{
	const struct exchange *x = exchange;
	const NsHeaders *ours = &x->mutation->metadata.headers;
	const char *id = metadata_get(ours, FIELD_UPLOAD), *other = metadata_get(a->headers, FIELD_UPLOAD);

	return id && other && strcmp(id, other) == 0 && strcmp(ours->etag, a->headers->etag) == 0;
}

int put_object(struct exchange *x, const struct tree_attr *copy_of, bool replaces_headers)
{
	struct mutation *m = x->mutation;
	const char *upload = metadata_get(&m->metadata.headers, FIELD_UPLOAD);
	const struct tree_change q = {
		.key = x->bucket.key,
		.if_absent = request_header(&x->request, "if-none-match") != NULL,
		.matches = request_header(&x->request, "if-match") ? matches_request : NULL,
		.is_repetition = is_same_completion,
		.ctx = x,
		.draft = m->draft.file ? &m->draft : NULL,
		.copy_of = copy_of,
		.headers = &m->metadata.headers,
		.replaces_headers = replaces_headers,
		.is_onto_itself = m->is_onto_itself,
		.request_id = upload ? upload : request_header(&x->request, "amz-sdk-invocation-id")};
	int64_t mtime_ns = 0;

	int r = tree_put(x->bucket.tree, &q, &mtime_ns, &x->err);
	m->mtime_s = mtime_ns / NS_PER_S;
	return r;
}

static enum s3_code put_part(struct exchange *x)
{
	struct mutation *m = x->mutation;
	const struct tree_change q = {
		.key = m->part_name, .draft = &m->draft, .headers = &m->metadata.headers};
	int64_t mtime_ns = 0;

	int r = tree_upload_put(x->bucket.tree, &m->upload.a, &q, &mtime_ns);
	m->mtime_s = mtime_ns / NS_PER_S;
	return r == -ENOENT
		       ? S3_FAIL(&x->err, S3_NoSuchUpload, "The upload was completed or aborted meanwhile.")
		       : exchange_error(x, r);
}

enum s3_code put_publish(struct exchange *x)
{
	enum s3_code code = writes_marker(x) && !x->mutation->upload.a.inode ? S3_OK : put_open(x);

	if (code)
		return code;
	return put_is_part(x->mutation) ? put_part(x) : store_error(x, put_object(x, NULL, false));
}

enum s3_code put_finish(struct exchange *x)
{
	struct mutation *m = x->mutation;

	m->metadata.headers.etag = m->payload.etag;
	metadata_set_checksum(&m->metadata, m->payload.checksum.kind, m->payload.checksum_text, false);
	buffer_release(x);
	enum s3_code code = put_publish(x);
	if (code)
		return code;
	x->received_bytes = m->payload.length;
	if (respond_empty(x, 200)) {
		response_add_etag(x->response, m->payload.etag);
		response_add_checksum(x->response, &m->metadata.headers);
	}
	return S3_OK;
}

void markup_digests(struct markup *out, const NsHeaders *h, bool with_type)
{
	markup_text(out, "<ETag>&quot;");
	markup_text(out, h->etag);
	markup_text(out, "&quot;</ETag>");
	if (metadata_algorithm(h))
		markup_element(out, digest_types[metadata_algorithm(h)].element,
			       metadata_get(h, FIELD_CHECKSUM));
	markup_element(out, "ChecksumType", with_type ? metadata_get(h, FIELD_CHECKSUM_TYPE) : NULL);
}
