#include "cache-node/storage/body.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cache-node/storage/holes.h"
#include "cache-node/storage/linger.h"
#include "cache-node/storage/pack_cells.h"
#include "cache-node/storage/uncached.h"
#include "cache-node/storage/view.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"

#define BLOCKS_AT_ONCE 16
#define DIRECT_LEAST   (UINT64_C(4) << 20) /* smaller objects go through the page cache */
#define DIRECT_UNIT  65536u /* of the lengths of direct writes: no device or file system has larger blocks */
#define DIRECT_ALIGN 4096u  /* of their bytes in memory */

static struct body *body_alloc(struct tier *t, const struct body_spec *spec)
{
	struct body *b = mem_calloc(1, sizeof *b);
	if (!b)
		return NULL;
	b->tier = t;
	b->id = spec->id;
	b->validator = spec->validator;
	sidecar_name(b->key, spec->key);
	b->share = spec->share;
	b->size = spec->size;
	b->place = spec->place;
	b->blocks = sidecar_blocks(spec->size);
	memcpy(b->boot, spec->boot, sizeof b->boot);
	b->checked = mem_calloc((size_t)(b->blocks / 8 + 1), 1); /* without it, all is verified each time */
	b->fd = b->direct_fd = b->side_fd = -1;
	b->side_len = sidecar_bytes(spec->size);
	atomic_init(&b->refs, 1);
	(void)pthread_mutex_init(&b->marks_lock, NULL); /* neither can fail without attributes */
	(void)pthread_mutex_init(&b->lock, NULL);
	return b;
}

/* Its files stay open, unless too many are. */
static void keep_files(struct body *b)
{
	int count = (b->fd >= 0) + (b->direct_fd >= 0) + (b->side_fd >= 0);
	if (tier_keeps(b->tier, count)) {
		b->kept = count;
		return;
	}
	b->fd = fd_close(b->fd);
	b->direct_fd = fd_close(b->direct_fd);
	b->side_fd = fd_close(b->side_fd);
}

/* Closes one of its files for good; @fd may be -1. */
static int close_kept(struct body *b, int fd)
{
	if (fd >= 0) {
		b->kept--;
		tier_keeps_less(b->tier, 1);
	}
	return fd_close(fd);
}

/* A file that is not kept open, for one use; the caller's to close. -ENOENT: it is another body's by now. */
static int open_again(struct body *b, enum tier_file file, int flags)
{
	CLEANUP(fd_close) int fd = tier_open(b->tier, &b->id, file, flags);
	(void)pthread_mutex_lock(&b->lock);
	bool gone = b->unlinked; /* names change hands after that */
	(void)pthread_mutex_unlock(&b->lock);
	return gone ? -ENOENT : fd_take(&fd);
}

/* Where its first byte stands in the file that use_data() gives. */
static uint64_t first_byte(const struct body *b)
{
	return b->place ? pack_data_offset(b->place) : 0;
}

/* The descriptor of its bytes: the one that is kept, or *@own, which is new. */
static int use_data(struct body *b, int flags, int *own)
{
	if (b->fd >= 0)
		return b->fd;
	if (b->place)
		return *own = pack_open(b->tier, pack_number(b->place), flags);
	/* Sealed bytes have one name; before, they may get it at this moment. */
	bool sealed = atomic_load(&b->sealed) && flags == O_RDONLY;
	*own = sealed ? open_again(b, TIER_DATA, flags) : -ENOENT;
	if (*own == -ENOENT)
		*own = open_again(b, TIER_PART, flags);
	if (*own == -ENOENT && flags == O_RDONLY)
		*own = open_again(b, TIER_DATA, flags);
	return *own;
}

/* The same of its sidecar, to write to. */
static int use_side(struct body *b, int *own)
{
	if (b->side_fd < 0)
		*own = open_again(b, TIER_SIDE, O_WRONLY);
	return b->side_fd < 0 ? *own : b->side_fd;
}

struct body *body_ref(struct body *b)
{
	(void)atomic_fetch_add(&b->refs, 1);
	return b;
}

/* It will take so much less of its tier. Under b->lock, or when nobody else has it. */
static void due_less(struct body *b, uint64_t bytes)
{
	bytes = MIN(bytes, b->due);
	b->due -= bytes;
	if (b->reserved)
		(void)atomic_fetch_sub(&b->tier->reserved, bytes);
	tier_due_less(b->tier, bytes);
}

struct body *body_unref(struct body *b)
{
	if (!b || atomic_fetch_sub(&b->refs, 1) != 1)
		return NULL;
	due_less(b, UINT64_MAX);
	if (b->place && b->unlinked) /* who read it meanwhile had to find it there */
		pack_release(b->tier, b->place, b->record_bytes);
	tier_keeps_less(b->tier, b->kept);
	view_forget(b);
	(void)uncached_take_record(b, 0, NULL, 0);
	(void)mem_free(b->side);
	(void)mem_free(b->checked);
	(void)fd_close(b->fd);
	(void)fd_close(b->direct_fd);
	(void)fd_close(b->side_fd);
	(void)pthread_mutex_destroy(&b->marks_lock);
	(void)pthread_mutex_destroy(&b->lock);
	return mem_free(b);
}

