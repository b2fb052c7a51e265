/*
 * proc - processes as /proc shows them: is a recorded pid still our program, and who holds a mount.
 *
 * All functions take a descriptor of the root of a proc file system, so that tests bring their own.
 */
#ifndef CLI_HOST_PROC_H
#define CLI_HOST_PROC_H

#include <sys/types.h>

#include "cli/host/mountinfo.h"
#include "common/base/attr.h"

/* Whether process @pid runs a program whose file is called @program and has @argument in its command line (NULL: any): a recycled
 * pid does not. */
bool proc_is(int proc_fd, pid_t pid, const char *program, const char *argument);

/* Whether @pid has @path open. */
bool proc_has_open(int proc_fd, pid_t pid, const char *path);

#define HOLDERS_MAX 16

struct holder {
	size_t mount; /* index of the one it holds */
	pid_t pid;
	char name[32]; /* comm */
	char how[PATH_MAX +
		 32]; /* "working folder /mnt/x", "file /mnt/x/y", "map of /mnt/x/y", "root folder" */
};

/* Who keeps one of @mounts busy, without touching them: at most HOLDERS_MAX, one reason a process. Returns how many were found.
 * Looks at each process once, however many mounts there are. */
size_t proc_holders(int proc_fd, const struct mount_entry *mounts, size_t count,
		    struct holder ret[HOLDERS_MAX]);

#endif
