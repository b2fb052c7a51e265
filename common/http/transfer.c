/*
 * Transfers and pools. Life of a transfer: IDLE -> WAITING (in the pool's queue) -> RUNNING (has an easy handle) -> IDLE.
 *
 * Body bytes go from curl's buffer straight to the user. A user without room pauses: curl keeps the stretch and delivers
 * it again from its start, so `used` remembers how much of it is done.
 */
#include "common/http/internal.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/err.h"
#include "common/base/mem.h"
#include "common/base/version.h"
#include "common/http/addresses.h"
#include "common/http/tls_buffer.h"
#include "common/http/trust.h"

enum { RECEIVE_BYTES = 128 * 1024, SEND_BYTES = 128 * 1024, EXPECT_BYTES = 1 << 20 };

/* OpenSSL's suites, but the cheapest first, as browsers and the Go SDKs order them. */
#define TLS13_CIPHERS "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256"
#define BATCH_WAIT_NS (200 * NS_PER_MS) /* a connection that fills no batch in this time would look silent */
#define IDLE_DEFAULT_NS  (20 * NS_PER_S)
#define NAME_POLL_MAX_NS (16 * NS_PER_MS)

/* libcurl does not watch idle connections: it would keep their descriptors and buffers after the server closed them. */
static void close_connections(struct http_timer *timer)
{
	struct http_pool *pool = CONTAINER_OF(timer, struct http_pool, idle_timer);

	CHECK(pool->running == 0);
	while (pool->idle_count > 0)
		curl_easy_cleanup(pool->idle[--pool->idle_count]);
	CHECK(!pool->share || curl_share_cleanup(pool->share) == CURLSHE_OK); /* no handle of it is left */
	pool->share = NULL;
}

int http_pool_new(struct http_loop *loop, const struct http_pool_config *config, struct http_pool **ret)
{
	if (config->connections_max == 0 || config->connections_max > HTTP_CONNECTIONS_MAX ||
	    config->connect_timeout_ns < NS_PER_MS)
		return -EINVAL;
	struct http_pool *pool = mem_calloc(1, sizeof *pool + config->connections_max * sizeof(CURL *));
	if (!pool)
		return -ENOMEM;
	pool->loop = loop;
	pool->config = *config;
	pool->idle_ns = IDLE_DEFAULT_NS;
	http_timer_init(&pool->idle_timer, close_connections);
	for (struct http_lane *lane = pool->lanes; lane < pool->lanes + LENGTH(pool->lanes); lane++) {
		lane->limit = config->connections_max;
		list_init(&lane->waiting);
		list_init(&lane->waiting_behind);
	}
	*ret = pool;
	return 0;
}

static void end_pool(struct http_task *task)
{
	struct http_pool *pool = CONTAINER_OF(task, struct http_pool, end);

	for (size_t i = 0; i < LENGTH(pool->lanes); i++)
		CHECK(list_empty(&pool->lanes[i].waiting) && list_empty(&pool->lanes[i].waiting_behind));
	http_timer_set(pool->loop, &pool->idle_timer, HTTP_NEVER);
	close_connections(&pool->idle_timer);
	(void)mem_free(pool);
}

struct http_pool *http_pool_free(struct http_pool *pool)
{
	if (!pool)
		return NULL;
	/* The loop may be told of its idle connections at any time. */
	http_task_init(&pool->end, end_pool);
	http_post(pool->loop, &pool->end);
	return NULL;
}

static void timer_fired(struct http_timer *timer);

void http_transfer_init(struct http_transfer *t, const struct http_transfer_ops *ops)
{
	memset(t, 0, sizeof *t);
	t->ops = ops;
	list_init(&t->node);
	http_timer_init(&t->timer, timer_fired);
}

bool http_transfer_held(const struct http_transfer *t)
{
	return t->state == HTTP_WAITING || t->paused;
}

/* ---- callbacks from curl ---- */

