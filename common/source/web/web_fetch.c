#include "common/source/web/web_fetch.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "common/base/base64.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/base/text_file.h"
#include "common/source/successor.h"
#include "common/source/web/http_url.h"
#include "common/source/web/refresher.h"
#include "common/source/web/web.h"
#include "common/source/web/web_limits.h"

#define SOCKET_BUFFER_MAX (4u << 20) /* Linux sends no more by default to a peer that reads nothing */

#define FAILOVER_NS (2 * NS_PER_S)

enum { REDIRECTS_MAX = 5, LIMIT_WAITS_MAX = 3, LIMIT_WINDOW_MAX_S = 360 };

static struct http_loop *loop_of(const struct web_fetch *f)
{
	return f->source->base.loop->http;
}

static const char *label_of(const struct web_fetch *f)
{
	return f->source->base.label;
}

/* ---- the request of one try ---- */

static void drop_request(struct web_fetch *f)
{
	f->credential = credential_unref(f->credential);
	f->url = mem_free(f->url);
	while (f->header_count > 0)
		mem_free(f->headers[--f->header_count]);
}

int web_fetch_url(struct web_fetch *f, char *url)
{
	mem_free(f->url);
	f->url = url;
	return url ? 0 : -ENOMEM;
}

int web_fetch_header(struct web_fetch *f, char *line)
{
	if (!line)
		return -ENOMEM;
	CHECK(f->header_count < WEB_HEADERS_MAX);
	f->headers[f->header_count++] = line;
	return 0;
}

struct credential *web_credential_now(struct web_source *s)
{
	pthread_mutex_lock(&s->base.lock);
	struct credential *c = credential_ref(s->credential);
	pthread_mutex_unlock(&s->base.lock);
	return c;
}

const char *web_fetch_method(const struct web_fetch *f)
{
	if (f->head_only)
		return f->head_as_get ? "GET" : "HEAD";
	return f->method ? f->method : "GET";
}

static enum source_request_kind request_kind(const struct web_fetch *f)
{
	const char *method = web_fetch_method(f);

	if (strcmp(method, "GET") == 0)
		return f->is_listing ? SOURCE_REQUEST_LIST : SOURCE_REQUEST_GET;
	return strcmp(method, "HEAD") == 0     ? SOURCE_REQUEST_HEAD
	       : strcmp(method, "DELETE") == 0 ? SOURCE_REQUEST_DELETE
					       : SOURCE_REQUEST_WRITE;
}

static void count_request(struct web_fetch *f)
{
	struct source *s = &f->source->base;
	enum source_request_kind kind = request_kind(f);

	atomic_fetch_add(&s->by_kind[kind], 1);
	if (s->observer.requested)
		s->observer.requested(s->observer.ctx, s->observer.tag, kind, f->key ? f->key : "");
}

static void note_request(struct web_fetch *f)
{
	struct source_limits *l = &f->source->base.primary->limits;
	bool is_first = !f->is_open && l->open_requests++ == 0;

	f->is_open = true;
	if (is_first || !l->silent_since_ns)
		l->silent_since_ns = clock_mono_ns();
}

/* A store that is slow at all its addresses must get its time, so only the first two tries are cut short, and not those that are
 * as slow as usual. */
static int64_t failover_ns(struct web_fetch *f)
{
	int64_t usual_ns = latency_p98(&source_limits_lock(&f->source->base)->latency);

	source_limits_unlock(&f->source->base);
	return f->retry.failures > 1 ? 0 : MAX(FAILOVER_NS, usual_ns == INT64_MAX ? 0 : 2 * usual_ns);
}

