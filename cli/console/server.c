#include "cli/console/server.h"

#include <arpa/inet.h>
#include <errno.h>
#include <gnutls/gnutls.h>
#include <microhttpd.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cli/console/logins.h"
#include "cli/console/view.h"
#include "cli/host/tcp_owner.h"
#include "cli/option_table.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/base/text_file.h"
#include "common/frame/resolve.h"

#define FRESH_NS NS_PER_S        /* an overview is shared by all browsers for so long */
#define RATES_NS (30 * NS_PER_S) /* an older one gives no rates */
#define SNAPSHOTS_NS \
	(300 * NS_PER_S) /* a list of snapshots is shown again for so long, since the store bills each */
#define SNAPSHOT_LISTS  32u
#define CONNECTIONS_MAX 64u
#define LISTINGS_MAX    8u /* at once, so that a store that hangs leaves connections for the figures */
#define TOTALS_SECONDS  10
#define PEM_MAX         ((size_t)1 << 20)

static const unsigned char console_html[] = {
#embed "web/index.html"
	, 0};
static const unsigned char console_css[] = {
#embed "web/console.css"
	, 0};
static const unsigned char console_js[] = {
#embed "web/console.js"
	, 0};

struct snapshot_list {
	char dataset[2 * NAME_LABEL_MAX + 2];
	cJSON *json; /* owned; NULL in an unused slot */
	int64_t listed_ns;
};

/* Each connection has a thread. */
struct server {
	const struct console_config *config;
	struct logins *logins; /* owned; NULL without keys */
	atomic_uint listings;

	pthread_mutex_t
		overview_lock; /* is held while the source is asked, so that all who wait share its result */
	cJSON *overview;       /* owned; the last one */
	struct err failure;    /* of the last attempt */
	int64_t overview_ns, asked_ns;

	pthread_mutex_t snapshots_lock;
	struct snapshot_list snapshots[SNAPSHOT_LISTS];
};

static enum MHD_Result respond(struct MHD_Connection *c, unsigned status, const char *type, const char *text)
{
	struct MHD_Response *r =
		MHD_create_response_from_buffer(strlen(text), (char *)(uintptr_t)text, MHD_RESPMEM_MUST_COPY);

	if (!r)
		return MHD_NO;
	(void)MHD_add_response_header(r, "Content-Type", type);
	(void)MHD_add_response_header(r, "Cache-Control", "no-store");
	(void)MHD_add_response_header(r, "X-Content-Type-Options", "nosniff");
	(void)MHD_add_response_header(
		r, "Content-Security-Policy",
		"default-src 'self'; img-src data:; base-uri 'none'; frame-ancestors 'none'");
	if (status == MHD_HTTP_UNAUTHORIZED)
		(void)MHD_add_response_header(r, "WWW-Authenticate",
					      "Basic realm=\"Larder\", charset=\"UTF-8\"");
	if (status == MHD_HTTP_METHOD_NOT_ALLOWED)
		(void)MHD_add_response_header(r, "Allow", "GET, HEAD");
	enum MHD_Result result = MHD_queue_response(c, status, r);
	MHD_destroy_response(r);
	return result;
}

static enum MHD_Result refuse(struct MHD_Connection *c, unsigned status, const char *message)
{
	return respond(c, status, "text/plain; charset=utf-8", message);
}

/* Frees @json. */
static enum MHD_Result respond_json(struct MHD_Connection *c, cJSON *json)
{
	char *text = cJSON_PrintUnformatted(json);

	cJSON_Delete(json);
	enum MHD_Result result = text ? respond(c, MHD_HTTP_OK, "application/json", text) : MHD_NO;
	cJSON_free(text);
	return result;
}

