#include "common/source/contact.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/source/web/http_url.h"
#include "common/source/web/web_fetch.h"

struct call {
	struct http_task task, cancel;
	struct http_transfer transfer;
	struct web_source *source;
	struct credential *credential;
	struct response head;
	char *url;
	int64_t sent_ns;
	struct source_contact *contact;
	struct err *err;
	int status;
	bool ended, cancelled; /* guarded by lock */
	pthread_mutex_t lock;
	pthread_cond_t end;
};

static int on_request(struct http_transfer *t, struct http_request *ret)
{
	struct call *c = CONTAINER_OF(t, struct call, transfer);

	c->sent_ns = clock_wall_ns();
	/* Ceph's gateway sends a body after this HEAD, which would be taken for the start of the next response. */
	*ret = (struct http_request){.head = true,
				     .closes = true,
				     .guard = &c->source->guard,
				     .url = c->url,
				     .proxy = c->source->proxy,
				     .ca_pem = c->credential->ca_pem};
	return 0;
}

static void on_header(struct http_transfer *t, const char *name, size_t name_len, const char *value,
		      size_t value_len)
{
	struct call *c = CONTAINER_OF(t, struct call, transfer);

	response_header(&c->head, c->sent_ns, name, name_len, value, value_len);
}

static int on_head(struct http_transfer *t)
{
	(void)t;
	return 0;
}

static enum http_taken on_body(struct http_transfer *t, const uint8_t *p, size_t len, size_t *ret_used)
{
	(void)t;
	(void)p;
	(void)len;
	(void)ret_used;
	return HTTP_TAKEN; /* of a HEAD there is none */
}

static void on_done(struct http_transfer *t, int status, const char *words)
{
	struct call *c = CONTAINER_OF(t, struct call, transfer);
	int64_t now_ns = clock_wall_ns();

	(void)snprintf(c->contact->peer, sizeof c->contact->peer, "%s", t->peer);
	c->contact->stage = t->stage;
	c->contact->has_skew = status == 0 && c->head.date_ns != 0;
	/* The server's clock says whole seconds, and read them somewhere between our two looks. */
	if (c->contact->has_skew)
		c->contact->skew_ns =
			c->head.date_ns + NS_PER_S / 2 - (c->sent_ns + (now_ns - c->sent_ns) / 2);
	c->status = status < 0 ? err_set(c->err, status, "%.300s", *words ? words : err_text(status)) : 0;
	pthread_mutex_lock(&c->lock);
	c->ended = true;
	(void)pthread_cond_signal(&c->end);
	pthread_mutex_unlock(&c->lock);
}

static void on_task(struct http_task *task)
{
	static const struct http_transfer_ops ops = {.request = on_request,
						     .header = on_header,
						     .head = on_head,
						     .body = on_body,
						     .done = on_done};
	struct call *c = CONTAINER_OF(task, struct call, task);

	http_transfer_init(&c->transfer, &ops);
	http_transfer_start(c->source->pool, &c->transfer);
}

static void on_cancel(struct http_task *task)
{
	struct call *c = CONTAINER_OF(task, struct call, cancel);

	http_transfer_cancel(&c->transfer);
	c->status = -ECANCELED;
	pthread_mutex_lock(&c->lock);
	c->cancelled = true;
	(void)pthread_cond_signal(&c->end);
	pthread_mutex_unlock(&c->lock);
}

/* Afterwards the loop has nothing of @c. */
static void wait_for_end(struct call *c, struct http_loop *loop, struct cancel_token *cancel)
{
	pthread_mutex_lock(&c->lock);
	while (!c->ended && cancel_cond_wait(cancel, &c->end, &c->lock, INT64_MAX))
		;
	bool cancels = !c->ended;
	pthread_mutex_unlock(&c->lock);
	if (!cancels)
		return;
	http_task_init(&c->cancel, on_cancel);
	http_post(loop, &c->cancel);
	pthread_mutex_lock(&c->lock);
	while (!c->cancelled)
		(void)pthread_cond_wait(&c->end, &c->lock);
	pthread_mutex_unlock(&c->lock);
}

static int contact_one(struct web_source *web, const char *origin, struct cancel_token *cancel,
		       struct source_contact *ret, struct err *err)
{
	struct source *s = &web->base;
	struct call c = {.source = web, .contact = ret, .err = err};

	c.url = mem_printf("%.*s/", (int)strcspn(origin, " "), origin);
	if (!c.url)
		return err_set(err, -ENOMEM, "out of memory");
	c.credential = web_credential_now(web);
	(void)pthread_mutex_init(&c.lock, NULL);
	clock_cond_init(&c.end);
	http_task_init(&c.task, on_task);
	http_post(s->loop->http, &c.task);
	wait_for_end(&c, s->loop->http, cancel);
	(void)pthread_cond_destroy(&c.end);
	(void)pthread_mutex_destroy(&c.lock);
	(void)credential_unref(c.credential);
	mem_free(c.url);
	return c.status;
}

int source_contact(struct source *s, struct cancel_token *cancel, struct source_contact *ret, struct err *err)
{
	struct web_source *web = web_source_cast(s);

	*ret = (struct source_contact){0};
	if (!web)
		return err_set(err, -ERR_UNSUPPORTED, "%.80s: this kind of source has no server to contact",
			       s->label);
	for (const char *origin = web->origin;; origin++) {
		ret->secure = http_url_secure(origin);
		int rc = contact_one(web, origin, cancel, ret, err);
		origin = strchr(origin, ' ');
		if (rc != -ERR_UNREACHABLE || !origin)
			return rc;
	}
}

int64_t source_skew_ns(struct source *s)
{
	return s->primary->skew_ns;
}

void source_refusal_take(struct source *s, struct source_refusal *ret)
{
	struct web_source *web = web_source_cast(s);

	*ret = (struct source_refusal){0};
	if (!web)
		return;
	pthread_mutex_lock(&s->lock);
	*ret = web->refusal;
	web->refusal = (struct source_refusal){0};
	pthread_mutex_unlock(&s->lock);
}
