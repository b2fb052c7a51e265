/*
 * Writes to S3. Query parameters are added in alphabetical order, as the signature needs them.
 */
#include <endian.h>
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "common/base/base64.h"
#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/source/s3/s3_source.h"
#include "common/source/web/http_url.h"
#include "common/source/web/xml_fields.h"
#include "common/source/write/web_call.h"

enum { UPLOAD_PAGES_MAX = 1000, LIST_PAGES_MAX = 1000, CHECKSUM_CHUNK = 256 << 10 };
#define SINGLE_COPY_MAX (4 * SOURCE_PART_BYTES)

static struct s3_source *s3_source_of(struct source *s)
{
	return CONTAINER_OF(s, struct s3_source, web.base);
}

static int address(const struct web_call *call, struct web_fetch *f)
{
	const struct s3_place *place = &s3_of(web_op_of(f))->place;
	CLEANUP(free_str)
	char *path = call->key ? s3_place_key_path(place, call->key) : mem_strdup(place->bucket_path);

	return s3_fill_request(web_op_of(f), f, path, call_string(&call->target));
}

static void add_attributes(struct web_call *call, const struct source_attributes *a)
{
	if (a->content_type)
		call_printf(call, &call->headers, "content-type: %s\n", a->content_type);
	if (a->tag)
		call_printf(call, &call->headers, "x-amz-meta-" WRITE_TAG_NAME ": %s\n", a->tag);
	for (size_t i = 0; i < a->metadata_count; i++)
		call_printf(call, &call->headers, "x-amz-meta-%s: %s\n", a->metadata[i].name,
			    a->metadata[i].value);
}

/* ---- conditions ---- */

static int run_with_condition(struct write_job *job, struct web_call *call, const char *quote)
{
	const struct source_condition *c = &job->condition;
	size_t len = call->headers.len;

	if (c->kind == SOURCE_IF_ABSENT)
		call_printf(call, &call->headers, "if-none-match: *\n");
	else if (web_can_match(&c->validator))
		call_printf(call, &call->headers, "if-match: %s%.*s%s\n", quote, c->validator.len,
			    (const char *)c->validator.bytes, quote);
	int rc = web_call_run(job, call);
	if (call->headers.data)
		call->headers.data[call->headers.len = len] = '\0';
	return rc;
}

static int run_conditional(struct write_job *job, struct web_call *call)
{
	struct s3_source *s = s3_source_of(job->writer->source);
	bool bare = atomic_load(&s->bare_etags), is_put = call->body;

	if (job->condition.kind == SOURCE_IF_ANY || atomic_load(&s->no_conditions))
		return web_call_run(job, call);
	int rc = run_with_condition(job, call, bare ? "" : "\"");
	/* Ceph 16 takes the quotes for a part of the ETag. */
	if (rc == -ERR_CONFLICT && !bare && job->condition.kind == SOURCE_IF_MATCH &&
	    (rc = write_check_condition(job)) == 0) {
		rc = run_with_condition(job, call, "");
		if (rc == 0)
			atomic_store(&s->bare_etags, true);
	}
	/* versitygw takes a delete marker for an object. */
	if (rc == -ERR_CONFLICT && job->condition.kind == SOURCE_IF_ABSENT &&
	    (rc = write_check_condition(job)) == 0)
		return web_call_run(job, call);
	if (rc != -EOPNOTSUPP)
		return rc;
	rc = job->is_probe ? 0 : write_check_condition(job);
	if (rc == 0)
		rc = web_call_run(job, call);
	if (rc == 0 && is_put) {
		atomic_store(&s->web.base.conditions, CONDITIONS_IGNORED);
		atomic_store(&s->no_conditions, true);
	}
	return rc;
}

/* For a call that answers with the XML element @root. Ceph leaves its ETag empty. */
static int run_for_result(struct write_job *job, struct web_call *call, const char *root)
{
	char text[XML_FIELD_SIZE];
	int rc = run_conditional(job, call);

	if (rc)
		return rc;
	if (!xml_field(call_string(&call->reply), root, text, sizeof text))
		return write_fail(job, -ERR_UNREACHABLE, "the store's response ended without a result");
	if (xml_field(call_string(&call->reply), "ETag", text, sizeof text))
		job->result.validator = etag_validator(text, strlen(text));
	return 0;
}

