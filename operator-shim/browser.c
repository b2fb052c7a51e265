#include "operator-shim/browser.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <microhttpd.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "api/browser.h"
#include "api/dataset_fields.h"
#include "api/volume.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/lock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/text_file.h"
#include "common/kube/json.h"
#include "common/kube/objects.h"
#include "common/tls/request.h"
#include "operator-shim/browser_request.h"

#define RUNS_MAX        8u /* at once */
#define TENANT_RUNS_MAX 3u /* of those, for one namespace */
#define REVIEW_NS       (10 * NS_PER_S)
#define OUTPUT_MAX      (16u << 20)
#define PEM_MAX         (64u << 10)
#define LIFE_S          (INT64_C(3650) * 86400)

struct browser {
	struct kube *kube;
	char program[PATH_MAX];
	pthread_mutex_t lock;                       /* guards the next */
	char runs[RUNS_MAX][DATASET_LABEL_MAX + 1]; /* the namespace of each; "": free */
};

/* The body of a request, while it arrives. */
struct body {
	size_t len;
	char text[BROWSER_REQUEST_MAX];
};

/* What a command has printed. */
struct output {
	char *text; /* owned: its standard output */
	size_t len, room;
	char *errors; /* owned: its standard error, if the response includes that */
};

static bool is_guest(const struct browser_request *q)
{
	return strcmp(q->tenant, q->namespace_) != 0;
}

static int authorize_guest(struct browser *b, const struct browser_request *q, const cJSON *review,
			   struct err *err)
{
	CLEANUP(kube_json_free) cJSON *grants = NULL;
	CLEANUP(kube_json_free) cJSON *volume = NULL;
	char path[KUBE_NAME_MAX + 64];
	const struct kube_request get = {.path = path, .timeout_ns = REVIEW_NS};

	(void)snprintf(path, sizeof path, "/apis/" DATASET_API_VERSION "/namespaces/%s/datasetgrants",
		       q->namespace_);
	int r = kube_ask(b->kube, &get, &grants, err);
	(void)snprintf(path, sizeof path, "/api/v1/persistentvolumes/%s", q->volume);
	if (!r && *q->volume)
		r = kube_ask(b->kube, &get, &volume, err);
	return r && r != -ENOENT ? r : browser_check_guest(q, review, json_at(grants, "items"), volume, err);
}

static int authenticate(struct browser *b, const struct browser_request *q, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *question = NULL;
	CLEANUP(kube_json_free) cJSON *review = NULL;

	int r = kube_review_new(q->token, &question, err);
	if (!r && !json_put(cJSON_GetObjectItemCaseSensitive(question, "spec"), "audiences",
			    json_make("['" BROWSER_NAME "']")))
		r = -ENOMEM;
	if (!r)
		r = kube_ask(b->kube,
			     &(struct kube_request){
				     .path = KUBE_REVIEWS, .body = question, .timeout_ns = REVIEW_NS},
			     &review, err);
	if (!r)
		r = browser_check_review(review, q->tenant, err);
	if (!r && is_guest(q))
		r = authorize_guest(b, q, review, err);
	log_write(r ? LOG_WARN : LOG_INFO, r ? "request denied" : "request allowed",
		  LOG_STR("command", q->argv[1]), LOG_STR("dataset", q->is_copy ? q->dataset : q->argv[2]),
		  LOG_STR("user", json_text(review, "status.user.username")), NULL);
	return r;
}

/* The slot, or NULL if there is none for this namespace. */
static char *begin_run(struct browser *b, const char *namespace_)
{
	char *slot = NULL;
	unsigned own = 0;

	LOCK_GUARD(&b->lock);
	for (size_t i = 0; i < RUNS_MAX; i++) {
		own += strcmp(b->runs[i], namespace_) == 0;
		slot = b->runs[i][0] ? slot : b->runs[i];
	}
	if (!slot || own >= TENANT_RUNS_MAX)
		return NULL;
	(void)snprintf(slot, sizeof b->runs[0], "%s", namespace_);
	return slot;
}

static int read_all(int fd, int64_t limit_ns, struct output *out, struct err *err)
{
	int64_t deadline_ns = clock_mono_ns() + limit_ns;

	for (;;) {
		int64_t left_ms = (deadline_ns - clock_mono_ns()) / NS_PER_MS;
		if (left_ms <= 0 || poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, (int)left_ms) == 0)
			return err_set(
				err, -ETIMEDOUT, "%s",
				limit_ns == BROWSER_RUN_S * NS_PER_S
					? "the command took more than a minute; name a smaller directory"
					: "the command has not finished after 11 minutes; run it again");
		if (out->len == OUTPUT_MAX)
			return err_set(err, -EFBIG,
				       "the output is larger than %u MiB; name a smaller directory",
				       OUTPUT_MAX >> 20);
		char *more = out->len == out->room ? mem_resize(out->text, 2, out->room) : out->text;
		if (!more)
			return -ENOMEM;
		out->room *= out->len == out->room ? 2 : 1;
		out->text = more;
		ssize_t n = read(fd, out->text + out->len, out->room - out->len);
		if (n == 0 || (n < 0 && errno != EINTR))
			return n ? -errno : 0;
		out->len += (size_t)MAX(n, 0);
	}
}

