#include "cli/kubectl/kubectl.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/commands.h"
#include "cli/kubectl/refusal.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/process.h"

#define ARGV_MAX   (WORDS_PASSED_MAX + KUBECTL_ARGS_MAX + 8)
#define READ_BYTES (64u << 10)
#define HOLD_NS    NS_PER_S /* of standard error */
#define STOP_MS    1000

/* ---- starting ---- */

/* Ours stand behind its command, and so before a "--". */
static void make_argv(const struct words *w, const struct kubectl_call *call, const char *argv[ARGV_MAX])
{
	size_t n = 0;

	argv[n++] = "kubectl";
	argv[n++] = call->args[0];
	for (size_t i = 0; i < w->passed_count; i++)
		argv[n++] = w->passed[i];
	if (w->given[WORD_REQUEST_TIMEOUT] && !call->lasts) {
		argv[n++] = "--request-timeout";
		argv[n++] = w->given[WORD_REQUEST_TIMEOUT];
	}
	if (call->namespace_ && strcmp(call->namespace_, KUBECTL_ALL) == 0) {
		argv[n++] = "--all-namespaces";
	} else if (call->namespace_ && call->namespace_[0]) {
		argv[n++] = "--namespace";
		argv[n++] = call->namespace_;
	}
	for (size_t i = 1; call->args[i]; i++)
		argv[n++] = call->args[i];
	argv[n] = NULL;
}

/* A file and not a pipe: it takes all at once. A descriptor, or -errno. */
static int input_file(const char *text)
{
	CLEANUP(fd_close) int fd = memfd_create("input", MFD_CLOEXEC);
	int r = fd < 0 ? -errno : fd_pwrite_full(fd, text, strlen(text), 0);

	return r ? r : fd_take(&fd);
}

/* A watch would outlive us for as long as its object does not change. */
NORETURN static void become(const char **argv, pid_t parent, int in, int out, int error)
{
	if (prctl(PR_SET_PDEATHSIG, SIGTERM) == 0 && getppid() == parent &&
	    (in < 0 || dup2(in, STDIN_FILENO) >= 0) && dup2(out, STDOUT_FILENO) >= 0 &&
	    dup2(error, STDERR_FILENO) >= 0)
		(void)execvp(argv[0], (char *const *)(uintptr_t)argv); /* only read */
	_exit(127);
}

static int make_pipe(int *ret_read, int *ret_write)
{
	int fds[2];

	if (pipe2(fds, O_CLOEXEC) < 0)
		return -errno;
	*ret_read = fds[0];
	*ret_write = fds[1];
	return 0;
}

static int spawn(struct kubectl *k, const char **argv, const struct kubectl_call *call)
{
	const char *input = call->input;
	CLEANUP(fd_close) int in = input ? input_file(input) : -1;
	CLEANUP(fd_close) int out = -1;
	CLEANUP(fd_close) int error = -1;
	int r = input && in < 0 ? in : make_pipe(&k->out_fd, &out);

	if (!r)
		r = make_pipe(&k->error_fd, &error);
	if (r)
		return r;
	pid_t parent = getpid(), pid = fork();
	if (pid < 0)
		return -errno;
	if (pid == 0)
		become(argv, parent, call->input_fd ? *call->input_fd : in,
		       call->output_fd ? *call->output_fd : out, error);
	k->pid = pid;
	return 0;
}

int kubectl_start(const struct words *w, const struct kubectl_call *call, struct kubectl **ret,
		  struct err *err)
{
	CLEANUP(kubectl_free) struct kubectl *k = mem_calloc(1, sizeof *k);
	const char *argv[ARGV_MAX];

	if (!k)
		return err_set(err, -ENOMEM, "out of memory");
	k->out_fd = k->error_fd = -1;
	k->quiet = call->quiet;
	k->room = READ_BYTES + 1;
	k->out = mem_calloc(k->room, 1);
	make_argv(w, call, argv);
	int r = k->out ? spawn(k, argv, call) : -ENOMEM;
	if (r)
		return err_set(err, r, "starting kubectl: %s", err_text(r));
	*ret = TAKE(k);
	return 0;
}

struct kubectl *kubectl_free(struct kubectl *k)
{
	if (!k)
		return NULL;
	if (k->pid > 0) {
		int pidfd = process_open(k->pid);
		if (pidfd < 0 || process_stop(pidfd, STOP_MS) != 0)
			(void)kill(k->pid, SIGKILL);
		(void)waitpid(k->pid, NULL, 0);
	}
	(void)fd_close(k->out_fd);
	(void)fd_close(k->error_fd);
	(void)mem_free(k->out);
	return mem_free(k);
}

/* ---- reading ---- */

static void show_said(struct kubectl *k)
{
	if (!k->quiet)
		refusal_show(stderr, k->said + k->shown, k->said_len - k->shown);
	k->shown = k->said_len;
}

static void read_said(struct kubectl *k)
{
	const size_t half = sizeof k->said / 2;

	if (k->said_len == sizeof k->said - 1) {
		k->said_len -= half;
		k->shown -= MIN(k->shown, half);
		memmove(k->said, k->said + half, k->said_len);
	}
	if (k->shown == k->said_len)
		k->said_ns = clock_mono_ns();
	ssize_t n = read(k->error_fd, k->said + k->said_len, sizeof k->said - 1 - k->said_len);
	if (n > 0)
		k->said_len += (size_t)n;
	else if (n == 0 || errno != EINTR)
		k->error_fd = fd_close(k->error_fd);
	k->said[k->said_len] = 0;
}

