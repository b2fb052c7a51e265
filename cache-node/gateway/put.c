/*
 * PutObject and UploadPart: the data goes into a file without a name. One rename publishes that, or it goes to the store first.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/gateway/mutation.h"
#include "common/base/clock.h"

#define S3_KEY_MAX    1024
#define RACE_ATTEMPTS 8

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
	size_t len = strlen(x->request.key);

	if (len > S3_KEY_MAX)
		return exchange_error(x, -ENAMETOOLONG);
	if (!vfs_key_is_path(x->request.key, len - writes_marker(x)))
		return exchange_error(x, -EINVAL);
	if (writes_marker(x) && request_query(&x->request, "uploads"))
		return marker_has_data(x);
	return metadata_parse(&x->mutation->metadata, &x->request, volume_can_encrypt(x->bucket.volume),
			      &x->err);
}

enum s3_code put_open(struct exchange *x)
{
	NsInode attributes = {NS_INIT(inode), .mode = S_IFREG, .defaults = DEFAULT_OWNER_AND_MODE};
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct mutation *m = x->mutation;

	if (m->file)
		return S3_OK;
	if (writes_marker(x))
		return marker_has_data(x);
	int r = volume_create(x->bucket.volume, NULL,
			      (NsRequest){NS_REQUEST(CREATE), .attributes = &attributes}, &reply, &m->file);
	if (r)
		return exchange_error(x, r);
	m->inode = reply->inode->id;
	if (m->part_name[0])
		volume_file_make_durable(m->file);
	return S3_OK;
}

enum s3_code put_append(struct exchange *x, size_t len)
{
	struct mutation *m = x->mutation;
	uint64_t offset = m->payload.length;

	enum s3_code code = payload_decode(&m->payload, x->buffer, &len, &x->err);
	if (code || !len || (code = put_open(x)) != S3_OK)
		return code;
	return exchange_error(x, volume_write(m->file, NULL, &offset, x->buffer, (uint32_t)len));
}

bool has_listed_etag(void *match, const NsInode *n)
{
	struct object_facts facts;

	inode_facts_of(n, &facts);
	return request_lists_etag(match, facts.etag);
}

enum s3_code store_error(struct exchange *x, int error)
{
	if (error == -ENOSPC && x->err.code)
		return S3_InsufficientStorage;
	if (error == -EBADMSG && x->err.code) /* the store found the request invalid */
		return S3_InvalidRequest;
	return error == -EPERM || error == -EROFS ? exchange_error(x, -EACCES) : exchange_error(x, error);
}

int change_if_match(struct volume *v, NsRequest q, const char *key, const char *match, NsReply **ret)
{
	if (!match)
		return volume_change(v, NULL, q, ret);
	for (int i = 0; i < RACE_ATTEMPTS; i++, *ret = ns_reply_free(*ret)) {
		CLEANUP(ns_reply_free) NsReply *found = NULL;
		int r = volume_keys_find(v, key, &found);
		if (r)
			return r;
		if (!has_listed_etag(ns_text(match), found->inode))
			return -ECANCELED;
		q.expected = found->inode;
		r = volume_change(v, NULL, q, ret);
		if (r != -ECANCELED)
			return r;
	}
	return -EBUSY;
}

static int publish_marker(struct exchange *x, NsRequest q, NsReply **ret)
{
	char path[KEY_BYTES];

	(void)key_to_path(x->request.key, path);
	q.op = NS_OP(CREATE);
	q.inode = NS_ROOT;
	q.path = path;
	q.attributes->mode = S_IFDIR;
	q.attributes->defaults = DEFAULT_OWNER_AND_MODE;
	return change_if_match(x->bucket.volume, q, x->request.key, request_header(&x->request, "if-match"),
			       ret);
}

static bool matches_request(void *exchange, const NsInode *n)
{
	const struct exchange *x = exchange;

	return has_listed_etag(ns_text(request_header(&x->request, "if-match")), n);
}

/* Whether an earlier CompleteMultipartUpload with the same parts has made @n. */
static bool is_same_completion(void *exchange, const NsInode *n)
{
	const struct exchange *x = exchange;
	const NsHeaders *ours = &x->mutation->metadata.headers;
	const char *id = metadata_get(ours, FIELD_UPLOAD), *other = metadata_get(n->headers, FIELD_UPLOAD);

	return id && other && strcmp(id, other) == 0 && strcmp(ours->etag, n->headers->etag) == 0;
}

int put_direct(struct exchange *x)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct mutation *m = x->mutation;
	const char *upload = metadata_get(&m->metadata.headers, FIELD_UPLOAD);
	const struct direct_request q = {
		.key = x->request.key,
		.if_absent = request_header(&x->request, "if-none-match") != NULL,
		.matches = request_header(&x->request, "if-match") ? matches_request : NULL,
		.is_repetition = is_same_completion,
		.ctx = x,
		.file = m->file,
		.copy_of = m->copy_of,
		.headers = &m->metadata.headers,
		.replaces_headers = m->replaces_headers,
		.request_id = upload ? upload : request_header(&x->request, "amz-sdk-invocation-id")};

	int r = m->file ? volume_sync(m->file) : 0;
	if (!r)
		r = volume_put_direct(x->bucket.volume, &q, &reply, &x->err);
	m->mtime_s = (reply && reply->inode ? reply->inode->mtime : clock_wall_ns()) / NS_SECOND;
	return r;
}

static bool is_conditional(const struct exchange *x)
{
	return request_header(&x->request, "if-match") || request_header(&x->request, "if-none-match");
}

static int publish_file(struct exchange *x, NsRequest q, NsReply **ret)
{
	struct mutation *m = x->mutation;
	bool part = m->upload && m->part_name[0];
	struct volume_object observed;

	q.inode = m->inode;
	q.to_inode = part ? m->upload->inode->id : NS_ROOT;
	q.to_path = part ? m->part_name : ns_text(x->request.key);
	q.commit = !part && is_conditional(x);
	int r = volume_sync(m->file);
	if (!r && !part && !q.commit)
		q.replaceable = volume_observe(x->bucket.volume, x->request.key, &observed);
	return r ? r
		 : change_if_match(x->bucket.volume, q, x->request.key,
				   part ? NULL : request_header(&x->request, "if-match"), ret);
}

enum s3_code put_publish(struct exchange *x)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct mutation *m = x->mutation;
	NsInode attributes = {NS_INIT(inode), .headers = &m->metadata.headers};
	const NsRequest q = {NS_REQUEST(RENAME), .attributes = &attributes, .mask = NS_ATTR(HEADERS),
			     .prefixes = true,
			     .exclusive = !m->part_name[0] && request_header(&x->request, "if-none-match")};

	enum s3_code code = writes_marker(x) && !m->upload ? S3_OK : put_open(x);
	if (code)
		return code;
	if (m->file && !m->part_name[0] && volume_store_decides(x->bucket.volume, is_conditional(x)))
		return store_error(x, put_direct(x));
	int r = m->file ? publish_file(x, q, &reply) : publish_marker(x, q, &reply);
	if (r == -ENOENT && m->part_name[0])
		return S3_FAIL(&x->err, S3_NoSuchUpload, "The upload was completed or aborted meanwhile.");
	if (r)
		return exchange_error(x, r);
	m->mtime_s = reply->inode->mtime / NS_SECOND;
	return S3_OK;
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
