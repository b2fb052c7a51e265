/*
 * ext4_format - writes an empty ext4 without journal, checksums or backup superblocks, for data that is thrown away.
 * larder-mounter may start no program, so it cannot run mke2fs.
 */
#ifndef COMMON_BASE_EXT4_FORMAT_H
#define COMMON_BASE_EXT4_FORMAT_H

#include <stdint.h>

#include "common/base/attr.h"

#define EXT4_BLOCK_BYTES 4096u
#define EXT4_BYTES_MIN   (UINT64_C(1) << 20)
#define EXT4_BYTES_MAX   (UINT64_C(15) << 40)

/* @fd: a file of @bytes that reads as zeros. It gets an inode for each 16 KiB. 0; -ERANGE; -errno. */
MUST_CHECK int ext4_format(int fd, uint64_t bytes);

#endif
