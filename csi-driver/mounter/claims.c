/*
 * The claims of pvc sources. The kubelet mounts each for an idle pod, and the client gets a read-only copy of that mount.
 *
 * A pod's directory does not say whose it is, and a pod of any namespace can choose the names in it. The name of its log directory,
 * NAMESPACE_POD_UID, is the kubelet's alone.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <unistd.h>

#include "csi-driver/mounter/state.h"

#define CONTAINER "larder-source" /* as in the chart's larder.sourcePod */

/* A detached copy of the mount at @path below @dir, or -errno. */
static int copy_mount(int dir, const char *path)
{
	struct mount_attr attr = {.attr_set = MOUNT_ATTR_RDONLY | MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV |
					      MOUNT_ATTR_NOEXEC,
				  .propagation = MS_PRIVATE};
	CLEANUP(fd_close) int root = open_beneath(dir, path);

	if (root < 0 || mounted_at(root, "") < 0)
		return -ENOMEDIUM;
	CLEANUP(fd_close) int copy = open_tree(root, "", AT_EMPTY_PATH | OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
	if (copy < 0 || mount_setattr(copy, "", AT_EMPTY_PATH, &attr, sizeof attr) < 0)
		return -errno;
	return fd_take(&copy);
}

/* The container mounts its volume with a subPath, for which the kubelet makes a bind mount whatever the volume's type. */
static int open_of_pod(const struct mounter *m, const char *uid)
{
	char path[MOUNTER_PATH_MAX];
	int fd = -ENOMEDIUM;

	(void)snprintf(path, sizeof path, "%s/%s/volume-subpaths", m->pods, uid);
	DIR *volumes = opendir(path);
	if (!volumes)
		return fd;
	for (const struct dirent *e; fd == -ENOMEDIUM && (e = readdir(volumes));) {
		(void)snprintf(path, sizeof path, "%s/" CONTAINER "/0", e->d_name);
		if (e->d_name[0] != '.')
			fd = copy_mount(dirfd(volumes), path);
	}
	(void)closedir(volumes);
	return fd;
}

int find_claim(const struct mounter *m, struct exchange *x)
{
	const char *path = x->request->path, *slash = path[0] == '/' ? strchr(path + 1, '/') : NULL;
	char prefix[MOUNTER_PATH_MAX + 2];
	int fd = -ENOMEDIUM;

	if (!m->pods || !m->pod_logs)
		return refuse(x, -EPERM, "larder-mounter was started without --pods and --pod-logs");
	if (!slash || strchr(path, '_'))
		return refuse(x, -EINVAL, "the path must be /NAMESPACE/NAME");
	size_t len = (size_t)snprintf(prefix, sizeof prefix, "%.*s_%s-", (int)(slash - path - 1), path + 1,
				      slash + 1);
	DIR *logs = opendir(m->pod_logs);
	if (!logs)
		return -errno;
	for (const struct dirent *e; fd == -ENOMEDIUM && (e = readdir(logs));)
		if (strncmp(e->d_name, prefix, len) == 0)
			fd = open_of_pod(m, strrchr(e->d_name, '_') + 1);
	(void)closedir(logs);
	return fd;
}

int open_claim(struct mounter *m, struct exchange *x)
{
	return hand_out(x, find_claim(m, x));
}
