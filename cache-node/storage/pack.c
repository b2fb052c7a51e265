#include "cache-node/storage/pack.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "cache-node/storage/holes.h"
#include "cache-node/storage/pack_cells.h"
#include "cache-node/storage/pack_space.h"
#include "cache-node/storage/tier.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/err.h"
#include "common/base/fd.h"

#define MAGIC       "LDRPACK\1" /* the version is its last byte */
#define MARK_FILE   "packs"     /* below dir_fd */
#define NAME_DIGITS 12
#define PATH_BYTES  (sizeof PACK_FOLDER + 1 + NAME_DIGITS + 1)

enum { AT_MARK = 8, AT_CRC = AT_MARK + PACK_MARK_BYTES };

static void path_of(uint64_t number, char out[PATH_BYTES])
{
	(void)snprintf(out, PATH_BYTES, PACK_FOLDER "/%0*" PRIx64, NAME_DIGITS, number & PACK_NUMBER_MAX);
}

uint64_t pack_parse(const char *name)
{
	char *end;
	if (strspn(name, "0123456789abcdef") != NAME_DIGITS || name[NAME_DIGITS])
		return 0;
	return strtoull(name, &end, 16);
}

int pack_open(const struct tier *t, uint64_t number, int flags)
{
	char path[PATH_BYTES];
	path_of(number, path);
	return tier_open_at(t, path, flags, 0600);
}

static void remove_pack(struct tier *t, uint64_t number)
{
	char path[PATH_BYTES];
	path_of(number, path);
	if (unlinkat(t->objects_fd, path, 0) != 0 && errno != ENOENT)
		(void)tier_judge(t, -errno);
	open_packs_close(t, number);
}

static int create(struct tier *t, uint64_t number, bool buffered)
{
	int fd = pack_open(t, number, O_RDWR | O_CREAT | O_EXCL | (buffered ? 0 : O_DIRECT));
	if (fd == -EINVAL) {
		remove_pack(t, number); /* it was made all the same */
		return -EOPNOTSUPP;
	}
	return fd;
}

/* A new pack under a number that none had: a log may still tell of records in one that is gone. */
static int make(struct tier *t, bool buffered, uint64_t *ret)
{
	int fd;
	do {
		*ret = atomic_fetch_add(&t->next_pack, 1);
		fd = create(t, *ret, buffered);
		if (fd == -ENOENT && (mkdirat(t->objects_fd, PACK_FOLDER, 0700) == 0 || errno == EEXIST))
			fd = create(t, *ret, buffered);
	} while (fd == -EEXIST);
	return fd;
}

/* Whether records can go again, and without their neighbours. */
static int try_punch(const struct tier *t, int fd)
{
	struct statvfs st;
	if (fstatvfs(fd, &st) != 0)
		return -errno;
	if (st.f_bsize > t->space.unit)
		return -EOPNOTSUPP;
	return holes_punch(fd, 0, PACK_BLOCK);
}