static int read_sidecar(struct body *b)
{
	b->side = mem_alloc(b->side_len);
	return b->side ? fd_pread_full(b->side_fd, b->side, b->side_len, 0) : -ENOMEM;
}

static int write_range(struct body *b, struct sidecar_range at)
{
	CLEANUP(fd_close) int own = -1;
	int fd = use_side(b, &own);
	return fd < 0 ? fd : fd_pwrite_full(fd, b->side + at.offset, at.length, at.offset);
}

static struct owners owners_of(const struct body *b)
{
	struct shares *s = b->tier->shares;
	return s ? share_owners(s, atomic_load(&b->share)) : (struct owners){{0}};
}

static void encode_header(const struct body *b, bool sealed, uint8_t ret[SIDECAR_HEADER_BYTES])
{
	struct sidecar_header h = {.sealed = sealed,
				   .size = b->size,
				   .id = b->id,
				   .validator = b->validator,
				   .owners = owners_of(b)};
	/* What is sealed before it was verified has a mark that nobody believes. */
	if (!sealed || !atomic_load(&b->unverified))
		memcpy(h.boot, b->boot, sizeof h.boot);
	memcpy(h.key, b->key, sizeof h.key);
	sidecar_encode(&h, ret);
}

/* One write(2), so that a kill leaves the old header or the new one. */
static int write_header(const struct body *b, int side_fd, bool sealed)
{
	uint8_t bytes[SIDECAR_HEADER_BYTES];
	encode_header(b, sealed, bytes);
	return fd_pwrite_full(side_fd, bytes, sizeof bytes, pack_offset(b->place));
}

/* What became of a sealed body, in its sidecar. Where it cannot be written, it is true all the same. */
static void write_down(struct body *b)
{
	CLEANUP(fd_close)
	int side_fd = b->place ? pack_open(b->tier, pack_number(b->place), O_WRONLY)
			       : open_again(b, TIER_SIDE, O_WRONLY); /* not into that of its successor */
	(void)tier_judge(b->tier, side_fd < 0 ? side_fd : write_header(b, side_fd, true));
}

/*
 * Where the file system takes none, all goes through the page cache.
 *
 * The two ways meet in one file, so no page may hold bytes of both: one that was read while a direct write was on its way has the
 * old ones, and would be written back with them if it became dirty. Hence the kernel is told not to read ahead, beyond the blocks
 * that are there; what goes through the page cache does so while no direct write is on its way; and the object's end, which fills
 * no block of a device, has pages of its own.
 */
static void open_direct(struct body *b)
{
	if (b->tier->kind != CACHE_TIER_DISK || b->size < DIRECT_LEAST ||
	    posix_fadvise(b->fd, 0, 0, POSIX_FADV_RANDOM) != 0)
		return;
	int fd = tier_open(b->tier, &b->id, TIER_PART, O_WRONLY | O_DIRECT);
	if (fd < 0)
		(void)posix_fadvise(b->fd, 0, 0, POSIX_FADV_NORMAL);
	b->direct_fd = fd < 0 ? -1 : fd;
}

/* It is sealed: reads of it may be read ahead of. */
static void close_direct(struct body *b)
{
	if (b->direct_fd >= 0)
		(void)posix_fadvise(b->fd, 0, 0, POSIX_FADV_NORMAL); /* it is faster, no more */
	b->direct_fd = close_kept(b, b->direct_fd);
}

static size_t encode_origin(const struct body_spec *spec, uint8_t out[SIDECAR_ORIGIN_MAX])
{
	return sidecar_origin_encode(&(struct sidecar_origin){spec->file_size, spec->base, spec->key},
				     spec->size, out);
}

/* Before the header, without which the sidecar does not count. */
static int write_origin(const struct body *b, const struct body_spec *spec, int side_fd)
{
	uint8_t bytes[SIDECAR_ORIGIN_MAX];
	size_t len = encode_origin(spec, bytes);

	return len ? fd_pwrite_full(side_fd, bytes, len, b->side_len) : 0;
}

static int create_files(struct body *b, const struct body_spec *spec)
{
	b->fd = tier_open(b->tier, &b->id, TIER_PART, O_RDWR | O_CREAT | O_TRUNC);
	if (b->fd < 0)
		return b->fd;
	b->side_fd = tier_open(b->tier, &b->id, TIER_SIDE, O_RDWR | O_CREAT | O_TRUNC);
	if (b->side_fd < 0)
		return b->side_fd;
	if (ftruncate(b->fd, (off_t)b->size) != 0)
		return -errno;
	/* Real blocks: what a full disk holds can be marked all the same. */
	int r = posix_fallocate(b->side_fd, 0, (off_t)b->side_len);
	if (r)
		return -r;
	r = write_origin(b, spec, b->side_fd);
	if (r)
		return r;
	b->side = mem_calloc(1, b->side_len);
	open_direct(b);
	return b->side ? write_header(b, b->side_fd, false) : -ENOMEM;
}

