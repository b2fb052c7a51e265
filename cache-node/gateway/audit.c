/*
 * What finished requests leave behind: metrics, and the optional audit log.
 */
#include <inttypes.h>
#include <netdb.h>
#include <stdatomic.h>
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

static _Atomic uint64_t responses[6]; /* by the first digit of the status */
static _Atomic uint64_t sent_bytes;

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

/* The query is left out: it may hold a signature or a password. */
static void write_line(const struct exchange *x, bool complete)
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* a long write to a pipe is not atomic */
	char head[200], now[JSON_TIME_MAX];
	char trace_id[2 * sizeof x->trace.trace_id + 1];
	struct markup out = {0};

	(void)snprintf(head, sizeof head,
		       "{\"time\":\"%s\",\"event\":\"s3 audit\",\"status\":%u,\"bytes\":%" PRIu64
		       ",\"complete\":%s",
		       json_time_format(clock_wall_ns(), true, now), x->status,
		       x->object_bytes + x->received_bytes, complete ? "true" : "false");
	markup_text(&out, head);
	add_field(&out, "request_id", x->id);
	add_field(&out, "client", x->client);
	add_field(&out, "access_key", x->key ? x->key->id : NULL);
	add_field(&out, "user", x->session.user);
	add_field(&out, "method", x->request.method);
	add_field(&out, "bucket", x->request.bucket);
	add_field(&out, "dataset", x->bucket.dataset ? node_dataset_name(x->bucket.dataset) : NULL);
	add_field(&out, "key", x->request.key);
	add_field(&out, "error", x->error_code);
	hex_encode(x->trace.trace_id, sizeof x->trace.trace_id, trace_id);
	add_field(&out, "trace_id", get_le64(x->trace.span_id) ? trace_id : NULL);
	markup_text(&out, "}\n");
	LOCK_GUARD(&lock);
	if (!out.failed)
		(void)!write(STDERR_FILENO, out.text, out.len);
	(void)mem_free(out.text);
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
	(void)atomic_fetch_add(&responses[x->status / 100], 1);
	(void)atomic_fetch_add(&sent_bytes, complete ? x->object_bytes : 0);
	if (x->gateway->config.audit)
		write_line(x, complete);
}

void gateway_metrics(struct page *p)
{
	page_head(p, "s3_requests_total", "counter",
		  "Requests that the S3 gateway answered, by status class.");
	for (unsigned i = 2; i < LENGTH(responses); i++)
		page_put(p, "larder_s3_requests_total{program=\"%s\",status=\"%uxx\"} %" PRIu64 "\n",
			 p->program, i, atomic_load(&responses[i]));
	page_single(p, "s3_sent_bytes_total", "counter",
		    "Object bytes in completed responses of the S3 gateway.", atomic_load(&sent_bytes));
}
