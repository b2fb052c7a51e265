/*
 * The part of `larder up` in an upgrade (docs/design/recovery.md). The new node is started beside the
 * one that serves: it takes all descriptors, ends the other when it is ready, and serves on. The others are
 * started anew, none before mounter and keeper have all that the mounts live on. Whatever does not come up is replaced by what
 * ran before, whose program is kept open, since its file may be gone.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/launcher/layout.h"
#include "cli/up/up.h"
#include "cli/up/upgrade.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/version.h"

#define READY_NS      (30 * NS_PER_S)
#define STOP_MS       10000
#define READY_POLL_MS 2
#define WHOLE_POLL_MS 10
#define SETTLED_NS    (10 * NS_PER_S) /* longer than a program that died is not started again */
#define HEAR_S        1               /* for a request to come */

/* ---- the conversation ---- */

int up_listen(struct up *u, struct err *err)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	CLEANUP(fd_close) int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);

	(void)snprintf(address.sun_path, sizeof address.sun_path, "%s/" UPGRADE_SOCKET, u->run);
	/* Nobody but root may write to it from its first moment on: no umask allows others to. */
	if (fd < 0 || bind(fd, (struct sockaddr *)&address, sizeof address) < 0 ||
	    fchmodat(u->run_fd, UPGRADE_SOCKET, 0600, 0) < 0 || listen(fd, 4) < 0)
		return err_set(err, -errno, "listening at %s/" UPGRADE_SOCKET ": %s", u->run,
			       err_text(-errno));
	u->listen_fd = fd_take(&fd);
	return 0;
}

static void say(int peer, enum upgrade_state state, const char *fmt, ...) PRINTF(3, 4);
static void say(int peer, enum upgrade_state state, const char *fmt, ...)
{
	struct upgrade_word w = {.version = UPGRADE_VERSION, .state = state};
	va_list args;

	va_start(args, fmt);
	(void)vsnprintf(w.text, sizeof w.text, fmt, args);
	va_end(args);
	log_write(state == UPGRADE_FAILED ? LOG_ERROR : LOG_INFO, "upgrade", LOG_STR("step", w.text), NULL);
	(void)!fd_send(peer, &w, sizeof w, NULL,
		       0); /* whoever asked may have gone: it is done all the same */
}

/* ---- programs ---- */

/* The running program of @c, whatever became of its file. -1: it does not run, or needs its launcher to start. */
static int open_running(const struct up *u, const struct child *c)
{
	char path[32], target[PATH_MAX] = "";

	(void)snprintf(path, sizeof path, "%d/exe", c->pid);
	if (readlinkat(u->proc_fd, path, target, sizeof target - 1) > 0 && strstr(target, LAYOUT_LOADERS))
		return -1;
	return c->pid > 0 ? openat(u->proc_fd, path, O_PATH | O_CLOEXEC) : -1;
}

/* From here on @c is what @running is, also when it is started again. */
static void go_back(struct child *c, int running)
{
	if (running < 0)
		return;
	if (c->program_fd > 0)
		(void)fd_close(c->program_fd);
	c->program_fd = running;
}

static void go_on(struct child *c, int former)
{
	if (c->program_fd > 0)
		(void)fd_close(c->program_fd);
	c->program_fd = 0;
	(void)fd_close(former);
}

static int tell_end(int status, struct err *err)
{
	if (WIFEXITED(status) && WEXITSTATUS(status) == UPGRADE_STATUS_OTHER_LAYOUT)
		return err_set(err, -ERR_UNSUPPORTED,
			       "the new larder-node uses an incompatible session memory layout");
	return err_set(err, -ECHILD, "the new larder-node exited before it was ready (%s %d); see the log",
		       WIFSIGNALED(status) ? "signal" : "status",
		       WIFSIGNALED(status) ? WTERMSIG(status) : WEXITSTATUS(status));
}

/* ---- what the mounts live on ---- */

/* Whether all mounts are there, and mounter and keeper have their descriptors: one program may end, and another one die. */
static bool is_whole(struct up *u)
{
	if (u->restore)
		u->restore = !up_restore_mounts(u);
	return !u->restore && (u->o->nodes || up_holders_are_whole(u));
}