/* The data gets its final name at once: without its sidecar, which is written behind it and as a whole, that is worth nothing. */
static int create_sealed_files(struct body *b, const struct body_spec *spec, const struct body_whole *whole)
{
	b->side = mem_calloc(1, b->side_len);
	if (!b->side)
		return -ENOMEM;
	b->fd = tier_open(b->tier, &b->id, TIER_DATA, O_RDWR | O_CREAT | O_EXCL);
	if (b->fd == -EEXIST) {
		tier_unlink(b->tier, &b->id);
		b->fd = tier_open(b->tier, &b->id, TIER_DATA, O_RDWR | O_CREAT | O_EXCL);
	}
	int r = b->fd < 0 ? b->fd : fd_pwrite_full(b->fd, whole->bytes, b->size, 0);
	if (r)
		return r;
	if (b->tier->kind == CACHE_TIER_DISK)
		behind_wrote(b->tier, &(struct behind_part){.id = b->id, .to = b->size});
	encode_header(b, true, b->side);
	for (uint64_t i = 0; i < b->blocks; i++)
		sidecar_set(b->side, b->size, i, whole->crcs[i]);
	CLEANUP(fd_close) int side_fd = tier_open(b->tier, &b->id, TIER_SIDE, O_WRONLY | O_CREAT | O_TRUNC);
	r = side_fd < 0 ? side_fd : write_origin(b, spec, side_fd);
	return r ? r : fd_pwrite_full(side_fd, b->side, b->side_len, 0);
}

static struct journal_record record_of(struct body *b, enum journal_kind kind)
{
	struct journal_record r = {.id = b->id, .owners = owners_of(b), .kind = kind};
	if (kind == JOURNAL_SEALED) {
		r.place = b->place;
		r.bytes = MAX(body_charged(b), 1);
		r.used_ns = clock_wall_ns();
	}
	return r;
}

static void note(struct body *b, enum journal_kind kind)
{
	const struct journal_record r = record_of(b, kind);
	tier_note(b->tier, &r);
}

/* @whole: of a sealed body; NULL: it has no bytes yet. */
static int create(struct tier *t, const struct body_spec *spec, const struct body_whole *whole,
		  struct body **ret)
{
	uint64_t charge = tier_round(t, sidecar_bytes(spec->size)) + (whole ? tier_round(t, spec->size) : 0);
	CLEANUP(body_unref) struct body *b = body_alloc(t, spec);
	if (!b)
		return -ENOMEM;
	int r = tier_take(t, b->share, charge);
	if (r)
		return r;
	/* A kill, or a time when the tier did not work, may have left files of former bodies. */
	if (!atomic_load(&t->known))
		tier_unlink_files(t, &b->id);
	note(b, JOURNAL_OPEN); /* before there is a file that nobody knows */
	r = tier_judge(t, whole ? create_sealed_files(b, spec, whole) : create_files(b, spec));
	if (r) {
		tier_unlink(t, &b->id);
		tier_give(t, b->share, charge);
		return r;
	}
	b->charged = charge;
	b->due = spec->due;
	b->reserved = spec->reserved;
	due_less(b, charge);
	keep_files(b);
	tier_came(t, b->share, whole != NULL);
	if (whole) {
		atomic_store(&b->have, b->blocks);
		atomic_store(&b->sealed, true);
		note(b, JOURNAL_SEALED);
	}
	*ret = TAKE(b);
	return 0;
}

int body_create(struct tier *t, const struct body_spec *spec, struct body **ret)
{
	return create(t, spec, NULL, ret);
}

int body_create_sealed(struct tier *t, const struct body_spec *spec, const struct body_whole *whole,
		       struct body **ret)
{
	CHECK(whole);
	return create(t, spec, whole, ret);
}

uint64_t body_record_bytes(const struct body_spec *spec)
{
	uint8_t origin[SIDECAR_ORIGIN_MAX];
	uint32_t bytes = pack_cells_bytes(spec->size, encode_origin(spec, origin));

	return bytes ? bytes : pack_record_bytes(spec->size);
}

