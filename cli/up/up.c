/*
 * prepare -> read datasets -> start programs -> mount -> (daemon: let the first process go) -> supervise -> unmount ->
 * stop -> clean. Whatever step fails, the same undoing runs: each part of it looks at what there is.
 */
#include "cli/up/up.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/commands.h"
#include "cli/commands/flush.h"
#include "cli/up/up_user.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"

#define RESTORE_MS 200 /* between two attempts to have all mounts again */

static int open_signals(struct up *u, struct err *err)
{
	sigset_t set;

	(void)sigemptyset(&set);
	(void)sigaddset(&set, SIGINT);
	(void)sigaddset(&set, SIGTERM);
	(void)sigaddset(&set, SIGHUP);
	(void)sigaddset(&set, SIGUSR1);
	(void)sigaddset(&set, SIGCHLD);
	(void)signal(SIGPIPE, SIG_IGN);
	if (sigprocmask(SIG_BLOCK, &set, NULL) < 0)
		return err_set(err, -errno, "blocking signals: %s", err_text(-errno));
	u->signal_fd = signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
	return u->signal_fd < 0 ? err_set(err, -errno, "signalfd: %s", err_text(-errno)) : 0;
}

static int set_program(struct up *u, size_t which, const char *folder, const char *name, struct err *err)
{
	struct child *c = &u->children[which];
	const char *role = which >= UP_MEMBER ? "member" : name + strlen("larder-");

	if (u->o->nodes && which >= UP_MASTER)
		(void)snprintf(u->pid_files[which], sizeof u->pid_files[which], "%.8s-%u.pid", role,
			       (unsigned)(1 + which - (which >= UP_MEMBER ? UP_MEMBER : UP_MASTER)) % 100);
	else
		(void)snprintf(u->pid_files[which], sizeof u->pid_files[which], "%.8s.pid", role);
	*c = (struct child){.name = name, .pid_file = u->pid_files[which], .error_fd = -1};
	if (snprintf(c->program, sizeof c->program, "%s/%s", folder, name) >= (int)sizeof c->program)
		return err_set(err, -ENAMETOOLONG, "the path of this program is too long");
	child_arg(c, "%s", c->program);
	return 0;
}

static int set_programs(struct up *u, struct err *err)
{
	static const char *const names[] = {
		[UP_MOUNTER] = "larder-mounter", [UP_KEEPER] = "larder-keeper", [UP_NODE] = "larder-node"};
	const struct up_options *o = u->o;
	char folder[PATH_MAX], own[PATH_MAX] = "";
	int r = libexec_folder(folder, err);

	for (size_t i = 0; !r && !o->nodes && i < LENGTH(names); i++)
		r = set_program(u, i, folder, names[i], err);
	if (!r) /* of a member too: it checks the files */
		r = set_program(u, UP_OPERATOR, folder, "larder-operator", err);
	for (size_t i = 0; !r && !o->join && i < MAX(o->masters, 1u); i++)
		r = set_program(u, UP_MASTER + i, folder, "larder-master", err);
	if (r || !o->nodes)
		return r;
	r = own_program(own, err);
	if (!r)
		*strrchr(own, '/') = 0;
	for (size_t i = 0; !r && i < o->nodes; i++)
		r = set_program(u, UP_MEMBER + i, own, "larder", err);
	return r;
}

static int begin(struct up *u, struct err *err)
{
	(void)snprintf(u->record.mount, sizeof u->record.mount, "%s", u->o->mount);
	(void)snprintf(u->record.state, sizeof u->record.state, "%s", u->o->state);
	u->record.started_ns = clock_wall_ns();
	u->line = progress_line_on(stderr);
	u->starting = true;
	u->proc_fd = open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (u->proc_fd < 0)
		return err_set(err, -errno, "/proc: %s", err_text(-errno));
	int r = open_signals(u, err);
	if (!r)
		r = set_programs(u, err);
	if (!r)
		r = up_prepare(u, err);
	if (!r)
		r = up_read_datasets(u, err);
	if (!r)
		r = up_ui_prepare(u, err);
	if (!r && u->o->nodes)
		r = up_plan_members(u, err);
	if (r)
		return r;
	u->published = mem_calloc(u->record.target_count + 1, sizeof *u->published);
	r = u->published ? record_write(&u->record, u->run_fd) : -ENOMEM;
	if (r)
		return err_set(err, r, "writing %s/instance.json: %s", u->run, err_text(r));
	r = up_start(u, err);
	if (!r && !u->o->nodes)
		r = up_mount_all(u, err);
	return r ? r : up_listen(u, err);
}

