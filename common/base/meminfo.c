#include "common/base/meminfo.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/fd.h"
#include "common/base/mem.h"

#define TEXT_MAX 16384

/* A number in a file of its own; UINT64_MAX: there is none ("max"). */
static uint64_t read_number(const char *path)
{
	CLEANUP(free_str) char *text = NULL;
	size_t len;

	if (fd_read_file(AT_FDCWD, path, TEXT_MAX, &text, &len) != 0 || text[0] < '0' || text[0] > '9')
		return UINT64_MAX;
	return strtoull(text, NULL, 10);
}

/* By the group's place in the one hierarchy of version 2, and in that of memory of version 1. Each line of the table is
 * ID:CONTROLLERS:PATH. */
uint64_t meminfo_limit(void)
{
	CLEANUP(free_str) char *text = NULL;
	char path[PATH_MAX], *rest;
	uint64_t limit = UINT64_MAX;
	size_t len;

	if (fd_read_file(AT_FDCWD, "/proc/self/cgroup", TEXT_MAX, &text, &len) != 0)
		return limit;
	for (char *line = strtok_r(text, "\n", &rest); line; line = strtok_r(NULL, "\n", &rest)) {
		const char *memory = strstr(line, ":memory:");
		if (strncmp(line, "0::", 3) == 0)
			(void)snprintf(path, sizeof path, "/sys/fs/cgroup%s/memory.max", line + 3);
		else if (memory)
			(void)snprintf(path, sizeof path, "/sys/fs/cgroup/memory%s/memory.limit_in_bytes",
				       memory + strlen(":memory:"));
		else
			continue;
		limit = MIN(limit, read_number(path));
	}
	return limit;
}

uint64_t meminfo_left(bool could)
{
	const char *name = could ? "\nMemAvailable:" : "\nMemFree:";
	CLEANUP(free_str) char *text = NULL;
	size_t len;

	if (fd_read_file(AT_FDCWD, "/proc/meminfo", TEXT_MAX, &text, &len) != 0)
		return 0;
	const char *at = strstr(text, name);
	uint64_t left = at ? strtoull(at + strlen(name), NULL, 10) * 1024 : 0;
	return MIN(left, meminfo_limit());
}

uint64_t meminfo_total(void)
{
	return (uint64_t)MAX(sysconf(_SC_PHYS_PAGES), 0) * (uint64_t)sysconf(_SC_PAGESIZE);
}