/* The new node takes over what there is. Where a program has just died, that may be less than there is in a moment. Where it dies
 * again and again, the upgrade may be the cure. */
static void wait_settled(struct up *u)
{
	int64_t deadline = clock_mono_ns() + SETTLED_NS;

	while (!is_whole(u) && !u->stops && clock_mono_ns() < deadline)
		(void)!up_turn(u, WHOLE_POLL_MS, NULL);
}

/* ---- the node ---- */

static int wait_successor(struct up *u, struct child *next, struct err *err)
{
	int64_t deadline = clock_mono_ns() + READY_NS;
	int status;

	for (;;) {
		(void)!up_turn(u, READY_POLL_MS, NULL); /* reaps the former one */
		if (waitpid(next->pid, &status, WNOHANG) == next->pid) {
			next->pid = 0;
			return tell_end(status, err);
		}
		if (!u->children[UP_NODE].pid && up_node_answers(u))
			return 0;
		if (clock_mono_ns() > deadline)
			return err_set(err, -ETIMEDOUT, "the new larder-node was not ready within %d s",
				       (int)(READY_NS / NS_PER_S));
	}
}

static int start_successor(struct up *u, struct child *next, const char *program, bool drained,
			   struct err *err)
{
	const struct child *c = &u->children[UP_NODE];

	if (strlen(program) >= sizeof next->program)
		return err_set(err, -ENAMETOOLONG, "%.200s: too long", program);
	*next = *c;
	next->args = NULL;
	next->arg_count = 0;
	memcpy(next->program, program, strlen(program) + 1);
	next->program_fd = 0;
	next->pid_file = "successor.pid";
	next->pid = 0;
	for (int i = 0; i < c->arg_count; i++)
		child_arg(next, "%s", i ? c->args[i] : program);
	if (c->pid > 0)
		child_arg(next, "--succeed=%d", c->pid);
	if (drained)
		child_arg(next, "--drained");
	int r = child_start(next, u->run_fd, err);
	child_done(next); /* it is not started again */
	return r;
}

static int renew_node(struct up *u, const char *program, bool drained, struct err *err)
{
	struct child *c = &u->children[UP_NODE], next = {.pid = 0};
	int running = open_running(u, c);

	c->leaving = true;
	c->restart_ns = 0;
	int r = start_successor(u, &next, program, drained, err);
	if (!r)
		r = wait_successor(u, &next, err);
	if (!r)
		r = child_set_program(c, program);
	c->leaving = false;
	if (r) {
		child_stop(&next, 0); /* at once: it must not end the other one now */
		go_back(c, running);
		u->restore = true;
		if (!c->pid)
			child_died(c, clock_mono_ns());
		return r;
	}
	go_on(c, running);
	c->pid = next.pid;
	c->started_ns = next.started_ns;
	c->delay_ms = 0;
	r = instance_pid_write(u->run_fd, c->pid_file, c->pid);
	return r ? err_set(err, r, "writing %s: %s", c->pid_file, err_text(r)) : 0;
}

/* ---- the others ---- */

static int wait_other(struct up *u, size_t which, struct err *err)
{
	const struct child *c = &u->children[which];
	int64_t deadline = clock_mono_ns() + READY_NS;

	while (!up_holder_answers(u, which) || !is_whole(u)) {
		(void)!up_turn(u, WHOLE_POLL_MS, NULL);
		if (!c->pid)
			return err_set(err, -ECHILD, "the new %s did not become ready; see the log", c->name);
		if (clock_mono_ns() > deadline)
			return err_set(
				err, -ETIMEDOUT,
				"mounts were not fully handed over %d s after the new %s started; see the log",
				(int)(READY_NS / NS_PER_S), c->name);
	}
	return 0;
}

static int renew_other(struct up *u, size_t which, const char *program, struct err *err)
{
	struct child *c = &u->children[which];
	int running = open_running(u, c), former = c->program_fd;
	char path[PATH_MAX];

	memcpy(path, c->program, sizeof path);
	child_stop(c, STOP_MS);
	c->program_fd = 0;
	int r = child_set_program(c, program);
	if (!r)
		r = child_start(c, u->run_fd, err);
	if (!r)
		r = wait_other(u, which, err);
	c->program_fd = former;
	if (!r) {
		go_on(c, running);
		return 0;
	}
	go_back(c, running);
	child_stop(c, 0);
	if (child_set_program(c, path))
		log_write(LOG_ERROR, "out of memory: cannot roll back to the previous program",
			  LOG_STR("program", c->name), NULL);
	c->delay_ms = 0;
	child_died(c, clock_mono_ns());
	return r;
}