static int read_mark(int dir_fd, uint8_t ret[PACK_MARK_BYTES])
{
	uint8_t bytes[AT_CRC + 4] = {0};
	CLEANUP(fd_close) int fd = openat(dir_fd, MARK_FILE, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	int r = fd < 0 ? -errno : fd_pread_full(fd, bytes, sizeof bytes, 0);
	if (r)
		return r == -ENODATA ? -ERR_CORRUPT : r;
	if (memcmp(bytes, MAGIC, sizeof MAGIC - 1) != 0 ||
	    get_le32(bytes + AT_CRC) != crc32c(0, bytes, AT_CRC))
		return -ERR_CORRUPT;
	memcpy(ret, bytes + AT_MARK, PACK_MARK_BYTES);
	return 0;
}

/* The tier's mark, made if there is none. */
static int have_mark(struct tier *t)
{
	uint8_t bytes[AT_CRC + 4] = MAGIC;
	int r = read_mark(t->dir_fd, t->pack_mark);
	if (r != -ENOENT && r != -ERR_CORRUPT)
		return r;
	if (getrandom(bytes + AT_MARK, PACK_MARK_BYTES, 0) != PACK_MARK_BYTES)
		return -errno;
	put_le32(bytes + AT_CRC, crc32c(0, bytes, AT_CRC));
	r = fd_write_file(t->dir_fd, MARK_FILE, bytes, sizeof bytes, 0600);
	return r ? r : read_mark(t->dir_fd, t->pack_mark);
}

/* The highest number that a pack has. */
static uint64_t last_number(const struct tier *t)
{
	uint64_t last = 0;
	int fd = openat(t->objects_fd, PACK_FOLDER, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	DIR *d = fd < 0 ? NULL : fdopendir(fd);
	for (struct dirent *e; d && (e = readdir(d));)
		last = MAX(last, pack_parse(e->d_name));
	if (d)
		(void)closedir(d);
	else
		(void)fd_close(fd);
	return last;
}

int pack_start(struct tier *t)
{
	/* By the clock, for those that were there and are gone; clocks go back, and numbers do not. */
	uint64_t now = (uint64_t)(clock_wall_ns() / NS_PER_MS) & PACK_NUMBER_MAX;
	atomic_store(&t->next_pack, MAX(MAX(now, last_number(t) + 1), atomic_load(&t->next_pack)));
	pack_disown(t);
	return have_mark(t);
}

void pack_disown(struct tier *t)
{
	atomic_store(&t->own_packs, atomic_load(&t->next_pack));
	pack_cells_forget(t);
	pack_space_forget(t);
	open_packs_close(t, 0);
}

bool pack_is_own(const struct tier *t, uint64_t number)
{
	return number >= atomic_load(&t->own_packs);
}

bool pack_is_empty(int fd)
{
	return lseek(fd, 0, SEEK_DATA) < 0 && errno == ENXIO;
}

static bool grows(const struct tier *t, uint64_t number)
{
	for (size_t i = 0; i < PACK_ENDS; i++)
		if (atomic_load(&t->ends[i].number) == number)
			return true;
	return false;
}

void pack_close(struct tier *t, struct pack_end *end)
{
	if (end->fd < 0)
		return;
	uint64_t number = atomic_exchange(&end->number, 0);
	if (tier_state(t) != TIER_FAILED && pack_is_empty(end->fd)) /* who left last did not remove it */
		remove_pack(t, number);
	end->fd = fd_close(end->fd);
}

/* Writes all of @v, which is changed. 0, -errno. */
static int write_all(int fd, struct iovec *v, int count, uint64_t at)
{
	while (count > 0) {
		ssize_t n = pwritev(fd, v, count, (off_t)at);
		if (n <= 0) {
			if (n < 0 && errno == EINTR)
				continue;
			return n < 0 ? -errno : -EIO;
		}
		at += (uint64_t)n;
		for (size_t left = (size_t)n; left > 0;) {
			CHECK(count > 0);
			size_t part = MIN(left, v->iov_len);
			v->iov_base = (uint8_t *)v->iov_base + part;
			v->iov_len -= part;
			left -= part;
			if (v->iov_len == 0) {
				v++;
				count--;
			}
		}
	}
	return 0;
}

int pack_make_room(struct tier *t, struct pack_end *end, uint64_t bytes)
{
	uint64_t number;
	if (end->fd >= 0 && end->bytes + bytes <= PACK_BYTES_MAX && pack_is_own(t, atomic_load(&end->number)))
		return 0;
	pack_close(t, end);
	CLEANUP(fd_close) int fd = make(t, end->buffered, &number);
	int r = fd < 0 ? fd : try_punch(t, fd);
	/* Behind the end of a file that grows through the page cache xfs keeps as many blocks again, which nobody would count. */
	if (r == 0 && end->buffered && ftruncate(fd, (off_t)PACK_BYTES_MAX) != 0)
		r = -errno;
	if (r) {
		if (fd >= 0)
			remove_pack(t, number);
		return r;
	}
	end->fd = fd_take(&fd);
	end->bytes = 0;
	atomic_store(&end->number, number);
	return 0;
}

int pack_append(struct tier *t, struct pack_end *end, struct pack_record *records, int count)
{
	struct iovec v[2 * PACK_BATCH] = {{0}};
	uint64_t bytes = 0;
	CHECK(count > 0 && count <= PACK_BATCH);
	for (int i = 0; i < count; i++)
		bytes += pack_record_bytes(records[i].size);
	int r = pack_make_room(t, end, bytes);
	if (r)
		return tier_judge(t, r);
	bytes = end->bytes;
	for (int i = 0; i < count; i++) {
		struct pack_record *p = &records[i];
		size_t len = pack_record_bytes(p->size) - PACK_BLOCK;
		memcpy(p->head + SIDECAR_ONE_BYTES, t->pack_mark, PACK_MARK_BYTES);
		memset(p->bytes + p->size, 0, len - p->size);
		v[2 * i] = (struct iovec){.iov_base = p->head, .iov_len = PACK_BLOCK};
		v[2 * i + 1] = (struct iovec){.iov_base = p->bytes, .iov_len = len};
		p->place = pack_place_of(atomic_load(&end->number), bytes);
		bytes += PACK_BLOCK + len;
	}
	r = pack_space_take(t, end->fd, records[0].place, bytes - end->bytes);
	if (!r)
		r = write_all(end->fd, v, 2 * count, end->bytes);
	if (r) { /* what there is of them goes */
		(void)!pack_space_release(t, end->fd, records[0].place, bytes - end->bytes);
		(void)!ftruncate(end->fd, (off_t)end->bytes);
		pack_close(t, end);
		return tier_judge(t, r);
	}
	const struct behind_part part = {.pack = atomic_load(&end->number), .from = end->bytes, .to = bytes};
	end->bytes = bytes;
	if (end->buffered)
		behind_wrote(t, &part);
	return 0;
}

void pack_release(struct tier *t, pack_place at, uint64_t bytes)
{
	if (tier_state(t) == TIER_FAILED) /* it is found when the device works again */
		return;
	CLEANUP(fd_close) int fd = pack_open(t, pack_number(at), O_RDWR);
	int r = fd < 0              ? fd
		: pack_in_cells(at) ? pack_cells_release(t, fd, at, bytes)
				    : pack_space_release(t, fd, at, bytes);
	if (r && r != -ENOENT)
		(void)tier_judge(t, r); /* its room is found by the next process */
	if (r == 0 && !grows(t, pack_number(at)) && pack_is_empty(fd))
		remove_pack(t, pack_number(at));
}

static int judge(const uint8_t *bytes, struct sidecar_header *ret)
{
	struct sidecar_header h;
	int r = sidecar_decode_header(bytes, &h);
	if (r == 0 && (!h.sealed || h.size == 0 || h.size > PACK_OBJECT_MAX))
		r = -ERR_CORRUPT;
	if (r == 0)
		*ret = h;
	return r;
}

int pack_header(int fd, pack_place at, struct sidecar_header *ret)
{
	uint8_t bytes[SIDECAR_HEADER_BYTES];
	int r = fd_pread_full(fd, bytes, sizeof bytes, pack_offset(at));
	return r ? r : judge(bytes, ret);
}

int pack_find(const struct tier *t, int fd, pack_place at, struct sidecar_header *ret)
{
	uint8_t bytes[SIDECAR_ONE_BYTES + PACK_MARK_BYTES];
	int r = fd_pread_full(fd, bytes, sizeof bytes, pack_offset(at));
	if (r == 0 && memcmp(bytes + SIDECAR_ONE_BYTES, t->pack_mark, PACK_MARK_BYTES) != 0)
		r = -ERR_CORRUPT;
	return r ? r : judge(bytes, ret);
}