/* ---- objects ---- */

/* Without a checksum, versitygw stores whatever it received before the connection closed. Parts need none: only those that were
 * acknowledged are used. */
static int add_checksum(const struct write_job *job, struct web_call *call)
{
	CLEANUP(mem_free) void *buffer = mem_alloc(MIN(call->length, (uint64_t)CHECKSUM_CHUNK));
	int rc = buffer ? 0 : -ENOMEM;
	uint32_t sum = 0;

	for (uint64_t at = 0; rc == 0 && at < call->length; at += CHECKSUM_CHUNK) {
		size_t len = MIN(call->length - at, (uint64_t)CHECKSUM_CHUNK);
		rc = write_canceled(job->writer) ? -ECANCELED
						 : call->body->read(call->body->ctx, buffer, len, at);
		sum = rc ? 0 : crc32c(sum, buffer, len);
	}
	sum = htobe32(sum);
	CLEANUP(free_str) char *text = base64_encode(&sum, sizeof sum, false);
	if (rc || !text)
		return write_fail(job, rc ? rc : -ENOMEM, NULL);
	call_printf(call, &call->headers, "x-amz-checksum-crc32c: %s\n", text);
	return 0;
}

static int send_object(struct write_job *job, const struct source_body *body, bool checksum)
{
	WEB_CALL_CLEANUP struct web_call call = {
		.method = "PUT", .key = job->key, .body = body, .length = body->size};
	/* MinIO ignores If-Match if the object is gone. */
	bool enforced = atomic_load(&job->writer->source->conditions) == CONDITIONS_ENFORCED &&
			job->condition.kind != SOURCE_IF_MATCH;
	int rc = checksum ? add_checksum(job, &call) : 0;

	add_attributes(&call, &job->attributes);
	if (rc == 0 && !enforced && !job->is_probe)
		rc = write_check_condition(job);
	if (rc == 0)
		rc = run_conditional(job, &call);
	job->result.validator = call.head.validator;
	return rc;
}

static int put(struct write_job *job, const struct source_body *body)
{
	struct s3_source *s = s3_source_of(job->writer->source);
	bool checksum = body->size && !atomic_load(&s->no_sums);
	int rc = send_object(job, body, checksum);

	if (checksum && (rc == -EOPNOTSUPP || rc == -EINVAL) && (rc = send_object(job, body, false)) == 0)
		atomic_store(&s->no_sums, true);
	return rc;
}

/* @part NULL: the whole object. */
static void copy_range(struct source *source, const struct source_original *from,
		       const struct upload_part *part, struct web_call *call)
{
	const struct s3_source *s = s3_source_of(source);

	call->slow = true;
	call_printf(call, &call->headers, "x-amz-copy-source: %s/", s->bucket);
	call_escape(call, &call->headers, s->prefix, true);
	call_escape(call, &call->headers, from->key, true);
	call_printf(call, &call->headers, "\n");
	if (web_can_match(&from->validator))
		call_printf(call, &call->headers, "x-amz-copy-source-if-match: \"%.*s\"\n",
			    from->validator.len, (const char *)from->validator.bytes);
	if (part)
		call_printf(call, &call->headers, "x-amz-copy-source-range: bytes=%" PRIu64 "-%" PRIu64 "\n",
			    part->offset, part->offset + part->size - 1);
}

static int copy_at_once(struct write_job *job, const struct source_original *from)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "PUT", .key = job->key};

	copy_range(job->writer->source, from, NULL, &call);
	call_printf(&call, &call.headers, "x-amz-metadata-directive: REPLACE\n");
	add_attributes(&call, &job->attributes);
	return run_for_result(job, &call, "CopyObjectResult");
}

static int remove_object(struct write_job *job)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "DELETE", .key = job->key};

	return run_conditional(job, &call);
}

