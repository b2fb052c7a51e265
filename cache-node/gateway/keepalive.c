/*
 * Keeps the client of a slow job waiting, as S3 does: the status 200 is sent early, then white space, then the result or an error.
 *
 * The connection can close while the job still runs. Whichever of the two ends last frees the exchange.
 */
#include <string.h>

#include "cache-node/gateway/internal.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define SILENCE_NS  (10 * NS_PER_S) /* until then, an error still gets its own status */
#define BLOCK_BYTES 1024

struct keepalive {
	struct MHD_Connection *connection;
	int64_t due_ns;
	struct markup strings; /* the method and the headers, whose originals go with the connection */
	struct markup result;  /* the job's until it is done */
	size_t sent;

	struct list link; /* this and the flags are guarded by gateway.keepalive_lock */
	bool suspended, space_due, done, closed;
};

static void append_string(struct markup *out, const char *text)
{
	markup_bytes(out, text, strlen(text) + 1);
}

static const char *next_string(const char **at)
{
	const char *text = *at;

	*at += strlen(text) + 1;
	return text;
}

static bool copy_strings(struct request *r, struct markup *out)
{
	append_string(out, r->method);
	for (size_t i = 0; i < r->header_count; i++) {
		append_string(out, r->headers[i].name);
		append_string(out, r->headers[i].value);
	}
	if (out->failed)
		return false;
	const char *at = out->text;
	r->method = next_string(&at);
	for (size_t i = 0; i < r->header_count; i++) {
		r->headers[i].name = next_string(&at);
		r->headers[i].value = next_string(&at);
	}
	return true;
}

enum s3_code keepalive_begin(struct exchange *x)
{
	struct keepalive *k = x->keepalive = mem_calloc(1, sizeof *k);

	if (!k)
		return exchange_error(x, -ENOMEM);
	k->connection = x->connection;
	k->due_ns = clock_mono_ns() + SILENCE_NS;
	k->suspended = true;
	k->sent = strlen(XML_HEAD);
	list_init(&k->link);
	if (!copy_strings(&x->request, &k->strings))
		return exchange_error(x, -ENOMEM);
	LOCK_GUARD(&x->gateway->keepalive_lock);
	list_push_back(&x->gateway->keepalives, &k->link);
	return S3_OK;
}

void keepalive_set_result(struct exchange *x, const struct markup *out)
{
	if (x->keepalive && !out->failed)
		markup_bytes(&x->keepalive->result, out->text, out->len);
}

static void resume(struct keepalive *k)
{
	if (k->suspended)
		MHD_resume_connection(k->connection);
	k->suspended = false;
}

void keepalive_tick(struct gateway *g)
{
	int64_t now_ns = clock_mono_ns();

	LOCK_GUARD(&g->keepalive_lock);
	for (struct list *at = g->keepalives.next; at != &g->keepalives; at = at->next) {
		struct keepalive *k = LIST_ENTRY(at, struct keepalive, link);
		k->space_due = now_ns >= k->due_ns;
		if (k->space_due)
			resume(k);
	}
}

static ssize_t read_body(void *ctx, uint64_t position, char *buffer, size_t room)
{
	struct exchange *x = ctx;
	struct keepalive *k = x->keepalive;
	size_t len;

	if (position < strlen(XML_HEAD)) { /* no white space may precede the declaration */
		len = MIN(room, strlen(XML_HEAD) - position);
		memcpy(buffer, &XML_HEAD[position], len);
		return (ssize_t)len;
	}
	LOCK_GUARD(&x->gateway->keepalive_lock);
	if (k->done) {
		if (k->result.failed || k->result.len < k->sent)
			return MHD_CONTENT_READER_END_WITH_ERROR;
		len = MIN(room, k->result.len - k->sent);
		memcpy(buffer, k->result.text + k->sent, len);
		k->sent += len;
		return len ? (ssize_t)len : MHD_CONTENT_READER_END_OF_STREAM;
	}
	if (k->space_due) {
		k->space_due = false;
		*buffer = ' ';
		return 1;
	}
	k->suspended = true;
	MHD_suspend_connection(k->connection);
	return 0;
}

bool keepalive_is_running(struct exchange *x)
{
	if (!x->keepalive)
		return false;
	LOCK_GUARD(&x->gateway->keepalive_lock);
	return !x->keepalive->done;
}

enum MHD_Result keepalive_respond(struct exchange *x)
{
	struct MHD_Response *response =
		MHD_create_response_from_callback(MHD_SIZE_UNKNOWN, BLOCK_BYTES, read_body, x, NULL);

	if (!response)
		return MHD_NO;
	response_add(response, "Content-Type", "application/xml");
	response_add(response, "x-amz-request-id", x->id);
	enum MHD_Result result = MHD_queue_response(x->connection, 200, response);
	MHD_destroy_response(response);
	return result;
}

bool keepalive_end_job(struct exchange *x)
{
	struct keepalive *k = x->keepalive;

	LOCK_GUARD(&x->gateway->keepalive_lock);
	k->done = true;
	list_remove(&k->link);
	resume(k);
	return k->closed;
}

bool keepalive_end_connection(struct exchange *x)
{
	if (!x->keepalive)
		return true;
	LOCK_GUARD(&x->gateway->keepalive_lock);
	x->keepalive->closed = true;
	x->keepalive->suspended = false;
	return x->keepalive->done;
}

void keepalive_release(struct exchange *x)
{
	if (!x->keepalive)
		return;
	(void)mem_free(x->keepalive->strings.text);
	(void)mem_free(x->keepalive->result.text);
	x->keepalive = mem_free(x->keepalive);
}