static int on_request(struct http_transfer *t, struct http_request *ret)
{
	struct web_fetch *f = CONTAINER_OF(t, struct web_fetch, transfer);

	f->sent_ns = clock_mono_ns();
	f->wall_ns = clock_wall_ns();
	f->credential = f->source->refresher ? refresher_credential(f->source->refresher)
					     : web_credential_now(f->source);
	f->step = f->next_step;
	f->next_step = 0;
	atomic_fetch_add(&f->source->base.requests, 1);
	/* The time in the queue does not count. That lets retries go on until they are canceled, unless they have an end. */
	bool is_overdue = f->retry.failures && f->retry_until_ns && f->sent_ns >= f->retry_until_ns;
	if (!f->retry.deadline_ns && !is_overdue)
		retry_excuse(&f->retry, f->sent_ns);
	int rc = f->ops->request(f);
	if (rc == 0) {
		note_request(f);
		count_request(f);
		web_limits_begin(f);
	}
	f->redirects = f->redirect ? f->redirects + 1 : 0;
	f->redirect = mem_free(f->redirect);
	ret->head = f->head_only && !f->head_as_get;
	ret->method = f->method ? web_fetch_method(f) : NULL;
	ret->upload = f->method &&
		      (f->upload_bytes || strcmp(f->method, "PUT") == 0 || strcmp(f->method, "POST") == 0);
	ret->upload_bytes = f->upload_bytes;
	ret->silence_ns = f->stall_ns;
	ret->failover_ns = failover_ns(f);
	ret->url = f->url;
	ret->headers = (const char *const *)f->headers;
	ret->header_count = f->header_count;
	ret->guard = &f->source->guard;
	ret->proxy = f->source->proxy;
	ret->ca_pem = f->credential->ca_pem;
	return rc;
}

/* ---- ending, waiting, trying ---- */

void web_fetch_stop(struct web_fetch *f)
{
	http_timer_set(loop_of(f), &f->timer, HTTP_NEVER);
	http_timer_set(loop_of(f), &f->pace, HTTP_NEVER);
	list_remove(&f->node);
	web_limits_end(f);
	http_transfer_cancel(&f->transfer);
	drop_request(f);
	f->redirect = mem_free(f->redirect);
	f->error_body = mem_free(f->error_body);
	f->next_step = 0;
	f->state = WEB_IDLE;
	if (f->is_open)
		f->source->base.primary->limits.open_requests--;
	f->is_open = false;
}

void web_fetch_end(struct web_fetch *f, int status)
{
	if (status < 0 && f->err.code != status)
		(void)err_set(&f->err, status, "%.80s: %s for %.200s", label_of(f), err_text(status),
			      f->subject);
	web_fetch_stop(f);
	f->ops->done(f, status);
}

static void report_retry(const struct web_fetch *f)
{
	const struct source_observer *observer = &f->source->base.observer;

	if (observer->retrying)
		observer->retrying(observer->ctx, observer->tag, &f->err);
}

/* Whether @f, which has failed, is left to the successor of its source. It then ends from its timer. */
static bool moves_on(struct web_fetch *f)
{
	if (f->source->base.primary->successor)
		f->source->base.primary->is_abandoned = true;
	if (!source_successor(&f->source->base, f->moves))
		return false;
	web_fetch_stop(f);
	f->state = WEB_MOVING;
	http_timer_set(loop_of(f), &f->timer, http_now_ns(loop_of(f)));
	return true;
}

void web_fetch_reconsider(struct web_fetch *f)
{
	if (f->state == WEB_WAITING || (f->state != WEB_IDLE && f->err.text[0] && !f->bytes_came))
		(void)moves_on(f);
}

/* Begins another series of tries, after a pause. */
static void start_over(struct web_fetch *f, int64_t now_ns)
{
	if (!f->err.text[0])
		(void)err_set(&f->err, -ERR_UNREACHABLE, "%.80s: no response from %.100s for %.120s",
			      label_of(f), f->source->origin, f->subject);
	report_retry(f);
	web_fetch_stop(f);
	retry_excuse(&f->retry, now_ns);
	f->state = WEB_WAITING;
	http_timer_set(loop_of(f), &f->timer, now_ns + RETRY_CAP_NS);
}

/* The time is up. What kept us from an answer is in f->err, if anything ended yet. */
static void give_up(struct web_fetch *f)
{
	int64_t now_ns = http_now_ns(loop_of(f));

	if (moves_on(f))
		return;
	if (now_ns < f->retry_until_ns) {
		start_over(f, now_ns);
		return;
	}
	bool flowing = f->state == WEB_TRYING && f->bytes_came;
	int code = flowing ? -ETIMEDOUT : -ERR_UNREACHABLE;
	const struct err last = f->err;

	if (flowing)
		(void)err_set(&f->err, code, "%.80s: timed out while reading %.120s", label_of(f),
			      f->subject);
	else if (last.text[0])
		(void)err_set(&f->err, code, "%s; gave up at the deadline", last.text);
	else
		(void)err_set(&f->err, code, "%.80s: no response from %.100s before the deadline for %.120s",
			      label_of(f), f->source->origin, f->subject);
	if (!flowing)
		err_set_response(&f->err, last.http_status, last.store_code);
	web_fetch_end(f, code);
}

