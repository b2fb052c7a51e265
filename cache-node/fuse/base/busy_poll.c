#include "cache-node/fuse/base/busy_poll.h"

#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/cgroup.h"
#include "common/base/clock.h"
#include "common/base/cpus.h"
#include "common/base/fd.h"
#include "common/base/mem.h"

#define POLL_NS      50000
#define CHECK_NS     (50 * NS_PER_MS)
#define MISSES_MAX   4u
#define PAUSED_CALLS 64u

/* The fourth field of the load counts the threads that can run now, which include this one and its caller. */
static bool has_idle_cpu(void)
{
	CLEANUP(free_str) char *load = NULL;
	unsigned cpus = cpus_available();
	size_t len;

	if (cpus < 2 || fd_read_file(AT_FDCWD, "/proc/loadavg", 256, &load, &len) != 0)
		return false;
	const char *slash = strchr(load, '/');
	const char *runnable = slash ? memrchr(load, ' ', (size_t)(slash - load)) : NULL;

	return runnable && strtoul(runnable, NULL, 10) <= cpus &&
	       cgroup_limit("cpu", "cpu.cfs_quota_us", "cpu.max") == UINT64_MAX;
}

void busy_poll(struct busy_poll *p, int fd)
{
	if (p->paused) {
		p->paused--;
		return;
	}
	int64_t now_ns = clock_mono_ns();

	if (now_ns - p->checked_ns >= CHECK_NS) {
		p->checked_ns = now_ns;
		p->has_idle_cpu = has_idle_cpu();
	}
	if (!p->has_idle_cpu)
		return;
	do {
		if (poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, 0) != 0) {
			p->misses = 0;
			return;
		}
	} while (clock_mono_ns() - now_ns < POLL_NS);
	if (++p->misses >= MISSES_MAX)
		p->paused = PAUSED_CALLS;
}
