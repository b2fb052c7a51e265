/*
 * The machine's local disks: whole ext4 and XFS file systems that somebody else has mounted. Nothing here formats or mounts one.
 */
#include <errno.h>
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/statvfs.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "csi-driver/mounter/state.h"

#define OWN_MOUNTS  "/proc/self/mountinfo"
#define HOST_MOUNTS "/proc/1/mountinfo" /* if the pod has hostPID */

struct survey {
	const char *pattern;
	struct mounter_disk disks[MOUNTER_DISKS_MAX];
	char devices[MOUNTER_DISKS_MAX][24];
	size_t count;
};

static size_t index_of(const struct survey *s, const char *device)
{
	size_t i = 0;

	while (i < s->count && strcmp(s->devices[i], device) != 0)
		i++;
	return i;
}

static bool is_of_system(const char *path)
{
	static const char *const tops[] = {"/boot", "/etc", "/home", "/run", "/usr", "/var"};
	bool found = !path[1];

	for (size_t i = 0; i < LENGTH(tops); i++)
		found |= path_below(tops[i], path) != NULL;
	return found;
}

/* The kubelet mounts persistent volumes below a directory of such a name. */
static bool is_volume(const char *path)
{
	return strstr(path, "/kubernetes.io") != NULL;
}

static void add(struct survey *s, const char *process, const struct disk_mount *d, bool is_offered)
{
	struct mounter_disk disk = {.is_offered = is_offered};
	char path[sizeof disk.path + 32];
	struct statvfs fs;

	(void)snprintf(path, sizeof path, "/proc/%s/root%s", process, d->path);
	if (s->count == MOUNTER_DISKS_MAX || index_of(s, d->device) < s->count ||
	    snprintf(disk.path, sizeof disk.path, "%s", d->path) >= (int)sizeof disk.path ||
	    statvfs(path, &fs) != 0)
		return;
	disk.bytes = (uint64_t)fs.f_blocks * fs.f_frsize;
	(void)snprintf(s->devices[s->count], sizeof *s->devices, "%s", d->device);
	s->disks[s->count++] = disk;
}

/* Its size becomes 0, so that a later mount of it is not added either. */
static void leave_out(struct survey *s, const char *device, bool even_if_offered)
{
	size_t i = index_of(s, device);

	if (i < s->count && (even_if_offered || !s->disks[i].is_offered))
		s->disks[i].bytes = 0;
}

static void add_if_matching(struct survey *s, const struct disk_mount *d)
{
	if (d->is_whole && d->is_writable && !is_volume(d->path) &&
	    fnmatch(s->pattern, d->path, FNM_PATHNAME) == 0)
		add(s, "self", d, true);
}

static void add_of_host(struct survey *s, const struct disk_mount *d)
{
	if (d->is_whole && d->is_writable && !is_volume(d->path) && !is_of_system(d->path))
		add(s, "1", d, false);
}

/* A pod that has all of a file system could read the cache on it. One that has a directory, as on the kubelet's disk, cannot. */
static void leave_out_volume(struct survey *s, const struct disk_mount *d)
{
	if (is_volume(d->path))
		leave_out(s, d->device, d->is_whole);
}

static void scan(struct survey *s, const char *path,
		 void (*visit)(struct survey *s, const struct disk_mount *d))
{
	FILE *table = fopen(path, "re");
	struct disk_mount d;
	char *line = nullptr;
	size_t size = 0;

	while (table && getline(&line, &size, table) > 0)
		if (disk_mount_read(line, &d))
			visit(s, &d);
	free(line);
	if (table)
		(void)fclose(table);
}

/* A disk with a directory of --tier, in use or retired, is not cached on a second time. */
static void leave_out_tiers(struct survey *s, const struct mounter *m)
{
	for (const struct tier *t = m->tiers; t < m->tiers + m->tier_count; t++) {
		char device[sizeof *s->devices];
		struct stat st;

		if (t->dram || t->is_local_disk || stat(t->path, &st) != 0)
			continue;
		(void)snprintf(device, sizeof device, "%u:%u", major(st.st_dev), minor(st.st_dev));
		leave_out(s, device, true);
	}
}

static int compare_paths(const void *a, const void *b)
{
	return strverscmp(((const struct mounter_disk *)a)->path, ((const struct mounter_disk *)b)->path);
}

static size_t finish(const struct survey *s, struct mounter_disk ret[MOUNTER_DISKS_MAX])
{
	size_t count = 0;

	for (size_t i = 0; i < s->count; i++)
		if (s->disks[i].bytes)
			ret[count++] = s->disks[i];
	qsort(ret, count, sizeof *ret, compare_paths);
	return count;
}

size_t disks_matching(const char *pattern, struct mounter_disk ret[MOUNTER_DISKS_MAX])
{
	struct survey s = {.pattern = pattern};

	scan(&s, OWN_MOUNTS, add_if_matching);
	return finish(&s, ret);
}

struct tier *disks_add_tier(struct mounter *m, const char *path)
{
	struct survey s = {.pattern = m->local_disks};

	if (!m->local_disks)
		return nullptr;
	/* Also one that is not offered any more, so that a node can move its written data away. */
	scan(&s, OWN_MOUNTS, add_if_matching);
	for (size_t i = 0; i < s.count; i++) {
		if (strcmp(s.disks[i].path, path) != 0)
			continue;
		for (struct tier *t = m->tiers; t < m->tiers + m->tier_count; t++)
			if (t->is_local_disk && strcmp(t->path, path) == 0)
				return t;
		if (m->opened_disk_count == MOUNTER_DISKS_MAX)
			return nullptr;
		m->opened_disks[m->opened_disk_count] = s.disks[i];
		m->tiers[m->tier_count] = (struct tier){.path = m->opened_disks[m->opened_disk_count++].path,
							.is_local_disk = true};
		return &m->tiers[m->tier_count++];
	}
	return nullptr;
}

int list_disks(struct mounter *m, struct exchange *x)
{
	struct mounter_disk disks[MOUNTER_DISKS_MAX];
	struct survey s = {.pattern = m->local_disks};

	if (!m->local_disks)
		return refuse(x, -EPERM, "larder-mounter was started without --local-disks");
	scan(&s, OWN_MOUNTS, add_if_matching);
	scan(&s, HOST_MOUNTS, add_of_host);
	scan(&s, OWN_MOUNTS, leave_out_volume);
	scan(&s, HOST_MOUNTS, leave_out_volume);
	leave_out_tiers(&s, m);
	size_t len = finish(&s, disks) * sizeof *disks;
	CLEANUP(fd_close) int fd = memfd_create("disks", MFD_CLOEXEC);
	if (fd < 0 || write(fd, disks, len) != (ssize_t)len)
		return -ENOMEM;
	return hand_out(x, fd_take(&fd));
}