static int64_t stall_limit_ns(const struct web_fetch *f)
{
	return f->retry.failures ? f->stall_ns : f->first_stall_ns;
}

/* It reads first, because all threads share that cache line. */
static void note_sign_of_life(const struct web_fetch *f)
{
	struct source_limits *l = &f->source->base.primary->limits;

	if (l->silent_since_ns)
		l->silent_since_ns = 0;
}

static void send_now(struct web_fetch *f)
{
	f->state = WEB_TRYING;
	http_timer_set(loop_of(f), &f->timer,
		       f->method ? clock_mono_ns() + stall_limit_ns(f) : retry_limit_ns(&f->retry));
	http_transfer_start(f->source->pool, &f->transfer);
}

/* The clock may be ahead of the loop's: a timer set by the one must be due by it. */
static void queue(struct web_fetch *f, int64_t at_ns)
{
	f->state = WEB_QUEUED;
	f->go_ns = at_ns;
	http_timer_set(loop_of(f), &f->timer,
		       f->retry.deadline_ns ? MIN(at_ns, f->retry.deadline_ns) : at_ns);
}

/* Whether the source may send at all yet. */
static bool source_ready(struct web_fetch *f)
{
	if (!f->source->refresher || refresher_ready(f->source->refresher, f))
		return true;
	f->state = WEB_QUEUED;
	f->go_ns = INT64_MAX;
	http_timer_set(loop_of(f), &f->timer, retry_limit_ns(&f->retry));
	return false;
}

static void try_now(struct web_fetch *f)
{
	f->head = (struct response){0};
	if ((f->source->base.primary->is_abandoned && moves_on(f)) || !source_ready(f))
		return;
	int64_t now_ns = clock_mono_ns(), at_ns = web_limits_admit(f, now_ns);

	f->head = (struct response){0};
	f->error_len = 0;
	f->bytes_came = f->enough = false;
	drop_request(f);
	if (at_ns > now_ns)
		queue(f, at_ns);
	else
		send_now(f);
}

/* The wait after a failure is over. */
static void try_again(struct web_fetch *f, int64_t now_ns)
{
	int64_t wait_ns = budget_take(&source_limits_lock(&f->source->base)->retry_budget, now_ns);

	source_limits_unlock(&f->source->base);
	if (wait_ns == 0) {
		atomic_fetch_add(&f->source->base.retries, 1);
		try_now(f);
	} else if (wait_ns >= retry_limit_ns(&f->retry) - now_ns) {
		give_up(f);
	} else {
		http_timer_set(loop_of(f), &f->timer, now_ns + wait_ns);
	}
}

static void try_later(struct web_fetch *f);

/* Silence is one failed try of a call. */
static void watch_call(struct web_fetch *f, int64_t now_ns)
{
	int64_t limit_ns =
		(http_transfer_held(&f->transfer) ? now_ns : f->transfer.activity_ns) + stall_limit_ns(f);

	if (now_ns < limit_ns) {
		http_timer_set(loop_of(f), &f->timer, limit_ns);
		return;
	}
	(void)err_set(&f->err, -ERR_UNREACHABLE, "%.80s: no response from %.100s within %lld ms for %.120s",
		      label_of(f), f->source->origin, (long long)(stall_limit_ns(f) / NS_PER_MS), f->subject);
	web_limits_end(f);
	http_transfer_time_out(&f->transfer);
	try_later(f);
}

