#include "common/base/cgroup.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/fd.h"
#include "common/base/mem.h"

#define TEXT_MAX 16384

/* A file without a limit has "max" or -1. */
static uint64_t read_number(const char *path)
{
	CLEANUP(free_str) char *text = NULL;
	size_t len;

	if (fd_read_file(AT_FDCWD, path, TEXT_MAX, &text, &len) != 0 || text[0] < '0' || text[0] > '9')
		return UINT64_MAX;
	return strtoull(text, NULL, 10);
}

static bool has_controller(char *list, const char *controller)
{
	while (list)
		if (strcmp(strsep(&list, ","), controller) == 0)
			return true;
	return false;
}

/* Each line of the table is ID:CONTROLLERS:PATH. That of version 2 names no controllers. */
uint64_t cgroup_limit(const char *controller, const char *v1_file, const char *v2_file)
{
	CLEANUP(free_str) char *text = NULL;
	char path[PATH_MAX], *rest;
	uint64_t limit = UINT64_MAX;
	size_t len;

	if (fd_read_file(AT_FDCWD, "/proc/self/cgroup", TEXT_MAX, &text, &len) != 0)
		return limit;
	for (char *line = strtok_r(text, "\n", &rest); line; line = strtok_r(NULL, "\n", &rest)) {
		(void)strsep(&line, ":");
		char *controllers = strsep(&line, ":");

		if (line && !*controllers)
			(void)snprintf(path, sizeof path, "/sys/fs/cgroup%s/%s", line, v2_file);
		else if (line && has_controller(controllers, controller))
			(void)snprintf(path, sizeof path, "/sys/fs/cgroup/%s%s/%s", controller, line,
				       v1_file);
		else
			continue;
		uint64_t found = read_number(path);

		limit = MIN(limit, found);
	}
	return limit;
}