static void head_line(struct http_transfer *t, const char *line, size_t len)
{
	const char *colon = memchr(line, ':', len), *end = line + len;

	if (!colon)
		return;
	const char *value = colon + 1;
	while (value < end && isspace((unsigned char)*value))
		value++;
	while (end > value && isspace((unsigned char)end[-1]))
		end--;
	t->ops->header(t, line, (size_t)(colon - line), value, (size_t)(end - value));
}

static bool is_server_error(int status)
{
	return status == 500 || status == 502 || status == 503 || status == 504;
}

static size_t on_header(char *line, size_t size, size_t count, void *arg)
{
	struct http_transfer *t = arg;
	size_t len = size * count;

	t->activity_ns = t->pool->loop->now_ns;
	if (t->head_done)
		return len; /* trailers say nothing we want */
	if (len >= 5 && memcmp(line, "HTTP/", 5) == 0) {
		long status = 0;
		(void)curl_easy_getinfo(t->easy, CURLINFO_RESPONSE_CODE, &status);
		t->status = (int)status;
		return len;
	}
	if (t->status < 200)
		return len; /* an interim answer */
	if (len > 2 || (len > 0 && line[0] != '\r' && line[0] != '\n')) {
		head_line(t, line, len);
		return len;
	}
	t->head_done = true;
	if (is_server_error(t->status))
		(void)curl_easy_setopt(t->easy, CURLOPT_FORBID_REUSE, 1L);
	t->abort_code = t->ops->head(t);
	return t->abort_code == 0 ? len : 0;
}

static size_t on_body(char *p, size_t size, size_t count, void *arg)
{
	struct http_transfer *t = arg;
	size_t len = size * count, used = 0;

	CHECK(t->used <= len); /* what was paused comes again from its start */
	if (!t->body_begun && (t->buffered_tls = http_tls_buffer_body(t->easy, t->socket)))
		http_timer_set(t->pool->loop, &t->timer, t->pool->loop->now_ns + BATCH_WAIT_NS);
	t->body_begun = true;
	t->activity_ns = t->pool->loop->now_ns;
	switch (t->ops->body(t, (const uint8_t *)p + t->used, len - t->used, &used)) {
	case HTTP_TAKEN:
		if (t->buffered_tls)
			t->buffered_tls = http_tls_buffer_next(t->buffered_tls);
		t->used = 0;
		return len;
	case HTTP_PAUSED:
		t->used += used;
		t->paused = true;
		return CURL_WRITEFUNC_PAUSE;
	case HTTP_ABORTED:
		break;
	}
	CHECK(t->abort_code < 0);
	return CURL_WRITEFUNC_ERROR;
}

static size_t on_send(char *buffer, size_t size, size_t count, void *arg)
{
	struct http_transfer *t = arg;

	if (t->request.upload_bytes == 0)
		return 0;
	t->name_state = HTTP_NAME_OWN; /* it can no longer be started again */
	size_t len = t->ops->send(t, (uint8_t *)buffer, size * count);
	t->activity_ns = t->pool->loop->now_ns;
	t->paused = len == 0;
	return len ? len : CURL_READFUNC_PAUSE;
}

/* libcurl needs a new connection, and has no addresses. It is stopped, and started again when the shared lookup has ended. */
static int on_resolve(UNUSED void *resolver, UNUSED void *reserved, void *arg)
{
	struct http_transfer *t = arg;

	if (t->name_state == HTTP_NAME_SHARED)
		t->name_state = HTTP_NAME_WANTED;
	return t->name_state == HTTP_NAME_WANTED;
}

/* ---- starting ---- */

/* Gives libcurl the addresses of @host if they are known, in an order of this transfer's own. */
static void offer_addresses(struct http_transfer *t, const struct http_host *host)
{
	CLEANUP(free_str) char *line = http_addresses_find(host, t->pool->loop->now_ns);
	char removal[sizeof host->name + 8];

	/* What libcurl has kept is in the order of an earlier transfer. */
	(void)snprintf(removal, sizeof removal, "-%s:%d", host->name, host->port);
	struct curl_slist *list = curl_slist_append(NULL, line ? line : removal);
	if (!list)
		return;
	(void)curl_easy_setopt(t->easy, CURLOPT_RESOLVE, list);
	(void)curl_easy_setopt(t->easy, CURLOPT_DNS_SHUFFLE_ADDRESSES, line ? 0L : 1L);
	curl_slist_free_all(t->address_list);
	t->address_list = list;
	if (line)
		t->name_state = HTTP_NAME_OWN;
}

