/*
 * disk_size - the size of a cache disk: bytes, or a percentage of its file system.
 */
#ifndef COMMON_BASE_DISK_SIZE_H
#define COMMON_BASE_DISK_SIZE_H

#include <errno.h>
#include <stdint.h>

#include "common/base/attr.h"

/* Parses "500Gi", or "1%" to "100%", and sets the other result to 0. 0 or -errno. */
MUST_CHECK int disk_size_parse(const char *text, uint64_t *ret_bytes, uint32_t *ret_percent);

/* @bytes, or with @percent that share of the file system of @dir_fd.
 * A disk that cannot be asked has failed, and gets a token size. */
uint64_t disk_size_resolve(uint64_t bytes, uint32_t percent, int dir_fd);

#endif
