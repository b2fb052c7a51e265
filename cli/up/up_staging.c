/*
 * Written data that an earlier run or another instance has staged, and that the options of this run could hide or endanger.
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "cli/up/up.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/staged_data.h"

#define POLL_MS    50
#define EXIT_POLLS 100u

/* The disks that the node with the directory @state has recorded, one on each line; owned. NULL if there is no record. */
static char *read_disks(const char *state)
{
	CLEANUP(free_str) char *path = mem_printf("%s/" STAGING_DISKS, state);
	char *list = NULL;
	struct stat st;
	size_t len;

	if (!path || lstat(path, &st) != 0 || !S_ISREG(st.st_mode))
		return NULL;
	return fd_read_file(AT_FDCWD, path, STAGING_DISKS_BYTES, &list, &len) == 0 ? list : NULL;
}

static int open_tier(const char *disk)
{
	CLEANUP(free_str) char *path = mem_printf("%s/larder", disk);

	return path ? open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC) : -1;
}

/* A running node holds a shared lock on its disks. */
static bool is_in_use(int tier_fd)
{
	return flock(tier_fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK;
}

/* The node writes the record, so a directory counts only if the node owns it already. */
static bool may_take_over(const struct up_options *o, const char *disk)
{
	CLEANUP(fd_close) int fd = open_tier(disk);
	struct stat st;

	return fd >= 0 && fstat(fd, &st) == 0 && st.st_uid == o->uid && !is_in_use(fd);
}

void up_pass_former_disks(const struct up_options *o, struct child *c, const char *option)
{
	CLEANUP(free_str) char *list = read_disks(o->state);

	for (char *rest = list; rest && *rest;) {
		const char *disk = strsep(&rest, "\n");
		bool is_current = false;
		for (size_t i = 0; i < o->disk_count; i++)
			is_current |= strcmp(o->disks[i].path, disk) == 0;
		if (!is_current && may_take_over(o, disk))
			child_arg(c, "%s=%s", option, disk);
	}
}

static bool node_has_staged_data(const char *state)
{
	CLEANUP(free_str) char *list = read_disks(state);
	bool found = has_staged_data(state);

	for (char *rest = list; !found && rest && *rest;) {
		CLEANUP(free_str) char *tier = mem_printf("%s/larder", strsep(&rest, "\n"));
		found = tier && has_staged_data(tier);
	}
	return found;
}

static void warn_of_omitted_nodes(const struct up_options *o)
{
	if (o->nodes && node_has_staged_data(o->state))
		(void)fputs(
			"larder: warning: a run without --nodes may have left written data, which this run does not show\n",
			stderr);
	for (uint32_t n = o->nodes + 1; n <= UP_NODES_MAX; n++) {
		CLEANUP(free_str) char *state = mem_printf("%s/node-%u", o->state, n);
		if (state && node_has_staged_data(state))
			(void)fprintf(
				stderr,
				"larder: warning: node %u of an earlier run may hold data that is not in a store; "
				"include it with --nodes\n",
				n);
	}
}

/* The worker of a run that was killed may take a moment to exit. */
static bool stays_in_use(int tier_fd)
{
	for (unsigned i = 0; i < EXIT_POLLS && is_in_use(tier_fd); i++)
		(void)poll(NULL, 0, POLL_MS);
	return is_in_use(tier_fd);
}

/* Whether a file system was mounted over written data at or above @disk. A clone of the parent's mount shows what lies
 * beneath; making one needs root. */
static bool hides_staged_data(const char *disk)
{
	char path[PATH_MAX];
	struct stat shown, beneath;

	if (!realpath(disk, path) || stat(path, &shown) != 0)
		return false;
	for (const char *slash = path; slash; slash = strchr(slash + 1, '/')) {
		CLEANUP(free_str) char *parent = mem_strndup(path, (size_t)(slash + 1 - path));
		CLEANUP(fd_close)
		int fd = parent ? (int)syscall(SYS_open_tree, AT_FDCWD, parent, OPEN_TREE_CLONE | O_CLOEXEC)
				: -1;
		CLEANUP(free_str) char *tier = mem_printf("/proc/self/fd/%d%s/larder", fd, slash);
		if (fd >= 0 && tier && fstatat(fd, slash + 1, &beneath, 0) == 0 &&
		    beneath.st_dev != shown.st_dev && has_staged_data(tier))
			return true;
	}
	return false;
}

int up_check_staging(const struct up_options *o, struct err *err)
{
	for (size_t i = 0; !o->nodes && i < o->disk_count; i++) {
		CLEANUP(fd_close) int fd = open_tier(o->disks[i].path);
		if (hides_staged_data(o->disks[i].path))
			return err_set(err, -EXDEV,
				       "a file system was mounted over written data in %s; unmount "
				       "it, and move the directory larder onto it",
				       o->disks[i].path);
		/* This instance would take that data for orphans, or after a restore for garbage. */
		if (fd >= 0 && faccessat(fd, "staging", F_OK, 0) == 0 && stays_in_use(fd))
			return err_set(
				err, -EBUSY,
				"another running instance keeps written data in %s; choose another --disk",
				o->disks[i].path);
	}
	warn_of_omitted_nodes(o);
	return 0;
}
