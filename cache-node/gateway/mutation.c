/*
 * Chooses the operation of a PUT, POST or DELETE, and receives its body. The event loop only fills the buffer.
 */
#include "cache-node/gateway/mutation.h"

#include <inttypes.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>

#include "common/base/mem.h"
#include "common/base/quantity.h"

#define XML_BYTES_MAX ((size_t)4 << 20)
#define DISCARDED_BYTES_MAX \
	(UINT64_C(64) << 20) /* of a body that is too large, so that its sender gets no reset */

/* Clients create their bucket before they write. As in us-east-1, that succeeds if it exists. */
static enum s3_code create_bucket(struct exchange *x)
{
	(void)respond_empty(x, 200);
	return S3_OK;
}

static enum s3_code delete_bucket(struct exchange *x)
{
	return S3_FAIL(&x->err, S3_AccessDenied,
		       "A bucket is a Dataset, and cannot be deleted by the S3 API.");
}

/* The first that matches applies. */
static const struct operation {
	const char *name, *method, *parameter, *header;
	bool has_key;
	mutation_step *prepare, *finish;
} operations[] = {
	{"PutObjectTagging", "PUT", "tagging", NULL, true, NULL, tagging_change},
	{"DeleteObjectTagging", "DELETE", "tagging", NULL, true, NULL, tagging_change},
	{"RenameObject", "PUT", "renameObject", NULL, true, NULL, rename_object},
	{"RenameObject", "PUT", NULL, "x-amz-rename-source", true, NULL, rename_object},
	{"UploadPartCopy", "PUT", "uploadId", "x-amz-copy-source", true, multipart_prepare_part, copy_finish},
	{"UploadPart", "PUT", "uploadId", NULL, true, multipart_prepare_part, put_finish},
	{"UploadPart", "PUT", "partNumber", NULL, true, multipart_prepare_part, put_finish},
	{"CopyObject", "PUT", NULL, "x-amz-copy-source", true, put_prepare, copy_finish},
	{"PutObject", "PUT", NULL, NULL, true, put_prepare, put_finish},
	{"CreateBucket", "PUT", NULL, NULL, false, NULL, create_bucket},
	{"CreateMultipartUpload", "POST", "uploads", NULL, true, put_prepare, multipart_create},
	{"CompleteMultipartUpload", "POST", "uploadId", NULL, true, NULL, multipart_complete},
	{"DeleteObjects", "POST", "delete", NULL, false, NULL, delete_objects},
	{"AbortMultipartUpload", "DELETE", "uploadId", NULL, true, NULL, multipart_abort},
	{"DeleteObject", "DELETE", NULL, NULL, true, NULL, delete_object},
	{"DeleteBucket", "DELETE", NULL, NULL, false, NULL, delete_bucket},
};

static const struct operation *operation_of(const struct request *r)
{
	static const struct operation configure = {.finish = subresource_respond};
	const char *sub = subresource_name(r);

	if (sub && (strcmp(sub, "tagging") != 0 || !r->key[0] || strcmp(r->method, "POST") == 0))
		return &configure;
	for (const struct operation *o = operations; o < operations + LENGTH(operations); o++)
		if (strcmp(o->method, r->method) == 0 && o->has_key == (r->key[0] != 0) &&
		    (!o->parameter || request_query(r, o->parameter)) &&
		    (!o->header || request_header(r, o->header)))
			return o;
	return NULL;
}

/* Ignoring one of these would break a promise to the client, or take another operation for a PutObject. */
static const char *unsupported_feature(const struct request *r, const struct operation *o)
{
	static const char *const headers[] = {"x-amz-server-side-encryption-customer-",
					      "x-amz-server-side-encryption-context",
					      "x-amz-object-lock-",
					      "x-amz-write-offset-bytes",
					      "x-amz-if-match-",
					      "x-amz-checksum-xxhash"};
	const char *none_match = request_header(r, "if-none-match");

	if (o->finish == subresource_respond)
		return NULL;
	for (size_t i = 0; i < r->header_count; i++)
		for (size_t k = 0; k < LENGTH(headers); k++)
			if (strncasecmp(r->headers[i].name, headers[k], strlen(headers[k])) == 0)
				return r->headers[i].name;
	for (const struct request_field *f = r->query; f < r->query + r->query_count; f++)
		if (!*f->value && strncasecmp(f->name, "x-", 2) != 0 &&
		    (!o->parameter || strcmp(f->name, o->parameter) != 0))
			return f->name;
	if (o->finish == rename_object)
		return NULL;
	if (none_match && strcmp(none_match, "*") != 0 && strcmp(none_match, "\"*\"") != 0)
		return "If-None-Match with an ETag";
	return none_match && request_header(r, "if-match") ? "If-Match with If-None-Match" : NULL;
}

static bool is_streamed(const struct mutation *m)
{
	return m->operation->finish == put_finish;
}

static enum s3_code xml_too_long(struct exchange *x)
{
	return S3_FAIL(&x->err, S3_MaxMessageLengthExceeded, "The request's XML is longer than 4 MiB.");
}

