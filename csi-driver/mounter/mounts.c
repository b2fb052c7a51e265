/*
 * Mounting by descriptor: the file system context is configured, made, and moved onto a descriptor of the target.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <unistd.h>

#include "common/base/fusermount.h"
#include "common/base/log.h"
#include "csi-driver/mounter/state.h"

static int configure(int fs, int dev_fd, const char *mark, const struct mounter_request *q)
{
	char fd_text[16], read_text[24];

	(void)snprintf(fd_text, sizeof fd_text, "%d", dev_fd);
	(void)snprintf(read_text, sizeof read_text, "%llu", (unsigned long long)q->arg);
	const char *const options[][2] = {{"source", mark},
					  {"subtype", "larder"},
					  {"fd", fd_text},
					  {"rootmode", "40000"},
					  {"user_id", "0"},
					  {"group_id", "0"},
					  {"default_permissions", NULL},
					  {"max_read", read_text},
					  {q->flags & MOUNTER_RW ? "rw" : "ro", NULL}};
	for (size_t i = 0; i < LENGTH(options); i++)
		if (fsconfig(fs, options[i][1] ? FSCONFIG_SET_STRING : FSCONFIG_SET_FLAG, options[i][0],
			     options[i][1], 0) < 0)
			return -errno;
	if (!(q->flags & MOUNTER_ROOT_ONLY) && fsconfig(fs, FSCONFIG_SET_FLAG, "allow_other", NULL, 0) < 0)
		return -errno;
	return fsconfig(fs, FSCONFIG_CMD_CREATE, NULL, NULL, 0) < 0 ? -errno : 0;
}

/* The mount, which lies nowhere yet. */
static int make_mount(const struct mounter *m, struct exchange *x, int dev_fd)
{
	const struct mounter_request *q = x->request;
	/* Reads never update access times, so every mount is noatime. */
	unsigned attributes = MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV | MOUNT_ATTR_NOATIME;
	char mark[MOUNTER_MARK_MAX];

	attributes |= q->flags & MOUNTER_RW ? 0u : MOUNT_ATTR_RDONLY;
	attributes |= q->flags & MOUNTER_NOEXEC ? MOUNT_ATTR_NOEXEC : 0u;
	if (mark_format(q->session, m->clients[x->client].socket, mark))
		return refuse(x, -ENAMETOOLONG, "the path of the client's socket is too long");
	CLEANUP(fd_close) int fs = fsopen("fuse", FSOPEN_CLOEXEC);
	if (fs < 0)
		return refuse(x, -errno, "this kernel has no FUSE");
	int r = configure(fs, dev_fd, mark, q);
	int fd = r ? r : fsmount(fs, FSMOUNT_CLOEXEC, attributes);
	return fd == -1 && !r ? -errno : fd;
}

/* The session that is mounted at the place and may be replaced. */
static int find_former(struct mounter *m, struct exchange *x, const struct place *p, struct session **ret)
{
	const struct mounter_request *q = x->request;
	int64_t device = mounted_at(p->target, "");
	struct session *s = q->flags & MOUNTER_REPLACE ? session_at(m, x->client, q->path) : NULL;

	if (device < 0 && device != NOTHING_MOUNTED)
		return refuse(x, (int)device, "cannot stat the mount point");
	if (device >= 0 && !(s && device == s->minor))
		return refuse(x, -EBUSY, "it is a mount point already");
	*ret = device >= 0 ? s : NULL;
	return 0;
}

/* What the new session takes over: folders of the former one, and of those before it that nobody served, are to be bound again. */
static void succeed(struct session *s, struct session *former)
{
	log_write(LOG_WARN, "replaced a dead mount", LOG_STR("path", s->path), NULL);
	memcpy(s->formers[0], former->id, sizeof former->id);
	memcpy(s->formers[1], former->formers[0], sizeof s->formers - sizeof s->formers[0]);
	session_release(former);
}

/* This and the next return the number of the new mount's device, or -errno. The caller closes *ret_fd in either case. */
static int64_t mount_as_root(const struct mounter *m, struct exchange *x, const struct place *p,
			     int64_t former, int *ret_fd)
{
	*ret_fd = open("/dev/fuse", O_RDWR | O_CLOEXEC);
	if (*ret_fd < 0)
		return refuse(x, -errno, "/dev/fuse cannot be opened");
	CLEANUP(fd_close) int mount_fd = make_mount(m, x, *ret_fd);
	if (mount_fd < 0)
		return mount_fd;
	int64_t device = mounted_at(mount_fd, "");
	int r = device < 0 ? -EIO : place_mount(p, mount_fd, former, x->request->flags & MOUNTER_ORPHAN);
	return r ? r : device;
}