static void share_addresses(struct http_transfer *t)
{
	struct http_host host;

	t->name_state = HTTP_NAME_OWN;
	if (!http_host_of(t->request.url, &host))
		return;
	t->name_state = HTTP_NAME_SHARED;
	(void)curl_easy_setopt(t->easy, CURLOPT_RESOLVER_START_FUNCTION, on_resolve);
	(void)curl_easy_setopt(t->easy, CURLOPT_RESOLVER_START_DATA, t);
	offer_addresses(t, &host);
}

static int add_header(struct http_transfer *t, const char *line)
{
	/* libcurl sends an empty header only if it is written "name;". */
	size_t name_len = strcspn(line, ":");
	bool is_empty = strcmp(line + name_len, ": ") == 0;
	CLEANUP(free_str) char *empty = is_empty ? mem_printf("%.*s;", (int)name_len, line) : NULL;
	struct curl_slist *more =
		is_empty && !empty ? NULL : curl_slist_append(t->header_list, empty ? empty : line);

	if (!more)
		return -ENOMEM;
	t->header_list = more;
	return 0;
}

static int build_headers(struct http_transfer *t, const struct http_request *r)
{
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < r->header_count; i++)
		rc = add_header(t, r->headers[i]);
	/* A server that rejects a large body while it is being sent resets the connection, and its reason is lost. */
	if (rc == 0 && r->upload)
		rc = add_header(t, r->upload_bytes > EXPECT_BYTES ? "Expect: 100-continue" : "Expect:");
	return rc;
}