uint32_t body_encode_packed(const struct tier *t, const struct body_spec *spec, uint32_t crc,
			    uint8_t ret[PACK_BLOCK])
{
	CHECK(spec->size > 0 && spec->size <= PACK_OBJECT_MAX);
	struct sidecar_header h = {
		.sealed = true, .size = spec->size, .id = spec->id, .validator = spec->validator};
	if (t->shares)
		h.owners = share_owners(t->shares, spec->share);
	memcpy(h.boot, spec->boot, sizeof h.boot);
	sidecar_name(h.key, spec->key);
	memset(ret, 0, PACK_BLOCK);
	sidecar_encode(&h, ret);
	sidecar_set(ret, spec->size, 0, crc);
	return (uint32_t)encode_origin(spec, ret + PACK_ORIGIN_AT);
}

int body_new_packed(struct tier *t, const struct body_spec *spec, const uint8_t record[PACK_BLOCK],
		    struct body **ret)
{
	struct body *b = body_alloc(t, spec);
	if (b)
		b->side = mem_alloc(b->side_len);
	if (!b || !b->side) {
		if (b)
			b->place = 0; /* it stays the caller's */
		(void)body_unref(b);
		return -ENOMEM;
	}
	memcpy(b->side, record, b->side_len);
	b->charged = b->record_bytes = body_record_bytes(spec);
	atomic_store(&b->have, b->blocks);
	atomic_store(&b->sealed, true);
	tier_came(t, spec->share, true);
	const struct journal_record sealed = record_of(b, JOURNAL_SEALED);
	tier_note_late(t, &sealed);
	*ret = b;
	return 0;
}

/* Whether @fd is a file of @size bytes, or up to @slack more, that only this user could have made. */
static bool file_fits(int fd, uint64_t size, uint64_t slack, struct stat *ret)
{
	return fstat(fd, ret) == 0 && S_ISREG(ret->st_mode) && ret->st_uid == geteuid() &&
	       ret->st_nlink == 1 && (uint64_t)ret->st_size >= size && (uint64_t)ret->st_size - size <= slack;
}

/* 0; -ENOENT: there is no such pack; -ERR_CORRUPT; -errno. */
static int open_packed(struct body *b, bool prefetch)
{
	b->side = mem_alloc(b->side_len);
	if (prefetch && b->side && uncached_read_record(b))
		return 0;
	struct stat st;
	CLEANUP(fd_close) int fd = pack_open(b->tier, pack_number(b->place), O_RDONLY);
	if (fd < 0 || fstat(fd, &st) != 0)
		return fd < 0 ? fd : -errno;
	b->found_ns = tier_time(&st);
	if (prefetch && b->size > PACK_BLOCK)
		(void)posix_fadvise(fd, (off_t)pack_offset(b->place), (off_t)pack_record_bytes(b->size),
				    POSIX_FADV_WILLNEED);
	int r = b->side ? fd_pread_full(fd, b->side, b->side_len, pack_offset(b->place)) : -ENOMEM;
	return r == -ENODATA ? -ERR_CORRUPT : r; /* its end was lost with the machine */
}

/* Opens the files as named. *ret_sealed by the name. 0, -ENOENT: no data file, -ERR_CORRUPT: it does not fit. */
static int open_files(struct body *b, bool *ret_sealed)
{
	struct stat data, side;
	*ret_sealed = true;
	b->fd = tier_open(b->tier, &b->id, TIER_DATA, O_RDONLY);
	if (b->fd == -ENOENT) {
		*ret_sealed = false;
		b->fd = tier_open(b->tier, &b->id, TIER_PART, O_RDWR);
	}
	if (b->fd < 0)
		return b->fd;
	b->side_fd = tier_open(b->tier, &b->id, TIER_SIDE, *ret_sealed ? O_RDONLY : O_RDWR);
	if (b->side_fd < 0)
		return b->side_fd == -ENOENT ? -ERR_CORRUPT : b->side_fd;
	if (!file_fits(b->fd, b->size, 0, &data) ||
	    !file_fits(b->side_fd, b->side_len, SIDECAR_ORIGIN_MAX, &side))
		return -ERR_CORRUPT;
	b->found_ns = tier_time(&data);
	/* The process may have died between name and mode. */
	if (*ret_sealed && (data.st_mode & 07777) != 0400 && fchmod(b->fd, 0400) != 0)
		return -errno;
	int r = read_sidecar(b);
	if (*ret_sealed)
		b->side_fd = fd_close(b->side_fd);
	else
		open_direct(b);
	return r;
}

/* Checks the sidecar against what is asked for; where the body is measured anew, it says whose that is. NULL, or why it is not
 * good. */
static const char *judge_sidecar(struct body *b, bool sealed_name, bool measured)
{
	struct sidecar_header h;
	if (sidecar_decode(b->side, b->side_len, &h) != 0)
		return "the sidecar is corrupt or has an unsupported version";
	if (h.size != b->size || hash256_compare(&h.id, &b->id) != 0 ||
	    !validator_equal(&h.validator, &b->validator))
		return "the sidecar belongs to another object";
	if (b->tier->shares && measured && h.owners.name[0])
		b->share = share_of_owners(b->tier->shares, &h.owners);
	bool same_boot = memcmp(h.boot, b->boot, sizeof h.boot) == 0;
	atomic_store(&b->have, sidecar_count(b->side, b->size));
	atomic_store(&b->sealed, sealed_name);
	atomic_store(&b->unverified, !sealed_name || !same_boot);
	if (sealed_name && (!h.sealed || !body_full(b)))
		return "it is named as complete but is not sealed";
	if (!sealed_name && !same_boot)
		return "it was partial when the machine went down";
	return NULL;
}