/* Without allow_other, the kernel lets only this user in. */
static int64_t mount_as_user(const struct mounter *m, struct exchange *x, const struct place *p,
			     int64_t former, int *ret_fd)
{
	const struct mounter_request *q = x->request;
	char mark[MOUNTER_MARK_MAX], options[MOUNTER_MARK_MAX + 128];

	if (mark_format(q->session, m->clients[x->client].socket, mark) || strpbrk(mark, ",\\"))
		return refuse(x, -EINVAL,
			      "the path of the client's socket is too long, or has a comma or backslash");
	(void)snprintf(options, sizeof options,
		       "%s,%snoatime,default_permissions,max_read=%llu,subtype=larder,fsname=%s",
		       q->flags & MOUNTER_RW ? "rw" : "ro", q->flags & MOUNTER_NOEXEC ? "noexec," : "",
		       (unsigned long long)q->arg, mark);
	int r = former < 0 ? 0
			   : detach(p->parent, p->name, former,
				    q->flags & MOUNTER_ORPHAN ? MNT_FORCE | MNT_DETACH : MNT_DETACH);
	if (r)
		return r;
	*ret_fd = fusermount_mount(q->path, options);
	if (*ret_fd < 0)
		return refuse(x, *ret_fd,
			      "fusermount3 failed; it must be setuid root and allowed to mount there "
			      "(AppArmor may allow only your home directory, /mnt and /tmp)");
	int64_t device = mounted_at(p->parent, p->name);
	return device < 0 ? -EIO : device;
}

static int mount_there(struct mounter *m, struct exchange *x, const struct place *p, struct session *s)
{
	const struct mounter_request *q = x->request;
	struct session *former = NULL, *stale = session_at(m, x->client, q->path);

	int r = find_former(m, x, p, &former);
	if (r)
		return r;
	CLEANUP(fd_close) int dev_fd = -1;
	int64_t device = (geteuid() ? mount_as_user
				    : mount_as_root)(m, x, p, former ? (int64_t)former->minor : -1, &dev_fd);
	if (device < 0)
		return (int)device;
	*s = (struct session){.used = true,
			      .client = x->client,
			      .memory_fd = -1,
			      .minor = (uint32_t)device,
			      .read_ahead_kib = q->arg2};
	memcpy(s->id, q->session, sizeof s->id);
	memcpy(s->path, q->path, sizeof s->path);
	if (former)
		succeed(s, former);
	else if (stale &&
		 stale->dev_fd < 0) /* a dead one that was unmounted by hand: nobody would ever end it */
		session_release(stale);
	s->dev_fd = x->reply_fds[0] = fd_take(&dev_fd);
	x->reply_fd_count = 1;
	x->reply.value = s->minor;
	return 0;
}

int mount_session(struct mounter *m, struct exchange *x)
{
	static const uint8_t none[MOUNTER_SESSION_BYTES];
	const struct mounter_request *q = x->request;
	struct session *s = session_free_slot(m);
	struct place p;

	if (memcmp(q->session, none, sizeof none) == 0)
		return refuse(x, -EINVAL, "a session's id must not be zero");
	if (session_find(m, ANY_CLIENT, q->session))
		return refuse(x, -EEXIST, "that session exists already");
	if (q->arg < 4096 || q->arg > (1u << 20) || q->arg2 > (64u << 10))
		return refuse(x, -EINVAL, "max_read must be 4 KiB to 1 MiB, read-ahead at most 64 MiB");
	if (!s)
		return refuse(x, -ENFILE, "the limit on the number of mounts is reached");
	int r = place_open(m, q->path, &p, x);
	if (r)
		return r;
	r = may_hold_session(m, q->path) ? mount_there(m, x, &p, s)
					 : refuse(x, -EXDEV, "only bind mounts are allowed at this path");
	place_close(&p);
	return r;
}

static int end_session(const struct mounter *m, struct exchange *x, int flags)
{
	const char *name;
	CLEANUP(fd_close) int parent = open_below(m, &m->mounts, x->session->path, &name, x);

	if (parent >= 0 && detach(parent, name, x->session->minor, flags) == -EBUSY)
		return -EBUSY;
	/* Whatever else went wrong, the mount is not there any more (somebody unmounted it): let go of it. */
	session_release(x->session);
	return 0;
}

int unmount_session(struct mounter *m, struct exchange *x)
{
	return end_session(m, x, x->request->flags & MOUNTER_LAZY ? MNT_DETACH : 0);
}

int abort_session(struct mounter *m, struct exchange *x)
{
	return end_session(m, x, MNT_FORCE | MNT_DETACH);
}