static void on_timer(struct http_timer *timer)
{
	struct web_fetch *f = CONTAINER_OF(timer, struct web_fetch, timer);
	int64_t now_ns = http_now_ns(loop_of(f));

	if (f->state == WEB_MOVING) {
		web_fetch_end(f, -ERR_UNREACHABLE);
		return;
	}
	if (f->state == WEB_WAITING) {
		try_again(f, now_ns);
		return;
	}
	if (f->state == WEB_QUEUED && now_ns >= f->go_ns) {
		if (!f->retry.deadline_ns)
			retry_excuse(&f->retry, now_ns);
		send_now(f);
		return;
	}
	if (!f->retry.deadline_ns && http_transfer_held(&f->transfer))
		retry_excuse(&f->retry, now_ns);
	int64_t limit_ns = retry_limit_ns(&f->retry);
	if (f->method && f->state == WEB_TRYING)
		watch_call(f, now_ns);
	else if (now_ns >= limit_ns)
		give_up(f);
	else
		http_timer_set(loop_of(f), timer, limit_ns);
}

/* The wait that a rate limit announces does not count against the time of a fetch that can afford it. */
static void excuse_rate_limit(struct web_fetch *f)
{
	int64_t wait_ns = f->head.retry_after_s * NS_PER_S, now_ns = http_now_ns(loop_of(f));

	if (f->head.status != 429 || f->method || (f->retry.deadline_ns && !f->patient) ||
	    f->head.retry_after_s > LIMIT_WINDOW_MAX_S ||
	    now_ns + wait_ns + RETRY_CAP_NS < retry_limit_ns(&f->retry) || !wait_ns ||
	    f->limit_waits++ >= LIMIT_WAITS_MAX)
		return;
	if (f->retry.deadline_ns)
		f->retry.deadline_ns += wait_ns;
	else
		retry_excuse(&f->retry, now_ns + wait_ns);
}

static void try_later(struct web_fetch *f)
{
	if (moves_on(f))
		return;
	excuse_rate_limit(f);
	if (f->method && f->retry.failures == 0)
		f->retry.deadline_ns = http_now_ns(loop_of(f)) + f->retry_ns;
	int64_t at_ns = retry_failed(&f->retry, http_now_ns(loop_of(f)), f->head.retry_after_s * NS_PER_S);

	if (f->source->failed)
		f->source->failed(f);
	report_retry(f);
	f->state = WEB_WAITING;
	if (at_ns == RETRY_NEVER)
		give_up(f);
	else
		http_timer_set(loop_of(f), &f->timer, at_ns);
}

/* ---- the transfer's callbacks ---- */

static size_t on_send(struct http_transfer *t, uint8_t *buffer, size_t len)
{
	struct web_fetch *f = CONTAINER_OF(t, struct web_fetch, transfer);

	len = web_limits_may_send(f, len);
	len = len ? f->ops->send(f, buffer, len) : 0;
	web_limits_sent(f, len);
	if (len && f->limits.sent > SOCKET_BUFFER_MAX) /* a large upload gets its response only at the end */
		note_sign_of_life(f);
	return len;
}

static void on_header(struct http_transfer *t, const char *name, size_t name_len, const char *value,
		      size_t value_len)
{
	struct web_fetch *f = CONTAINER_OF(t, struct web_fetch, transfer);

	response_header(&f->head, f->wall_ns, name, name_len, value, value_len);
	if (f->ops->header)
		f->ops->header(f, name, name_len, value, value_len);
}

void web_fetch_note_refusal(struct web_fetch *f, const char *code)
{
	struct source *s = f->source->base.primary;
	struct source_refusal *refusal = &CONTAINER_OF(s, struct web_source, base)->refusal;

	(void)snprintf(f->store_code, sizeof f->store_code, "%s", code);
	pthread_mutex_lock(&s->lock);
	refusal->status = f->head.status;
	refusal->remedy = f->remedy;
	(void)snprintf(refusal->code, sizeof refusal->code, "%s", code);
	pthread_mutex_unlock(&s->lock);
}

bool web_fetch_succeeded(const struct web_fetch *f)
{
	return f->head.status == 200 || f->head.status == 206 || (f->method && f->head.status / 100 == 2);
}

const char *web_fetch_find_header(const struct web_fetch *f, const char *name)
{
	for (size_t i = 0; i < f->header_count; i++)
		if (strncmp(f->headers[i], name, strlen(name)) == 0)
			return f->headers[i] + strlen(name);
	return NULL;
}

bool web_fetch_redirected(const struct web_fetch *f)
{
	int status = f->head.status;

	return status == 301 || status == 302 || status == 303 || status == 307 || status == 308;
}

