/*
 * meminfo - how much memory is left for this process: by /proc/meminfo, and by the limit of its control group.
 *
 * Threads: any.
 */
#ifndef COMMON_BASE_MEMINFO_H
#define COMMON_BASE_MEMINFO_H

#include <stdint.h>

/* Bytes that nobody uses; with @could that could be had without swapping, most of the page cache among them. No more than the
 * control group may use at all, whose page cache counts as well. 0 without procfs. */
uint64_t meminfo_left(bool could);

/* All memory of the machine. */
uint64_t meminfo_total(void);

/* The memory limit of this process's control group; UINT64_MAX if it has none. */
uint64_t meminfo_limit(void);

#endif