static void drop_log(const struct body *b, const char *why)
{
	char hex[HASH256_HEX];
	const char *name = hex;
	hash256_hex(&b->id, hex);
	log_write(LOG_WARN, "dropped a cached object", LOG_STR("tier", b->tier->name),
		  LOG_STR("object", name), LOG_STR("reason", why), NULL);
}

static uint64_t block_charge(const struct body *b, uint64_t block)
{
	return tier_round(b->tier, MIN(SIDECAR_BLOCK_BYTES, b->size - block * SIDECAR_BLOCK_BYTES));
}

/* Bytes of its sidecar and of the blocks that are marked there. */
static uint64_t marked_bytes(const struct body *b)
{
	uint64_t bytes = tier_round(b->tier, b->side_len) + atomic_load(&b->have) * SIDECAR_BLOCK_BYTES;
	if (b->blocks && body_has(b, b->blocks - 1))
		bytes -= SIDECAR_BLOCK_BYTES - block_charge(b, b->blocks - 1);
	return bytes;
}

/* A process that is killed leaves bytes that it did not come to mark. Where they cannot go, they are written over in time. */
static void drop_unmarked(struct body *b)
{
	for (uint64_t block = 0; block < b->blocks; block++) {
		uint64_t from = block * SIDECAR_BLOCK_BYTES;
		while (block < b->blocks && !body_has(b, block))
			block++;
		uint64_t to = block * SIDECAR_BLOCK_BYTES;
		if (holes_data_bytes(b->fd, from, to) && holes_punch(b->fd, from, to) != 0)
			return;
	}
}

/* Each block is charged when it is written, so one that was found is charged with what is marked, whatever it was @charged with
 * by now. That holds even beyond the limit: eviction then brings the tier back below it. */
static void charge_found(struct body *b, uint64_t charged)
{
	b->charged = b->place ? charged : marked_bytes(b);
	if (b->charged != charged && !atomic_load(&b->sealed))
		drop_unmarked(b);
	if (b->charged > charged)
		tier_add(b->tier, b->share, b->charged - charged);
	else if (b->charged < charged)
		tier_give(b->tier, b->share, charged - b->charged);
}

int body_open(struct tier *t, const struct body_spec *spec, uint64_t charged, bool charged_sealed,
	      struct body **ret)
{
	CLEANUP(body_unref) struct body *b = body_alloc(t, spec);
	if (!b)
		return -ENOMEM;
	bool sealed = false;
	const char *why = NULL;
	b->record_bytes = charged;
	int r = tier_state(t) == TIER_FAILED ? -EIO
		: spec->place                ? open_packed(b, spec->prefetch)
					     : open_files(b, &sealed);
	sealed |= spec->place != 0;
	if (r == 0)
		why = judge_sidecar(b, sealed, !charged);
	else if (r == -ERR_CORRUPT)
		why = "its data file and sidecar do not match";
	if (why)
		drop_log(b, why);
	if (why || (r && charged)) {
		tier_remove(t, &b->id, spec->place, charged);
		if (charged) {
			tier_give(t, spec->share, charged);
			tier_left(t, spec->share, charged_sealed);
		}
	}
	if (why || r)
		return why ? -ENOENT : tier_judge(t, r);
	charge_found(b, charged);
	if (!charged)
		tier_came(t, b->share, sealed);
	if (charged && sealed && !charged_sealed)
		(void)atomic_fetch_add(&t->sealed, 1);
	if (charged && !sealed && charged_sealed)
		(void)atomic_fetch_sub(&t->sealed, 1);
	keep_files(b);
	if (!sealed)
		note(b, JOURNAL_OPEN);
	*ret = TAKE(b);
	return 0;
}

static int body_charge(struct body *b, uint64_t bytes)
{
	int r = tier_take(b->tier, b->share, bytes);
	if (r)
		return r;
	(void)pthread_mutex_lock(&b->lock);
	bool gone = b->unlinked;
	if (!gone) {
		b->charged += bytes;
		due_less(b, bytes);
	}
	(void)pthread_mutex_unlock(&b->lock);
	if (gone)
		tier_give(b->tier, b->share, bytes);
	return gone ? -ENOENT : 0;
}

static void body_discharge(struct body *b, uint64_t bytes)
{
	(void)pthread_mutex_lock(&b->lock);
	if (!b->unlinked) { /* else it gave back everything */
		b->charged -= bytes;
		tier_give(b->tier, b->share, bytes);
	}
	(void)pthread_mutex_unlock(&b->lock);
}