int web_fetch_basic_auth(struct web_fetch *f)
{
	const struct credential *c = f->credential;
	CLEANUP(text_wipe) char *pair = mem_printf("%s:%s", c->username, c->password ? c->password : "");
	CLEANUP(text_wipe) char *code = pair ? base64_encode(pair, strlen(pair), false) : NULL;

	return web_fetch_header(f, code ? mem_printf("Authorization: Basic %s", code) : NULL);
}

static int follow(struct web_fetch *f, enum web_verdict *ret)
{
	CLEANUP(free_str) char *next = *f->head.location ? http_url_join(f->url, f->head.location) : NULL;
	char shown[200];

	if (!next)
		return err_set(&f->err, -ERR_CORRUPT,
			       "%.80s: HTTP %d for %.200s has no usable Location header", label_of(f),
			       f->head.status, f->subject);
	http_url_clean(next, shown, sizeof shown);
	if (http_url_secure(f->url) && !http_url_secure(next))
		return err_set(
			&f->err, -EACCES,
			"%.80s: HTTP %d for %.150s leads from https to %.150s; insecure redirects are refused",
			label_of(f), f->head.status, f->subject, shown);
	if (f->redirects >= REDIRECTS_MAX) {
		web_fetch_note_refusal(f, "");
		return err_set(&f->err, -ERR_UNREACHABLE, "%.80s: HTTP %d for %.200s: over %d redirects",
			       label_of(f), f->head.status, f->subject, REDIRECTS_MAX);
	}
	f->redirect = TAKE(next);
	f->next_step = f->step;
	*ret = WEB_AGAIN;
	return -ERR_UNREACHABLE;
}

int web_fetch_follow(struct web_fetch *f, enum web_verdict *ret)
{
	int r = follow(f, ret);

	if (*ret != WEB_AGAIN)
		err_set_response(&f->err, f->head.status, "");
	return r;
}

static int on_head(struct http_transfer *t)
{
	struct web_fetch *f = CONTAINER_OF(t, struct web_fetch, transfer);
	struct source *s = &f->source->base;

	f->head.status = t->status;
	note_sign_of_life(f);
	if (f->method) /* its duration says nothing about the latency of reads */
		return 0;
	if (f->is_listing && f->head.date_ns > 0)
		s->primary->skew_ns = f->head.date_ns - clock_wall_ns();
	int64_t took_ns = clock_mono_ns() - f->sent_ns;
	atomic_fetch_add(&s->first_byte_count, 1);
	atomic_fetch_add(&s->first_byte_ns_sum, (uint64_t)took_ns);
	latency_add(&source_limits_lock(s)->latency, took_ns);
	source_limits_unlock(s);
	return web_fetch_succeeded(f) && !f->probing ? f->ops->head(f) : 0;
}

void web_fetch_keep(struct web_fetch *f, const uint8_t *p, size_t len)
{
	if (!f->error_body)
		f->error_body = mem_alloc(RESPONSE_ERROR_MAX);
	if (!f->error_body)
		return; /* the status alone must do */
	size_t n = MIN(len, RESPONSE_ERROR_MAX - f->error_len);
	memcpy(f->error_body + f->error_len, p, n);
	f->error_len += n;
}

static void on_pace(struct http_timer *timer)
{
	http_transfer_resume(&CONTAINER_OF(timer, struct web_fetch, pace)->transfer);
}

static enum http_taken on_body(struct http_transfer *t, const uint8_t *p, size_t len, size_t *ret_used)
{
	struct web_fetch *f = CONTAINER_OF(t, struct web_fetch, transfer);

	note_sign_of_life(f);
	if (!web_fetch_succeeded(f) || f->probing) {
		web_fetch_keep(f, p, len);
		return HTTP_TAKEN;
	}
	f->bytes_came = true;
	if (web_limits_pause_body(f)) {
		*ret_used = 0;
		f->was_paused = true;
		return HTTP_PAUSED;
	}
	enum http_taken taken = f->ops->body(f, p, len, ret_used);
	f->was_paused |= taken == HTTP_PAUSED;
	if (taken == HTTP_ABORTED && f->enough)
		t->abort_code = -ECANCELED;
	web_limits_received(f, taken == HTTP_PAUSED ? *ret_used : len);
	return taken;
}

