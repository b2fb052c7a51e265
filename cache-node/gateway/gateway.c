#include "cache-node/gateway/gateway.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "cache-node/gateway/internal.h"
#include "common/base/clock.h"
#include "common/base/cpus.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/frame/resolve.h"
#include "common/monitor/loopback.h"

#define LOGIN_THREADS    4
#define CONNECTIONS_MAX  4096u
#define CONNECTION_BYTES ((size_t)24 << 10) /* for the request line and all headers, both ways */
#define TIMEOUT_S        120u               /* without any traffic */

struct client {
	struct list idle; /* guarded by gateway.lock */
	int fd;
};

/* At the limit, the connection that was idle longest makes room, so neither pools nor slow senders can lock others out. */
static void on_connection(void *ctx, struct MHD_Connection *connection, void **own,
			  enum MHD_ConnectionNotificationCode event)
{
	struct gateway *g = ctx;
	struct client *c = *own;

	LOCK_GUARD(&g->lock);
	if (event == MHD_CONNECTION_NOTIFY_CLOSED) {
		g->connections--;
		if (c)
			list_remove(&c->idle);
		(void)mem_free(c);
		return;
	}
	if (++g->connections > g->connections_max && !list_empty(&g->idle)) {
		(void)shutdown(LIST_ENTRY(g->idle.next, struct client, idle)->fd, SHUT_RDWR);
		list_remove(g->idle.next);
	}
	*own = c = mem_alloc(sizeof *c);
	if (!c)
		return;
	c->fd = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
	list_push_back(&g->idle, &c->idle);
}

