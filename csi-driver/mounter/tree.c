/*
 * The top of a volume over several datasets: a tmpfs that has only their mount points. It is read-only, because what a pod wrote
 * there would be in no dataset. Its mark has a session of zeros.
 */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>

#include "csi-driver/mounter/state.h"

static int create_tmpfs(const char *mark)
{
	CLEANUP(fd_close) int fs = fsopen("tmpfs", FSOPEN_CLOEXEC);

	if (fs < 0 || fsconfig(fs, FSCONFIG_SET_STRING, "source", mark, 0) < 0 ||
	    fsconfig(fs, FSCONFIG_SET_STRING, "size", "4k", 0) < 0 ||
	    fsconfig(fs, FSCONFIG_SET_STRING, "nr_inodes", "256", 0) < 0 ||
	    fsconfig(fs, FSCONFIG_SET_STRING, "mode", "0555", 0) < 0 ||
	    fsconfig(fs, FSCONFIG_CMD_CREATE, NULL, NULL, 0) < 0)
		return -errno;
	int fd = fsmount(fs, FSMOUNT_CLOEXEC,
			 MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV | MOUNT_ATTR_NOEXEC | MOUNT_ATTR_NOATIME);
	return fd < 0 ? -errno : fd;
}

/* The file system becomes read-only, and not just this mount, whose flags a container runtime may change in its copy. */
static int fill(int tmpfs, const char *names)
{
	char list[MOUNTER_PATH_MAX];

	memcpy(list, names, strlen(names) + 1);
	for (char *rest = list; rest;)
		if (mkdirat(tmpfs, strsep(&rest, "/"), 0555) < 0)
			return -errno;
	CLEANUP(fd_close) int fs = fspick(tmpfs, "", FSPICK_EMPTY_PATH | FSPICK_CLOEXEC);
	return fs < 0 || fsconfig(fs, FSCONFIG_SET_FLAG, "ro", NULL, 0) < 0 ||
			       fsconfig(fs, FSCONFIG_CMD_RECONFIGURE, NULL, NULL, 0) < 0
		       ? -errno
		       : 0;
}

int mount_tree(struct mounter *m, struct exchange *x)
{
	static const uint8_t no_session[MOUNTER_SESSION_BYTES];
	char mark[MOUNTER_MARK_MAX];
	struct place place;

	if (mark_format(no_session, m->clients[x->client].socket, mark) != 0)
		return -ENAMETOOLONG;
	int r = place_open(m, x->request->path, &place, x);
	if (r)
		return r;
	if (mounted_at(place.target, "") != NOTHING_MOUNTED) {
		place_close(&place);
		return tree_is_at(x->request->path) ? 0 : refuse(x, -EBUSY, "it is a mount point already");
	}
	CLEANUP(fd_close) int tmpfs = create_tmpfs(mark);
	r = tmpfs < 0 ? tmpfs : fill(tmpfs, x->request->path2);
	if (!r)
		r = place_mount(&place, tmpfs, -1, false);
	place_close(&place);
	return r;
}
