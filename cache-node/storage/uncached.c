#include "cache-node/storage/uncached.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "cache-node/storage/residency.h"
#include "common/base/fd.h"

#define FILE_BYTES_MIN (UINT64_C(4) << 20) /* smaller files are written through the page cache */
#define SECTOR_BYTES   4096u               /* a device with larger sectors refuses the read */
#define FOLIO_BYTES    (UINT64_C(2) << 20) /* the kernel keeps a large folio that a range covers only in part */
#define DROP_BYTES_MIN (64u << 10) /* a shorter read would drop many pages that its reader does not have */

static bool applies_to(const struct body *b)
{
	return b->size >= FILE_BYTES_MIN && b->fd >= 0 && b->tier->kind == CACHE_TIER_DISK &&
	       atomic_load(&b->sealed);
}

static bool whole_blocks_match(const struct body *b, uint64_t from, uint64_t to, const uint8_t *bytes)
{
	for (uint64_t block = sidecar_blocks(from); block < b->blocks; block++) {
		uint64_t start = block * SIDECAR_BLOCK_BYTES, end = MIN(start + SIDECAR_BLOCK_BYTES, b->size);
		if (end > to)
			break;
		if (crc32c(0, bytes + (start - from), end - start) != sidecar_crc(b->side, b->size, block))
			return false;
	}
	return true;
}

int uncached_read(struct body *b, uint64_t offset, size_t len, uint8_t *buf, struct iovec *ret)
{
	uint64_t from = offset / SECTOR_BYTES * SECTOR_BYTES;
	uint64_t to = (offset + len + SECTOR_BYTES - 1) / SECTOR_BYTES * SECTOR_BYTES, end = MIN(to, b->size);

	if (!applies_to(b) || residency_has_range(b->fd, offset, len))
		return -ENODATA;
	/* An open costs little beside a disk read, and takes no descriptor from the tier's budget. */
	CLEANUP(fd_close) int fd = tier_open(b->tier, &b->id, TIER_DATA, O_RDONLY | O_DIRECT);
	if (fd < 0 || pread(fd, buf, to - from, (off_t)from) != (ssize_t)(end - from) ||
	    !whole_blocks_match(b, from, end, buf))
		return -ENODATA;
	*ret = (struct iovec){.iov_base = buf + (offset - from), .iov_len = len};
	return 0;
}

void uncached_drop_file(int fd, uint64_t offset, size_t len)
{
	uint64_t from = offset / FOLIO_BYTES * FOLIO_BYTES;

	(void)posix_fadvise(fd, (off_t)from, (off_t)(offset + len - from), POSIX_FADV_DONTNEED);
}

void uncached_drop(const struct body *b, uint64_t offset, size_t len)
{
	if (len >= DROP_BYTES_MIN && applies_to(b))
		uncached_drop_file(b->fd, offset, len);
}
