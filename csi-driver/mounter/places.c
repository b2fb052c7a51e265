/*
 * Places below the folders that the command line allows. No path is resolved twice: each is opened once, from such a folder on
 * following no link, and what is done there is done by descriptor.
 */
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <linux/openat2.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

#include "common/base/fusermount.h"
#include "csi-driver/mounter/state.h"

#ifndef MOVE_MOUNT_BENEATH
#define MOVE_MOUNT_BENEATH 0x200 /* Linux 6.5 */
#endif

/* ---- opening ---- */

int open_beneath(int dir, const char *rest)
{
	struct open_how how = {.flags = O_PATH | O_DIRECTORY | O_CLOEXEC,
			       .resolve = RESOLVE_BENEATH | RESOLVE_NO_SYMLINKS | RESOLVE_NO_MAGICLINKS};
	/* To look up even "." asks the server of a mount that is there. */
	long fd = *rest ? syscall(SYS_openat2, dir, rest, &how, sizeof how) : fcntl(dir, F_DUPFD_CLOEXEC, 3);
	return fd < 0 ? -errno : (int)fd;
}

struct tree_search {
	const char *path;
	bool found;
};

static void look_for_tree(void *ctx, const struct marked_mount *mark)
{
	static const uint8_t no_session[MOUNTER_SESSION_BYTES];
	struct tree_search *s = ctx;

	if (strcmp(mark->path, s->path) == 0) /* the last one lies on top */
		s->found = mark->kind == MARK_UNFINISHED_OVERLAY &&
			   memcmp(mark->session, no_session, sizeof no_session) == 0;
}

bool tree_is_at(const char *path)
{
	struct tree_search s = {.path = path};

	each_marked_mount(look_for_tree, &s);
	return s.found;
}

/* A directory of another driver's volume must stay out of reach, so only those of a MOUNTER_TREE count as places. */
static bool has_shape(const char *shape, const char *path)
{
	char parent[MOUNTER_PATH_MAX];

	if (!shape || fnmatch(shape, path, FNM_PATHNAME) == 0)
		return true;
	(void)snprintf(parent, sizeof parent, "%.*s", (int)(strrchr(path, '/') - path), path);
	return fnmatch(shape, parent, FNM_PATHNAME) == 0 && tree_is_at(parent);
}

static bool is_listed(const struct roots *roots, const char *path)
{
	FILE *file = roots->list ? fopen(roots->list, "re") : NULL;
	char *item = NULL;
	size_t room = 0;
	bool found = false;

	if (!file)
		return false;
	while (!found && getdelim(&item, &room, 0, file) > 0)
		found = strcmp(item, path) == 0;
	free(item);
	(void)fclose(file);
	return found;
}

int open_below(const struct mounter *m, const struct roots *roots, const char *path, const char **ret_name,
	       struct exchange *x)
{
	char folder[MOUNTER_PATH_MAX];

	if (!path_is_clean(path, sizeof folder) || !path[1])
		return refuse(x, -EINVAL, "the path must be absolute and without . or ..");
	/* Looking up a name below a session's mount asks the client, who could keep this one thread waiting for ever. */
	if (session_above(m, path))
		return refuse(x, -EBUSY, "the path is inside a Larder mount");
	(void)snprintf(folder, sizeof folder, "%s", path);
	char *slash = strrchr(folder, '/');
	if (ret_name) {
		*ret_name = path + (slash - folder) + 1;
		slash[slash == folder] = 0;
	}
	for (size_t i = 0; i < roots->count; i++) {
		const char *root = roots->paths[i], *rest = path_below(root, folder);
		if (!path_below(root, path) || !has_shape(roots->shapes[i], path))
			continue;
		/* Above a root itself, the folder is as good as what the command line says. */
		CLEANUP(fd_close) int fd = open(rest ? root : folder, O_PATH | O_DIRECTORY | O_CLOEXEC);
		return fd < 0 ? -errno : open_beneath(fd, rest ? rest : "");
	}
	if (is_listed(roots, path)) {
		CLEANUP(fd_close) int fd = open("/", O_PATH | O_DIRECTORY | O_CLOEXEC);
		return fd < 0 ? -errno : open_beneath(fd, folder + 1);
	}
	return refuse(x, -EXDEV,
		      "the path is outside the directories that larder-mounter allows (in the chart: "
		      "node.fileRoots, csi.kubeletDir)");
}

bool may_hold_session(const struct mounter *m, const char *path)
{
	for (size_t i = 0; i < m->mounts.count; i++)
		if (!m->mounts.shapes[i] && path_below(m->mounts.paths[i], path))
			return true;
	return is_listed(&m->mounts, path);
}

int open_file_root(struct mounter *m, struct exchange *x)
{
	return hand_out(x, open_below(m, &m->files, x->request->path, NULL, x));
}

/* ---- mounting ---- */