static int spawn(const struct browser *b, const struct browser_request *q, int out_fd, int error_fd,
		 pid_t *ret)
{
	posix_spawn_file_actions_t actions;
	int r = posix_spawn_file_actions_init(&actions);

	if (r)
		return -r;
	r = posix_spawn_file_actions_adddup2(&actions, out_fd, STDOUT_FILENO);
	if (!r)
		r = posix_spawn_file_actions_adddup2(&actions, error_fd, STDERR_FILENO);
	if (!r)
		r = posix_spawn(ret, b->program, &actions, NULL, (char *const *)(uintptr_t)q->argv,
				environ); /* only read */
	(void)posix_spawn_file_actions_destroy(&actions);
	return -r;
}

/* The last OUTPUT_MAX bytes of the file @fd, which the caller frees; NULL without memory. */
static char *read_errors(int fd)
{
	off_t size = MAX(lseek(fd, 0, SEEK_END), 0), len = MIN(size, (off_t)OUTPUT_MAX);
	char *text = mem_calloc((size_t)len + 1, 1);

	if (text)
		(void)!pread(fd, text, (size_t)len, size - len);
	return text;
}

/* Fills @out. If the command fails, @err has the start of its standard error. */
static int run_command(const struct browser *b, const struct browser_request *q, struct output *out,
		       struct err *err)
{
	char said[sizeof err->text] = "";
	int ends[2], status = 0;
	pid_t pid = 0;

	CLEANUP(fd_close) int errors = memfd_create("errors", MFD_CLOEXEC);
	if (errors < 0 || pipe2(ends, O_CLOEXEC) != 0)
		return -errno;
	CLEANUP(fd_close) int from = ends[0];
	int r = spawn(b, q, ends[1], errors, &pid);
	(void)fd_close(ends[1]);
	if (r)
		return err_set(err, r, "cannot run larder: %s", err_text(r));
	bool is_doctor = strcmp(q->argv[1], "doctor") == 0, is_flush = strcmp(q->argv[1], "flush") == 0;
	r = read_all(from, browser_run_seconds(q->argv[1]) * NS_PER_S, out, err);
	if (r)
		(void)kill(pid, SIGKILL);
	while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
		;
	if (!r && is_flush && is_guest(q)) { /* its output may name the files of other tenants */
		out->len = 0;
		return status ? err_set(err, -EREMOTE,
					"cannot confirm that all writes are in the store; "
					"the Dataset's owner can see why with kubectl larder pending %s",
					q->dataset)
			      : 0;
	}
	if (!r && q->wants_stderr && !(out->errors = read_errors(errors)))
		return -ENOMEM;
	if (r || !status || (is_doctor && out->len)) /* its report says what has failed */
		return r;
	(void)!pread(errors, said, sizeof said - 1, 0);
	return err_set(err, -EREMOTE, "%s", said[0] ? said : "larder has failed");
}

static int serve(struct browser *b, const struct body *body, struct output *out, struct err *err)
{
	struct browser_request q;
	int r = browser_request_parse(body->text, body->len, &q, err);
	CLEANUP(kube_json_free) cJSON *json = q.json;

	if (!r)
		r = authenticate(b, &q, err);
	if (r)
		return r;
	char *slot = begin_run(b, q.tenant);
	if (!slot)
		return err_set(err, -EBUSY, "too many commands are running; try again");
	r = run_command(b, &q, out, err);
	LOCK_GUARD(&b->lock);
	slot[0] = 0;
	return r;
}

/* The response up to the standard output: "FAILED LENGTH\n" and that many bytes of standard error. Without the latter it is "0\n",
 * or "1\n" and the error. The caller frees it; NULL without memory. */
static char *format_head(const struct output *out, int r, const struct err *err)
{
	if (out->errors)
		return mem_printf("%d %zu\n%s", r != 0, strlen(out->errors), out->errors);
	return r ? mem_printf("1\n%s", err_words(err, r)) : mem_strdup("0\n");
}

/* The status is always 200, because kubectl shortens and rewords the body of any other. */
static enum MHD_Result respond(struct browser *b, struct MHD_Connection *connection, const struct body *body)
{
	struct output out = {.text = mem_alloc(4096), .room = 4096};
	struct MHD_Response *response = NULL;
	struct err err = {0};