static void refresh_overview(struct server *s)
{
	struct err err = {0};
	cJSON *json;
	int r = s->config->source.overview(s->config->source.ctx, &json, &err);

	s->asked_ns = clock_mono_ns();
	s->failure = (struct err){0};
	if (r) {
		(void)err_set(&s->failure, r, "%s", err_words(&err, r));
		return;
	}
	view_filter(json, &s->config->scope);
	view_derive(json, s->asked_ns - s->overview_ns < RATES_NS ? s->overview : NULL);
	cJSON_Delete(s->overview);
	s->overview = json;
	s->overview_ns = s->asked_ns;
}

/* The caller frees *ret. */
static int get_overview(struct server *s, cJSON **ret, struct err *err)
{
	LOCK_GUARD(&s->overview_lock);

	if (!s->asked_ns || clock_mono_ns() - s->asked_ns > FRESH_NS)
		refresh_overview(s);
	if (s->failure.code)
		return err_copy(err, s->failure.code, &s->failure);
	*ret = cJSON_Duplicate(s->overview, true);
	return *ret ? 0 : -ENOMEM;
}

static enum MHD_Result send_overview(struct server *s, struct MHD_Connection *c, const struct login *login)
{
	struct err err = {0};
	cJSON *json = NULL;
	int r = get_overview(s, &json, &err);

	if (r)
		return refuse(c, MHD_HTTP_SERVICE_UNAVAILABLE, err_words(&err, r));
	if (login->mistake.code)
		(void)!json_put(
			cJSON_GetObjectItem(json, "problems"), NULL,
			json_make("{'dataset':'','node':'','time_ms':0,'message':$s,'remedy':$s}",
				  login->mistake.text,
				  "Fix the console's key file. Until then, only its unchanged keys work."));
	view_restrict(json, &login->scope);
	return respond_json(c, json);
}

static const char *value_of(struct MHD_Connection *c, enum MHD_ValueKind kind, const char *name)
{
	const char *value = MHD_lookup_connection_value(c, kind, name);

	return value ? value : "";
}

/* The slot of the dataset @name, or else the oldest. */
static struct snapshot_list *slot_for(struct server *s, const char *name)
{
	struct snapshot_list *oldest = s->snapshots;

	for (struct snapshot_list *l = s->snapshots; l < s->snapshots + SNAPSHOT_LISTS; l++) {
		if (strcmp(l->dataset, name) == 0)
			return l;
		oldest = l->listed_ns < oldest->listed_ns ? l : oldest;
	}
	return oldest;
}

/* A copy of a recent list, which the caller frees; or NULL. */
static cJSON *recall_snapshots(struct server *s, const char *name)
{
	LOCK_GUARD(&s->snapshots_lock);
	const struct snapshot_list *l = slot_for(s, name);
	bool is_recent = strcmp(l->dataset, name) == 0 && clock_mono_ns() - l->listed_ns <= SNAPSHOTS_NS;

	return is_recent ? cJSON_Duplicate(l->json, true) : NULL;
}

/* Returns a recent list again, unless @is_forced. The caller frees *ret. */
static int list_snapshots(struct server *s, const struct dataset_ref *of, const char *name, bool is_forced,
			  cJSON **ret, struct err *err)
{
	*ret = is_forced ? NULL : recall_snapshots(s, name);
	if (*ret)
		return 0;
	int r = s->config->source.snapshots(s->config->source.ctx, of, TOTALS_SECONDS, ret, err);
	if (r)
		return r;
	(void)!json_put(*ret, "listed_ms", json_make("$u", (uint64_t)(clock_wall_ns() / NS_PER_MS)));

	LOCK_GUARD(&s->snapshots_lock);
	struct snapshot_list *l = slot_for(s, name);
	cJSON_Delete(l->json);
	*l = (struct snapshot_list){.json = cJSON_Duplicate(*ret, true), .listed_ns = clock_mono_ns()};
	(void)snprintf(l->dataset, sizeof l->dataset, "%s", name);
	return 0;
}

