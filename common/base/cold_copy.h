/*
 * cold_copy - memcpy() for large buffers that are not in the CPU's cache.
 *
 * The hardware prefetcher stops at each 4 KiB boundary. Prefetching in software nearly halves the time of such a copy on a Xeon.
 * Unlike non-temporal stores, it leaves the bytes in the cache for the checksum that follows.
 */
#ifndef COMMON_BASE_COLD_COPY_H
#define COMMON_BASE_COLD_COPY_H

#include <stdint.h>
#include <string.h>

static inline void cold_copy(uint8_t *restrict to, const uint8_t *restrict from, size_t len)
{
	enum { LINE_BYTES = 64, AHEAD_BYTES = 2048 };
	size_t at = 0;

	for (; len - at > AHEAD_BYTES; at += LINE_BYTES) {
		__builtin_prefetch(from + at + AHEAD_BYTES);
		__builtin_prefetch(to + at + AHEAD_BYTES, 1);
		memcpy(to + at, from + at, LINE_BYTES);
	}
	memcpy(to + at, from + at, len - at);
}

#endif
