/*
 * A call is made by anybody, posted to the client's thread, and lives there until its answer, its deadline or the client's end.
 */
#include "common/kube/kube.h"

#include <errno.h>
#include <fcntl.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/http/http.h"
#include "common/kube/objects.h"

#define CONNECTIONS 8u
#define WATCHES     32u             /* each has a connection for minutes */
#define CONNECT_NS  (15 * NS_PER_S) /* calls mostly end sooner, by their own deadlines */
#define FILE_MAX    (1u << 20)
#define PIECE_BYTES 16384u
#define SCHEME      "https://"

struct kube {
	char *server, *token_path, *ca_path;
	struct http_loop *loop;
	struct http_pool *pool, *watches;
	_Atomic uint32_t count; /* of calls, also those that are only posted */
	struct list calls;      /* the thread's */
	bool stopped;           /* the same */
	struct http_task end;
};

struct call {
	struct list node;
	struct kube *kube;
	struct http_task begin;
	struct http_timer deadline;
	struct http_transfer transfer;
	int64_t began_ns;
	struct kube_request request; /* without its path and body */
	char *url, *body, *ca, *authorization;
	const char *headers[3];
	char *answer;
	size_t len, room; /* of the answer */
	struct err why;   /* of an end that was decided here */
	kube_done *done;
	void *arg;
};

static char *wipe_text(char *text)
{
	if (text)
		explicit_bzero(text, strlen(text));
	return mem_free(text);
}
DEFINE_CLEANUP(char *, wipe_text)

static void drop_answer(struct call *c)
{
	if (c->answer)
		explicit_bzero(c->answer, c->len);
	c->answer = mem_free(c->answer);
}

static void call_free(struct call *c)
{
	drop_answer(c);
	(void)wipe_text(c->authorization);
	(void)wipe_text(c->body);
	(void)mem_free(c->ca);
	(void)mem_free(c->url);
	(void)mem_free(c);
}

/* ---- the account ---- */

static int read_text(const char *path, char **ret, struct err *err)
{
	size_t len = 0;
	int r = fd_read_file(AT_FDCWD, path, FILE_MAX, ret, &len);

	if (r)
		return err_set(err, r, "%s: %s", path, err_text(r));
	return len ? 0 : err_set(err, -EINVAL, "%s is empty", path);
}

/* What it has made is the caller's also after a failure. */
static int read_account(const struct kube *k, char **ret_ca, char **ret_header, struct err *err)
{
	CLEANUP(wipe_text) char *token = NULL;
	int r = read_text(k->ca_path, ret_ca, err);

	if (!r)
		r = read_text(k->token_path, &token, err);
	if (r)
		return err_wrap(err, r, "the account for the API server");
	*ret_header = mem_printf("Authorization: Bearer %.*s", (int)strcspn(token, "\r\n"), token);
	return *ret_header ? 0 : err_set(err, -ENOMEM, "out of memory");
}

/* ---- on the client's thread ---- */

static void finish(struct call *c, int status, cJSON *answer, const struct err *err)
{
	http_transfer_cancel(&c->transfer);
	http_timer_set(c->kube->loop, &c->deadline, HTTP_NEVER);
	list_remove(&c->node);
	c->kube->count--;
	c->done(c->arg, status, answer, err);
	call_free(c);
}

#define METADATA "Accept: application/json;g=meta.k8s.io;v=v1;as=PartialObjectMetadata"

static const char *accept_of(const struct kube_request *q)
{
	return !q->metadata_alone ? "Accept: application/json" : q->event ? METADATA : METADATA "List";
}

static int on_request(struct http_transfer *t, struct http_request *ret)
{
	static const struct {
		const char *method, *type;
	} verbs[] = {[KUBE_PLAIN] = {NULL, "Content-Type: application/json"},
		     [KUBE_APPLY] = {"PATCH", "Content-Type: application/apply-patch+yaml"},
		     [KUBE_MERGE] = {"PATCH", "Content-Type: application/merge-patch+json"},
		     [KUBE_DELETE] = {"DELETE", "Content-Type: application/json"}};
	struct call *c = CONTAINER_OF(t, struct call, transfer);

	if (read_account(c->kube, &c->ca, &c->authorization, &c->why) != 0)
		return -ERR_UNREACHABLE;
	c->headers[0] = c->authorization;
	c->headers[1] = accept_of(&c->request);
	c->headers[2] = verbs[c->request.verb].type;
	*ret = (struct http_request){.url = c->url,
				     .post = c->body,
				     .method = verbs[c->request.verb].method,
				     .silence_ns = c->request.timeout_ns,
				     .headers = c->headers,
				     .header_count = c->body ? 3 : 2,
				     .proxy = "",
				     .ca_pem = c->ca,
				     .ca_alone = true,
				     .piece_bytes = PIECE_BYTES};
	return 0;
}

static void on_header(struct http_transfer *t, const char *name, size_t name_len, const char *value,
		      size_t value_len)
{
	(void)t, (void)name, (void)name_len, (void)value, (void)value_len;
}

static int on_head(struct http_transfer *t)
{
	(void)t;
	return 0;
}