/* Sends a directory, or with @of_snapshots the dataset's snapshots. */
static enum MHD_Result send_listing(struct server *s, struct MHD_Connection *c, const struct access_key *key,
				    bool of_snapshots)
{
	const struct console_source *source = &s->config->source;
	char name[2 * NAME_LABEL_MAX + 2];
	struct dataset_ref where;
	struct err err = {0};
	cJSON *json;

	if (dataset_ref_parse_name(value_of(c, MHD_GET_ARGUMENT_KIND, "dataset"), &where, &err))
		return refuse(c, MHD_HTTP_BAD_REQUEST, err.text);
	(void)snprintf(name, sizeof name, "%s/%s", where.namespace_, where.name);
	where.path = value_of(c, MHD_GET_ARGUMENT_KIND, "path");
	CLEANUP(free_str) char *directory = mem_printf("%s/", where.path);
	if (!directory || !access_key_allows(&s->config->scope, name) ||
	    !(of_snapshots ? access_key_allows(key, name)
			   : access_key_allows_path(key, name, directory, false)))
		return refuse(c, MHD_HTTP_FORBIDDEN,
			      access_key_allows_path(key, name, NULL, false)
				      ? "you may read only some directories of this dataset"
				      : "you may not read this dataset");
	int r;
	if (atomic_fetch_add(&s->listings, 1) >= LISTINGS_MAX)
		r = err_set(&err, -EBUSY, "%u other listings are still waiting; try again later",
			    LISTINGS_MAX);
	else if (of_snapshots)
		r = list_snapshots(s, &where, name, *value_of(c, MHD_GET_ARGUMENT_KIND, "refresh"), &json,
				   &err);
	else
		r = source->browse(source->ctx, &where, value_of(c, MHD_GET_ARGUMENT_KIND, "after"),
				   *value_of(c, MHD_GET_ARGUMENT_KIND, "totals") ? TOTALS_SECONDS : 0, &json,
				   &err);
	atomic_fetch_sub(&s->listings, 1);
	if (!r)
		return respond_json(c, json);
	bool missing = r == -ENOENT || r == -ENOTDIR || r == -ENAMETOOLONG;
	return refuse(c,
		      missing        ? MHD_HTTP_NOT_FOUND
		      : r == -EACCES ? MHD_HTTP_FORBIDDEN
				     : MHD_HTTP_SERVICE_UNAVAILABLE,
		      err_words(&err, r));
}

static enum MHD_Result route(struct server *s, struct MHD_Connection *c, const char *url,
			     const struct login *login)
{
	if (strcmp(url, "/") == 0)
		return respond(c, MHD_HTTP_OK, "text/html; charset=utf-8", (const char *)console_html);
	if (strcmp(url, "/console.css") == 0)
		return respond(c, MHD_HTTP_OK, "text/css; charset=utf-8", (const char *)console_css);
	if (strcmp(url, "/console.js") == 0)
		return respond(c, MHD_HTTP_OK, "text/javascript; charset=utf-8", (const char *)console_js);
	if (strcmp(url, "/api/overview") == 0)
		return send_overview(s, c, login);
	if (strcmp(url, "/api/files") == 0)
		return send_listing(s, c, &login->scope, false);
	if (strcmp(url, "/api/snapshots") == 0 && s->config->source.snapshots)
		return send_listing(s, c, &login->scope, true);
	return refuse(c, MHD_HTTP_NOT_FOUND, "not found");
}

/* ---- who may look ---- */

