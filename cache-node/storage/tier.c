#include "cache-node/storage/tier.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <time.h>
#include <unistd.h>

#include "cache-node/storage/residency.h"
#include "cache-node/storage/trust.h"
#include "cache-node/storage/pack_cells.h"
#include "cache-node/storage/pack_space.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/overlay_disk.h"

#define RECORDS_SLACK 65536
#define MEANS_TRIES   200                     /* for a descriptor, in a second */
#define NAME_DIGITS   (2 * HASH256_BYTES - 2) /* of a file name; two more are its folder's */

/* NFS and ZFS report the size of a transfer or their largest record, and allocate less for a small file. */
static uint32_t block_bytes_of(int dir_fd)
{
	struct statvfs fs;

	if (fstatvfs(dir_fd, &fs) != 0 || fs.f_bsize < PACK_BLOCK || TIER_UNIT_MAX % fs.f_bsize)
		return PACK_BLOCK;
	return (uint32_t)fs.f_bsize;
}

int tier_init(struct tier *t, const struct cache_tier_config *config, struct err *err)
{
	*t = (struct tier){.kind = config->kind,
			   .config = {.bytes_max = config->bytes_max,
				      .keep_free_percent = config->keep_free_percent,
				      .keep_free_max = config->keep_free_max},
			   .dir_fd = -1,
			   .objects_fd = -1,
			   .bytes_max = config->bytes_max,
			   .usual = RESIDENCY_ALL};
	(void)pthread_mutex_init(&t->lingerers_lock, NULL); /* cannot fail without attributes */
	(void)pthread_mutex_init(&t->cells.lock, NULL);
	(void)pthread_mutex_init(&t->space.lock, NULL);
	(void)pthread_mutex_init(&t->open_packs.lock, NULL);
	t->has_overlays = overlay_disk_bytes(config->dir_fd) != 0;
	t->block_bytes = block_bytes_of(config->dir_fd);
	t->space.unit = MAX(t->block_bytes, MIN((uint32_t)getpagesize(), TIER_UNIT_MAX));
	/* A direct write must not share a page with a record that is being read. */
	for (size_t i = 0; i < PACK_ENDS; i++)
		t->ends[i] = (struct pack_end){.fd = -1, .buffered = i % 2 || t->space.unit > PACK_BLOCK};
	(void)snprintf(t->name, sizeof t->name, "%s", config->name ? config->name : "");
	if (behind_init(&t->behind) != 0)
		return err_set(err, -ENOMEM, "out of memory");
	if (config->dir_fd != -1)
		t->dir_fd = fcntl(config->dir_fd, F_DUPFD_CLOEXEC, 3);
	if (config->dir_fd != -1 && t->dir_fd < 0)
		return err_set(err, -errno, "tier %s: its directory is not open: %s", t->name,
			       err_text(-errno));
	return 0;
}

