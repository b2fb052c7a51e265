/*
 * Finds the names of a session that something is mounted on. Linux detaches such mounts, in every mount namespace, when the name
 * is invalidated, so the worker asks before it invalidates any.
 */
#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "csi-driver/mounter/state.h"

#define SEEN_MAX 4096 /* further tables are read once for each of their processes */

struct table_line {
	unsigned long id, parent;
	bool is_ours;
	char *root, *point;
};

/* ID PARENT MAJOR:MINOR ROOT POINT ... */
static bool parse_line(char *line, const char *device, struct table_line *ret)
{
	static const char deleted[] = "//deleted";
	char *fields[5];

	for (size_t i = 0; i < LENGTH(fields); i++)
		if (!(fields[i] = strsep(&line, " ")))
			return false;
	*ret = (struct table_line){strtoul(fields[0], NULL, 10), strtoul(fields[1], NULL, 10),
				   strcmp(fields[2], device) == 0, fields[3], fields[4]};
	size_t len = strlen(ret->root);
	if (len >= strlen(deleted) && strcmp(ret->root + len - strlen(deleted), deleted) == 0)
		ret->root[len - strlen(deleted)] = 0;
	mountinfo_unescape(ret->root);
	mountinfo_unescape(ret->point);
	return ret->root[0] == '/' && ret->point[0] == '/';
}

static void write_covered(const struct table_line *outer, const struct table_line *inner, FILE *out)
{
	size_t len = outer->point[1] ? strlen(outer->point) : 0;

	if (strncmp(inner->point, outer->point, len) != 0)
		return;
	const char *rest = inner->point + len, *root = outer->root + 1;
	rest += *rest == '/';
	if (*root || *rest)
		(void)fprintf(out, "%s%s%s%c", root, *root && *rest ? "/" : "", rest, 0);
}

int covered_in_table(char *table, uint32_t minor, FILE *out)
{
	char device[16];
	size_t count = 1;

	(void)snprintf(device, sizeof device, "0:%u", minor);
	for (const char *at = table; (at = strchr(at, '\n')); at++)
		count++;
	struct table_line *lines = calloc(count, sizeof *lines);
	if (!lines)
		return -ENOMEM;
	count = 0;
	for (char *line; (line = strsep(&table, "\n"));)
		count += parse_line(line, device, &lines[count]);
	for (size_t outer = 0; outer < count; outer++)
		for (size_t inner = 0; lines[outer].is_ours && inner < count; inner++)
			if (inner != outer && lines[inner].parent == lines[outer].id)
				write_covered(&lines[outer], &lines[inner], out);
	free(lines);
	return 0;
}

/* What a process sees depends on its mount namespace and its root. Returns 0 if that is not known. Only the text of the links is
 * read, so no file system is asked. */
static uint64_t view_of(int proc_fd, const char *process)
{
	static const char *const links[] = {"ns/mnt", "root"};
	char path[NAME_MAX + 16], text[PATH_MAX];
	uint64_t hash = UINT64_C(0xcbf29ce484222325); /* FNV-1a */

	for (size_t i = 0; i < LENGTH(links); i++) {
		(void)snprintf(path, sizeof path, "%s/%s", process, links[i]);
		ssize_t len = readlinkat(proc_fd, path, text, sizeof text);
		if (len < 0)
			return 0;
		for (ssize_t k = 0; k < len; k++)
			hash = (hash ^ (uint8_t)text[k]) * UINT64_C(0x100000001b3);
	}
	return hash;
}

/* 1, 0 if the process has ended, or -ENOMEM. */
static int read_table(const char *process, uint32_t minor, FILE *out)
{
	char path[NAME_MAX + 32], *table = NULL;
	size_t size = 0;

	(void)snprintf(path, sizeof path, "/proc/%s/mountinfo", process);
	FILE *file = fopen(path, "re");
	if (!file)
		return 0;
	int r = getdelim(&table, &size, 0, file) <= 0 ? 0 : covered_in_table(table, minor, out) ? -ENOMEM : 1;
	free(table);
	(void)fclose(file);
	return r;
}

static int read_tables(uint32_t minor, FILE *out)
{
	uint64_t seen[SEEN_MAX];
	size_t count = 0;
	DIR *proc = opendir("/proc");
	int r = proc ? 0 : -errno;

	for (const struct dirent *e; proc && r >= 0 && (e = readdir(proc));) {
		if (e->d_name[0] < '1' || e->d_name[0] > '9')
			continue;
		uint64_t view = view_of(dirfd(proc), e->d_name);
		size_t i = 0;
		while (i < count && seen[i] != view)
			i++;
		if (i < count ||
		    (!view && geteuid() != 0)) /* other users cannot enter a mount without root */
			continue;
		r = read_table(e->d_name, minor, out);
		if (r == 1 && view && count < SEEN_MAX)
			seen[count++] = view;
	}
	if (proc)
		(void)closedir(proc);
	return MIN(r, 0);
}

int covered_find(uint32_t minor, int *ret_fd)
{
	char *paths = NULL;
	size_t len = 0;
	CLEANUP(fd_close) int fd = memfd_create("covered", MFD_CLOEXEC);
	FILE *out = fd < 0 ? NULL : open_memstream(&paths, &len);

	if (!out)
		return -errno;
	int r = read_tables(minor, out);
	if (fclose(out) != 0 && !r)
		r = -ENOMEM;
	if (!r)
		r = fd_pwrite_full(fd, paths, MIN(len, (size_t)MOUNTER_COVERED_BYTES), 0);
	free(paths);
	if (!r)
		*ret_fd = fd_take(&fd);
	return r;
}
