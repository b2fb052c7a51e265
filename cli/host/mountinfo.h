/*
 * mountinfo - what /proc/self/mountinfo says of one path. Asking it touches no file system, so a dead or hung mount cannot
 * hold the caller (proc_pid_mountinfo(5)).
 */
#ifndef CLI_HOST_MOUNTINFO_H
#define CLI_HOST_MOUNTINFO_H

#include <limits.h>
#include <stdint.h>

#include "common/base/attr.h"

struct mount_entry {
	int id; /* mnt_id of fdinfo */
	uint32_t major, minor;
	char type[32];
	char source[160]; /* its beginning, as the kernel escapes it */
	char point[PATH_MAX];
	bool read_only;
};

/* Reads one line of mountinfo. 0 or -EINVAL. */
MUST_CHECK int mount_entry_parse(const char *line, struct mount_entry *ret);

/* Visits each mount in the table at @proc_fd's self/mountinfo, lower ones first. 0; -errno, and none was visited. */
MUST_CHECK int mount_each(int proc_fd, void (*visit)(void *ctx, const struct mount_entry *m), void *ctx);

/* The topmost mount exactly at @path (absolute, clean) in the table at @proc_fd's self/mountinfo. 0; -ENOENT: none; -errno. */
MUST_CHECK int mount_at(int proc_fd, const char *path, struct mount_entry *ret);

/* The mount that @path lies in, by the longest prefix. 0 or -errno. */
MUST_CHECK int mount_of(int proc_fd, const char *path, struct mount_entry *ret);

/* The last mount at or below @path that the instance with the run directory @run made. 0; -ENOENT: none; -errno. */
MUST_CHECK int mount_made_by(int proc_fd, const char *run, const char *path, struct mount_entry *ret);

/* Whether the mount is a FUSE file system, ours ("fuse.larder") or another. */
bool mount_is_fuse(const struct mount_entry *m);
bool mount_is_larder(const struct mount_entry *m);
/* Whether the mounter of the instance with that run folder made it: its mark names the socket there. */
bool mount_is_of(const struct mount_entry *m, const char *run);

/* Starts the source of the mounts of `larder up --overlay`; the run directory follows. */
#define OVERLAY_MARK "larder-overlay:"

/* Whether it is such a mount. */
bool mount_is_overlay(const struct mount_entry *m);

#endif
