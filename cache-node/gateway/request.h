/*
 * request - an S3 request, parsed: target, query, headers, range and conditions. Pure.
 */
#ifndef CACHE_NODE_GATEWAY_REQUEST_H
#define CACHE_NODE_GATEWAY_REQUEST_H

#include <errno.h>
#include <stdint.h>

#include "common/base/err.h"

#define REQUEST_FIELDS_MAX 96 /* query parameters, and headers */

/* Amazon's error codes, with their HTTP status. */
#define GATEWAY_ERRORS(X)                                      \
	X(AccessDenied, 403)                                   \
	X(AuthorizationHeaderMalformed, 400)                   \
	X(AuthorizationQueryParametersError, 400)              \
	X(BadDigest, 400)                                      \
	X(BadRequest, 400)                                     \
	X(ConditionalRequestConflict, 409)                     \
	X(CrossDatasetRename, 400)                             \
	X(DirectoryNotEmpty, 409)                              \
	X(EntityTooLarge, 400)                                 \
	X(EntityTooSmall, 400)                                 \
	X(ExistingObjectIsDirectory, 409)                      \
	X(ExpiredToken, 400)                                   \
	X(IdempotencyParameterMismatch, 400)                   \
	X(IncompleteBody, 400)                                 \
	X(InsufficientStorage, 507)                            \
	X(InternalError, 500)                                  \
	X(InvalidAccessKeyId, 403)                             \
	X(InvalidArgument, 400)                                \
	X(InvalidDigest, 400)                                  \
	X(InvalidIdentityToken, 400)                           \
	X(InvalidPart, 400)                                    \
	X(InvalidPartNumber, 416)                              \
	X(InvalidPartOrder, 400)                               \
	X(InvalidRange, 416)                                   \
	X(InvalidRequest, 400)                                 \
	X(InvalidTag, 400)                                     \
	X(InvalidURI, 400)                                     \
	X(KeyTooLongError, 400)                                \
	X(MalformedTrailerError, 400)                          \
	X(MalformedXML, 400)                                   \
	X(MaxMessageLengthExceeded, 400)                       \
	X(MetadataTooLarge, 400)                               \
	X(MethodNotAllowed, 405)                               \
	X(MissingContentLength, 411)                           \
	X(NoSuchBucket, 404)                                   \
	X(NoSuchBucketPolicy, 404)                             \
	X(NoSuchCORSConfiguration, 404)                        \
	X(NoSuchConfiguration, 404)                            \
	X(NoSuchKey, 404)                                      \
	X(NoSuchLifecycleConfiguration, 404)                   \
	X(NoSuchPublicAccessBlockConfiguration, 404)           \
	X(NoSuchTagSet, 404)                                   \
	X(NoSuchUpload, 404)                                   \
	X(NoSuchVersion, 404)                                  \
	X(NoSuchWebsiteConfiguration, 404)                     \
	X(NotImplemented, 501)                                 \
	X(ObjectLockConfigurationNotFoundError, 404)           \
	X(ObjectParentIsFile, 409)                             \
	X(OwnershipControlsNotFoundError, 404)                 \
	X(PreconditionFailed, 412)                             \
	X(ReplicationConfigurationNotFoundError, 404)          \
	X(RequestTimeTooSkewed, 403)                           \
	X(ServerSideEncryptionConfigurationNotFoundError, 404) \
	X(ServiceUnavailable, 503)                             \
	X(SignatureDoesNotMatch, 403)                          \
	X(SlowDown, 503)                                       \
	X(XAmzContentSHA256Mismatch, 400)
#define GATEWAY_ERROR_ID(name, status) S3_##name,
/* Functions that return one of these also put a message into their struct err. */
enum s3_code { S3_OK = 0, GATEWAY_ERRORS(GATEWAY_ERROR_ID) };

/* Sets the message and yields @code. */
#define S3_FAIL(err, code, ...) ((void)err_set(err, -EINVAL, __VA_ARGS__), (enum s3_code)(code))

struct request_field {
	const char *name, *value;
};

/* All strings are borrowed. */
struct request {
	const char *method;
	const char *raw_path; /* as it was sent */
	const char *path;     /* decoded */
	char bucket[160];     /* "": the service */
	const char *key;      /* "": the bucket */
	bool virtual_host;    /* the Host header names the bucket */
	struct request_field query[REQUEST_FIELDS_MAX],
		headers[REQUEST_FIELDS_MAX]; /* the query is decoded */
	size_t query_count, header_count;
};

/* Parses @target into @r, whose method and headers are set. @scratch has room for twice the target and its NUL, and backs the
 * strings. A Host of BUCKET.@domain names the bucket; else the path does. A NULL @domain is "localhost". */
enum s3_code request_parse(struct request *r, const char *target, const char *domain, char *scratch,
			   struct err *err);

/* Decodes a query or a form body in place, and adds its parameters. False if it is malformed or there are too many. */
MUST_CHECK bool request_add_form(struct request *r, char *query);

/* The first value; NULL if there is none. */
const char *request_query(const struct request *r, const char *name);
const char *request_header(const struct request *r, const char *name);

/* The same with "" for none. */
const char *request_query_or_empty(const struct request *r, const char *name);

/* Whether a parameter of a presigned URL stands for an x-amz- header that the request lacks. */
bool request_is_query_header(const struct request *r, const struct request_field *parameter);

/* Adds those to the headers, once the signature is verified. */
enum s3_code request_add_query_headers(struct request *r, struct err *err);

/* Whether the method is GET or HEAD. */
bool request_is_read(const struct request *r);

/* Refuses any version id but NULL and "null". */
enum s3_code request_check_version(const char *version, struct err *err);

/* Whether the value of an If-Match or If-None-Match header covers @etag. */
bool request_lists_etag(const char *list, const char *etag);

/* Evaluates the conditional headers against an object; @etag has no quotes. Returns 200, 304 or 412. */
unsigned request_conditions(const struct request *r, const char *etag, int64_t mtime_s);

/* Evaluates Range and If-Range. Returns 200 or 206 with the bytes [*ret_from, *ret_to), or 416. As S3 does, it ignores a header
 * that is malformed or has several ranges. */
unsigned request_range(const struct request *r, const char *etag, int64_t mtime_s, uint64_t size,
		       uint64_t *ret_from, uint64_t *ret_to);

/* Seconds since 1970 of a UTC time in a strptime() format; -1 if @text is NULL or does not match. */
int64_t request_time(const char *text, const char *format);
#define HTTP_DATE "%a, %d %b %Y %H:%M:%S GMT"

/* The same for a Date header, whose zone SDKs also write as +0000 or -0000. */
int64_t request_date(const char *text);

#endif
