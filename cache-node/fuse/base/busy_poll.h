/*
 * busy_poll - waits briefly for a lone caller's next request without sleeping, which spares it the wake-up of an idle CPU.
 *
 * It polls only while a CPU is idle, never under a CPU quota, and pauses once the caller has been too slow a few times.
 */
#ifndef CACHE_NODE_FUSE_BASE_BUSY_POLL_H
#define CACHE_NODE_FUSE_BASE_BUSY_POLL_H

#include <stdint.h>

/* All zero at first. One thread uses it at a time. */
struct busy_poll {
	int64_t checked_ns; /* when the next was found out */
	bool has_idle_cpu;
	unsigned misses; /* in a row */
	unsigned paused; /* for so many further calls */
};

/* Returns when @fd is readable, or after at most 50 microseconds. */
void busy_poll(struct busy_poll *p, int fd);

#endif
