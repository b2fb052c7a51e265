/*
 * uncached - keeps a sealed file out of the page cache when its readers have their own copy in memory (docs/design/fuse.md).
 *
 * It applies to files of 4 MiB and more on disks, and to packed records that a peer reads once. Threads: any.
 */
#ifndef CACHE_NODE_STORAGE_UNCACHED_H
#define CACHE_NODE_STORAGE_UNCACHED_H

#include <sys/uio.h>

#include "cache-node/storage/body.h"

/* The bytes of buffer that uncached_read() needs for a range; 0 if the range is in memory, or the file is not of that kind. */
size_t uncached_room(const struct body *b, uint64_t offset, size_t len);

/* Reads such a range with O_DIRECT, and verifies the blocks that it covers whole. @buf is page-aligned, and *ret points into it.
 * -ENODATA if anything fails: then body_read() finds out why. */
MUST_CHECK int uncached_read(struct body *b, uint64_t offset, size_t len, uint8_t *buf, struct iovec *ret);

/* Drops the pages of a range that body_read() has delivered. */
void uncached_drop(const struct body *b, uint64_t offset, size_t len);

/* The same for a descriptor of a cache file. */
void uncached_drop_file(int fd, uint64_t offset, size_t len);

/* Reads the whole record of a packed body with O_DIRECT, unless it is in memory or was read so lately: a record that is wanted
 * again belongs in the page cache. Fills b->side, and keeps the data for the next call. False if nothing was read. */
MUST_CHECK bool uncached_read_record(struct body *b);

/* Copies a range of that data to @buf, unverified, and frees the data. False if there is none. @len may be 0. */
bool uncached_take_record(struct body *b, uint64_t offset, uint8_t *buf, size_t len);

#endif