/* Ceph 16 ignores x-amz-copy-source-if-match, and a part copy misreads names with "%", so it could take another object. */
static int copy(struct write_job *job, const struct source_original *from)
{
	struct s3_source *s = s3_source_of(job->writer->source);
	bool enforced = atomic_load(&s->web.base.conditions) == CONDITIONS_ENFORCED;
	struct source_original original = *from;

	if (from->size > SINGLE_COPY_MAX) {
		if (!enforced && (strpbrk(s->prefix, "%?") || strpbrk(from->key, "%?")))
			return write_fail(job, -EOPNOTSUPP,
					  "the store may not copy a large object correctly from this name");
		return upload_whole(job, NULL, from);
	}
	int rc = copy_at_once(job, from);
	if (rc || enforced || validator_equal(&job->result.validator, &from->validator) ||
	    strcmp(job->key, from->key) == 0)
		return rc;
	rc = write_check_original(job, &original);
	if (rc != -ESTALE)
		return rc;
	/* It carries our tag, but perhaps other content. */
	const struct source_condition ours = {job->result.validator.len ? SOURCE_IF_MATCH : SOURCE_IF_ANY,
					      job->result.validator};
	rc = source_delete(job->writer, job->key, &ours, job->err);
	return rc ? rc : write_fail(job, -ESTALE, "the original changed while it was copied");
}

/* ---- listings of one key ---- */

/* Sets @ret to the first key that starts with the job's key and @suffix, with the source's prefix; "" if there is none. */
static int first_key(const struct write_job *job, const char *suffix, char ret[XML_FIELD_SIZE])
{
	char token[XML_FIELD_SIZE] = "";

	for (int page = 0; page < LIST_PAGES_MAX; page++) {
		WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};
		call_printf(&call, &call.target, "%s", *token ? "continuation-token=" : "");
		call_escape(&call, &call.target, token, false);
		call_printf(&call, &call.target,
			    "%sencoding-type=url&list-type=2&max-keys=1&prefix=", *token ? "&" : "");
		call_escape(&call, &call.target, s3_source_of(job->writer->source)->prefix, false);
		call_escape(&call, &call.target, job->key, false);
		call_escape(&call, &call.target, suffix, false);
		int rc = web_call_run(job, &call);
		const char *xml = call_string(&call.reply);
		if (rc || xml_field(xml, "Key", ret, XML_FIELD_SIZE))
			return rc;
		if (!xml_field(xml, "ListBucketResult", ret, XML_FIELD_SIZE))
			return write_fail(job, -ERR_CORRUPT, "the response is not a bucket listing");
		*ret = '\0';
		if (!xml_field(xml, "NextContinuationToken", token, sizeof token) || !*token)
			return 0;
	}
	return write_fail(job, -ERR_UNREACHABLE, "the listing has only empty pages");
}

static int has_keys(struct write_job *job, bool *ret)
{
	char key[XML_FIELD_SIZE];
	int rc = first_key(job, "/", key);

	*ret = rc == 0 && *key;
	return rc;
}

/* ---- multipart uploads ---- */

static int begin(struct write_job *job, struct source_upload *u)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "POST", .key = job->key};
	char id[XML_FIELD_SIZE];

	call_printf(&call, &call.target, "uploads=");
	add_attributes(&call, &job->attributes);
	int rc = web_call_run(job, &call);
	if (rc)
		return rc;
	if (!xml_field(call_string(&call.reply), "UploadId", id, sizeof id) || !*id)
		return write_fail(job, -ERR_CORRUPT, "the response has no UploadId");
	u->id = http_url_escape(id);
	return u->id ? 0 : write_fail(job, -ENOMEM, NULL);
}

static void part_call(struct source_upload *u, uint32_t index, struct web_call *call)
{
	call->method = "PUT";
	call->key = u->key;
	call_printf(call, &call->target, "partNumber=%u&uploadId=%s", index + 1, u->id);
}