/* Not by mem_resize(), which would leave the old bytes behind. */
static int make_room(struct call *c, size_t len)
{
	size_t max = c->request.answer_max ? c->request.answer_max : KUBE_ANSWER_MAX;

	if (len > max)
		return err_set(&c->why, -EFBIG, "the API server's answer has more than %zu bytes", max);
	if (c->answer && len <= c->room)
		return 0;
	c->room = MIN(2 * len + 1, max);
	char *more = mem_alloc(c->room);
	if (!more)
		return err_set(&c->why, -ENOMEM, "out of memory");
	if (c->answer)
		memcpy(more, c->answer, c->len);
	drop_answer(c);
	c->answer = more;
	return 0;
}

/* Hands out the whole lines of a watch, and keeps the rest. The first @known bytes have no end of a line. */
static int tell_events(struct call *c, size_t known)
{
	size_t used = 0;
	int r = 0;

	for (const char *end; !r && (end = memchr(c->answer + known, '\n', c->len - known)); known = used) {
		CLEANUP(kube_json_free) cJSON *event = NULL;
		size_t next = (size_t)(end - c->answer) + 1;
		r = kube_event_read(c->answer + used, next - used, &event, &c->why);
		if (!r && (r = c->request.event(c->request.event_arg, event)) != 0)
			(void)err_set(&c->why, r, "%s", err_text(r));
		used = next;
	}
	memmove(c->answer, c->answer + used, c->len - used);
	c->len -= used;
	return r;
}

static bool is_watching(const struct call *c)
{
	return c->request.event && c->transfer.status == 200;
}

static enum http_taken on_body(struct http_transfer *t, const uint8_t *p, size_t len, size_t *ret_used)
{
	struct call *c = CONTAINER_OF(t, struct call, transfer);

	t->abort_code = make_room(c, c->len + len);
	if (t->abort_code)
		return HTTP_ABORTED;
	memcpy(c->answer + c->len, p, len);
	c->len += len;
	*ret_used = len;
	t->abort_code = is_watching(c) ? tell_events(c, c->len - len) : 0;
	return t->abort_code ? HTTP_ABORTED : HTTP_TAKEN;
}

static void on_done(struct http_transfer *t, int status, const char *words)
{
	struct call *c = CONTAINER_OF(t, struct call, transfer);
	cJSON *answer = NULL;

	if (!status && !is_watching(c))
		status = kube_answer_read(t->status, c->answer, c->len, &answer, &c->why);
	else if (status && !c->why.code)
		(void)err_set(&c->why, status, "the API server at %s cannot be reached: %s", c->kube->server,
			      words[0] ? words : err_text(status));
	if (status == -EINVAL && c->request.explains_invalid)
		kube_answer_explain(t->status, c->answer, c->len, &c->why);
	finish(c, status, answer, &c->why);
}

static void on_deadline(struct http_timer *timer)
{
	struct call *c = CONTAINER_OF(timer, struct call, deadline);
	int r = err_set(&c->why, -ERR_UNREACHABLE, "the API server at %s gave no answer in %lld ms",
			c->kube->server, (long long)(c->request.timeout_ns / NS_PER_MS));

	finish(c, r, NULL, &c->why);
}

static void on_begin(struct http_task *task)
{
	static const struct http_transfer_ops ops = {.request = on_request,
						     .header = on_header,
						     .head = on_head,
						     .body = on_body,
						     .done = on_done};
	struct call *c = CONTAINER_OF(task, struct call, begin);

	list_push_back(&c->kube->calls, &c->node);
	http_timer_init(&c->deadline, on_deadline);
	http_timer_set(c->kube->loop, &c->deadline, c->began_ns + c->request.timeout_ns);
	http_transfer_init(&c->transfer, &ops);
	if (c->kube->stopped)
		finish(c, err_set(&c->why, -ECANCELED, "the API client is shutting down"), NULL, &c->why);
	else
		http_transfer_start(c->request.event ? c->kube->watches : c->kube->pool, &c->transfer);
}

/* The youngest first, so that none that waits gets the connection of one that is ended. */
static void on_end(struct http_task *task)
{
	struct kube *k = CONTAINER_OF(task, struct kube, end);
	struct err err = {0};
	int r = err_set(&err, -ECANCELED, "the API client is shutting down");

	k->stopped = true;
	while (!list_empty(&k->calls))
		finish(LIST_ENTRY(k->calls.prev, struct call, node), r, NULL, &err);
}

/* ---- calls ---- */

/* Into memory of our own: cJSON's would grow, and leave copies behind. NULL: out of memory. */
static char *print(const cJSON *json)
{
	for (size_t room = PIECE_BYTES; room <= KUBE_ANSWER_MAX; room *= 4) {
		char *text = mem_alloc(room);
		if (!text || cJSON_PrintPreallocated((cJSON *)(uintptr_t)json, text, (int)room, false))
			return text;
		explicit_bzero(text, room);
		(void)mem_free(text);
	}
	return NULL;
}