void body_adopt(struct body *b, uint16_t share)
{
	tier_move(b->tier, b->share, share, b->charged);
	b->share = share;
}

void body_own(struct body *b, uint16_t share)
{
	CHECK(atomic_load(&b->sealed));
	atomic_store(&b->share, share);
	/* The header says that it is verified, so it waits for that. Without it, the next boot charges whom it names. */
	if (!atomic_load(&b->unverified))
		write_down(b);
	note(b, JOURNAL_SEALED);
}

uint64_t body_charged(struct body *b)
{
	(void)pthread_mutex_lock(&b->lock);
	uint64_t bytes = b->charged;
	(void)pthread_mutex_unlock(&b->lock);
	return bytes;
}

static void set_checked(struct body *b, uint64_t block, bool checked)
{
	uint8_t bit = (uint8_t)(1u << block % 8);
	if (!b->checked)
		return;
	if (checked)
		(void)atomic_fetch_or(&b->checked[block / 8].bits, bit);
	else
		(void)atomic_fetch_and(&b->checked[block / 8].bits, (uint8_t)~bit);
}

/* Marks blocks that are written. The CRCs reach the file before the bits, so that a process killed at any point leaves only bits
 * whose bytes are there. */
static int mark(struct body *b, uint64_t first, const uint32_t *crcs, uint64_t count)
{
	uint64_t again = 0; /* bytes that were charged already */
	(void)pthread_mutex_lock(&b->marks_lock);
	for (uint64_t i = 0; i < count; i++) {
		bool fresh = !sidecar_has(b->side, first + i);
		set_checked(b, first + i, false);
		sidecar_set(b->side, b->size, first + i, crcs[i]);
		if (fresh)
			(void)atomic_fetch_add(&b->have, 1);
		else
			again += block_charge(b, first + i);
	}
	int r = write_range(b, sidecar_crcs_at(b->size, first, count));
	if (r == 0)
		r = write_range(b, sidecar_bits_at(first, count));
	for (uint64_t i = 0; r && i < count; i++) /* what the file does not say is not so */
		if (sidecar_clear(b->side, first + i)) {
			(void)atomic_fetch_sub(&b->have, 1);
			again += block_charge(b, first + i);
		}
	(void)pthread_mutex_unlock(&b->marks_lock);
	if (again)
		body_discharge(b, again);
	return r;
}

int body_write_begin(struct body *b, uint64_t first, const uint8_t *bytes, size_t len, bool direct,
		     struct io_write *ret)
{
	uint64_t offset = first * SIDECAR_BLOCK_BYTES;
	CHECK(offset + len <= b->size);
	CHECK(len % SIDECAR_BLOCK_BYTES == 0 || offset + len == b->size);
	/* Counted first: body_seal() looks at the count after its mark, so one of the two gives way. */
	bool others = atomic_fetch_add(&b->writing, 1) > 0;
	int own = -1, fd = -1,
	    r = atomic_load(&b->sealed) ? -ENOENT : body_charge(b, tier_round(b->tier, len));
	direct = r == 0 && (direct || others) && b->direct_fd >= 0 && (uintptr_t)bytes % DIRECT_ALIGN == 0 &&
		 len >= DIRECT_UNIT;
	if (r == 0) {
		fd = direct ? b->direct_fd : use_data(b, O_WRONLY, &own);
		r = tier_judge(b->tier, MIN(fd, 0));
		if (r)
			body_discharge(b, tier_round(b->tier, len));
	}
	if (r) {
		(void)atomic_fetch_sub(&b->writing, 1);
		return r;
	}
	*ret = (struct io_write){.fd = fd,
				 .direct = direct,
				 .bytes = bytes,
				 .len = direct ? len / DIRECT_UNIT * DIRECT_UNIT : len,
				 .offset = offset};
	return 0;
}

int body_write_end(struct body *b, const struct io_write *w, size_t len, const uint32_t *crcs, int result)
{
	bool refused = w->direct && result == -EINVAL; /* a device of larger sectors */
	size_t done = refused ? 0 : w->len;
	int r = refused ? 0 : result;
	if (r == 0 && done < len) /* the end of the object */
		r = fd_pwrite_full(b->fd, w->bytes + done, len - done, w->offset + done);
	if (b->fd < 0) /* it was opened for this write */
		(void)close(w->fd);
	size_t past = w->direct ? done : 0;
	if (r == 0 && past < len && b->tier->kind == CACHE_TIER_DISK)
		behind_wrote(b->tier, &(struct behind_part){
					      .id = b->id, .from = w->offset + past, .to = w->offset + len});
	if (r)
		body_discharge(b, tier_round(b->tier, len));
	else
		r = mark(b, w->offset / SIDECAR_BLOCK_BYTES, crcs, sidecar_blocks(len));
	if (done && w->direct)
		atomic_store(&b->past_cache, true);
	(void)atomic_fetch_add(&b->writes, 1);
	(void)atomic_fetch_sub(&b->writing, 1);
	return tier_judge(b->tier, r);
}

