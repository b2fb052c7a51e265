#include "common/base/overlay.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/base/fd.h"

enum { TEXT_BYTES = 48, BYTES_PER_INODE = 1024 /* about what one takes of the kernel's memory */ };

/* @options: names and values in turn, then NULL. A detached mount, or -errno. */
static int make_mount(const char *type, const char *const *options, bool noexec)
{
	CLEANUP(fd_close) int fs = fsopen(type, FSOPEN_CLOEXEC);

	for (; *options; options += 2)
		if (fs < 0 || fsconfig(fs, FSCONFIG_SET_STRING, options[0], options[1], 0) < 0)
			return -errno;
	if (fsconfig(fs, FSCONFIG_CMD_CREATE, NULL, NULL, 0) < 0)
		return -errno;
	int fd = fsmount(fs, FSMOUNT_CLOEXEC,
			 MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV | MOUNT_ATTR_NOATIME |
				 (noexec ? MOUNT_ATTR_NOEXEC : 0u));
	return fd < 0 ? -errno : fd;
}

static int attach(int mount_fd, int target)
{
	if (mount_fd < 0)
		return mount_fd;
	return move_mount(mount_fd, "", target, "", MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH) < 0
		       ? -errno
		       : 0;
}

static const char *path_of(int fd, const char *below, char ret[TEXT_BYTES])
{
	(void)snprintf(ret, TEXT_BYTES, "/proc/self/fd/%d%s", fd, below);
	return ret;
}

/* The root of an overlay has the attributes of its upper directory. xino needs spare bits, which Larder's inode numbers lack. */
static int make_overlay(const struct overlay *o, int tmpfs, const struct stat *root, bool noexec)
{
	char lower[TEXT_BYTES], upper[TEXT_BYTES], work[TEXT_BYTES];

	if (mkdirat(tmpfs, "upper", 0700) < 0 || mkdirat(tmpfs, "work", 0700) < 0 ||
	    fchownat(tmpfs, "upper", root->st_uid, root->st_gid, 0) < 0 ||
	    fchmodat(tmpfs, "upper", root->st_mode & 0777, 0) < 0)
		return -errno;
	return make_mount("overlay",
			  (const char *const[]){"source", o->source, "lowerdir", path_of(o->lower, "", lower),
						"upperdir", path_of(tmpfs, "/upper", upper), "workdir",
						path_of(tmpfs, "/work", work), "redirect_dir", "on", "index",
						"off", "xino", "off", NULL},
			  noexec);
}

/* Most kernels accept only attached mounts as layers, so the tmpfs is on the target for a moment. */
int overlay_mount(const struct overlay *o)
{
	char size[TEXT_BYTES], inodes[TEXT_BYTES], path[TEXT_BYTES];
	struct stat root;
	struct statfs lower;

	if (fstat(o->lower, &root) < 0 || statfs(path_of(o->lower, "", path), &lower) < 0)
		return -errno;
	(void)snprintf(size, sizeof size, "%" PRIu64, o->bytes);
	(void)snprintf(inodes, sizeof inodes, "%" PRIu64, o->bytes / BYTES_PER_INODE);
	CLEANUP(fd_close)
	int tmpfs = make_mount("tmpfs",
			       (const char *const[]){"source", o->source, "size", size, "nr_inodes", inodes,
						     "mode", "0700", NULL},
			       false);
	int r = attach(tmpfs, o->target);
	if (r)
		return r;
	CLEANUP(fd_close) int overlay = make_overlay(o, tmpfs, &root, o->noexec || lower.f_flags & ST_NOEXEC);
	return umount2(path_of(tmpfs, "", path), MNT_DETACH) < 0 ? -errno : attach(overlay, o->target);
}