static void set_idle(struct exchange *x, bool idle)
{
	struct client *c =
		MHD_get_connection_info(x->connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context;

	if (!c)
		return;
	LOCK_GUARD(&x->gateway->lock);
	list_remove(&c->idle);
	if (idle)
		list_push_back(&x->gateway->idle, &c->idle);
}

/* The only place where the library shows the target as it was sent, which is what a signature covers. */
static void *on_target(void *ctx, const char *target, struct MHD_Connection *connection)
{
	size_t size = target ? strlen(target) + 1 : 0;
	struct exchange *x = size ? mem_calloc(1, sizeof *x + 3 * size) : NULL;

	if (!x)
		return NULL;
	x->gateway = ctx;
	x->connection = connection;
	memcpy(x->target, target, size);
	audit_connect(x);
	(void)snprintf(x->id, sizeof x->id, "%016" PRIX64,
		       (uint64_t)atomic_fetch_add(&x->gateway->requests, 1));
	return x;
}

static enum MHD_Result on_header(void *ctx, enum MHD_ValueKind kind, const char *name, const char *value)
{
	struct request *r = ctx;

	(void)kind;
	if (r->header_count < REQUEST_FIELDS_MAX)
		r->headers[r->header_count++] = (struct request_field){name, value ? value : ""};
	return MHD_YES;
}

static bool has_body(struct MHD_Connection *connection)
{
	const char *length = MHD_lookup_connection_value(connection, MHD_HEADER_KIND, "Content-Length");

	return (length && strcmp(length, "0") != 0) ||
	       MHD_lookup_connection_value(connection, MHD_HEADER_KIND, "Transfer-Encoding");
}

/* Its signature is in the body, so it would be refused as anonymous. */
static bool is_form_upload(const struct request *r)
{
	const char *type =
		strcmp(r->method, "POST") == 0 && !r->query_count ? request_header(r, "content-type") : NULL;

	return type && strcasestr(type, "multipart/form-data");
}

static void free_exchange(struct work_item *work)
{
	struct exchange *x = CONTAINER_OF(work, struct exchange, work);

	if (x->response)
		MHD_destroy_response(x->response);
	profile_end(x->profile);
	login_release(x);
	download_release(x);
	mutation_release(x);
	hub_release(x);
	buffer_release(x);
	bucket_release(x->gateway, &x->bucket);
	identity_release(x);
	keepalive_release(x);
	(void)mem_free(x->event);
	(void)mem_free(x->copy_source);
	(void)mem_free(x->origin);
	(void)mem_free(x);
}

static void run_job(struct work_item *work)
{
	struct exchange *x = CONTAINER_OF(work, struct exchange, work);
	bool is_read = request_is_read(&x->request);
	struct blocked_read read;

	TRACE_SCOPE(x->trace);
	if (is_read)
		statistics_begin_read(&read);
	profile_current = x->profile;
	WORKLOAD_SCOPE(x->workload);
	enum s3_code code = x->job(x);
	statistics_name_workload(x);
	profile_current = NULL;
	if (!is_read && x->bucket.tree && x->bucket.key)
		confirmed_set(&x->bucket, NULL);
	if (is_read)
		statistics_end_read(&read);
	if (code)
		(void)respond_error(x, code);
	if (!x->keepalive) {
		MHD_resume_connection(x->connection);
	} else if (keepalive_end_job(x)) {
		audit_record(x, false);
		free_exchange(work);
	}
}

enum MHD_Result exchange_defer(struct exchange *x, enum s3_code (*job)(struct exchange *x))
{
	x->job = job;
	x->work.run = run_job;
	x->holds_response = true;
	MHD_suspend_connection(x->connection);
	blocking_pool_add(&x->bucket.threads->pool, &x->work);
	return MHD_YES;
}

/* Once there is a response, the rest of the body is discarded. */
static enum MHD_Result continue_request(struct exchange *x, const char *body, size_t len, size_t *ret_left)
{
	if (keepalive_is_running(x))
		return keepalive_respond(x);
	if (x->awaits_sync) {
		x->awaits_sync = x->holds_response = false;
		bucket_release(x->gateway, &x->bucket);
		x->bucket = (struct s3_bucket){0};
		return dispatch_request(x);
	}
	if (x->status && (len || !x->holds_response))
		return MHD_YES;
	if (x->login)
		return login_continue(x, body, len);
	if (x->is_webhook)
		return webhook_continue(x, body, len);
	if (x->hub && !x->status && !x->download)
		return hub_continue(x, body, len);
	if (x->mutation && !x->status)
		return mutation_continue(x, body, len, ret_left);
	x->holds_response = false;
	return x->status ? respond(x, x->status, TAKE(x->response)) : download_continue(x);
}

static enum MHD_Result start_hub_request(struct exchange *x)
{
	enum s3_code code = hub_open(x);

	x->holds_response = !x->begun && x->key; /* an error waits for the end of the body */
	if (code)
		return respond_error(x, code);
	set_idle(x, false);
	return x->begun ? hub_continue(x, NULL, 0) : MHD_YES;
}

/* A response to the first call closes the connection without reading the body, which is right only if there is one. */
static enum MHD_Result on_request(void *ctx, struct MHD_Connection *connection, const char *url,
				  const char *method, const char *version, const char *body, size_t *body_len,
				  void **own)
{
	struct gateway *g = ctx;
	struct exchange *x = *own;
	size_t received = *body_len;

	(void)url, (void)version;
	*body_len = 0;
	if (!x)
		return MHD_NO;
	if (x->request.method)
		return continue_request(x, body, received, body_len);
	if (!x->begun && !has_body(connection)) {
		x->begun = true;
		return MHD_YES;
	}
	x->request.method = method;
	if (MHD_get_connection_values(connection, MHD_HEADER_KIND, on_header, &x->request) >
	    REQUEST_FIELDS_MAX)
		return respond_error(x, S3_FAIL(&x->err, S3_InvalidRequest,
						"The request has more than %d headers.", REQUEST_FIELDS_MAX));
	audit_begin(x);
	TRACE_SCOPE(x->trace);
	enum s3_code code = request_parse(&x->request, x->target, g->config.domain,
					  x->target + strlen(x->target) + 1, &x->err);
	if (!code && (g->config.ldap || g->config.identify) && strcmp(method, "POST") == 0 &&
	    !x->request.bucket[0])
		return login_start(x);
	if (!code && webhook_is_wanted(&x->request))
		return webhook_start(x);
	cors_note_origin(x);
	if (!code && anonymous_is_wanted(x))
		return anonymous_respond(x);
	if (!code && hub_is_wanted(&x->request))
		return start_hub_request(x);
	bool is_parsed = !code;
	if (!code && is_form_upload(&x->request))
		code = S3_FAIL(&x->err, S3_NotImplemented,
			       "PostObject is not implemented; use a presigned PUT.");
	if (!code)
		code = identity_authenticate(x);
	if (is_parsed)
		audit_describe(x);
	if (!code && !x->begun && request_is_read(&x->request))
		code = S3_FAIL(&x->err, S3_InvalidRequest, "A %s request must not have a body.", method);
	if (code)
		return respond_error(x, code);
	set_idle(x, false);
	/* A client that is already sending would see a reset in place of an early error. */
	x->holds_response = !x->begun && !request_header(&x->request, "expect");
	return dispatch_request(x);
}

static void on_completed(void *ctx, struct MHD_Connection *connection, void **own,
			 enum MHD_RequestTerminationCode how)
{
	struct exchange *x = *own;

	(void)ctx, (void)connection;
	if (!x)
		return;
	set_idle(x, true);
	*own = NULL;
	if (!keepalive_end_connection(x))
		return;
	if (how != MHD_REQUEST_TERMINATED_COMPLETED_OK)
		download_cut_short(x);
	audit_record(x, how == MHD_REQUEST_TERMINATED_COMPLETED_OK);
	x->work.run = free_exchange;
	if (mutation_is_open(x))
		blocking_pool_add(&x->bucket.threads->pool, &x->work);
	else
		free_exchange(&x->work);
}

static int (*const reloaders[])(struct gateway *, struct err *) = {identity_reload, certificate_reload,
								   login_reload, accounts_reload};
static pthread_mutex_t file_errors_lock = PTHREAD_MUTEX_INITIALIZER;
static struct err file_errors[LENGTH(reloaders)];

/* An error is logged once and is not fatal: mounts must not depend on these files. One thread at a time. */
static void reload_files(struct gateway *g)
{
	for (size_t i = 0; i < LENGTH(reloaders); i++) {
		struct err err = {0};
		if (reloaders[i](g, &err) == 0)
			err = (struct err){0};
		else if (!file_errors[i].code)
			log_write(LOG_ERROR, "the S3 gateway cannot load a file", LOG_STR("error", err.text),
				  NULL);
		LOCK_GUARD(&file_errors_lock);
		file_errors[i] = err;
	}
}

struct err gateway_file_error(void)
{
	LOCK_GUARD(&file_errors_lock);
	for (size_t i = 0; i < LENGTH(file_errors); i++)
		if (file_errors[i].code)
			return file_errors[i];
	return (struct err){0};
}

static int64_t housekeeping(void *gateway)
{
	reload_files(gateway);
	buckets_expire(gateway);
	keepalive_tick(gateway);
	return clock_mono_ns() + NS_PER_S;
}

static bool listen_at(struct gateway *g, struct sockaddr *address, unsigned threads)
{
	unsigned flags = MHD_USE_EPOLL_INTERNAL_THREAD | MHD_ALLOW_SUSPEND_RESUME |
			 (address->sa_family == AF_INET6 ? MHD_USE_DUAL_STACK : 0u) |
			 (g->config.tls_cert ? MHD_USE_TLS : 0u);

	return MHD_start_daemon(flags, 0, NULL, NULL, on_request, g, MHD_OPTION_SOCK_ADDR, address,
				MHD_OPTION_THREAD_POOL_SIZE, threads, MHD_OPTION_CONNECTION_LIMIT,
				g->connections_max + g->connections_max / 8,
				MHD_OPTION_CONNECTION_MEMORY_LIMIT, CONNECTION_BYTES,
				MHD_OPTION_CONNECTION_TIMEOUT, TIMEOUT_S, MHD_OPTION_URI_LOG_CALLBACK,
				on_target, g, MHD_OPTION_NOTIFY_COMPLETED, on_completed, g,
				MHD_OPTION_NOTIFY_CONNECTION, on_connection, g,
				g->config.tls_cert ? MHD_OPTION_HTTPS_CERT_CALLBACK : MHD_OPTION_END,
				certificate_select, MHD_OPTION_HTTPS_PRIORITIES,
				"NORMAL:-VERS-TLS1.0:-VERS-TLS1.1", MHD_OPTION_END) != NULL;
}

int gateway_start(const struct gateway_config *config, struct err *err)
{
	struct rlimit files = {1024, 1024};
	struct sockaddr_storage address;
	socklen_t len;

	int r = resolve_numeric(config->address, &address, &len, err);
	if (r)
		return r;
	struct gateway *g = mem_calloc(1, sizeof *g);
	if (!g)
		return err_set(err, -ENOMEM, "out of memory");
	g->config = *config;
	atomic_init(&g->requests, (uint64_t)clock_wall_ns());
	(void)pthread_mutex_init(&g->lock, NULL);
	(void)pthread_mutex_init(&g->keepalive_lock, NULL);
	list_init(&g->keepalives);
	list_init(&g->threads);
	route_cache_init(&g->routes);
	list_init(&g->idle);
	(void)getrlimit(RLIMIT_NOFILE,
			&files); /* a connection may hold two descriptors, and mounts need theirs */
	g->connections_max = (unsigned)MIN(files.rlim_cur / 5, CONNECTIONS_MAX);
	r = workqueue_init(&g->login_queue, config->ldap || config->identify ? LOGIN_THREADS : 1, "s3-login");
	if (r) {
		(void)mem_free(g);
		return err_set(err, r, "cannot start the login threads");
	}
	if (!listen_at(g, (struct sockaddr *)&address, MIN(MAX(cpus_available(), 2u), 32u))) {
		workqueue_done(&g->login_queue);
		(void)mem_free(g);
		return err_set(err, -EADDRINUSE,
			       "cannot listen on %s for S3: it is in use, or not an address of this machine",
			       config->address);
	}
	struct sockaddr_in loopback;
	if (loopback_of_pod(&address, &loopback) && !listen_at(g, (struct sockaddr *)&loopback, 2))
		log_write(
			LOG_WARN,
			"the S3 gateway cannot listen on loopback, so kubectl port-forward does not reach it",
			NULL);
	reload_files(g);
	return task_start(&g->housekeeping,
			  &(struct task_config){.name = "s3-reload", .run = housekeeping, .ctx = g},
			  clock_mono_ns() + NS_PER_S);
}