static enum MHD_Result route_with_login(struct server *s, struct MHD_Connection *c, const char *url)
{
	const struct sockaddr *client =
		MHD_get_connection_info(c, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr;
	struct login login;
	struct err err = {0};
	int r = logins_admit(s->logins, client, value_of(c, MHD_HEADER_KIND, "Authorization"), &login, &err);
	unsigned status = r == -EAGAIN ? MHD_HTTP_TOO_MANY_REQUESTS : MHD_HTTP_UNAUTHORIZED;
	enum MHD_Result result = r ? refuse(c, status, err_words(&err, r)) : route(s, c, url, &login);

	login_done(&login);
	return result;
}

/* Whether HOST or HOST:PORT is loopback. Another name that resolves to it could be any web site's (DNS rebinding). */
static bool is_loopback(const char *authority)
{
	char host[INET6_ADDRSTRLEN];
	struct in_addr v4;

	(void)snprintf(host, sizeof host, "%.*s", (int)strcspn(authority, authority[0] == '[' ? "]" : ":"),
		       authority);
	return strcasecmp(host, "localhost") == 0 || strcmp(host, "[::1") == 0 ||
	       (inet_pton(AF_INET, host, &v4) == 1 && ntohl(v4.s_addr) >> 24 == IN_LOOPBACKNET);
}

static bool is_known_user(const struct console_config *config, struct MHD_Connection *c)
{
	const char *sudo = getenv("SUDO_UID");
	uint64_t caller;
	uid_t user;

	if (!tcp_peer_owner(MHD_get_connection_info(c, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd, &user))
		return false;
	return !user || user == geteuid() ||
	       (sudo && number_parse(sudo, UINT32_MAX - 1, &caller) == 0 && user == caller) ||
	       (config->admits && config->admits(config->admits_ctx, user));
}

static enum MHD_Result on_request(void *ctx, struct MHD_Connection *c, const char *url, const char *method,
				  const char *version, const char *body, size_t *body_len, void **state)
{
	struct server *s = ctx;

	(void)version, (void)body, (void)state;
	if ((strcmp(method, "GET") != 0 && strcmp(method, "HEAD") != 0) || *body_len)
		return refuse(c, MHD_HTTP_METHOD_NOT_ALLOWED, "the console is read-only");
	if (!s->config->keys && !is_loopback(value_of(c, MHD_HEADER_KIND, "Host")))
		return refuse(c, MHD_HTTP_FORBIDDEN,
			      "without access keys, the console answers only as localhost or 127.0.0.1");
	if (!s->config->keys && !is_known_user(s->config, c))
		return refuse(
			c, MHD_HTTP_FORBIDDEN,
			"without access keys, this console answers only the user who started it, root and the instance's --group");
	if (!s->config->keys)
		return route(s, c, url, &(struct login){.scope = s->config->scope});
	return route_with_login(s, c, url);
}

/* ---- starting ---- */

static int check_certificate(const struct console_config *c, struct err *err)
{
	gnutls_certificate_credentials_t credentials;

	if (!c->tls_cert || !c->tls_key)
		return err_set(err, -EINVAL, "the console needs both a TLS certificate and its key");
	if (gnutls_certificate_allocate_credentials(&credentials) < 0)
		return -ENOMEM;
	int r = gnutls_certificate_set_x509_key_file(credentials, c->tls_cert, c->tls_key,
						     GNUTLS_X509_FMT_PEM);
	gnutls_certificate_free_credentials(credentials);
	return r < 0 ? err_set(err, -EINVAL, "the console's TLS certificate or key: %s", gnutls_strerror(r))
		     : 0;
}

static int check_access(const struct console_config *c, struct err *err)
{
	if (!c->keys && !is_loopback(c->address))
		return err_set(
			err, -EINVAL,
			"the console needs a login to listen on %s; use 127.0.0.1, or give it access keys (see --help)",
			c->address);
	return c->keys ? logins_check_file(c->keys, err) : 0;
}

int console_listen(const struct console_config *c, struct err *err)
{
	const char *port = strrchr(c->address, ':');
	char numeric[RESOLVE_ADDRESS_MAX];
	struct sockaddr_storage address;
	socklen_t len;

	if (strncmp(c->address, "localhost:", 10) == 0)
		(void)snprintf(numeric, sizeof numeric, "127.0.0.1:%s", c->address + 10);
	else
		(void)snprintf(numeric, sizeof numeric, "%s", c->address);
	if (!port || resolve_socket_path(numeric) || resolve_numeric(numeric, &address, &len, NULL))
		return err_set(err, -EINVAL,
			       "console address \"%.80s\" must be ADDR:PORT, like " CONSOLE_ADDRESS_DEFAULT,
			       c->address);
	int r = check_access(c, err);
	if (!r && (c->tls_cert || c->tls_key))
		r = check_certificate(c, err);
	if (r)
		return r;
	CLEANUP(fd_close) int fd = socket(address.ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)) ||
	    bind(fd, (struct sockaddr *)&address, len) || listen(fd, SOMAXCONN) ||
	    getsockname(fd, (struct sockaddr *)&address, &len))
		return err_set(err, -errno, "the console cannot listen on %s: %s", c->address,
			       err_text(-errno));
	(void)printf("console: %s://%.*s:%d/\n", c->tls_cert ? "https" : "http", (int)(port - c->address),
		     c->address,
		     ntohs(((struct sockaddr_in *)&address)->sin_port)); /* at the same offset for IPv6 */
	(void)fflush(stdout);
	if (!c->tls_cert && !is_loopback(c->address))
		(void)fputs("warning: without TLS, console logins cross the network unencrypted\n", stderr);
	return fd_take(&fd);
}