/* As sd_notify(3), with the @flags of send(2). */
static void notify_service_manager(const char *message, int flags)
{
	struct sockaddr_un to = {.sun_family = AF_UNIX};
	const char *path = getenv("NOTIFY_SOCKET");

	if (!path || strlen(path) >= sizeof to.sun_path)
		return;
	memcpy(to.sun_path, path, strlen(path) + 1);
	if (path[0] == '@')
		to.sun_path[0] = 0;
	CLEANUP(fd_close) int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	if (fd >= 0)
		(void)sendto(fd, message, strlen(message), flags, (struct sockaddr *)&to,
			     (socklen_t)(offsetof(struct sockaddr_un, sun_path) + strlen(path)));
}

/* Called as long as the uploads make progress, for which systemd would otherwise wait only 90 seconds. */
static bool stop_is_forced(void *up)
{
	struct up *u = up;

	notify_service_manager("EXTEND_TIMEOUT_USEC=90000000", MSG_DONTWAIT);
	(void)!up_turn(u, 0, NULL); /* it counts signals in u->stops */
	return u->stops > 1;
}

/* False if writes were left that are not in the store. */
static bool undo(struct up *u, bool lazy)
{
	bool complete = true, flushes = u->node && !lazy && faccessat(u->run_fd, UP_WRITABLE, F_OK, 0) == 0;

	up_ui_stop(u);
	/* systemd ends the wait for a busy mount by a kill, and the flush below would never run. */
	if (flushes && getenv("NOTIFY_SOCKET") &&
	    find_holders(u->proc_fd, u->record.targets, u->record.target_count, false))
		(void)!flush_before_stop(u->node, stop_is_forced, u);
	up_unmount_all(u, lazy || u->stops > 1);
	if (flushes && u->node && u->stops == 1)
		complete = flush_before_stop(u->node, stop_is_forced, u);
	up_stop_members(u, lazy);
	u->node = rpc_client_free(u->node); /* a stopping node waits for open connections */
	up_stop(u);
	up_net_done(u);
	if (u->has_rpc)
		rpc_done();
	for (size_t i = 0; i < u->record.target_count; i++)
		if (unmount_here(u->proc_fd, u->run, u->record.targets[i].target,
				 true)) /* of a node that died early */
			(void)fprintf(stderr, "larder: %s stays mounted\n", u->record.targets[i].target);
	up_clean(u);
	return complete && (lazy || !u->member_failed);
}

static void done(struct up *u)
{
	for (size_t i = 0; i < UP_CHILDREN; i++)
		child_done(&u->children[i]);
	record_done(&u->record);
	(void)mem_free(u->published);
	(void)mem_free(u->unmounted);
	(void)up_nested_free(u->nested);
	const int fds[] = {u->lock_fd,   u->run_fd,    u->root_fd, u->proc_fd,
			   u->signal_fd, u->listen_fd, u->log_fd,  u->mounts_fd};
	for (size_t i = 0; i < LENGTH(fds); i++)
		(void)fd_close(fds[i]);
}

/* Sets @err to the reason that a program has given in the text log @lines for its exit. False if none has. */
static bool take_fatal_error(char *lines, struct err *err)
{
	static const char start[] = " exiting after a fatal error error=\"";
	char *found = strstr(lines, start), *reason = found ? found + strlen(start) : NULL, *to = reason;

	if (!found)
		return false;
	for (const char *at = reason; *at && !strchr("\"\n", *at); at++) {
		at += at[0] == '\\' && (at[1] == '"' || at[1] == '\\');
		*to++ = *at;
	}
	*err = (struct err){0};
	(void)err_set(err, -ECHILD, "%.*s", (int)(to - reason), reason);
	return true;
}

/* With --daemon the programs log to a file, which is about to be removed with the run directory. */
static void explain_from_log(const struct up *u, struct err *err)
{
	enum { LOG_MAX = 16 << 20, TAIL_LINES = 10 };
	CLEANUP(free_str) char *text = NULL;
	size_t at;

	if (u->log_fd < 0 || fd_read_file(u->run_fd, "log", LOG_MAX, &text, &at))
		return;
	for (int lines = 0; at && (text[at - 1] != '\n' || lines++ < TAIL_LINES);)
		at--;
	if (!take_fatal_error(text + at, err))
		(void)fputs(text + at, stderr);
}

