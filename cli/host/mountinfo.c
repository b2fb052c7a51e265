#include "cli/host/mountinfo.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>

#include "common/base/fd.h"
#include "common/base/mem.h"

#define TABLE_MAX (64u << 20)

static bool is_octal(char c)
{
	return c >= '0' && c <= '7';
}

/* Undoes the kernel's \040 and the like. 0 or -EINVAL when it does not fit. */
static int unescape(const char *from, size_t len, char *to, size_t size)
{
	size_t n = 0;

	for (size_t i = 0; i < len; n++) {
		if (n + 1 >= size)
			return -EINVAL;
		if (from[i] == '\\' && len - i >= 4 && is_octal(from[i + 1]) && is_octal(from[i + 2]) &&
		    is_octal(from[i + 3])) {
			to[n] = (char)((from[i + 1] - '0') << 6 | (from[i + 2] - '0') << 3 |
				       (from[i + 3] - '0'));
			i += 4;
		} else {
			to[n] = from[i++];
		}
	}
	to[n] = 0;
	return 0;
}

int mount_entry_parse(const char *line, struct mount_entry *ret)
{
	struct mount_entry m = {.id = 0};
	int point = 0, point_end = 0, options = 0;

	if (sscanf(line, "%d %*d %u:%u %*s %n%*s%n %n", &m.id, &m.major, &m.minor, &point, &point_end,
		   &options) != 3 ||
	    !options)
		return -EINVAL;
	const char *separator = strstr(line + options, " - ");
	if (!separator || unescape(line + point, (size_t)(point_end - point), m.point, sizeof m.point))
		return -EINVAL;
	separator += 3;
	(void)snprintf(m.type, sizeof m.type, "%.*s", (int)MIN(strcspn(separator, " "), sizeof m.type - 1),
		       separator);
	separator += strcspn(separator, " ");
	separator += *separator == ' ';
	(void)snprintf(m.source, sizeof m.source, "%.*s",
		       (int)MIN(strcspn(separator, " "), sizeof m.source - 1), separator);
	m.read_only = strncmp(line + options, "ro", 2) == 0 &&
		      (line[options + 2] == ',' || line[options + 2] == ' ');
	*ret = m;
	return 0;
}

static bool lies_in(const char *path, const char *point)
{
	size_t len = strlen(point);

	if (len == 1)
		return true;
	return strncmp(path, point, len) == 0 && (path[len] == '/' || !path[len]);
}

int mount_each(int proc_fd, void (*visit)(void *ctx, const struct mount_entry *m), void *ctx)
{
	char *text;
	size_t len;
	int r = fd_read_file(proc_fd, "self/mountinfo", TABLE_MAX, &text, &len);
	struct mount_entry m;

	if (r)
		return r;
	for (char *line = text, *end; *line; line = end) {
		end = line + strcspn(line, "\n");
		if (*end)
			*end++ = 0;
		if (mount_entry_parse(line, &m) == 0)
			visit(ctx, &m);
	}
	(void)mem_free(text);
	return 0;
}

struct search {
	const char *path, *run;
	bool exact;
	size_t best; /* the length of the mount point in *found; 0: none yet */
	struct mount_entry *found;
};

/* Later lines lie above earlier ones of the same point. */
static void consider(void *ctx, const struct mount_entry *m)
{
	struct search *s = ctx;
	bool fits = s->run     ? mount_is_of(m, s->run) && lies_in(m->point, s->path)
		    : s->exact ? strcmp(m->point, s->path) == 0
			       : lies_in(s->path, m->point) && strlen(m->point) >= s->best;

	if (!fits)
		return;
	*s->found = *m;
	s->best = strlen(m->point);
}

static int search(int proc_fd, const char *path, bool exact, const char *run, struct mount_entry *ret)
{
	struct search s = {.path = path, .run = run, .exact = exact, .found = ret};
	int r = mount_each(proc_fd, consider, &s);

	return r || s.best ? r : -ENOENT;
}

int mount_at(int proc_fd, const char *path, struct mount_entry *ret)
{
	return search(proc_fd, path, true, NULL, ret);
}

int mount_of(int proc_fd, const char *path, struct mount_entry *ret)
{
	return search(proc_fd, path, false, NULL, ret);
}

int mount_made_by(int proc_fd, const char *run, const char *path, struct mount_entry *ret)
{
	return search(proc_fd, path, false, run, ret);
}

bool mount_is_fuse(const struct mount_entry *m)
{
	return strncmp(m->type, "fuse", 4) == 0 && strcmp(m->type, "fusectl") != 0;
}

bool mount_is_larder(const struct mount_entry *m)
{
	return strcmp(m->type, "fuse.larder") == 0;
}

bool mount_is_of(const struct mount_entry *m, const char *run)
{
	const char *socket = strchr(m->source, '/');

	return (mount_is_larder(m) || mount_is_overlay(m)) && socket && lies_in(socket, run);
}

bool mount_is_overlay(const struct mount_entry *m)
{
	return strncmp(m->source, OVERLAY_MARK, strlen(OVERLAY_MARK)) == 0;
}
