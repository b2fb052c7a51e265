#include "common/base/fusermount.h"

#include <errno.h>
#include <fcntl.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/fd.h"

static bool find_in(const char *directories, const char *name, char ret[PATH_MAX])
{
	for (const char *at = directories; at && *at; at += strspn(at, ":")) {
		int len = (int)strcspn(at, ":");
		if (*at == '/' && snprintf(ret, PATH_MAX, "%.*s/%s", len, at, name) < PATH_MAX &&
		    access(ret, X_OK) == 0)
			return true;
		at += len;
	}
	return false;
}

/* The system's comes first: a copy in a Conda environment is not setuid. */
bool fusermount_find(char ret[PATH_MAX])
{
	const char *path = getenv("PATH"); /* NOLINT(concurrency-mt-unsafe): nobody sets it */

	return find_in("/usr/bin:/bin", "fusermount3", ret) || find_in("/usr/bin:/bin", "fusermount", ret) ||
	       find_in(path, "fusermount3", ret);
}

/* The helper sends the device to @socket, unless that is -1. Returns its wait status, or -errno. */
static int run(const char *const *args, int socket)
{
	char program[PATH_MAX], variable[] = "_FUSE_COMMFD=3";
	posix_spawn_file_actions_t actions;
	int status = 0;
	pid_t pid = 0;

	int r = fusermount_find(program) ? posix_spawn_file_actions_init(&actions) : ENOENT;
	if (r)
		return -r;
	if (socket >= 0)
		r = posix_spawn_file_actions_adddup2(&actions, socket, 3);
	if (!r)
		r = posix_spawn(&pid, program, &actions, NULL, (char *const *)(uintptr_t)args,
				(char *[]){variable, NULL});
	(void)posix_spawn_file_actions_destroy(&actions);
	while (!r && waitpid(pid, &status, 0) < 0)
		r = errno == EINTR ? 0 : errno;
	return r ? -r : status;
}

int fusermount_mount(const char *path, const char *options)
{
	int pair[2], fds[FD_PASS_MAX];
	size_t count;
	char byte;

	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) < 0)
		return -errno;
	CLEANUP(fd_close) int ours = pair[0];
	int r = run((const char *const[]){"fusermount3", "-o", options, "--", path, NULL}, pair[1]);
	(void)fd_close(pair[1]);
	if (r)
		return r < 0 ? r : -EPERM;
	return fd_recv(ours, &byte, 1, fds, &count) == 1 && count == 1 ? fds[0] : -EPROTO;
}

int fusermount_unmount(const char *path, uint32_t minor, int flags)
{
	char control[64];

	(void)snprintf(control, sizeof control, "/sys/fs/fuse/connections/%u/abort", minor);
	CLEANUP(fd_close) int fd = flags & MNT_FORCE ? open(control, O_WRONLY | O_CLOEXEC) : -1;
	if (fd >= 0) /* without fusectl, waiting requests end when the last holder closes the device */
		(void)!write(fd, "1", 1);
	int r = run(
		(const char *const[]){"fusermount3", flags & MNT_DETACH ? "-uz" : "-uq", "--", path, NULL},
		-1);
	return r <= 0 ? r : flags & MNT_DETACH ? -EPERM : -EBUSY;
}