void body_sum(const uint8_t *bytes, size_t len, uint32_t *ret)
{
	for (size_t at = 0; at < len; at += SIDECAR_BLOCK_BYTES)
		*ret++ = crc32c(0, bytes + at, MIN(len - at, SIDECAR_BLOCK_BYTES));
}

int body_write(struct body *b, uint64_t first, const uint8_t *bytes, size_t len)
{
	uint32_t crcs[BLOCKS_AT_ONCE] = {0};
	struct io_write w;
	CHECK(len <= sizeof crcs / sizeof *crcs * SIDECAR_BLOCK_BYTES);
	int r = body_write_begin(b, first, bytes, len, false, &w);
	if (r)
		return r;
	body_sum(bytes, len, crcs);
	return body_write_end(b, &w, len, crcs, fd_pwrite_full(w.fd, w.bytes, w.len, w.offset));
}

void body_forget(struct body *b, uint64_t block)
{
	(void)pthread_mutex_lock(&b->marks_lock);
	(void)pthread_mutex_lock(&b->lock);
	bool gone = !atomic_load(&b->sealed) && sidecar_clear(b->side, block);
	if (gone)
		(void)atomic_fetch_sub(&b->have, 1);
	(void)pthread_mutex_unlock(&b->lock);
	if (gone)
		(void)tier_judge(b->tier, write_range(b, sidecar_bits_at(block, 1)));
	(void)pthread_mutex_unlock(&b->marks_lock);
	if (gone) /* its room stays taken on the disk until it is written anew, which charges it again */
		body_discharge(b, block_charge(b, block));
}

/* A block that cannot be read back is absent again; a sealed body is never changed, its owner drops it whole. */
static int bad_block(struct body *b, uint64_t block, int code, uint64_t *ret_bad)
{
	*ret_bad = block;
	body_forget(b, block);
	return code;
}

bool body_checked(const struct body *b, uint64_t offset, size_t len)
{
	bool all = b->checked && len > 0;
	for (uint64_t i = offset / SIDECAR_BLOCK_BYTES; all && i * SIDECAR_BLOCK_BYTES < offset + len; i++)
		all = atomic_load(&b->checked[i / 8].bits) >> i % 8 & 1;
	return all;
}

/* A tier that failed forgot its records: they may be punched out while somebody still reads them. */
static bool is_forgotten(struct body *b)
{
	if (!b->place || pack_is_own(b->tier, pack_number(b->place)))
		return false;
	(void)pthread_mutex_lock(&b->lock);
	bool gone = b->unlinked;
	(void)pthread_mutex_unlock(&b->lock);
	return gone;
}

int body_read(struct body *b, uint64_t offset, uint8_t *buf, size_t len, uint64_t *ret_bad)
{
	CHECK(offset <= b->size && len <= b->size - offset);
	CLEANUP(fd_close) int own = -1;
	bool is_read = uncached_take_record(b, offset, buf, len);
	int fd = is_read ? -EBADF : use_data(b, O_RDONLY, &own);
	uint64_t first = first_byte(b);
	int r = is_read ? 0 : fd < 0 ? fd : fd_pread_full(fd, buf, len, first + offset);
	uint64_t block = offset / SIDECAR_BLOCK_BYTES,
		 end = (offset + len + SIDECAR_BLOCK_BYTES - 1) / SIDECAR_BLOCK_BYTES;
	for (; block < end; block++) {
		uint64_t from = block * SIDECAR_BLOCK_BYTES, to = MIN(from + SIDECAR_BLOCK_BYTES, b->size);
		if (r) { /* find the block that cannot be read */
			uint64_t a = MAX(from, offset), z = MIN(to, offset + len);
			int one = fd < 0 ? fd : fd_pread_full(fd, buf + (a - offset), z - a, first + a);
			if (one)
				return bad_block(b, block, tier_judge(b->tier, one), ret_bad);
		}
		if (from < offset || to > offset + len)
			continue;
		if (crc32c(0, buf + (from - offset), to - from) != sidecar_crc(b->side, b->size, block))
			return bad_block(b, block, -ERR_CORRUPT, ret_bad);
		set_checked(b, block, true);
	}
	return is_forgotten(b) ? bad_block(b, offset / SIDECAR_BLOCK_BYTES, -ENOENT, ret_bad) : 0;
}

static int read_block_back(struct body *b, int fd, uint64_t block, uint8_t *buf)
{
	uint64_t from = block * SIDECAR_BLOCK_BYTES, len = MIN(SIDECAR_BLOCK_BYTES, b->size - from);
	if (!body_has(b, block))
		return -EAGAIN;
	int r = tier_judge(b->tier, fd_pread_full(fd, buf, len, from));
	if (r == 0 && crc32c(0, buf, len) != sidecar_crc(b->side, b->size, block))
		r = -ERR_CORRUPT;
	return r;
}

