#include "cache-node/storage/uncached.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cache-node/storage/pool.h"
#include "cache-node/storage/residency.h"
#include "common/base/bytes.h"
#include "common/base/cold_copy.h"
#include "common/base/fd.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define FILE_BYTES_MIN (UINT64_C(4) << 20) /* smaller files are written through the page cache */
#define SECTOR_BYTES   4096u               /* a device with larger sectors refuses the read */
#define FOLIO_BYTES (UINT64_C(2) << 20) /* the kernel keeps a large folio that a range covers only in part */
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

/* In huge pages, so that a disk fills a record as one piece. They stay mapped: 16 MiB at most. */
static struct pool record_buffers = {.bytes = (size_t)2 * PACK_OBJECT_MAX};
static pthread_mutex_t record_buffers_lock = PTHREAD_MUTEX_INITIALIZER; /* a leaf */
static _Atomic uint16_t records_read[RECORDS_REMEMBERED]; /* parts of their ids, by another part */

static bool was_read_lately(const struct body *b)
{
	uint16_t mark = (uint16_t)(get_le32(b->id.bytes + 4) | 1);

	return atomic_exchange(&records_read[get_le32(b->id.bytes) % RECORDS_REMEMBERED], mark) == mark;
}

static uint8_t *record_buffer_take(void)
{
	LOCK_GUARD(&record_buffers_lock);
	return pool_take(&record_buffers, RECORDS_HELD_MAX);
}

static void record_buffer_give(uint8_t *record)
{
	LOCK_GUARD(&record_buffers_lock);
	pool_give(&record_buffers, record);
}

bool uncached_read_record(struct body *b)
{
	struct stat st;
	uint64_t offset = pack_offset(b->place);
	size_t len = (PACK_BLOCK + b->size + SECTOR_BYTES - 1) / SECTOR_BYTES * SECTOR_BYTES;

	if (pack_in_cells(b->place) || len > record_buffers.bytes || was_read_lately(b))
		return false;
	CLEANUP(open_pack_put) struct open_pack *pack = open_pack_get(b->tier, pack_number(b->place));
	if (!pack || fstat(pack->fd, &st) != 0 || !st.st_nlink || residency_has_range(pack->fd, offset, len))
		return false;
	uint8_t *record = record_buffer_take();
	if (!record)
		return false;
	if (pread(pack->fd, record, len, (off_t)offset) != (ssize_t)len) {
		record_buffer_give(record);
		return false;
	}
	b->found_ns = tier_time(&st);
	memcpy(b->side, record, b->side_len);
	b->record = record;
	return true;
}

bool uncached_take_record(struct body *b, uint64_t offset, uint8_t *buf, size_t len)
{
	uint8_t *record = b->place ? atomic_exchange(&b->record, NULL) : NULL;

	if (!record)
		return false;
	if (len)
		cold_copy(buf, record + PACK_BLOCK + offset, len);
	record_buffer_give(record);
	return true;
}
