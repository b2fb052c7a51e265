/*
 * residency - how much of a file lies in the page cache, by cachestat(2) (Linux 6.5) or mincore(2).
 *
 * Threads: any. No page is read, so a disk that fails is no signal.
 */
#ifndef CACHE_NODE_STORAGE_RESIDENCY_H
#define CACHE_NODE_STORAGE_RESIDENCY_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"

#define RESIDENCY_ALL     1000u               /* a thousandth is the unit */
#define RESIDENCY_WINDOWS 64                  /* places of a file that are looked at, at most ... */
#define RESIDENCY_WINDOW  (UINT64_C(1) << 20) /* ... and the bytes of each */

/* Whether this kernel has cachestat(2). */
bool residency_has_cachestat(void);

/* How much of the file @fd of @size bytes (above 0) is in memory, in thousandths, judged by windows that are spread evenly. 0,
 * -errno. */
MUST_CHECK int residency_of(int fd, uint64_t size, bool by_cachestat, uint32_t *ret);

/* Whether a range of the file @fd is in memory. It must not be empty. */
bool residency_has_range(int fd, uint64_t offset, size_t length);

/* Whether all of @length bytes of a map of a file of this user's are in memory; @map is the beginning of a page. Of pages that were
 * touched through the map the kernel knows it by its tables, many times faster than cachestat(2) does. */
bool residency_whole(void *map, size_t length);

#endif
