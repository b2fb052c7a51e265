/*
 * Chooses the S3 operation of a request.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/datasets/fresh.h"
#include "cache-node/gateway/internal.h"
#include "cache-node/gateway/listing.h"

/* The gateway cannot vouch for the account that owns a Dataset's store. */
static enum s3_code check_owner(struct exchange *x)
{
	static const char *const headers[] = {"x-amz-expected-bucket-owner",
					      "x-amz-source-expected-bucket-owner"};

	for (size_t i = 0; i < LENGTH(headers); i++) {
		const char *owner = request_header(&x->request, headers[i]);
		if (owner && strcmp(owner, OWNER_ID) != 0)
			return S3_FAIL(&x->err, S3_AccessDenied,
				       "The owner of the gateway's buckets is " OWNER_ID
				       "; change or remove %s.",
				       headers[i]);
	}
	return S3_OK;
}

static enum s3_code authorize_write(struct exchange *x)
{
	const char *method = x->request.method;

	if (strcmp(method, "PUT") != 0 && strcmp(method, "POST") != 0 && strcmp(method, "DELETE") != 0)
		return S3_FAIL(&x->err, S3_MethodNotAllowed, "The method is not allowed.");
	/* DeleteObjects checks each key, and no other operation on a bucket changes anything. */
	return x->bucket.is_shared && !x->request.key[0]
		       ? S3_OK
		       : bucket_authorize_write(x, &x->bucket, x->request.key[0] ? x->bucket.key : NULL);
}

/* Clients probe, create and delete the markers of a table's parent directories. These exist only by implication. */
static enum MHD_Result dispatch_parent(struct exchange *x)
{
	const struct request *r = &x->request;
	const char *length = request_header(r, "x-amz-decoded-content-length");
	bool is_empty = length ? strcmp(length, "0") == 0 : x->begun;

	if (request_is_read(r))
		return respond_error(x, exchange_error(x, -ENOENT));
	if (strcmp(r->method, "DELETE") == 0)
		return respond_empty(x, 204);
	if (strcmp(r->method, "PUT") == 0 && is_empty && r->key[strlen(r->key) - 1] == '/' &&
	    !request_header(r, "x-amz-copy-source"))
		return respond_empty(x, 200);
	return respond_error(x,
			     S3_FAIL(&x->err, S3_AccessDenied, "The key lies above the prefix of Dataset %s.",
				     node_dataset_name(x->bucket.dataset)));
}

static enum MHD_Result dispatch_read(struct exchange *x)
{
	const struct request *r = &x->request;

	if (r->key[0] && (request_query(r, "uploads") || request_query(r, "versions")))
		return respond_error(x, S3_FAIL(&x->err, S3_InvalidRequest,
						"A listing request must not name a key; use prefix."));
	if (r->key[0])
		return request_query(r, "uploadId") ? exchange_defer(x, multipart_list_parts)
						    : download_start(x);
	if (strcmp(r->method, "HEAD") == 0)
		return respond_xml(x, 200, &(struct markup){0});
	return exchange_defer(x, request_query(r, "uploads") ? multipart_list_uploads : list_objects);
}

static enum s3_code await_sync(struct exchange *x)
{
	node_dataset_gateway_wait(x->bucket.dataset, x->began_ns);
	return S3_OK;
}

enum MHD_Result dispatch_request(struct exchange *x)
{
	const struct request *r = &x->request;
	const char *sub = subresource_name(r);
	bool read = request_is_read(r);

	if (!r->bucket[0] && !r->key[0])
		return read ? buckets_list(x)
			    : respond_error(x, S3_FAIL(&x->err, S3_MethodNotAllowed,
						       "The request names no bucket."));
	enum s3_code code = bucket_open_requested(x);
	if (code == S3_NoSuchBucket && !r->key[0] && !sub && strcmp(r->method, "PUT") == 0)
		code = S3_FAIL(&x->err, S3_AccessDenied,
			       "A bucket is a Dataset, and cannot be created by the S3 API.");
	if (!code)
		code = check_owner(x);
	if (!code && !read)
		code = authorize_write(x);
	if (!code && (!read || !r->key[0]))
		code = request_check_version(request_query(r, "versionId"), &x->err);
	if (code)
		return respond_error(x, code);
	x->awaits_sync = read && x->bucket.must_wait;
	if (x->awaits_sync)
		return exchange_defer(x, await_sync);
	if (!x->bucket.key)
		return dispatch_parent(x);
	audit_profile(x);
	statistics_identify(x);
	if (sub && read)
		return exchange_defer(x, subresource_respond);
	return read ? dispatch_read(x) : mutation_start(x);
}
