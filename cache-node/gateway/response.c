/*
 * Responses, their common headers, and errors.
 */
#include <errno.h>
#include <stdio.h>
#include <time.h>

#include "cache-node/gateway/internal.h"
#include "cache-node/gateway/metadata.h"
#include "common/base/clock.h"
#include "common/base/escape.h"
#include "common/base/mem.h"

#define ERROR_ROW(name, status) [S3_##name] = {#name, status},
static const struct {
	const char *name;
	unsigned status;
} errors[] = {GATEWAY_ERRORS(ERROR_ROW)};

static const struct {
	int error;
	enum s3_code code;
	const char *message;
} causes[] = {
	{ENOENT, S3_NoSuchKey, "The specified key does not exist."},
	{EEXIST, S3_PreconditionFailed, "The key exists already."},
	{ECANCELED, S3_PreconditionFailed, "A precondition of the request does not hold."},
	{EBUSY, S3_ConditionalRequestConflict, "The object is being written; try again."},
	{ESTALE, S3_ServiceUnavailable, "The object changed during the request; try again."},
	{ENOTDIR, S3_ObjectParentIsFile, "A Dataset cannot hold a/b beside the object a."},
	{EISDIR, S3_ExistingObjectIsDirectory, "A Dataset cannot hold the object a beside a/b."},
	{EINVAL, S3_InvalidArgument,
	 "A component of the key is empty, a dot or two, over 255 bytes long, or reserved."},
	{EILSEQ, S3_InvalidArgument, "The key is not UTF-8."},
	{ENAMETOOLONG, S3_KeyTooLongError, "A key can have 1,024 bytes, including the source's prefix."},
	{EFBIG, S3_EntityTooLarge, "The object is too large."},
	{ENOSPC, S3_InsufficientStorage, "The cache disk, the Dataset's quota or the store is full."},
	{ENOMEM, S3_InternalError, "Out of memory."},
};

enum MHD_Result respond(struct exchange *x, unsigned status, struct MHD_Response *response)
{
	x->status = status;
	x->answered_ns = clock_mono_ns();
	if (!response)
		return MHD_NO;
	if (x->holds_response) {
		x->response = response;
		return MHD_YES;
	}
	(void)MHD_add_response_header(response, "x-amz-request-id", x->id);
	cors_add_headers(x, response);
	if (x->hub)
		hub_add_headers(x, response);
	enum MHD_Result result = MHD_queue_response(x->connection, status, response);
	MHD_destroy_response(response);
	return result;
}

enum MHD_Result respond_xml(struct exchange *x, unsigned status, struct markup *out)
{
	struct MHD_Response *response =
		out->failed ? NULL
			    : MHD_create_response_from_buffer(out->len, out->text, MHD_RESPMEM_MUST_COPY);

	keepalive_set_result(x, out);
	(void)mem_free(out->text);
	if (response)
		(void)MHD_add_response_header(response, "Content-Type", "application/xml");
	if (response && status == 200)
		(void)MHD_add_response_header(response, "x-amz-bucket-region", "us-east-1");
	return respond(x, status, response);
}

/* A copy names two, and XML parsers refuse control characters even as references. */
static bool names_one_key(const struct request *r)
{
	for (const char *p = r->key; *p; p++)
		if ((uint8_t)*p < ' ')
			return false;
	return !request_header(r, "x-amz-copy-source");
}

enum MHD_Result respond_error(struct exchange *x, enum s3_code code)
{
	struct markup out = {0};

	x->error_code = errors[code].name;
	if (x->hub)
		return hub_respond_error(x, errors[code].status);
	markup_text(&out, x->login ? XML_HEAD "<ErrorResponse" STS_NAMESPACE "><Error>" : XML_HEAD "<Error>");
	markup_error(&out, code, &x->err);
	markup_element(&out, "BucketName",
		       code == S3_NoSuchBucket && !x->mutation ? x->request.bucket : NULL);
	markup_element(&out, "Key",
		       code == S3_NoSuchKey && names_one_key(&x->request) ? x->request.key : NULL);
	markup_url_element(&out, "Resource", x->request.path);
	markup_element(&out, "RequestId", x->id);
	markup_text(&out, x->login ? "</Error></ErrorResponse>" : "</Error>");
	return respond_xml(x, errors[code].status, &out);
}

enum MHD_Result respond_empty(struct exchange *x, unsigned status)
{
	return respond(x, status, MHD_create_response_from_buffer(0, NULL, MHD_RESPMEM_PERSISTENT));
}

const char *error_name(enum s3_code code)
{
	return errors[code].name;
}

void markup_error(struct markup *out, enum s3_code code, struct err *err)
{
	markup_element(out, "Code", errors[code].name);
	markup_element(out, "Message", escape_printable(err->text));
}

enum s3_code exchange_error(struct exchange *x, int error)
{
	if (!error)
		return S3_OK;
	for (size_t i = 0; i < LENGTH(causes); i++)
		if (causes[i].error == -error)
			return S3_FAIL(&x->err, causes[i].code, "%s", causes[i].message);
	if (x->bucket.tree)
		(void)tree_name_cause(x->bucket.tree, error, &x->err);
	if (!x->err.code || x->err.code == -EINVAL) /* the callee left no message */
		(void)err_set(&x->err, error, "%s; see the node's log.", err_text(error));
	return error == -EACCES ? S3_AccessDenied : S3_ServiceUnavailable;
}

void response_add(struct MHD_Response *response, const char *name, const char *value)
{
	if (value) /* the library refuses an empty one */
		(void)MHD_add_response_header(response, name, *value ? value : " ");
}

void response_add_etag(struct MHD_Response *response, const char *etag)
{
	char quoted[ETAG_BYTES + 2];

	(void)snprintf(quoted, sizeof quoted, "\"%s\"", etag);
	response_add(response, "ETag", quoted);
}

void response_add_mtime(struct MHD_Response *response, int64_t mtime_s)
{
	char text[64];
	struct tm tm;

	(void)strftime(text, sizeof text, HTTP_DATE, gmtime_r(&(time_t){mtime_s}, &tm));
	response_add(response, "Last-Modified", text);
}

void response_add_checksum(struct MHD_Response *response, const NsHeaders *h)
{
	if (!metadata_algorithm(h) || (h->etag && !*h->etag)) /* a mount is changing the file */
		return;
	response_add(response, digest_types[metadata_algorithm(h)].header, metadata_get(h, FIELD_CHECKSUM));
	response_add(response, "x-amz-checksum-type", metadata_get(h, FIELD_CHECKSUM_TYPE));
}
