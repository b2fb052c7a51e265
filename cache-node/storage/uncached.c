#include "cache-node/storage/uncached.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cache-node/storage/residency.h"
#include "common/base/bytes.h"
#include "common/base/fd.h"
#include "common/base/mem.h"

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

size_t uncached_room(const struct body *b, uint64_t offset, size_t len)
{
	if (!applies_to(b) || residency_has_range(b->fd, offset, len))
		return 0;
	return (offset % SECTOR_BYTES + len + SECTOR_BYTES - 1) / SECTOR_BYTES * SECTOR_BYTES;
}

int uncached_read(struct body *b, uint64_t offset, size_t len, uint8_t *buf, struct iovec *ret)
{
	uint64_t from = offset / SECTOR_BYTES * SECTOR_BYTES;
	uint64_t to = (offset + len + SECTOR_BYTES - 1) / SECTOR_BYTES * SECTOR_BYTES, end = MIN(to, b->size);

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

/* ---- packed records ---- */

enum { RECORDS_HELD_MAX = 32, RECORDS_REMEMBERED = 1 << 18 };

static atomic_int records_held;
static _Atomic uint16_t records_read[RECORDS_REMEMBERED]; /* parts of their ids, by another part */

static bool was_read_lately(const struct body *b)
{
	uint16_t mark = (uint16_t)(get_le32(b->id.bytes + 4) | 1);

	return atomic_exchange(&records_read[get_le32(b->id.bytes) % RECORDS_REMEMBERED], mark) == mark;
}

static uint8_t *aligned(void *memory)
{
	return (uint8_t *)memory + -(uintptr_t)memory % SECTOR_BYTES;
}

bool uncached_read_record(struct body *b)
{
	struct stat st;
	uint64_t offset = pack_offset(b->place);
	size_t len = (PACK_BLOCK + b->size + SECTOR_BYTES - 1) / SECTOR_BYTES * SECTOR_BYTES;

	if (pack_in_cells(b->place) || atomic_load(&records_held) >= RECORDS_HELD_MAX || was_read_lately(b))
		return false;
	CLEANUP(open_pack_put) struct open_pack *pack = open_pack_get(b->tier, pack_number(b->place));
	if (!pack || fstat(pack->fd, &st) != 0 || !st.st_nlink || residency_has_range(pack->fd, offset, len))
		return false;
	CLEANUP(mem_free) void *memory = mem_alloc(len + SECTOR_BYTES);
	if (!memory || pread(pack->fd, aligned(memory), len, (off_t)offset) != (ssize_t)len)
		return false;
	b->found_ns = tier_time(&st);
	memcpy(b->side, aligned(memory), b->side_len);
	(void)atomic_fetch_add(&records_held, 1);
	b->record = TAKE(memory);
	return true;
}

bool uncached_take_record(struct body *b, uint64_t offset, uint8_t *buf, size_t len)
{
	CLEANUP(mem_free) void *memory = b->place ? atomic_exchange(&b->record, NULL) : NULL;

	if (!memory)
		return false;
	if (len)
		memcpy(buf, aligned(memory) + PACK_BLOCK + offset, len);
	(void)atomic_fetch_sub(&records_held, 1);
	return true;
}