	if (!out.text)
		return MHD_NO;
	int r = serve(b, body, &out, &err);
	CLEANUP(free_str) char *head = format_head(&out, r, &err);
	size_t head_len = head ? strlen(head) : 0, len = r && !out.errors ? 0 : out.len;
	char *all = head ? mem_resize(out.text, head_len + len, 1) : NULL;
	if (all) {
		out.text = all;
		memmove(all + head_len, all, len);
		memcpy(all, head, head_len);
		response = MHD_create_response_from_buffer(head_len + len, all, MHD_RESPMEM_MUST_COPY);
	}
	(void)mem_free(out.text);
	(void)mem_free(out.errors);
	if (!response)
		return MHD_NO;
	(void)MHD_add_response_header(response, "Content-Type", "application/octet-stream");
	enum MHD_Result result = MHD_queue_response(connection, MHD_HTTP_OK, response);
	MHD_destroy_response(response);
	return result;
}

static enum MHD_Result on_request(void *browser, struct MHD_Connection *connection, UNUSED const char *url,
				  const char *method, UNUSED const char *version, const char *data,
				  size_t *data_len, void **state)
{
	struct body *body = *state;

	if (!body)
		return strcmp(method, "POST") == 0 && (*state = mem_calloc(1, sizeof *body)) ? MHD_YES
											     : MHD_NO;
	if (!*data_len)
		return respond(browser, connection, body);
	if (*data_len > sizeof body->text - body->len)
		return MHD_NO;
	memcpy(body->text + body->len, data, *data_len);
	body->len += *data_len;
	*data_len = 0;
	return MHD_YES;
}

static void on_end(UNUSED void *ctx, UNUSED struct MHD_Connection *connection, void **state,
		   UNUSED enum MHD_RequestTerminationCode code)
{
	if (*state)
		explicit_bzero(*state, sizeof(struct body));
	*state = mem_free(*state);
}

/* The API server's proxy verifies no certificate, so any will do. */
static int make_certificate(const char *dir, char **ret_cert, char **ret_key, struct err *err)
{
	const struct authority_wish wish = {.role = TLS_CLIENT,
					    .name = BROWSER_NAME,
					    .now_s = clock_wall_ns() / NS_PER_S,
					    .life_s = LIFE_S};
	CLEANUP(fd_close) int dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	CLEANUP(authority_free) struct authority *authority = NULL;
	size_t len;

	if (dir_fd < 0)
		return err_set(err, -errno, "--identity %s: %s", dir, err_text(errno));
	int r = authority_new(BROWSER_NAME, wish.now_s, &authority, err);
	if (!r)
		r = tls_request_here(authority, dir_fd, &wish, err);
	if (!r)
		r = fd_read_file(dir_fd, "tls.crt", PEM_MAX, ret_cert, &len);
	return r ? r : fd_read_file(dir_fd, "tls.key", PEM_MAX, ret_key, &len);
}

/* This program is PREFIX/libexec/larder/larder-operator. */
static int find_larder(char out[PATH_MAX])
{
	static const char relative[] = "/../../bin/larder";
	ssize_t len = readlink("/proc/self/exe", out, PATH_MAX - sizeof relative);
	char *slash = len > 0 ? memrchr(out, '/', (size_t)len) : NULL;

	if (!slash)
		return -ENOENT;
	memcpy(slash, relative, sizeof relative);
	return 0;
}

int browser_run(const struct operator_config *c, uint16_t port, int end_fd, struct err *err)
{
	struct browser b = {.lock = PTHREAD_MUTEX_INITIALIZER};
	CLEANUP(kube_free) struct kube *kube = NULL;
	CLEANUP(free_str) char *cert = NULL;
	CLEANUP(text_wipe) char *key = NULL;
	CLEANUP(fd_close) int ipv6 = socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);

	int r = find_larder(b.program);
	if (!r)
		r = make_certificate(c->identity, &cert, &key, err);
	if (!r)
		r = kube_new(&c->kubernetes, &kube, err);
	if (r)
		return r;
	b.kube = kube;
	struct MHD_Daemon *daemon = MHD_start_daemon(
		MHD_USE_THREAD_PER_CONNECTION | MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_TLS |
			(ipv6 >= 0 ? MHD_USE_DUAL_STACK : 0u),
		port, NULL, NULL, on_request, &b, MHD_OPTION_NOTIFY_COMPLETED, on_end, NULL,
		MHD_OPTION_CONNECTION_LIMIT, 256u, MHD_OPTION_PER_IP_CONNECTION_LIMIT, 32u,
		MHD_OPTION_CONNECTION_TIMEOUT, 10u, MHD_OPTION_HTTPS_MEM_CERT, cert, MHD_OPTION_HTTPS_MEM_KEY,
		key, MHD_OPTION_HTTPS_PRIORITIES, "NORMAL:-VERS-TLS1.0:-VERS-TLS1.1", MHD_OPTION_END);
	if (!daemon)
		return err_set(err, -EADDRINUSE, "cannot serve HTTPS on port %u", port);
	while (poll(&(struct pollfd){.fd = end_fd, .events = POLLIN}, 1, -1) <= 0)
		;
	MHD_stop_daemon(daemon);
	return 0;
}
