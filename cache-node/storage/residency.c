#include "cache-node/storage/residency.h"

#include <errno.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#define PAGE      UINT64_C(4096) /* the least; larger ones are counted as so many */
#define CACHESTAT 451            /* the same number everywhere; older headers have no name for it */

struct stat_range {
	uint64_t offset, length;
};
struct stat_pages { /* struct cachestat of include/uapi/linux/mman.h */
	uint64_t cached, dirty, writeback, evicted, recently_evicted;
};

static int ask_cachestat(int fd, uint64_t offset, uint64_t length, uint64_t *ret)
{
	struct stat_range range = {offset, length};
	struct stat_pages pages;
	if (syscall(CACHESTAT, fd, &range, &pages, 0) != 0)
		return -errno;
	*ret += pages.cached * ((uint64_t)sysconf(_SC_PAGESIZE) / PAGE);
	return 0;
}

/* @length: a window at most. */
static int ask_map(void *map, uint64_t length, uint64_t *ret)
{
	uint8_t pages[RESIDENCY_WINDOW / PAGE];
	if (mincore(map, length, pages) != 0)
		return -errno;
	uint64_t page = (uint64_t)sysconf(_SC_PAGESIZE), count = (length + page - 1) / page, cached = 0;
	for (uint64_t i = 0; i < count; i++)
		cached += pages[i] & 1;
	*ret += cached * (page / PAGE);
	return 0;
}

static int ask_mincore(int fd, uint64_t offset, uint64_t length, uint64_t *ret)
{
	void *map = mmap(NULL, length, PROT_READ, MAP_SHARED, fd, (off_t)offset);
	if (map == MAP_FAILED)
		return -errno;
	int r = ask_map(map, length, ret);
	(void)munmap(map, length); /* our own mapping: cannot fail */
	return r;
}

bool residency_has_cachestat(void)
{
	uint64_t pages = 0;
	return ask_cachestat(-1, 0, 1, &pages) != -ENOSYS;
}

int residency_of(int fd, uint64_t size, bool by_cachestat, uint32_t *ret)
{
	uint64_t all = (size + RESIDENCY_WINDOW - 1) / RESIDENCY_WINDOW,
		 windows = MIN(all, RESIDENCY_WINDOWS);
	uint64_t cached = 0, looked_at = 0;
	CHECK(size > 0);
	for (uint64_t i = 0; i < windows; i++) {
		uint64_t at = i * all / windows * RESIDENCY_WINDOW, length = MIN(size - at, RESIDENCY_WINDOW);
		int r = by_cachestat ? ask_cachestat(fd, at, length, &cached)
				     : ask_mincore(fd, at, length, &cached);
		if (r)
			return r;
		looked_at += (length + PAGE - 1) / PAGE;
	}
	*ret = (uint32_t)MIN(cached * RESIDENCY_ALL / MAX(looked_at, 1), RESIDENCY_ALL);
	return 0;
}

bool residency_whole(void *map, size_t length)
{
	for (size_t at = 0; at < length; at += RESIDENCY_WINDOW) {
		uint64_t part = MIN(length - at, RESIDENCY_WINDOW), cached = 0;
		if (ask_map((uint8_t *)map + at, part, &cached) != 0 || cached * PAGE < part)
			return false;
	}
	return true;
}

bool residency_has_range(int fd, uint64_t offset, size_t length)
{
	uint64_t from = offset - offset % (uint64_t)sysconf(_SC_PAGESIZE), cached = 0;

	length += offset - from;
	if (ask_cachestat(fd, from, length, &cached) == 0)
		return cached * PAGE >= length;
	void *map = mmap(NULL, length, PROT_READ, MAP_SHARED, fd, (off_t)from);
	if (map == MAP_FAILED)
		return false;
	bool whole = residency_whole(map, length);
	(void)munmap(map, length);
	return whole;
}