int kube_start(struct kube *k, const struct kube_request *q, kube_done *done, void *arg, struct err *err)
{
	struct call *c = mem_calloc(1, sizeof *c);
	int r = 0;

	if (!c)
		return err_set(err, -ENOMEM, "out of memory");
	c->kube = k;
	c->began_ns = clock_mono_ns();
	c->request = *q;
	c->request.path = NULL;
	c->request.body = NULL;
	c->done = done;
	c->arg = arg;
	c->url = mem_printf("%s%s", k->server, q->path);
	c->body = q->body ? print(q->body) : NULL;
	if (k->count++ >= KUBE_CALLS_MAX)
		r = err_set(err, -EAGAIN, "%u requests to the API server are pending; try again",
			    KUBE_CALLS_MAX);
	else if (!c->url || (q->body && !c->body))
		r = err_set(err, -ENOMEM, "out of memory");
	if (r) {
		k->count--;
		call_free(c);
		return r;
	}
	http_task_init(&c->begin, on_begin);
	http_post(k->loop, &c->begin);
	return 0;
}

struct waiter {
	sem_t came;
	int status;
	cJSON *answer;
	struct err *err;
};

static void wake_waiter(void *arg, int status, cJSON *answer, const struct err *err)
{
	struct waiter *w = arg;

	w->status = status ? err_set(w->err, status, "%s", err_words(err, status)) : 0;
	w->answer = answer;
	(void)sem_post(&w->came);
}

int kube_ask(struct kube *k, const struct kube_request *q, cJSON **ret, struct err *err)
{
	struct waiter w = {.err = err};

	(void)sem_init(&w.came, 0, 0); /* cannot fail with these */
	int r = kube_start(k, q, wake_waiter, &w, err);
	while (!r && sem_wait(&w.came) != 0) /* a signal */
		;
	(void)sem_destroy(&w.came);
	if (!r && !w.status)
		*ret = w.answer;
	return r ? r : w.status;
}

/* ---- life ---- */

static int take_server(struct kube *k, const char *server, struct err *err)
{
	const char *host = strncmp(server, SCHEME, strlen(SCHEME)) == 0 ? server + strlen(SCHEME) : "";
	size_t len = strcspn(host, "/?#@ ");

	if (!len || (host[len] && strcmp(host + len, "/") != 0))
		return err_set(err, -EINVAL, "\"%.200s\" is not an API server URL; use https://HOST[:PORT]",
			       server);
	k->server = mem_strndup(server, strlen(SCHEME) + len);
	return 0;
}

/* By its address, which needs no DNS. */
static int take_server_of_pod(struct kube *k, struct err *err)
{
	const char *host = getenv("KUBERNETES_SERVICE_HOST"), *port = getenv("KUBERNETES_SERVICE_PORT");

	if (!host || !port)
		return err_set(
			err, -EINVAL,
			"not running in a pod: KUBERNETES_SERVICE_HOST is not set; give the API server as "
			"https://HOST[:PORT]");
	k->server = mem_printf(strchr(host, ':') ? SCHEME "[%s]:%s" : SCHEME "%s:%s", host, port);
	return 0;
}

static int take_config(struct kube *k, const struct kube_config *c, struct err *err)
{
	const char *account = c->account ? c->account : KUBE_ACCOUNT;
	int r = strcmp(c->server, "pod") == 0 ? take_server_of_pod(k, err) : take_server(k, c->server, err);

	if (r)
		return r;
	k->token_path = mem_printf("%s/token", account);
	k->ca_path = mem_printf("%s/ca.crt", account);
	return k->server && k->token_path && k->ca_path ? 0 : err_set(err, -ENOMEM, "out of memory");
}

int kube_new(const struct kube_config *c, struct kube **ret, struct err *err)
{
	const struct http_pool_config pool = {CONNECTIONS, CONNECT_NS}, watches = {WATCHES, CONNECT_NS};
	CLEANUP(kube_free) struct kube *k = mem_calloc(1, sizeof *k);
	CLEANUP(wipe_text) char *header = NULL;
	CLEANUP(free_str) char *ca = NULL;

	if (!k)
		return err_set(err, -ENOMEM, "out of memory");
	list_init(&k->calls);
	http_task_init(&k->end, on_end);
	int r = take_config(k, c, err);
	if (!r)
		r = read_account(k, &ca, &header,
				 err); /* better told at the start than with the first call */
	if (r)
		return r;
	r = http_loop_new("kube", &k->loop);
	if (!r)
		r = http_pool_new(k->loop, &pool, &k->pool);
	if (!r)
		r = http_pool_new(k->loop, &watches, &k->watches);
	if (r)
		return err_set(err, r, "the client of the API server: %s", err_text(r));
	*ret = TAKE(k);
	return 0;
}

void kube_stop(struct kube *k)
{
	http_post(k->loop, &k->end);
}

struct kube *kube_free(struct kube *k)
{
	if (!k)
		return NULL;
	if (k->pool) /* tasks run in the order in which they were posted */
		kube_stop(k);
	(void)http_pool_free(k->watches);
	(void)http_pool_free(k->pool);
	(void)http_loop_free(k->loop);
	(void)mem_free(k->server);
	(void)mem_free(k->token_path);
	(void)mem_free(k->ca_path);
	return mem_free(k);
}