static bool is_bound_to_loopback(int fd)
{
	union {
		struct sockaddr any;
		struct sockaddr_in v4;
		struct sockaddr_in6 v6;
	} a = {.v6 = {0}};

	(void)getsockname(fd, &a.any, &(socklen_t){sizeof a});
	return a.any.sa_family == AF_INET ? ntohl(a.v4.sin_addr.s_addr) >> 24 == IN_LOOPBACKNET
					  : IN6_IS_ADDR_LOOPBACK(&a.v6.sin6_addr);
}

int console_serve(const struct console_config *c, int listen_fd, struct err *err)
{
	CLEANUP(free_str) char *cert = NULL;
	CLEANUP(text_wipe) char *key = NULL;
	struct server s = {.config = c,
			   .overview_lock = PTHREAD_MUTEX_INITIALIZER,
			   .snapshots_lock = PTHREAD_MUTEX_INITIALIZER};
	struct MHD_Daemon *daemon = NULL;
	size_t len;

	if (!c->keys && !is_bound_to_loopback(listen_fd)) /* it may be inherited */
		return err_set(err, -EINVAL, "the console needs access keys beyond loopback");
	int r = c->keys ? logins_new(c->keys, &s.logins) : 0;
	if (r)
		return r;
	(void)signal(SIGPIPE, SIG_IGN);
	if (!c->tls_cert || (!text_file_read(c->tls_cert, PEM_MAX, &cert, &len) &&
			     !text_file_read(c->tls_key, PEM_MAX, &key, &len)))
		daemon = MHD_start_daemon(
			MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_THREAD_PER_CONNECTION |
				(cert ? MHD_USE_TLS : 0u),
			0, NULL, NULL, on_request, &s, MHD_OPTION_LISTEN_SOCKET, listen_fd,
			MHD_OPTION_CONNECTION_LIMIT, CONNECTIONS_MAX, MHD_OPTION_PER_IP_CONNECTION_LIMIT,
			CONNECTIONS_MAX / 2, MHD_OPTION_CONNECTION_TIMEOUT, 60u,
			cert ? MHD_OPTION_HTTPS_MEM_CERT : MHD_OPTION_END, cert, MHD_OPTION_HTTPS_MEM_KEY,
			key, MHD_OPTION_HTTPS_PRIORITIES, "NORMAL:-VERS-TLS1.0:-VERS-TLS1.1", MHD_OPTION_END);
	while (daemon)
		(void)pause();
	(void)logins_free(s.logins);
	return err_set(err, -EIO, "cannot start the console's HTTP server");
}