static enum s3_code check_quota(struct exchange *x)
{
	uint64_t length = x->mutation->payload.expected_length;

	if (!is_streamed(x->mutation) || length == LENGTH_UNKNOWN ||
	    length <= tree_draft_bytes_max(x->bucket.tree))
		return S3_OK;
	return S3_FAIL(&x->err, S3_InsufficientStorage,
		       "The object's %" PRIu64 " bytes exceed the cache quota of %" PRIu64
		       " bytes, within which it must be staged.",
		       length, tree_draft_bytes_max(x->bucket.tree));
}

static enum s3_code acquire_body_buffer(struct exchange *x)
{
	const char *header = request_header(&x->request, "content-length");
	uint64_t length = 0;

	if (!x->begun && (!header || number_parse(header, INT64_MAX, &length)))
		length = XML_BYTES_MAX;
	if (!is_streamed(x->mutation))
		return length > XML_BYTES_MAX ? xml_too_long(x) : buffer_acquire(x, length, length);
	if (x->begun && !header)
		return S3_FAIL(&x->err, S3_MissingContentLength, "The request needs a Content-Length.");
	return buffer_acquire(x, CHUNK_BYTES, MIN(length, (uint64_t)VFS_READ_MAX));
}

static enum s3_code consume_buffer(struct exchange *x)
{
	struct mutation *m = x->mutation;
	size_t len = m->buffered;
	enum s3_code code = m->prepared || !m->operation->prepare ? S3_OK : m->operation->prepare(x);

	m->prepared = true;
	m->buffered = 0;
	if (code || is_streamed(m))
		return code ? code : put_append(x, len);
	code = payload_decode(&m->payload, x->buffer, &len, &x->err);
	x->buffer[len] = 0;
	return code;
}

static enum s3_code finish(struct exchange *x)
{
	enum s3_code code = consume_buffer(x);

	if (!code)
		code = payload_finish(&x->mutation->payload, &x->err);
	if (!code)
		code = x->mutation->operation->finish(x);
	tree_draft_close(&x->mutation->draft);
	return code;
}

const char *mutation_name(const struct request *r)
{
	const struct operation *o = operation_of(r);

	return o ? o->name : NULL;
}

enum MHD_Result mutation_start(struct exchange *x)
{
	const struct operation *o = operation_of(&x->request);
	const char *feature = o ? unsupported_feature(&x->request, o) : "This operation";

	if (feature)
		return respond_error(x,
				     S3_FAIL(&x->err, S3_NotImplemented, "%s is not implemented.", feature));
	struct mutation *m = x->mutation = mem_calloc(1, sizeof *m);
	if (!m)
		return MHD_NO;
	m->operation = o;
	enum s3_code code =
		payload_init(&m->payload, &x->request, &x->chain, o->finish != multipart_complete, &x->err);
	if (!code)
		code = check_quota(x);
	if ((code == S3_EntityTooLarge || code == S3_InsufficientStorage) &&
	    m->payload.expected_length > DISCARDED_BYTES_MAX)
		x->holds_response = false;
	if (!code)
		code = acquire_body_buffer(x);
	if (code)
		return respond_error(x, code);
	x->holds_response = true;
	return x->begun ? exchange_defer(x, finish) : MHD_YES;
}

/* After a short read the library waits for the next epoll edge, so it misses a close that came with the last bytes, and the upload
 * would keep its space until the timeout. shutdown() makes another edge, and discards nothing that was received. */
static void notice_hangup(const struct exchange *x)
{
	const union MHD_ConnectionInfo *info =
		MHD_get_connection_info(x->connection, MHD_CONNECTION_INFO_CONNECTION_FD);
	struct pollfd p = {.fd = info ? info->connect_fd : -1, .events = POLLRDHUP};

	if (poll(&p, 1, 0) > 0)
		(void)shutdown(p.fd, SHUT_RD);
}

/* It suspends only while bytes are left over: otherwise the library may deliver the next HTTP chunk regardless. */
enum MHD_Result mutation_continue(struct exchange *x, const char *body, size_t len, size_t *ret_left)
{
	struct mutation *m = x->mutation;
	size_t taken = MIN(len, x->buffer_size - m->buffered);

	if (!len)
		return exchange_defer(x, finish);
	if (taken < len && !is_streamed(m))
		return respond_error(x, xml_too_long(x));
	memcpy(x->buffer + m->buffered, body, taken);
	m->buffered += taken;
	*ret_left = len - taken;
	notice_hangup(x);
	return *ret_left ? exchange_defer(x, consume_buffer) : MHD_YES;
}

bool mutation_is_open(const struct exchange *x)
{
	return x->mutation && x->mutation->draft.file;
}

void mutation_release(struct exchange *x)
{
	if (!x->mutation)
		return;
	tree_draft_close(&x->mutation->draft);
	payload_done(&x->mutation->payload);
	tree_entry_done(&x->mutation->upload);
	x->mutation = mem_free(x->mutation);
}