static int set_options(struct http_transfer *t, const struct http_request *r)
{
	CURL *e = t->easy;

	/* These fail only when an option is unknown to the library, or, for the strings, when memory is out. */
	(void)curl_easy_setopt(e, CURLOPT_PRIVATE, t);
	(void)curl_easy_setopt(e, CURLOPT_NOSIGNAL, 1L);
	(void)curl_easy_setopt(e, CURLOPT_BUFFERSIZE,
			       (long)(r->piece_bytes ? r->piece_bytes : RECEIVE_BYTES));
	(void)curl_easy_setopt(e, CURLOPT_TCP_NODELAY, 1L);
	(void)curl_easy_setopt(e, CURLOPT_TCP_KEEPALIVE, 1L);
	(void)curl_easy_setopt(e, CURLOPT_FOLLOWLOCATION, 0L);
	(void)curl_easy_setopt(e, CURLOPT_PATH_AS_IS, 1L);
	(void)curl_easy_setopt(e, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
	(void)curl_easy_setopt(e, CURLOPT_SUPPRESS_CONNECT_HEADERS, 1L);
	/* Each new connection picks an address at random. Those that it is offered must outlast the tick of a second. */
	(void)curl_easy_setopt(e, CURLOPT_DNS_CACHE_TIMEOUT, 2L);
	(void)curl_easy_setopt(e, CURLOPT_DNS_SHUFFLE_ADDRESSES, 1L);
#if LIBCURL_VERSION_NUM >= 0x075700
	/* Else ending a transfer waits for its resolver thread, and the whole loop stands still while DNS is silent. */
	(void)curl_easy_setopt(e, CURLOPT_QUICK_EXIT, 1L);
#endif
	(void)curl_easy_setopt(e, CURLOPT_MAXLIFETIME_CONN, HTTP_CONNECTION_LIFE_S);
	(void)curl_easy_setopt(e, CURLOPT_CONNECTTIMEOUT_MS,
			       (long)(t->pool->config.connect_timeout_ns / NS_PER_MS));
	(void)curl_easy_setopt(e, CURLOPT_ERRORBUFFER, t->words);
	(void)curl_easy_setopt(e, CURLOPT_HEADERFUNCTION, on_header);
	(void)curl_easy_setopt(e, CURLOPT_HEADERDATA, t);
	(void)curl_easy_setopt(e, CURLOPT_WRITEFUNCTION, on_body);
	(void)curl_easy_setopt(e, CURLOPT_WRITEDATA, t);
	(void)curl_easy_setopt(e, CURLOPT_HTTPHEADER, t->header_list);
	(void)curl_easy_setopt(e, CURLOPT_NOBODY, r->head ? 1L : 0L);
	(void)curl_easy_setopt(e, CURLOPT_FORBID_REUSE, r->closes ? 1L : 0L);
	(void)curl_easy_setopt(e, CURLOPT_FRESH_CONNECT, t->needs_new_connection ? 1L : 0L);
	t->needs_new_connection = false;
	if (r->upload) {
		(void)curl_easy_setopt(e, CURLOPT_UPLOAD, 1L);
		(void)curl_easy_setopt(e, CURLOPT_INFILESIZE_LARGE, (curl_off_t)r->upload_bytes);
		(void)curl_easy_setopt(e, CURLOPT_UPLOAD_BUFFERSIZE, (long)SEND_BYTES);
		(void)curl_easy_setopt(e, CURLOPT_READFUNCTION, on_send);
		(void)curl_easy_setopt(e, CURLOPT_READDATA, t);
	}
	if (r->post)
		(void)curl_easy_setopt(e, CURLOPT_POSTFIELDS, r->post);
#if LIBCURL_VERSION_NUM >= 0x075500
	CURLcode rc = curl_easy_setopt(e, CURLOPT_PROTOCOLS_STR, "http,https");
#else
	CURLcode rc = curl_easy_setopt(e, CURLOPT_PROTOCOLS, (long)(CURLPROTO_HTTP | CURLPROTO_HTTPS));
#endif
	if (rc == CURLE_OK)
		rc = curl_easy_setopt(e, CURLOPT_USERAGENT, "larder/" LARDER_VERSION);
	if (rc == CURLE_OK)
		rc = curl_easy_setopt(e, CURLOPT_URL, r->url);
	if (rc == CURLE_OK && r->method)
		rc = curl_easy_setopt(e, CURLOPT_CUSTOMREQUEST, r->method);
	if (rc == CURLE_OK && r->proxy)
		rc = curl_easy_setopt(e, CURLOPT_PROXY, r->proxy);
	if (rc == CURLE_OK)
		rc = curl_easy_setopt(e, CURLOPT_TLS13_CIPHERS, TLS13_CIPHERS);
	if (rc == CURLE_OK)
		rc = http_trust_apply(e, r->ca_pem, r->ca_alone);
	return rc == CURLE_OK ? 0 : -ENOMEM;
}

/* Made on first use, so that an idle pool costs little. */
static CURLSH *share_of(struct http_pool *pool)
{
	if (pool->share)
		return pool->share;
	CURLSH *share = curl_share_init();
	if (share && curl_share_setopt(share, CURLSHOPT_SHARE, CURL_LOCK_DATA_CONNECT) == CURLSHE_OK &&
	    curl_share_setopt(share, CURLSHOPT_SHARE, CURL_LOCK_DATA_SSL_SESSION) == CURLSHE_OK)
		pool->share = share;
	else
		(void)curl_share_cleanup(share);
	return pool->share;
}

static int launch(struct http_transfer *t)
{
	struct http_pool *pool = t->pool;

	t->request = (struct http_request){0};
	t->guard = (struct http_guard_use){0};
	int rc = t->ops->request(t, &t->request);
	if (rc < 0)
		return rc;
	t->easy = pool->idle_count > 0 ? pool->idle[--pool->idle_count] : curl_easy_init();
	if (!t->easy || !share_of(pool) || curl_easy_setopt(t->easy, CURLOPT_SHARE, pool->share) != CURLE_OK)
		return -ENOMEM;
	rc = build_headers(t, &t->request);
	if (rc == 0)
		rc = set_options(t, &t->request);
	share_addresses(t);
	t->guard.guard = t->request.guard;
	if (rc == 0 && !http_guard_apply(t->easy, t->request.url, &t->guard))
		return -ERR_UNREACHABLE;
	/* libcurl applies this one limit to each pool's idle connections, so it is that of the largest pool. */
	pool->loop->connections_kept = MAX(pool->loop->connections_kept, (long)pool->config.connections_max);
	(void)curl_multi_setopt(pool->loop->multi, CURLMOPT_MAXCONNECTS, pool->loop->connections_kept);
	if (rc == 0 && curl_multi_add_handle(pool->loop->multi, t->easy) != CURLM_OK)
		rc = -ENOMEM;
	return rc;
}

/* How many may run that others go before: half beside others, else all but an eighth, so that the next of the others need not wait
 * for the end of one. An eighth they have in any case. */
static uint32_t limit_behind(uint32_t limit, bool beside)
{
	return MAX(beside ? limit / 2 : limit - limit / 8, 1u);
}

static struct http_transfer *next_of_lane(const struct http_pool *pool, const struct http_lane *lane)
{
	uint32_t all_behind = pool->lanes[0].running_behind + pool->lanes[1].running_behind;
	bool is_owed = lane->running_behind < MAX(lane->limit / 8, 1u);
	bool behind =
		!list_empty(&lane->waiting_behind) &&
		lane->running_behind < limit_behind(lane->limit, lane->running > lane->running_behind) &&
		(is_owed ||
		 all_behind < limit_behind(pool->config.connections_max, pool->running > all_behind));
	bool first = !list_empty(&lane->waiting);

	if (lane->running >= lane->limit || (!behind && !first))
		return NULL;
	if (first && lane->limit > 1 && is_owed)
		first = !behind;
	return LIST_ENTRY(first ? lane->waiting.next : lane->waiting_behind.next, struct http_transfer, node);
}

/* Of a read and a write, one that others go before has the next turn only while its kind has under an eighth of the connections. */
static struct http_transfer *next_waiting(struct http_pool *pool)
{
	if (pool->running >= pool->config.connections_max)
		return NULL;
	struct http_transfer *read = next_of_lane(pool, &pool->lanes[0]),
			     *write = next_of_lane(pool, &pool->lanes[1]);
	if (!read || !write)
		return read ? read : write;
	struct http_transfer *fewer = pool->lanes[1].running < pool->lanes[0].running ? write : read;
	if (read->behind == write->behind ||
	    pool->lanes[fewer->writes].running < MAX(pool->config.connections_max / 8, 1u))
		return fewer;
	return read->behind ? write : read;
}

/* When the timer first looks at a transfer. */
static int64_t first_check_ns(const struct http_transfer *t)
{
	int64_t patience_ns = 2 * t->pool->config.connect_timeout_ns;

	return t->activity_ns +
	       (t->request.failover_ns ? MIN(t->request.failover_ns, patience_ns) : patience_ns);
}

static void start_waiting(struct http_pool *pool)
{
	for (struct http_transfer *t; (t = next_waiting(pool));) {
		int64_t now_ns = pool->loop->now_ns;
		list_remove(&t->node);
		pool->lanes[t->writes].running++;
		pool->lanes[t->writes].running_behind += t->behind;
		t->state = HTTP_RUNNING;
		t->activity_ns = now_ns;
		pool->running++;
		http_timer_set(pool->loop, &pool->idle_timer, HTTP_NEVER);
		t->abort_code = launch(t);
		/* A launch that failed ends from the timer: done() never comes from inside a start. */
		http_timer_set(pool->loop, &t->timer, t->abort_code ? now_ns : first_check_ns(t));
	}
}

void http_pool_idle_timeout(struct http_pool *pool, int64_t idle_ns)
{
	pool->idle_ns = idle_ns;
}

void http_pool_limit(struct http_pool *pool, bool of_writes, uint32_t at_once)
{
	CHECK(at_once > 0 && at_once <= pool->config.connections_max);
	pool->lanes[of_writes].limit =
		at_once; /* more of those that wait start with the next that starts or ends */
}

void http_transfer_start(struct http_pool *pool, struct http_transfer *t)
{
	CHECK(t->state == HTTP_IDLE);
	t->pool = pool;
	t->state = HTTP_WAITING;
	t->status = 0;
	t->abort_code = 0;
	t->permanent = t->is_lone_failure = t->paused = t->head_done = t->body_begun = false;
	t->used = 0;
	t->socket = -1;
	t->buffered_tls = NULL;
	t->words[0] = t->peer[0] = '\0';
	list_push_back(t->behind ? &pool->lanes[t->writes].waiting_behind : &pool->lanes[t->writes].waiting,
		       &t->node);
	start_waiting(pool);
}

void http_transfer_hurry(struct http_transfer *t)
{
	struct http_pool *pool = t->pool;

	if (!t->behind)
		return;
	t->behind = false;
	if (t->state == HTTP_IDLE)
		return;
	if (t->state == HTTP_RUNNING) {
		pool->lanes[t->writes].running_behind--;
	} else {
		list_remove(&t->node);
		list_push_back(&pool->lanes[t->writes].waiting, &t->node);
	}
	start_waiting(pool);
}

/* ---- ending ---- */

static void release_handle(struct http_transfer *t)
{
	struct http_pool *pool = t->pool;

	if (t->easy) {
		/* Closes the connection unless the transfer was complete. Harmless if it was never added. */
		(void)curl_multi_remove_handle(pool->loop->multi, t->easy);
		curl_easy_reset(t->easy); /* it must not point at @t any more */
		/* In libcurl 8.14 a reset does not clear a failed rewind, so each later upload by that handle would fail too. */
		if (t->words[0])
			curl_easy_cleanup(t->easy);
		else
			pool->idle[pool->idle_count++] = t->easy;
	}
	curl_slist_free_all(t->header_list);
	curl_slist_free_all(t->address_list);
	t->easy = t->header_list = t->address_list = NULL;
}

void http_transfer_cancel(struct http_transfer *t)
{
	struct http_pool *pool = t->pool;

	if (t->state == HTTP_IDLE)
		return;
	list_remove(&t->node);
	http_timer_set(pool->loop, &t->timer, HTTP_NEVER);
	if (t->state == HTTP_RUNNING) {
		release_handle(t);
		pool->running--;
		pool->lanes[t->writes].running--;
		pool->lanes[t->writes].running_behind -= t->behind;
		if (pool->running == 0)
			http_timer_set(pool->loop, &pool->idle_timer, pool->loop->now_ns + pool->idle_ns);
	}
	t->state = HTTP_IDLE;
	t->paused = false;
	start_waiting(pool);
}

static void describe_peer(CURL *easy, char ret[HTTP_PEER_BYTES])
{
	char *address = NULL;
	long port = 0;

	if (curl_easy_getinfo(easy, CURLINFO_PRIMARY_IP, &address) == CURLE_OK && address && *address &&
	    curl_easy_getinfo(easy, CURLINFO_PRIMARY_PORT, &port) == CURLE_OK)
		(void)snprintf(ret, HTTP_PEER_BYTES, "%s port %ld", address, port);
}

static bool since(CURL *easy, CURLINFO what)
{
	curl_off_t us = 0;

	return easy && curl_easy_getinfo(easy, what, &us) == CURLE_OK && us > 0;
}

/* How far it came before it failed with @code. A connection that was there before has done all but the answer. */
static enum http_stage stage_of(const struct http_transfer *t, CURLcode code)
{
	long fresh = 0;

	if (t->head_done ||
	    (t->easy && curl_easy_getinfo(t->easy, CURLINFO_NUM_CONNECTS, &fresh) == CURLE_OK && fresh == 0 &&
	     since(t->easy, CURLINFO_PRETRANSFER_TIME_T)))
		return HTTP_STAGE_ANSWER;
	if (code == CURLE_SSL_CONNECT_ERROR || code == CURLE_PEER_FAILED_VERIFICATION ||
	    code == CURLE_SSL_CACERT_BADFILE || code == CURLE_SSL_CIPHER || code == CURLE_SSL_CERTPROBLEM)
		return HTTP_STAGE_TLS;
	if (code == CURLE_COULDNT_RESOLVE_HOST || code == CURLE_COULDNT_RESOLVE_PROXY ||
	    !since(t->easy, CURLINFO_NAMELOOKUP_TIME_T))
		return HTTP_STAGE_NAME;
	if (!since(t->easy, CURLINFO_CONNECT_TIME_T))
		return HTTP_STAGE_CONNECT;
	return since(t->easy, CURLINFO_PRETRANSFER_TIME_T) ? HTTP_STAGE_ANSWER : HTTP_STAGE_TLS;
}

/* The address that a running transfer is connected or connecting to; NULL if it has none. *ret_host has it. */
static const char *address_of(const struct http_transfer *t, struct http_host *ret_host)
{
	char *url = NULL, *address = NULL;

	if (!t->easy || curl_easy_getinfo(t->easy, CURLINFO_EFFECTIVE_URL, &url) != CURLE_OK || !url ||
	    !http_host_of(url, ret_host))
		return NULL;
	if (*t->guard.allowed && !since(t->easy, CURLINFO_CONNECT_TIME_T))
		return t->guard.allowed;
	return curl_easy_getinfo(t->easy, CURLINFO_PRIMARY_IP, &address) == CURLE_OK && address && *address
		       ? address
		       : NULL;
}

static void avoid_address(struct http_transfer *t)
{
	struct http_host host;
	const char *address = address_of(t, &host);

	t->needs_new_connection = true;
	t->is_lone_failure = address && http_addresses_note_failure(&host, address, t->pool->loop->now_ns);
}

void http_transfer_time_out(struct http_transfer *t)
{
	if (t->state == HTTP_RUNNING)
		avoid_address(t);
	http_transfer_cancel(t);
}

/* A body without a range would begin again at its first byte. */
static bool can_fail_over(const struct http_transfer *t)
{
	struct http_host host;
	const char *address = address_of(t, &host);

	return (t->writes ? stage_of(t, CURLE_OPERATION_TIMEDOUT) != HTTP_STAGE_ANSWER
			  : !t->head_done || t->status == 206) &&
	       address && http_addresses_has_spare(&host, address, t->pool->loop->now_ns);
}

static void end(struct http_transfer *t, int status)
{
	if (status == -ERR_UNREACHABLE || is_server_error(t->status))
		avoid_address(t);
	if (t->easy)
		describe_peer(t->easy, t->peer);
	if (status == -ERR_UNREACHABLE && http_guard_explain(&t->guard, t->words, sizeof t->words)) {
		t->permanent = true;
		t->stage = HTTP_STAGE_CONNECT;
	}
	http_transfer_cancel(t);
	t->ops->done(t, status, t->words);
}

/* Starts a transfer again that on_resolve() has stopped, once the shared lookup has ended or is late. Without addresses, libcurl
 * looks the name up itself, and reports its own error. */
static void await_addresses(struct http_transfer *t, bool is_for_proxy)
{
	struct http_loop *loop = t->pool->loop;
	struct http_host host;
	char *url = NULL;

	(void)curl_easy_getinfo(t->easy, CURLINFO_EFFECTIVE_URL, &url);
	bool has_host = !is_for_proxy && url && http_host_of(url, &host);
	if (has_host && http_addresses_look_up(&host, loop->now_ns)) {
		t->name_state = HTTP_NAME_AWAITED;
		http_timer_set(loop, &t->timer,
			       loop->now_ns + MIN(NS_PER_MS + (loop->now_ns - t->activity_ns) / 4,
						  NAME_POLL_MAX_NS));
		return;
	}
	if (has_host)
		offer_addresses(t, &host);
	t->name_state = HTTP_NAME_OWN;
	t->words[0] = '\0';
	t->activity_ns = loop->now_ns;
	if (curl_multi_add_handle(loop->multi, t->easy) != CURLM_OK)
		end(t, -ENOMEM);
	else
		http_timer_set(loop, &t->timer, first_check_ns(t));
}

static void timer_fired(struct http_timer *timer)
{
	struct http_transfer *t = CONTAINER_OF(timer, struct http_transfer, timer);
	struct http_loop *loop = t->pool->loop;
	int64_t patience_ns = MAX(2 * t->pool->config.connect_timeout_ns, t->request.silence_ns);

	if (t->abort_code) {
		end(t, t->abort_code);
		return;
	}
	if (t->name_state == HTTP_NAME_AWAITED) {
		await_addresses(t, false);
		return;
	}
	if (t->paused)
		t->activity_ns = loop->now_ns;
	if (t->buffered_tls && loop->now_ns - t->activity_ns < BATCH_WAIT_NS) {
		http_timer_set(loop, timer, t->activity_ns + BATCH_WAIT_NS);
		return;
	}
	if (t->buffered_tls)
		http_tls_buffer_stop_batching(t->buffered_tls);
	if (t->request.failover_ns &&
	    (loop->now_ns - t->activity_ns < t->request.failover_ns || can_fail_over(t)))
		patience_ns = MIN(patience_ns, t->request.failover_ns);
	if (loop->now_ns - t->activity_ns < patience_ns) {
		http_timer_set(loop, timer, t->activity_ns + patience_ns);
		return;
	}
	t->stage = stage_of(t, CURLE_OPERATION_TIMEDOUT);
	(void)snprintf(t->words, sizeof t->words, "timeout: no data received for %lld ms",
		       (long long)(patience_ns / NS_PER_MS));
	end(t, -ERR_UNREACHABLE);
}

static bool hopeless(CURLcode code)
{
	return code == CURLE_PEER_FAILED_VERIFICATION || code == CURLE_SSL_CACERT_BADFILE ||
	       code == CURLE_URL_MALFORMAT || code == CURLE_UNSUPPORTED_PROTOCOL;
}

static void end_with(struct http_transfer *t, CURLcode code)
{
	if (code == CURLE_OK) {
		t->words[0] = '\0'; /* libcurl may have replaced a dead connection */
		end(t, 0);
		return;
	}
	if (t->abort_code) {
		end(t, t->abort_code);
		return;
	}
	if (t->name_state == HTTP_NAME_WANTED) {
		(void)curl_multi_remove_handle(t->pool->loop->multi, t->easy);
		await_addresses(t, code == CURLE_COULDNT_RESOLVE_PROXY);
		return;
	}
	t->permanent = hopeless(code);
	t->stage = stage_of(t, code);
	if (code == CURLE_SSL_CACERT_BADFILE)
		(void)snprintf(t->words, sizeof t->words, "ca.crt holds no valid PEM certificate");
	if (!t->words[0])
		(void)snprintf(t->words, sizeof t->words, "%s", curl_easy_strerror(code));
	end(t, code == CURLE_OUT_OF_MEMORY ? -ENOMEM : -ERR_UNREACHABLE);
}

/* NULL for libcurl's internal handles. */
static struct http_transfer *transfer_of(CURL *easy)
{
	char *private = NULL;

	(void)curl_easy_getinfo(easy, CURLINFO_PRIVATE, &private);
	return (struct http_transfer *)(void *)private;
}

void http_transfer_ended(CURL *easy, CURLcode code)
{
	end_with(transfer_of(easy), code);
}

void http_transfer_watches(CURL *easy, curl_socket_t fd, int what)
{
	struct http_transfer *t = easy ? transfer_of(easy) : NULL;

	if (t && what == CURL_POLL_IN)
		t->socket = fd;
	else if (t && t->socket == fd)
		t->socket = -1;
}

void http_transfer_resume(struct http_transfer *t)
{
	if (t->state != HTTP_RUNNING || !t->paused)
		return;
	t->paused = false;
	t->activity_ns = t->pool->loop->now_ns;
	/* curl delivers what it kept inside this call; an error of ours ends the transfer here, it sends no message. */
	CURLcode code = curl_easy_pause(t->easy, CURLPAUSE_CONT);
	if (code != CURLE_OK)
		end_with(t, code);
}