static void end_refused(struct web_fetch *f)
{
	enum web_verdict verdict = WEB_FAIL;
	int code = f->ops->refused(f, &verdict);

	switch (verdict) {
	case WEB_FAIL:
		web_fetch_end(f, code);
		break;
	case WEB_RETRY:
		try_later(f);
		break;
	case WEB_AGAIN:
		try_now(f);
		break;
	}
}

static void on_done(struct http_transfer *t, int status, const char *words)
{
	struct web_fetch *f = CONTAINER_OF(t, struct web_fetch, transfer);

	web_limits_end(f);
	if (status == 0 || f->enough) {
		const struct source *s = &f->source->base;
		web_limits_heed(f);
		if (f->retry.failures && s->observer.recovered &&
		    (web_fetch_succeeded(f) || t->status == 404))
			s->observer.recovered(s->observer.ctx);
	}
	if (f->enough) {
		web_fetch_end(f, 0);
	} else if (status == -EAGAIN && !f->bytes_came) {
		try_now(f);
	} else if (status == -ERR_UNREACHABLE) {
		(void)err_set(&f->err, status, "%.80s: %.200s for %.120s", label_of(f), words, f->subject);
		if (!f->method &&
		    !f->head.status) /* the store may just be slow, so the next try waits longer */
			f->stall_ns = MAX(f->stall_ns, 2 * (clock_mono_ns() - f->sent_ns));
		if (t->permanent)
			web_fetch_end(f, status);
		else
			try_later(f);
	} else if (status == -ERR_CORRUPT && f->error_len > 0) {
		end_refused(f); /* a body that was kept may say why */
	} else if (status < 0) {
		web_fetch_end(f, status);
	} else if (!web_fetch_succeeded(f) || f->probing) {
		end_refused(f);
	} else {
		web_fetch_end(f, 0);
	}
}

static const struct http_transfer_ops transfer_ops = {
	.request = on_request,
	.send = on_send,
	.header = on_header,
	.head = on_head,
	.body = on_body,
	.done = on_done,
};

/* ---- */

void web_fetch_init(struct web_fetch *f, struct web_source *s, const struct web_fetch_ops *ops, void *owner)
{
	memset(f, 0, sizeof *f);
	f->owner = owner;
	f->ops = ops;
	f->source = s;
	list_init(&f->node);
	http_timer_init(&f->timer, on_timer);
	http_timer_init(&f->pace, on_pace);
	http_transfer_init(&f->transfer, &transfer_ops);
}

bool web_fetch_runs(const struct web_fetch *f)
{
	return f->state != WEB_IDLE;
}

bool web_fetch_sent(const struct web_fetch *f)
{
	return f->state == WEB_TRYING && !http_transfer_held(&f->transfer);
}

void web_fetch_start(struct web_fetch *f, int64_t deadline_ns)
{
	CHECK(f->state == WEB_IDLE);
	f->err = (struct err){0};
	f->limit_waits = 0;
	/* The jitter needs no more than that two fetches differ. */
	retry_init(&f->retry, clock_mono_ns(), deadline_ns, ++f->source->seed ^ (uint64_t)(uintptr_t)f);
	budget_request(&source_limits_lock(&f->source->base)->retry_budget);
	source_limits_unlock(&f->source->base);
	try_now(f);
}

void web_fetch_unpark(struct web_fetch *f, int status, const struct err *err)
{
	CHECK(f->state == WEB_QUEUED);
	if (status == 0) {
		try_now(f);
		return;
	}
	(void)err_wrap(&f->err, err_copy(&f->err, status, err), "%.80s", label_of(f));
	if (status == -ERR_UNREACHABLE)
		try_later(f);
	else
		web_fetch_end(f, status);
}

void web_fetch_again(struct web_fetch *f)
{
	CHECK(f->state == WEB_IDLE);
	try_later(f);
}

void web_fetch_progress(struct web_fetch *f)
{
	retry_progress(&f->retry, http_now_ns(loop_of(f)));
}

void web_fetch_resume(struct web_fetch *f)
{
	if (!f->retry.deadline_ns)
		retry_excuse(&f->retry, http_now_ns(loop_of(f)));
	f->was_paused |= http_transfer_held(&f->transfer);
	http_transfer_resume(&f->transfer);
}