int tier_open_folder(struct tier *t, const uint8_t boot[SIDECAR_BOOT_BYTES])
{
	uint8_t mark[SIDECAR_BOOT_BYTES];
	if (t->dir_fd < 0)
		return -EIO;
	if (t->objects_fd < 0) {
		if (mkdirat(t->dir_fd, "objects", 0700) != 0 && errno != EEXIST)
			return -errno;
		int fd = openat(t->dir_fd, "objects", O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
		if (fd < 0)
			return -errno;
		t->objects_fd = fd;
	}
	memcpy(mark, boot, sizeof mark);
	/* Memory neither fails nor is it mounted a second time. */
	int r = t->kind == CACHE_TIER_DISK ? trust_mark(t->dir_fd, boot, mark) : 0;
	if (r == 0 && t->kind == CACHE_TIER_DISK) /* a disk that takes no file takes no pack either */
		atomic_store(&t->without_packs, pack_start(t) != 0);
	for (size_t i = 0; r == 0 && i < LENGTH(t->trust); i++)
		atomic_store(&t->trust[i], get_le64(mark + 8 * i));
	return r;
}

void tier_distrust(struct tier *t)
{
	/* Any mark that no sidecar has. */
	for (size_t i = 0; i < LENGTH(t->trust); i++)
		atomic_store(&t->trust[i], ~atomic_load(&t->trust[i]) ^ (uint64_t)clock_wall_ns());
}

void tier_trust(const struct tier *t, uint8_t ret[SIDECAR_BOOT_BYTES])
{
	for (size_t i = 0; i < LENGTH(t->trust); i++)
		put_le64(ret + 8 * i, atomic_load(&t->trust[i]));
}

int tier_remember(struct tier *t)
{
	uint8_t mark[SIDECAR_BOOT_BYTES];
	tier_trust(t, mark);
	if (t->dir_fd < 0)
		return 0;
	struct journal *j = mem_calloc(1, sizeof *j);
	int r = j ? journal_open(j, t->dir_fd, mark) : -ENOMEM;
	if (r) {
		(void)mem_free(j);
		return r;
	}
	t->journal = j;
	atomic_store(&t->slack, RECORDS_SLACK);
	return 0;
}

void tier_note(struct tier *t, const struct journal_record *r)
{
	if (t->journal && tier_state(t) != TIER_FAILED)
		(void)tier_judge(t, journal_note(t->journal, r));
}

void tier_note_late(struct tier *t, const struct journal_record *r)
{
	if (t->journal && tier_state(t) != TIER_FAILED)
		(void)tier_judge(t, journal_note_late(t->journal, r));
}

void tier_noted(struct tier *t)
{
	if (t->journal && tier_state(t) != TIER_FAILED)
		(void)tier_judge(t, journal_write(t->journal));
}

void tier_done(struct tier *t)
{
	for (size_t i = 0; i < PACK_ENDS; i++)
		pack_close(t, &t->ends[i]);
	if (t->journal)
		journal_done(t->journal);
	t->journal = mem_free(t->journal);
	t->lingerers = mem_free(t->lingerers);
	behind_done(&t->behind);
	(void)pthread_mutex_destroy(&t->lingerers_lock);
	(void)pthread_mutex_destroy(&t->cells.lock);
	pack_space_forget(t);
	(void)pthread_mutex_destroy(&t->space.lock);
	open_packs_close(t, 0);
	(void)pthread_mutex_destroy(&t->open_packs.lock);
	t->objects_fd = fd_close(t->objects_fd);
	t->dir_fd = fd_close(t->dir_fd);
}

/* The bytes that must stay free. As df does, it leaves out the blocks that only root may use. */
static uint64_t reserve_bytes(const struct cache_tier_config *c, const struct statvfs *fs)
{
	uint64_t reserve =
		(fs->f_blocks - fs->f_bfree + fs->f_bavail) * fs->f_frsize / 100 * c->keep_free_percent;

	return c->keep_free_max ? MIN(reserve, c->keep_free_max) : reserve;
}

uint64_t tier_spare_bytes(const struct tier *t)
{
	struct statvfs fs;

	if (fstatvfs(t->dir_fd, &fs) != 0)
		return 0;
	uint64_t free = fs.f_bavail * fs.f_frsize;
	return free - MIN(free, reserve_bytes(&t->config, &fs));
}

uint64_t tier_capacity(const struct tier *t)
{
	const struct cache_tier_config *c = &t->config;
	uint64_t used = atomic_load(&t->used), objects = atomic_load(&t->objects);
	uint64_t overlays = t->has_overlays ? overlay_disk_bytes(t->dir_fd) : 0;
	uint64_t size = c->bytes_max - MIN(c->bytes_max, overlays);
	struct statvfs fs;

	if (!c->keep_free_percent || fstatvfs(t->dir_fd, &fs) != 0 || !fs.f_blocks)
		return size;
	uint64_t limit = used + fs.f_bavail * fs.f_frsize;
	limit -= MIN(limit, reserve_bytes(c, &fs));
	uint64_t inodes = fs.f_files / 100 * c->keep_free_percent;
	if (fs.f_favail < inodes) { /* evict objects of average size, each with two files */
		uint64_t excess = (inodes - fs.f_favail + 1) / 2;
		limit = MIN(limit, excess < objects ? used / objects * (objects - excess) : 0);
	}
	return MIN(limit, size);
}

void tier_fit_to_disk(struct tier *t)
{
	if ((!t->config.keep_free_percent && !t->has_overlays) || tier_state(t) != TIER_WORKS)
		return;
	uint64_t capacity = tier_capacity(t), wanted = t->overlay_wanted;
	t->bytes_max = capacity - MIN(capacity, wanted);
}

bool tier_is_slow(const struct tier *t)
{
	int64_t until_ns = atomic_load(&t->slow_until_ns);

	return until_ns && clock_mono_ns() < until_ns;
}

bool tier_is_high(const struct tier *t)
{
	return atomic_load(&t->used) > watermark_high(t->bytes_max);
}

uint64_t tier_goal(const struct tier *t)
{
	uint64_t low = watermark_low(t->bytes_max), high = watermark_high(t->bytes_max);
	uint64_t wanted = atomic_load(&t->wanted);
	return wanted ? MIN(low, high - MIN(high, wanted + atomic_load(&t->reserved))) : low;
}

void tier_relieved(struct tier *t, bool stuck)
{
	atomic_store(&t->stuck, stuck);
	atomic_store(&t->wanted, 0);
}

void tier_path(const struct hash256 *id, enum tier_file file, char out[TIER_PATH_BYTES])
{
	static const char *const suffixes[] = {[TIER_PART] = ".part",
					       [TIER_DATA] = ".data",
					       [TIER_SIDE] = ".side",
					       [TIER_COPY] = ".copy",
					       [TIER_COPY_SIDE] = ".copy-side"};
	char hex[HASH256_HEX];
	hash256_hex(id, hex);
	(void)snprintf(out, TIER_PATH_BYTES, "%.2s/%s%s", hex, hex + 2, suffixes[file]);
}

int tier_parse(const char *folder, const char *name, struct hash256 *ret_id, enum tier_file *ret_file)
{
	char hex[HASH256_HEX];
	if (strlen(name) != NAME_DIGITS + 5)
		return -EINVAL;
	const char *suffix = name + NAME_DIGITS;
	if (strcmp(suffix, ".data") == 0)
		*ret_file = TIER_DATA;
	else if (strcmp(suffix, ".part") == 0)
		*ret_file = TIER_PART;
	else if (strcmp(suffix, ".side") == 0)
		*ret_file = TIER_SIDE;
	else
		return -EINVAL;
	(void)snprintf(hex, sizeof hex, "%.2s%.*s", folder, NAME_DIGITS, name);
	return hex_decode(hex, ret_id->bytes, HASH256_BYTES);
}

bool tier_has_room(const struct tier *t, uint64_t bytes)
{
	return atomic_load(&t->used) + atomic_load(&t->due) + bytes <= watermark_high(t->bytes_max);
}

bool tier_due(struct tier *t, uint64_t bytes, bool now)
{
	/* Of two at once one may be refused that had room: it finds some elsewhere. */
	(void)atomic_fetch_add(&t->due, bytes);
	bool good = !now || tier_has_room(t, 0);
	if (!good)
		tier_due_less(t, bytes);
	return good;
}

void tier_due_less(struct tier *t, uint64_t bytes)
{
	uint_fast64_t before = atomic_fetch_sub(&t->due, bytes);
	CHECK(before >= bytes);
}

static bool take_room(struct tier *t, uint64_t bytes, uint64_t bytes_max)
{
	uint_fast64_t used = atomic_load(&t->used);
	do {
		if (bytes > bytes_max || used > bytes_max - bytes)
			return false;
	} while (!atomic_compare_exchange_weak(&t->used, &used, used + bytes));
	return true;
}

static void give_room(struct tier *t, uint64_t bytes)
{
	uint_fast64_t before = atomic_fetch_sub(&t->used, bytes);
	CHECK(before >= bytes);
}

int tier_take(struct tier *t, uint16_t share, uint64_t bytes)
{
	enum tier_state state = tier_state(t);
	if (state != TIER_WORKS)
		return state == TIER_DOUBTED ? -EBUSY : -EIO;
	uint64_t bytes_max = t->bytes_max;
	uint64_t reserve = t->shares ? share_reserve(t->shares, share, bytes_max) : 0;
	if (!take_room(t, bytes, bytes_max - reserve))
		return -ENOSPC;
	if (!atomic_load(&t->written))
		atomic_store(&t->written, true);
	if (!t->shares || share_take(t->shares, share, bytes))
		return 0;
	give_room(t, bytes);
	return -EDQUOT;
}

void tier_add(struct tier *t, uint16_t share, uint64_t bytes)
{
	(void)atomic_fetch_add(&t->used, bytes);
	if (t->shares)
		share_add(t->shares, share, bytes);
}

void tier_give(struct tier *t, uint16_t share, uint64_t bytes)
{
	give_room(t, bytes);
	if (t->shares)
		share_give(t->shares, share, bytes);
}

void tier_came(struct tier *t, uint16_t share, bool sealed)
{
	(void)atomic_fetch_add(&t->objects, 1);
	(void)atomic_fetch_add(&t->sealed, sealed);
	if (t->shares)
		share_count(t->shares, share, 1);
}

void tier_left(struct tier *t, uint16_t share, bool sealed)
{
	(void)atomic_fetch_sub(&t->objects, 1);
	(void)atomic_fetch_sub(&t->sealed, sealed);
	if (t->shares)
		share_count(t->shares, share, -1);
}

void tier_move(struct tier *t, uint16_t from, uint16_t to, uint64_t bytes)
{
	if (t->shares && from != to)
		share_move(t->shares, from, to, bytes);
}

int tier_open_at(const struct tier *t, const char *path, int flags, mode_t mode)
{
	int dir_fd = t->objects_fd;
	flags |= O_CLOEXEC | O_NOFOLLOW;
	int fd = openat(dir_fd, path, flags, mode);
	for (int i = 0; fd < 0 && (errno == EMFILE || errno == ENFILE) && i < MEANS_TRIES; i++) {
		(void)nanosleep(&(struct timespec){.tv_nsec = NS_PER_S / MEANS_TRIES}, NULL);
		fd = openat(dir_fd, path, flags, mode);
	}
	return fd < 0 ? -errno : fd;
}

int tier_open(struct tier *t, const struct hash256 *id, enum tier_file file, int flags)
{
	char path[TIER_PATH_BYTES];
	tier_path(id, file, path);
	mode_t mode = file == TIER_DATA ? 0400 : 0600; /* sealed from its first byte on */
	int fd = tier_open_at(t, path, flags, mode);
	if (fd == -ENOENT && (flags & O_CREAT)) {
		char folder[3] = {path[0], path[1], 0};
		if (mkdirat(t->objects_fd, folder, 0700) != 0 && errno != EEXIST)
			return -errno;
		fd = tier_open_at(t, path, flags, mode);
	}
	return fd;
}

bool tier_keeps(struct tier *t, int count)
{
	struct descriptors *d = t->descriptors;
	if (!d || atomic_fetch_add(&d->kept, count) + count <= d->max)
		return true;
	(void)atomic_fetch_sub(&d->kept, count);
	return false;
}

void tier_keeps_less(struct tier *t, int count)
{
	if (t->descriptors)
		(void)atomic_fetch_sub(&t->descriptors->kept, count);
}

int64_t tier_time(const struct stat *st)
{
	if (st->st_mtim.tv_sec < 0 || st->st_mtim.tv_sec >= INT64_MAX / NS_PER_S)
		return 0;
	return (int64_t)st->st_mtim.tv_sec * NS_PER_S + st->st_mtim.tv_nsec;
}

bool tier_header(struct tier *t, const struct hash256 *id, pack_place place, struct sidecar_header *ret)
{
	if (place) {
		CLEANUP(fd_close) int pack = pack_open(t, pack_number(place), O_RDONLY);
		return pack >= 0 && pack_header(pack, place, ret) == 0 && hash256_compare(&ret->id, id) == 0;
	}
	CLEANUP(fd_close) int fd = tier_open(t, id, TIER_SIDE, O_RDONLY);
	uint8_t bytes[SIDECAR_HEADER_BYTES];
	return fd >= 0 && fd_pread_full(fd, bytes, sizeof bytes, 0) == 0 &&
	       sidecar_decode_header(bytes, ret) == 0;
}

bool tier_origin(struct tier *t, const struct sidecar_header *h, pack_place place,
		 uint8_t buf[SIDECAR_ORIGIN_MAX], struct sidecar_origin *ret)
{
	CLEANUP(fd_close)
	int fd = place ? pack_open(t, pack_number(place), O_RDONLY)
		       : tier_open(t, &h->id, TIER_SIDE, O_RDONLY);
	uint64_t at = place ? pack_offset(place) + PACK_ORIGIN_AT : sidecar_bytes(h->size);
	ssize_t len = fd < 0                 ? 0
		      : pack_in_cells(place) ? (ssize_t)pack_cells_origin(fd, place, h->size, buf)
					     : pread(fd, buf, SIDECAR_ORIGIN_MAX, (off_t)at);

	return len > 0 && sidecar_origin_decode(buf, (size_t)len, h->size, ret);
}

int tier_rename(struct tier *t, const struct hash256 *id, enum tier_file from, enum tier_file to)
{
	char old[TIER_PATH_BYTES], new[TIER_PATH_BYTES];
	tier_path(id, from, old);
	tier_path(id, to, new);
	return renameat(t->objects_fd, old, t->objects_fd, new) == 0 ? 0 : tier_judge(t, -errno);
}

bool tier_take_copy(struct tier *t, const struct hash256 *id, uint16_t share, uint64_t bytes, int64_t used_ns)
{
	/* The data last: what is left by a crash in between is a sidecar alone, which the scan removes. */
	int r = tier_rename(t, id, TIER_COPY_SIDE, TIER_SIDE);
	if (r == 0)
		r = tier_rename(t, id, TIER_COPY, TIER_DATA);
	if (r) { /* a scan may have removed a half of the copy, and the other has its name by now */
		tier_unlink_files(t, id);
		tier_drop_copy(t, id, share, bytes);
		return false;
	}
	tier_came(t, share, true);
	struct journal_record record = {
		.id = *id, .bytes = bytes, .used_ns = used_ns, .kind = JOURNAL_SEALED};
	if (t->shares)
		record.owners = share_owners(t->shares, share);
	tier_note(t, &record);
	return true;
}

static void unlink_files(struct tier *t, const struct hash256 *id, const enum tier_file *files, size_t count)
{
	for (size_t i = 0; i < count; i++) {
		char path[TIER_PATH_BYTES];
		tier_path(id, files[i], path);
		if (unlinkat(t->objects_fd, path, 0) == 0 || errno == ENOENT)
			continue;
		atomic_store(&t->known, false); /* it is there, and nobody will say so */
		(void)tier_judge(t, -errno);
	}
}

void tier_drop_copy(struct tier *t, const struct hash256 *id, uint16_t share, uint64_t bytes)
{
	static const enum tier_file files[] = {TIER_COPY, TIER_COPY_SIDE};
	if (tier_state(t) != TIER_FAILED)
		unlink_files(t, id, files, LENGTH(files));
	tier_give(t, share, bytes);
}

void tier_unlink_files(struct tier *t, const struct hash256 *id)
{
	/* The sidecar last: what is left by a crash in between is a sidecar alone, which the scan removes. */
	static const enum tier_file files[] = {TIER_DATA, TIER_PART, TIER_SIDE};
	if (tier_state(t) != TIER_FAILED)
		unlink_files(t, id, files, LENGTH(files));
}

void tier_unlink(struct tier *t, const struct hash256 *id)
{
	if (tier_state(t) == TIER_FAILED)
		return;
	tier_unlink_files(t, id);
	/* After its files: a process that dies in between leaves a claim that is found false, not files that nobody knows. */
	tier_note(t, &(struct journal_record){.id = *id, .kind = JOURNAL_GONE});
}

void tier_remove(struct tier *t, const struct hash256 *id, pack_place place, uint64_t bytes)
{
	if (!place) {
		tier_unlink(t, id);
		return;
	}
	pack_release(t, place, bytes);
	tier_note(t, &(struct journal_record){.id = *id, .kind = JOURNAL_GONE});
}

bool tier_blames(int code)
{
	switch (code) {
	case -EIO:
	case -EROFS:
	case -ENXIO:
	case -ENODEV:
	case -ETIMEDOUT:
	case -EREMOTEIO:
	case -ESHUTDOWN:
	case -EUCLEAN: /* the file system found itself damaged */
	case -EBADMSG:
		return true;
	default:
		return false;
	}
}

int tier_judge(struct tier *t, int code)
{
	int state = TIER_WORKS;
	if (!tier_blames(code))
		return code;
	/* The error is stored first, because the health thread logs it as soon as the state changes. */
	if (tier_state(t) == TIER_WORKS)
		atomic_store(&t->why, code);
	bool first = atomic_compare_exchange_strong(&t->state, &state, TIER_DOUBTED);
	/* That a read-only one refuses bytes is no news; that it cannot be read is. */
	if (t->doubted && (first || (state == TIER_READ_ONLY && code != -EROFS)))
		t->doubted(t->doubted_ctx);
	return code;
}

bool tier_journal_is_due(struct tier *t)
{
	if (!t->journal || tier_state(t) != TIER_WORKS)
		return false;
	if (journal_counts(t->journal) &&
	    journal_records(t->journal) <= 2 * atomic_load(&t->objects) + atomic_load(&t->slack))
		return false;
	return clock_mono_ns() >= atomic_load(&t->retry_ns);
}
