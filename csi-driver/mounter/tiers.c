/*
 * Tiers: directories that a client may use but could not make or open itself.
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "csi-driver/mounter/state.h"

/* Whether a former mounter left its tmpfs there; the path may be a link. */
static bool is_dram(const char *path)
{
	CLEANUP(fd_close) int top = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
	struct statfs fs;

	return top >= 0 && mounted_at(top, "") >= 0 && statfs(path, &fs) == 0 && fs.f_type == TMPFS_MAGIC;
}

/* Mounts the DRAM tier's tmpfs, or changes the size of the one a former mounter left: what it holds survives. Huge pages
 * for files truncated to their size first (fuse.md 2.1); plain pages where the kernel has none. */
static int mount_dram(const struct tier *t, const struct mounter_request *q)
{
	bool there = is_dram(t->path);
	unsigned long flags = MS_NOSUID | MS_NODEV | MS_NOEXEC | (there ? MS_REMOUNT : 0UL);
	char options[128];

	int plain = snprintf(options, sizeof options, "size=%llu,mode=0711", (unsigned long long)q->arg);
	(void)snprintf(options + plain, sizeof options - (size_t)plain, ",huge=%s",
		       q->flags & MOUNTER_TIER_PLAIN ? "never" : "within_size");
	if (mount("larder-dram", t->path, "tmpfs", flags, options) == 0)
		return 0;
	options[plain] = 0;
	if (mount("larder-dram", t->path, "tmpfs", flags, options) == 0)
		return 0;
	/* It cannot be smaller than what it holds: it keeps its size, and the client its own lower limit. */
	return there && errno == EINVAL ? 0 : -errno;
}

int dram_unmount(const char *path)
{
	return is_dram(path) && umount2(path, MNT_DETACH) < 0 ? -errno : 0;
}

/* The sub-directory larder/. One that is not the client's own is refused: someone else made it. */
static int own_folder(const char *path, const struct client *c, struct exchange *x, dev_t *ret_dev)
{
	CLEANUP(fd_close) int top = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
	bool made = top >= 0 && mkdirat(top, "larder", 0700) == 0;
	struct stat st;

	if (top < 0 || (!made && errno != EEXIST))
		return -errno;
	CLEANUP(fd_close) int fd = openat(top, "larder", O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	if (fd < 0 || (made && fchown(fd, c->uid, c->gid) < 0) || fstat(fd, &st) < 0)
		return -errno;
	if (st.st_uid != c->uid)
		return refuse(
			x, -EACCES,
			"its subdirectory larder belongs to another user; remove it or choose another cache directory");
	*ret_dev = st.st_dev;
	return fd_take(&fd);
}

int tier_has(const struct mounter *m, size_t client, dev_t dev)
{
	int r = -EACCES;

	for (const struct tier *t = m->tiers; t < m->tiers + m->tier_count; t++) {
		if (t->opened[client] && t->dev == dev)
			return 0;
		r = t->dev ? r : -EAGAIN;
	}
	return r;
}

int open_tier(struct mounter *m, struct exchange *x)
{
	const struct mounter_request *q = x->request;
	bool dram = q->flags & MOUNTER_TIER_DRAM;
	struct tier *t = m->tiers, *end = m->tiers + m->tier_count;

	/* A local disk may have been unmounted, and its mount point is then a directory of another disk. */
	while (t < end && (t->is_local_disk || t->dram != dram || (!dram && strcmp(t->path, q->path) != 0)))
		t++;
	if (t == end && (dram || !(t = disks_add_tier(m, q->path))))
		return refuse(x, -EPERM, "larder-mounter was started without this cache directory");
	if (dram && !q->arg)
		return refuse(x, -EINVAL, "the DRAM tier needs a size; 0 would be no limit");
	int r = dram ? mount_dram(t, q) : 0;
	int fd = r ? r : own_folder(t->path, &m->clients[x->client], x, &t->dev);
	t->opened[x->client] |= fd >= 0;
	return hand_out(x, fd);
}