static int complete(struct write_job *job, struct source_upload *u, uint32_t count)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "POST", .key = job->key, .slow = true};

	call_printf(&call, &call.target, "uploadId=%s", u->id);
	call_printf(&call, &call.text,
		    "<CompleteMultipartUpload xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">");
	for (uint32_t i = 0; i < count; i++) {
		if (!*u->parts[i].etag || strpbrk(u->parts[i].etag, "<>&"))
			return write_fail(job, -ERR_CORRUPT, "the store gave a part no valid ETag");
		call_printf(&call, &call.text, "<Part><PartNumber>%u</PartNumber><ETag>%s</ETag></Part>",
			    i + 1, u->parts[i].etag);
	}
	call_printf(&call, &call.text, "</CompleteMultipartUpload>");
	return run_for_result(job, &call, "CompleteMultipartUploadResult");
}

static int abort_upload(const struct write_job *job, const char *key, const char *encoded_id)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "DELETE", .key = key, .missing_ok = true};

	call_printf(&call, &call.target, "uploadId=%s", encoded_id);
	int rc = web_call_run(job, &call);
	return rc == -ESTALE ? 0 : rc;
}

static void release(struct write_job *job, struct source_upload *u)
{
	if (!u->completed)
		(void)abort_upload(job, u->key, u->id);
}

/* ---- abandoned uploads ---- */

struct sweep {
	struct write_job *job;
	int64_t before_ns;
	uint64_t aborted;
	char key[XML_FIELD_SIZE], id[XML_FIELD_SIZE]; /* of the latest upload listed */
	bool is_old, truncated;
};

static int visit_upload(void *ctx, const char *name, const char *text)
{
	struct sweep *s = ctx;
	struct tm tm = {0};

	if (strcmp(name, "Key") == 0)
		(void)snprintf(s->key, sizeof s->key, "%s", text);
	else if (strcmp(name, "UploadId") == 0)
		(void)snprintf(s->id, sizeof s->id, "%s", text);
	else if (strcmp(name, "Initiated") == 0)
		s->is_old =
			strptime(text, "%Y-%m-%dT%H:%M:%S", &tm) && timegm(&tm) <= s->before_ns / NS_PER_S;
	else if (strcmp(name, "IsTruncated") == 0)
		s->truncated = strcmp(text, "true") == 0;
	if (strcmp(name, "Upload") != 0 || !s->is_old)
		return 0;
	s->is_old = false;
	const char *key = text_after(s->key, s3_source_of(s->job->writer->source)->prefix);
	if (!key || !*key || !*s->id) /* without an id, the request would delete the object */
		return 0;
	CLEANUP(free_str) char *id = http_url_escape(s->id);
	int rc = id ? abort_upload(s->job, key, id) : -ENOMEM;
	s->aborted += rc == 0;
	return rc;
}

static int sweep_page(struct sweep *s)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};
	const char *const parameters[][2] = {{"key-marker", s->key},
					     {"prefix", s3_source_of(s->job->writer->source)->prefix},
					     {"upload-id-marker", s->id}};

	for (size_t i = 0; i < LENGTH(parameters); i++) {
		if (!*parameters[i][1])
			continue;
		call_printf(&call, &call.target, "%s=", parameters[i][0]);
		call_escape(&call, &call.target, parameters[i][1], false);
		call_printf(&call, &call.target, "&");
	}
	call_printf(&call, &call.target, "uploads=");
	s->truncated = false;
	int rc = web_call_run(s->job, &call);
	if (rc)
		return rc;
	rc = xml_fields(call_string(&call.reply), visit_upload, s);
	return rc == -ERR_CORRUPT ? write_fail(s->job, rc, "the list of multipart uploads is malformed") : rc;
}

static int abort_older(struct write_job *job, int64_t before_ns, uint64_t *count)
{
	struct sweep s = {.job = job, .before_ns = before_ns, .truncated = true};
	int rc = 0;

	for (int page = 0; rc == 0 && s.truncated && page < UPLOAD_PAGES_MAX; page++)
		rc = sweep_page(&s);
	*count += s.aborted;
	return rc;
}

const struct write_driver s3_writes = {
	.head = web_call_head,
	.put = put,
	.copy = copy,
	.remove = remove_object,
	.has_keys = has_keys,
	.begin = begin,
	.part_call = part_call,
	.copy_range = copy_range,
	.complete = complete,
	.release = release,
	.abort_older = abort_older,
	.address = address,
};