/* ---- all ---- */

static int renew_all(struct up *u, int peer, const struct upgrade_request *q, struct err *err)
{
	/* Masters and operator before those who hold mounts: a node that could not take over mounts makes them anew when it was
	 * told. Masters one after the other, so that a majority stays. */
	static const size_t order[] = {UP_NODE,       UP_MASTER,     UP_MASTER + 1,
				       UP_MASTER + 2, UP_MASTER + 3, UP_MASTER + 4,
				       UP_OPERATOR,   UP_KEEPER,     UP_MOUNTER};
	static_assert(UP_MASTERS_MAX == 5, "all are in the order");
	char program[PATH_MAX + 32];

	wait_settled(u);
	for (size_t i = 0; i < LENGTH(order); i++) {
		const struct child *c = &u->children[order[i]];
		pid_t before = c->pid;
		if (!c->started_ns) /* it is not of this instance */
			continue;
		(void)snprintf(program, sizeof program, "%s/%s", q->folder, c->name);
		int r = order[i] == UP_NODE ? renew_node(u, program, q->flags & UPGRADE_DRAINED, err)
					    : renew_other(u, order[i], program, err);
		if (r)
			return r;
		say(peer, UPGRADE_GOES_ON, "%s: pid %d took over from pid %d", c->name, c->pid, before);
		u->restore |= order[i] == UP_NODE;
	}
	return 0;
}

void up_hear(struct up *u)
{
	CLEANUP(fd_close) int peer = accept4(u->listen_fd, NULL, NULL, SOCK_CLOEXEC);
	const struct timeval timeout = {.tv_sec = HEAR_S};
	struct upgrade_request q;
	struct err err = {0};
	int fds[FD_PASS_MAX];
	size_t count;

	if (peer < 0 || setsockopt(peer, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout) < 0 ||
	    setsockopt(peer, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout) < 0)
		return;
	ssize_t n = fd_recv(peer, &q, sizeof q, fds, &count);
	bool is_known = n == (ssize_t)sizeof q && q.version == UPGRADE_VERSION;
	bool applies =
		is_known &&
		(q.flags & ~(uint32_t)(UPGRADE_DISCARD | UPGRADE_KEEP | UPGRADE_DRY_RUN)) == UPGRADE_APPLY &&
		count == 2;
	if (applies) {
		u->renewing = true;
		int r = up_apply(u, peer, fds, q.flags, &err);
		u->renewing = false;
		say(peer, r ? UPGRADE_FAILED : UPGRADE_DONE, "%s",
		    r ? err_words(&err, r) : "applied the files");
	}
	for (size_t i = 0; i < count; i++)
		(void)fd_close(fds[i]);
	if (applies)
		return;
	if (is_known && (q.flags == UPGRADE_MOUNT || q.flags == UPGRADE_UNMOUNT) &&
	    memchr(q.folder, 0, sizeof q.folder)) {
		u->renewing = true;
		up_added_answer(u, peer, q.flags == UPGRADE_MOUNT, q.folder);
		u->renewing = false;
		return;
	}
	if (!is_known || q.flags & ~(uint32_t)UPGRADE_DRAINED || !memchr(q.folder, 0, sizeof q.folder) ||
	    q.folder[0] != '/') {
		say(peer, UPGRADE_FAILED, "larder up of version " LARDER_VERSION " " UPGRADE_UNKNOWN);
		return;
	}
	u->renewing = true;
	int r = renew_all(u, peer, &q, &err);
	u->renewing = false;
	if (r)
		say(peer, r == -ERR_UNSUPPORTED ? UPGRADE_OTHER_LAYOUT : UPGRADE_FAILED, "%s",
		    err_words(&err, r));
	else
		say(peer, UPGRADE_DONE, "now running the programs in %.400s", q.folder);
}
