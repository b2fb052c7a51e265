/*
 * What finished requests leave behind: a span, and a line of the optional audit log.
 */
#include <ctype.h>
#include <inttypes.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/gateway/internal.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/escape.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/kube/json.h"

#define FIELD_BYTES_MAX 1024 /* the longest S3 key */

static void append(void *out, const char *bytes, size_t len)
{
	markup_bytes(out, bytes, len);
}

static void add_field(struct markup *out, const char *name, const char *value)
{
	if (!value || !value[0])
		return;
	markup_text(out, ",\"");
	markup_text(out, name);
	markup_text(out, "\":");
	escape_json(value, strnlen(value, FIELD_BYTES_MAX), ESCAPE_EXACT, append, out);
}

/* Ends the line, writes it and frees @out. */
static void emit(struct markup *out)
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* a long write to a pipe is not atomic */

	markup_text(out, "}\n");
	LOCK_GUARD(&lock);
	if (!out->failed)
		(void)!write(STDERR_FILENO, out->text, out->len);
	(void)mem_free(out->text);
}

static void add_caller(struct markup *out, const struct exchange *x)
{
	add_field(out, "request_id", x->id);
	add_field(out, "client", x->client);
	add_field(out, "access_key", x->key ? x->key->id : NULL);
	add_field(out, "unknown_access_key", x->key ? NULL : x->claimed_key);
	add_field(out, "user", x->session.user);
	add_field(out, "operation", x->operation);
	add_field(out, "bucket", x->request.bucket);
}

/* Most of the query is left out: it may hold a signature or a password. */
static void write_line(const struct exchange *x, bool complete)
{
	char head[200], now[JSON_TIME_MAX];
	char trace_id[2 * sizeof x->trace.trace_id + 1];
	struct markup out = {0};

	(void)snprintf(head, sizeof head,
		       "{\"time\":\"%s\",\"event\":\"s3 audit\",\"status\":%u,\"bytes\":%" PRIu64
		       ",\"complete\":%s",
		       json_time_format(clock_wall_ns(), true, now), x->status,
		       x->object_bytes + x->received_bytes, complete ? "true" : "false");
	markup_text(&out, head);
	add_caller(&out, x);
	add_field(&out, "method", x->request.method);
	add_field(&out, "dataset", x->bucket.dataset ? node_dataset_name(x->bucket.dataset) : NULL);
	add_field(&out, "key", x->request.key);
	add_field(&out, "prefix", x->login ? NULL : request_query(&x->request, "prefix"));
	add_field(&out, "copy_source", x->copy_source);
	add_field(&out, "error", x->error_code);
	hex_encode(x->trace.trace_id, sizeof x->trace.trace_id, trace_id);
	add_field(&out, "trace_id", get_le64(x->trace.span_id) ? trace_id : NULL);
	emit(&out);
}

void audit_deletion(const struct exchange *x, const char *key, enum s3_code code)
{
	char now[JSON_TIME_MAX];
	struct markup out = {0};

	if (!x->gateway->config.audit)
		return;
	markup_text(&out, "{\"event\":\"s3 audit key\"");
	add_field(&out, "time", json_time_format(clock_wall_ns(), true, now));
	add_caller(&out, x);
	add_field(&out, "key", key);
	add_field(&out, "error", code ? error_name(code) : NULL);
	emit(&out);
}

static const char *read_name(const struct request *r)
{
	bool head = strcmp(r->method, "HEAD") == 0;

	if (!r->bucket[0])
		return "ListBuckets";
	if (r->key[0])
		return request_query(r, "uploadId") ? "ListParts" : head ? "HeadObject" : "GetObject";
	if (head)
		return "HeadBucket";
	if (request_query(r, "uploads"))
		return "ListMultipartUploads";
	if (request_query(r, "versions"))
		return "ListObjectVersions";
	return request_query(r, "list-type") ? "ListObjectsV2" : "ListObjects";
}

void audit_describe(struct exchange *x)
{
	const struct request *r = &x->request;

	if (!x->gateway->config.audit)
		return;
	const char *sub = subresource_name(r), *source = request_header(r, "x-amz-copy-source");
	const char *name = request_is_read(r) ? read_name(r) : mutation_name(r);
	const char *verb = request_is_read(r) ? "Get" : strcmp(r->method, "DELETE") == 0 ? "Delete" : "Put";
	if (sub)
		(void)snprintf(x->operation, sizeof x->operation, "%s%s%c%.40s", verb,
			       r->key[0] ? "Object" : "Bucket", toupper((uint8_t)*sub), sub + 1);
	else if (name)
		(void)snprintf(x->operation, sizeof x->operation, "%s", name);
	source = source ? source : request_header(r, "x-amz-rename-source");
	x->copy_source = source ? mem_strdup(source) : NULL;
}

void audit_profile(struct exchange *x)
{
	const struct request *r = &x->request;

	if (!profile_is_on || x->profile || !x->bucket.dataset ||
	    !profile_covers(node_dataset_name(x->bucket.dataset)))
		return;
	const char *name = subresource_name(r)  ? subresource_name(r)
			   : request_is_read(r) ? read_name(r)
						: mutation_name(r);
	x->profile = profile_begin(node_dataset_name(x->bucket.dataset), name ? name : r->method,
				   x->bucket.key, NULL);
}

void audit_connect(struct exchange *x)
{
	if (x->gateway->config.audit)
		(void)getnameinfo(MHD_get_connection_info(x->connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS)
					  ->client_addr,
				  sizeof(struct sockaddr_storage), x->client, sizeof x->client, NULL, 0,
				  NI_NUMERICHOST);
}

void audit_begin(struct exchange *x)
{
	x->began_ns = clock_mono_ns();
	x->trace = trace_from_header(request_header(&x->request, "traceparent"));
	x->span = span_start("s3 request", SPAN_SERVER, x->trace);
	if (x->span || x->trace.state == TRACE_NONE)
		x->trace = span_context(x->span);
	span_text(x->span, "http.request.method", x->request.method);
}

static void end_span(const struct exchange *x)
{
	span_text(x->span, "larder.dataset", x->bucket.dataset ? node_dataset_name(x->bucket.dataset) : NULL);
	span_text(x->span, "larder.key", x->request.key);
	span_number(x->span, "larder.bytes", x->object_bytes + x->received_bytes);
	span_number(x->span, "http.response.status_code", x->status);
	span_end(x->span, x->status >= 500 ? -EIO : 0, &x->err);
}

void audit_record(const struct exchange *x, bool complete)
{
	if (x->span)
		end_span(x);
	if (!x->status)
		return;
	statistics_add(x);
	if (x->gateway->config.audit)
		write_line(x, complete);
}