int body_read_back(struct body *b, uint64_t *next, uint64_t end, bool keep, uint8_t *buf)
{
	CHECK(!b->place && *next <= end && end <= b->blocks);
	CLEANUP(fd_close) int own = -1;
	/* The one that is kept of a large file does not read ahead (open_direct()). */
	int fd = b->size < DIRECT_LEAST ? use_data(b, O_RDONLY, &own)
					: (own = open_again(b, TIER_PART, O_RDONLY));
	uint64_t from = *next * SIDECAR_BLOCK_BYTES;
	int r = tier_judge(b->tier, MIN(fd, 0));
	if (r == 0 && b->size >= DIRECT_LEAST)
		(void)posix_fadvise(fd, 0, 0, POSIX_FADV_SEQUENTIAL); /* it is faster, no more */
	while (r == 0 && *next < end && (r = read_block_back(b, fd, *next, buf)) == 0)
		++*next;
	if (!keep && fd >= 0)
		(void)posix_fadvise(fd, (off_t)from, (off_t)(end * SIDECAR_BLOCK_BYTES - from),
				    POSIX_FADV_DONTNEED);
	if (r && r != -EAGAIN && r != -ENOENT && !tier_lacks_means(r))
		body_forget(b, *next);
	return r;
}

static int seal_files(struct body *b)
{
	CLEANUP(fd_close) int own = -1, own_side = -1;
	int fd = use_data(b, O_RDONLY, &own), side_fd = use_side(b, &own_side);
	int r = MIN(MIN(fd, side_fd), 0);
	if (r == 0)
		r = write_header(b, side_fd, true);
	if (r == 0)
		r = tier_rename(b->tier, &b->id, TIER_PART, TIER_DATA);
	if (r)
		return r;
	return fchmod(fd, 0400) == 0 ? 0 : -errno;
}

int body_seal(struct body *b)
{
	/* The mark goes first: from then on no reader takes a block away. */
	(void)pthread_mutex_lock(&b->lock);
	CHECK(!atomic_load(&b->sealed));
	bool full = body_full(b);
	atomic_store(&b->sealed, full);
	(void)pthread_mutex_unlock(&b->lock);
	if (!full)
		return -EAGAIN;
	if (atomic_load(&b->writing) > 0) { /* a second time; who does it seals it then */
		atomic_store(&b->sealed, false);
		return -EAGAIN;
	}
	int r = tier_judge(b->tier, seal_files(b));
	if (r) {
		atomic_store(&b->sealed, false);
		return r;
	}
	(void)pthread_mutex_lock(&b->marks_lock);
	b->side_fd = close_kept(b, b->side_fd);
	(void)pthread_mutex_unlock(&b->marks_lock);
	close_direct(b);
	(void)pthread_mutex_lock(&b->lock);
	due_less(b, UINT64_MAX);
	(void)pthread_mutex_unlock(&b->lock);
	(void)atomic_fetch_add(&b->tier->sealed, 1);
	note(b, JOURNAL_SEALED);
	return 0;
}

int body_verify(struct body *b, uint64_t first, uint64_t end, uint8_t *buf)
{
	CHECK(atomic_load(&b->sealed) && end <= b->blocks);
	for (uint64_t block = first; block < end; block++) {
		uint64_t from = block * SIDECAR_BLOCK_BYTES, bad;
		int r = body_read(b, from, buf, MIN(SIDECAR_BLOCK_BYTES, b->size - from), &bad);
		if (r)
			return r;
	}
	if (end == b->blocks) {
		atomic_store(&b->unverified, false);
		write_down(b); /* else it is verified again after the next start */
	}
	return 0;
}

int body_file(struct body *b)
{
	CHECK(atomic_load(&b->sealed));
	if (b->place)
		return -ENOENT;
	return tier_judge(b->tier, tier_open(b->tier, &b->id, TIER_DATA, O_RDONLY));
}

uint64_t body_unlink(struct body *b)
{
	(void)pthread_mutex_lock(&b->lock);
	bool was = b->unlinked;
	uint64_t bytes = was ? 0 : b->charged;
	b->unlinked = true;
	b->charged = 0;
	due_less(b, UINT64_MAX);
	(void)pthread_mutex_unlock(&b->lock);
	if (was)
		return 0;
	if (b->place) { /* the record itself goes with the last who reads it */
		tier_note(b->tier, &(struct journal_record){.id = b->id, .kind = JOURNAL_GONE});
		tier_give(b->tier, b->share, bytes);
	} else {
		linger_unlink(b->tier, &b->id, b->fd, b->share, bytes);
	}
	tier_left(b->tier, b->share, atomic_load(&b->sealed));
	return bytes;
}
