#include "common/base/meminfo.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/cgroup.h"
#include "common/base/fd.h"
#include "common/base/mem.h"

#define TEXT_MAX 16384

uint64_t meminfo_limit(void)
{
	return cgroup_limit("memory", "memory.limit_in_bytes", "memory.max");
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