static int read_out(struct kubectl *k, struct err *err)
{
	if (k->taken) {
		k->len -= k->taken;
		memmove(k->out, k->out + k->taken, k->len + 1);
		k->taken = 0;
	}
	if (k->len >= KUBECTL_BYTES_MAX)
		return err_set(err, -EFBIG, "kubectl returned more than %u MiB; narrow the request",
			       KUBECTL_BYTES_MAX >> 20);
	if (k->room - k->len <= READ_BYTES) {
		char *more = mem_resize(k->out, 2, k->room);
		if (!more)
			return err_set(err, -ENOMEM, "out of memory");
		k->out = more;
		k->room *= 2;
	}
	ssize_t n = read(k->out_fd, k->out + k->len, READ_BYTES);
	if (n < 0)
		return errno == EINTR ? 0
				      : err_set(err, -errno, "reading from kubectl: %s", err_text(-errno));
	if (n == 0)
		k->out_fd = fd_close(k->out_fd);
	k->len += (size_t)n;
	k->out[k->len] = 0;
	return 0;
}

/* Waits until something comes, and takes it. What has come is taken also after the deadline. */
static int pump(struct kubectl *k, int64_t deadline_ns, struct err *err)
{
	struct pollfd fds[] = {{.fd = k->out_fd, .events = POLLIN}, {.fd = k->error_fd, .events = POLLIN}};
	int64_t now_ns = clock_mono_ns();
	int ready = poll(fds, LENGTH(fds), (int)(MAX(MIN(deadline_ns - now_ns, HOLD_NS / 4), 0) / NS_PER_MS));

	if (ready < 0 && errno != EINTR)
		return err_set(err, -errno, "waiting for kubectl: %s", err_text(-errno));
	if (!ready && now_ns - k->said_ns >= HOLD_NS)
		show_said(k);
	if (!ready && clock_mono_ns() + NS_PER_MS > deadline_ns)
		return err_set(err, -ETIMEDOUT, "kubectl timed out");
	if (fds[1].revents)
		read_said(k);
	return fds[0].revents ? read_out(k, err) : 0;
}

/* Its output has ended. A helper of a login may keep its standard error open, so the end of that is not waited for. */
static int reap(struct kubectl *k, struct err *err)
{
	int status = 0;

	if (!k->pid)
		return 0;
	while (waitpid(k->pid, &status, 0) < 0)
		if (errno != EINTR)
			return err_set(err, -errno, "waiting for kubectl: %s", err_text(-errno));
	k->pid = 0;
	while (k->error_fd >= 0 && poll(&(struct pollfd){.fd = k->error_fd, .events = POLLIN}, 1, 0) > 0)
		read_said(k);
	status = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
	if (status && (k->quiet || !refusal_is_remote(k->said)))
		return refusal_read(k->said, status, err);
	if (status && status <= EXIT_PARTLY)
		return refusal_relay(stderr, k->said, k->shown, err);
	show_said(k);
	return status ? err_set(err, -EREMOTE, "larder has failed with exit status %d", status) : 0;
}

int kubectl_line(struct kubectl *k, int64_t deadline_ns, const char **ret, size_t *ret_len, struct err *err)
{
	const char *end;

	while (!(end = memchr(k->out + k->taken, '\n', k->len - k->taken)) && k->out_fd >= 0) {
		int r = pump(k, deadline_ns, err);
		if (r)
			return r;
	}
	if (k->taken == k->len)
		return reap(k, err);
	show_said(k); /* what came first */
	*ret = k->out + k->taken;
	*ret_len = end ? (size_t)(end - *ret) : k->len - k->taken;
	k->taken += *ret_len + (end != NULL);
	return 1;
}

int kubectl_finish(struct kubectl *k, int64_t deadline_ns, const char **ret, struct err *err)
{
	int r = 0;

	while (!r && k->out_fd >= 0)
		r = pump(k, deadline_ns, err);
	*ret = k->out + k->taken;
	return r ? r : reap(k, err);
}

int kubectl_text(const struct words *w, const struct kubectl_call *call, char **ret, struct err *err)
{
	CLEANUP(kubectl_free) struct kubectl *k = NULL;
	const char *text;
	int r = kubectl_start(w, call, &k, err);

	*ret = NULL;
	if (r)
		return r;
	r = kubectl_finish(k, call->timeout_ns ? clock_mono_ns() + call->timeout_ns : KUBECTL_NEVER, &text,
			   err);
	*ret = TAKE(k->out);
	return r;
}

int kubectl_json(const struct words *w, const struct kubectl_call *call, cJSON **ret, struct err *err)
{
	struct kubectl_call as_json = *call;
	CLEANUP(free_str) char *text = NULL;
	size_t n = 0;

	while (as_json.args[n])
		n++;
	CHECK(n < KUBECTL_ARGS_MAX);
	as_json.args[n] = "--output=json";
	int r = kubectl_text(w, &as_json, &text, err);
	if (r)
		return r;
	CLEANUP(cJSON_Delete) cJSON *json = cJSON_Parse(text);
	if (!cJSON_IsObject(json))
		return err_set(err, -EPROTO, "kubectl %s returned \"%.80s\" instead of a JSON object",
			       call->args[0], text);
	*ret = TAKE(json);
	return 0;
}
