/*
 * child - a program that `larder up` starts, watches and starts again when it dies.
 *
 * Children live in process groups of their own: Ctrl-C is for `larder up`, which ends them in order. They outlive an `up` that
 * is killed, so that its mounts go on; `larder down` finds them by their pid files.
 */
#ifndef CLI_UP_CHILD_H
#define CLI_UP_CHILD_H

#include <limits.h>
#include <stdint.h>
#include <sys/types.h>

#include "common/base/attr.h"
#include "common/base/err.h"

#define CHILD_DELAY_MS     100 /* before the first restart */
#define CHILD_DELAY_MS_MAX 5000
#define CHILD_STEADY_NS    10000000000LL /* one that lived so long starts anew without delay growing */

struct child {
	const char *name; /* "larder-node"; also its pid file, NAME.pid in the instance's folder */
	const char *pid_file;
	char program[PATH_MAX];
	int program_fd; /* above 0: this is run in its place, whose file may be gone (an upgrade that failed) */
	char **args;    /* owned, NULL-ended */
	int arg_count;
	bool truncated; /* an argument was lost: too long, or no memory */
	bool precious;  /* when memory runs out, others go first */
	uid_t uid;      /* 0: stays root */
	gid_t gid;
	int net_fd;         /* above 0: the network namespace that it runs in; borrowed */
	int error_fd;       /* standard error of the program; -1: ours */
	pid_t pid;          /* 0: does not run */
	int64_t started_ns; /* CLOCK_MONOTONIC */
	int64_t restart_ns; /* when to start it again; 0: not planned */
	int delay_ms;       /* of the last restart */
	bool leaving;       /* its end is wanted: no restart, no word */
};

/* Appends an argument; it is copied. child_start() tells when one was lost. */
void child_arg(struct child *c, const char *fmt, ...) PRINTF(2, 3);

/* Another program from the next start on; the first argument follows. 0, -ENOMEM, -ENAMETOOLONG. */
MUST_CHECK int child_set_program(struct child *c, const char *path);

/* Starts it; its standard error is ours, its pid lands in its pid file below @dir_fd. 0 or -errno with words. */
MUST_CHECK int child_start(struct child *c, int dir_fd, struct err *err);

/* It was reaped at @now_ns: plans the restart. */
void child_died(struct child *c, int64_t now_ns);

/* Sends SIGTERM, waits up to @timeout_ms, then kills and waits. Reaps it. */
void child_stop(struct child *c, int timeout_ms);

/* Frees the arguments. */
void child_done(struct child *c);

/* Runs a program to its end, which a signal brings after @seconds_max (0: none does). What it wrote to standard output is *ret, the
 * caller's, NUL-ended; waitpid()'s status *ret_status (127: it cannot be run). 0 or -errno. */
MUST_CHECK int child_output(char *const *args, unsigned seconds_max, char **ret, int *ret_status);

/* The same, run as @uid and @gid unless @uid is 0. */
MUST_CHECK int child_output_as(char *const *args, uid_t uid, gid_t gid, unsigned seconds_max, char **ret,
			       int *ret_status);

/* The user and group who called sudo; 0 without it. */
uid_t sudo_caller_uid(void);
gid_t sudo_caller_gid(void);

/* "/usr/local/libexec/larder" beside the folder of the running program. 0 or -errno with words. */
MUST_CHECK int libexec_folder(char ret[PATH_MAX], struct err *err);

/* The path by which this `larder` can be started again. 0, or -errno with a message. */
MUST_CHECK int own_program(char ret[PATH_MAX], struct err *err);

#endif