int64_t mounted_at(int dir, const char *name)
{
	struct statx sx;

	if (statx(dir, name, AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW | AT_STATX_DONT_SYNC, STATX_TYPE, &sx) < 0)
		return -errno;
	if (!(sx.stx_attributes & STATX_ATTR_MOUNT_ROOT))
		return NOTHING_MOUNTED;
	return (int64_t)sx.stx_dev_major << 32 | sx.stx_dev_minor;
}

int place_open(const struct mounter *m, const char *path, struct place *ret, struct exchange *x)
{
	ret->parent = -1;
	ret->target = open_below(m, &m->mounts, path, NULL, x);
	if (ret->target < 0)
		return ret->target;
	ret->parent = open_below(m, &m->mounts, path, &ret->name, x);
	int r = MIN(ret->parent, 0);
	if (r)
		place_close(ret);
	return r;
}

void place_close(struct place *p)
{
	p->target = fd_close(p->target);
	p->parent = fd_close(p->parent);
}

static int move_to(int mount_fd, int target, unsigned flags)
{
	flags |= MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH;
	return move_mount(mount_fd, "", target, "", flags) < 0 ? -errno : 0;
}

int place_mount(const struct place *p, int mount_fd, int64_t former, bool abort)
{
	if (former < 0)
		return move_to(mount_fd, p->target, 0);
	bool beneath = move_to(mount_fd, p->target, MOVE_MOUNT_BENEATH) == 0;
	int r = detach(p->parent, p->name, former, abort ? MNT_FORCE | MNT_DETACH : MNT_DETACH);
	if (r || beneath)
		return r;
	CLEANUP(fd_close)
	int folder = openat(p->parent, p->name, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	return folder < 0 ? -errno : move_to(mount_fd, folder, 0);
}

/* The helper does not have this process's descriptors. */
static int detach_as_user(int parent, const char *name, int64_t device, int flags)
{
	char link[32], path[2 * MOUNTER_PATH_MAX];

	(void)snprintf(link, sizeof link, "/proc/self/fd/%d", parent);
	ssize_t len = readlink(link, path, MOUNTER_PATH_MAX);
	if (len < 0)
		return -errno;
	(void)snprintf(path + len, MOUNTER_PATH_MAX, "/%s", name);
	return fusermount_unmount(path, (uint32_t)device, flags);
}

int detach(int parent, const char *name, int64_t device, int flags)
{
	char path[MOUNTER_PATH_MAX + 32];

	if (mounted_at(parent, name) != device)
		return 0;
	if (geteuid() != 0)
		return detach_as_user(parent, name, device, flags);
	(void)snprintf(path, sizeof path, "/proc/self/fd/%d/%s", parent, name);
	return umount2(path, UMOUNT_NOFOLLOW | flags) < 0 ? -errno : 0;
}

/* ---- what a client without privilege cannot make where the kubelet wants it ---- */

int make_place(struct mounter *m, struct exchange *x)
{
	const char *name;
	CLEANUP(fd_close) int parent = open_below(m, &m->mounts, x->request->path, &name, x);
	struct stat st;

	if (parent < 0 || mkdirat(parent, name, 0755) == 0)
		return MIN(parent, 0);
	int r = -errno;
	/* A mount may be there already: its server is not asked. */
	CLEANUP(fd_close) int there = openat(parent, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
	return r == -EEXIST && there >= 0 && examine(there, &st) == 0 && S_ISDIR(st.st_mode) ? 0 : r;
}

static bool remove_socket(int parent, const char *name)
{
	struct stat st;

	return fstatat(parent, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISSOCK(st.st_mode) &&
	       unlinkat(parent, name, 0) == 0;
}

int remove_place(struct mounter *m, struct exchange *x)
{
	const char *name;
	CLEANUP(fd_close) int parent = open_below(m, &m->mounts, x->request->path, &name, x);

	if (parent < 0)
		return parent;
	int r = unlinkat(parent, name, AT_REMOVEDIR) == 0 || errno == ENOENT ? 0 : -errno;
	return r == -ENOTDIR && remove_socket(parent, name) ? 0 : r;
}

int listen_there(struct mounter *m, struct exchange *x)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	const char *name;
	CLEANUP(fd_close) int parent = open_below(m, &m->mounts, x->request->path, &name, x);

	if (parent < 0)
		return parent;
	int n = snprintf(address.sun_path, sizeof address.sun_path, "/proc/self/fd/%d/%s", parent, name);
	if (n >= (int)sizeof address.sun_path)
		return -ENAMETOOLONG;
	(void)remove_socket(parent, name); /* a former one's */
	CLEANUP(fd_close) int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	/* Root's alone from its first moment on: no umask lets others write to it. */
	if (fd < 0 || bind(fd, (struct sockaddr *)&address, sizeof address) < 0 ||
	    fchmodat(parent, name, 0600, 0) < 0 || listen(fd, 64) < 0)
		return -errno;
	return hand_out(x, fd_take(&fd));
}
