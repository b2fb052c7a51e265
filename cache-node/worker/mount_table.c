#include "cache-node/worker/mount_table.h"

#include <limits.h>
#include <mntent.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/base/text.h"

static void clear(struct mount_table *t)
{
	while (t->count)
		(void)mem_free(t->points[--t->count]);
	t->points = mem_free(t->points);
}

static int compare(const void *a, const void *b)
{
	return strcmp(*(char *const *)a, *(char *const *)b);
}

void mount_table_refresh(struct mount_table *t)
{
	char line[2 * PATH_MAX];
	struct mntent entry;

	if (t->file && poll(&(struct pollfd){.fd = fileno(t->file), .events = POLLPRI}, 1, 0) == 0)
		return;
	mount_table_done(t);
	t->file = setmntent("/proc/self/mounts", "re");
	for (size_t room = 0; t->file && getmntent_r(t->file, &entry, line, sizeof line);) {
		char **points = t->count < room ? t->points
						: mem_resize(t->points, room = 2 * room + 64, sizeof *points);
		if (!points)
			break;
		t->points = points;
		points[t->count] = mem_strdup(entry.mnt_dir);
		t->count += points[t->count] != NULL;
	}
	if (t->count)
		qsort(t->points, t->count, sizeof *t->points, compare);
}

bool mount_table_has_below(const struct mount_table *t, const char *directory)
{
	char prefix[PATH_MAX + 1];
	size_t low = 0, high = t->count;

	(void)snprintf(prefix, sizeof prefix, "%s/", directory);
	while (low < high) {
		size_t middle = low + (high - low) / 2;
		if (strcmp(t->points[middle], prefix) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low < t->count && text_after(t->points[low], prefix);
}

void mount_table_done(struct mount_table *t)
{
	clear(t);
	if (t->file)
		(void)endmntent(t->file);
	t->file = NULL;
}