/* From here on nobody looks at our terminal. */
static void leave_terminal(const struct up *u, int ready_fd)
{
	CLEANUP(fd_close) int null = open("/dev/null", O_RDWR | O_CLOEXEC);

	(void)setsid();
	if (chdir("/") < 0 || null < 0 || dup2(null, STDIN_FILENO) < 0 || dup2(null, STDOUT_FILENO) < 0 ||
	    dup2(u->log_fd, STDERR_FILENO) < 0)
		log_write(LOG_WARN, "cannot detach from the terminal", LOG_STR("error", err_text(-errno)),
			  NULL);
	(void)!write(ready_fd, "", 1); /* a parent that was killed needs no word */
}

static void supervise(struct up *u, int ready_fd)
{
	const char *ends = *u->o->mount ? "unmounts" : "stops it";

	u->starting = u->restore = false;
	up_nested_watch(u);
	notify_service_manager("READY=1", 0);
	if (ready_fd >= 0) {
		(void)printf("ready; larder down%s%s %s\n",
			     strcmp(u->o->name, INSTANCE_DEFAULT) != 0 ? " " : "",
			     strcmp(u->o->name, INSTANCE_DEFAULT) != 0 ? u->o->name : "", ends);
		(void)fflush(stdout);
		leave_terminal(u, ready_fd);
	} else {
		(void)printf("ready; Ctrl-C %s\n", ends);
		(void)fflush(stdout);
	}
	while (!u->stops) {
		up_ui_supervise(u);
		(void)!up_turn(u,
			       u->restore || u->key_renewal ? RESTORE_MS
			       : u->o->ui || u->renew_keys_ns || u->o->secret_count ||
					       up_cache_option(u->o, OPTION_S3)
				       ? 1000
				       : -1,
			       NULL); /* it tells by u->stops */
		up_s3_refresh(u);
		up_renew_keys(u);
		up_refresh_secrets(u);
		up_hear(u);
		if (u->restore && !u->stops)
			u->restore = !up_restore_mounts(u);
	}
	u->listen_fd = fd_close(u->listen_fd);
}

static int run(struct up_options *o, int ready_fd)
{
	struct up u = {.o = o,
		       .root_fd = -1,
		       .run_fd = -1,
		       .lock_fd = -1,
		       .proc_fd = -1,
		       .signal_fd = -1,
		       .listen_fd = -1,
		       .mounts_fd = -1,
		       .log_fd = -1};
	struct err err = {0};

	if (geteuid() == 0) /* the daemons run as another user; whatever is private gets an explicit mode */
		(void)umask(022);
	log_setup("larder", LOG_INFO, o->json_log);
	instance_path(o->name, NULL, u.run);
	int r = begin(&u, &err);
	if (r) {
		progress_line_clear(&u.line);
		if (r == -ECHILD || r == -ETIMEDOUT)
			explain_from_log(&u, &err);
		if (err.text[0])
			(void)command_fail(EXIT_FAILED, &err, r);
	} else {
		supervise(&u, ready_fd);
	}
	bool complete = undo(&u, r || u.stops > 1);
	done(&u);
	return r || !complete ? EXIT_FAILED : EXIT_GOOD;
}

/* The parent ends when all is mounted or nothing is. Until then the daemon stays in our process group: Ctrl-C reaches it. */
static int run_daemon(struct up_options *o)
{
	int fds[2];
	char byte;

	if (pipe2(fds, O_CLOEXEC) < 0)
		return command_fail(EXIT_FAILED, NULL, -errno);
	pid_t pid = fork();
	if (pid < 0)
		return command_fail(EXIT_FAILED, NULL, -errno);
	if (pid == 0) {
		(void)fd_close(fds[0]);
		int status = run(o, fds[1]);
		(void)mem_free(o);
		exit(status);
	}
	(void)fd_close(fds[1]);
	(void)signal(SIGINT, SIG_IGN); /* the daemon undoes what it began and says so; we wait for that */
	ssize_t n;
	do
		n = read(fds[0], &byte, 1);
	while (n < 0 && errno == EINTR);
	(void)fd_close(fds[0]);
	return n == 1 ? EXIT_GOOD : EXIT_FAILED;
}

int up_command(const struct command *self, int argc, char **argv)
{
	struct up_options *o;
	struct err err = {0};

	int r = up_options_parse(argc, argv, &o, &err);
	if (r)
		return command_fail(r == -ENOMEM ? EXIT_FAILED : EXIT_USAGE, &err, r);
	int status = EXIT_GOOD;
	if (o->help) {
		up_help(self);
	} else if ((r = up_user_apply(o, &err)) != 0) {
		status = command_fail(EXIT_FAILED, &err, r);
	} else {
		status = o->daemon ? run_daemon(o) : run(o, -1);
	}
	(void)mem_free(o);
	return status;
}
