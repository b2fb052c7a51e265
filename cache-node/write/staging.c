#include "cache-node/write/staging.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/base/err.h"
#include "common/base/fd.h"
#include "common/base/hash.h"

#define DIRECTORY     "staging"
#define MAGIC         0x31424c4cu /* "LLB1" */
#define DATA_AT       UINT64_C(4096)
#define COPY_PREFIX   "copy-"
#define KEEP_FREE_MAX (UINT64_C(1) << 30) /* a master's log may lie on the same disk */

struct name {
	char text[40];
};

static struct name name_of(struct blob_id id)
{
	struct name n;

	(void)snprintf(n.text, sizeof n.text, "%016" PRIx64 "-%" PRIx64, id.lease, id.sequence);
	return n;
}

bool blob_parse_name(const char *name, struct blob_id *ret)
{
	char *end;

	ret->lease = strtoull(name, &end, 16);
	ret->sequence = *end ? strtoull(end + 1, NULL, 16) : 0;
	const struct name canonical = name_of(*ret);
	return strcmp(canonical.text, name) == 0;
}

/* ---- space ---- */

static uint64_t disk_bytes(uint64_t file_bytes)
{
	return (file_bytes + DATA_AT - 1) / DATA_AT * DATA_AT;
}

static uint64_t disk_bytes_of(const struct staging *s, const char *name)
{
	struct stat st;

	return fstatat(s->dir_fd, name, &st, 0) == 0 ? disk_bytes((uint64_t)st.st_size) : 0;
}

static void charge(struct staging *s, uint64_t delta)
{
	s->bytes += delta;
	s->space->bytes += delta;
}

static void delete_file(struct staging *s, const char *name)
{
	uint64_t bytes = disk_bytes_of(s, name);

	if (unlinkat(s->dir_fd, name, 0) == 0)
		charge(s, -bytes);
}

static uint64_t room_in_limit(const struct staging *s)
{
	uint64_t used = s->space->bytes;

	return s->space->bytes_max - MIN(s->space->bytes_max, used);
}

uint64_t staging_room(const struct staging *s)
{
	struct statvfs fs;

	if (fstatvfs(s->dir_fd, &fs) != 0 || !fs.f_blocks)
		return room_in_limit(s);
	uint64_t available = fs.f_bavail * fs.f_frsize,
		 reserve = MIN(fs.f_blocks * fs.f_frsize / 50, KEEP_FREE_MAX);
	return MIN(room_in_limit(s), available - MIN(available, reserve));
}

/* ---- directories ---- */

int staging_each_name(int dir_fd, int (*visit)(void *ctx, const char *name), void *ctx)
{
	int r = 0, fd = openat(dir_fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	DIR *dir = fd < 0 ? NULL : fdopendir(fd);

	if (!dir) {
		(void)fd_close(fd);
		return -errno;
	}
	for (const struct dirent *e; !r && (e = readdir(dir));)
		r = e->d_name[0] == '.' ? 0 : visit(ctx, e->d_name);
	(void)closedir(dir);
	return r;
}

static int make_directory(int parent_fd, const char *name)
{
	if (mkdirat(parent_fd, name, 0700) == 0 ? fsync(parent_fd) != 0 : errno != EEXIST)
		return -errno;
	int fd = openat(parent_fd, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

static int count_file(void *ctx, const char *name)
{
	struct staging *s = ctx;
	struct blob_id id;

	if (blob_parse_name(name, &id))
		charge(s, disk_bytes_of(s, name));
	else if (strncmp(name, COPY_PREFIX, strlen(COPY_PREFIX)) == 0)
		(void)unlinkat(s->dir_fd, name, 0);
	return 0;
}

int staging_open(struct staging *s, int parent_fd, uint64_t dataset, struct staging_space *space)
{
	CLEANUP(fd_close) int top = make_directory(parent_fd, DIRECTORY);
	char name[20];

	(void)snprintf(name, sizeof name, "%016" PRIx64, dataset);
	*s = (struct staging){.dir_fd = top < 0 ? top : make_directory(top, name), .space = space};
	int r = s->dir_fd < 0 ? s->dir_fd : staging_each_name(s->dir_fd, count_file, s);
	if (r)
		staging_close(s);
	return r;
}

void staging_close(struct staging *s)
{
	charge(s, -s->bytes);
	s->dir_fd = fd_close(s->dir_fd);
}

struct pruning {
	int top;
	bool (*visit)(void *ctx, uint64_t dataset);
	void *ctx;
};

static int unlink_name(void *dir_fd, const char *name)
{
	(void)unlinkat(*(int *)dir_fd, name, 0);
	return 0;
}

static int prune_directory(void *ctx, const char *name)
{
	const struct pruning *p = ctx;
	char *end;
	uint64_t dataset = strtoull(name, &end, 16);

	if (*end || !dataset || !p->visit(p->ctx, dataset))
		return 0;
	CLEANUP(fd_close) int fd = openat(p->top, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	if (fd >= 0 && staging_each_name(fd, unlink_name, &fd) == 0)
		(void)unlinkat(p->top, name, AT_REMOVEDIR);
	return 0;
}

void staging_prune(int parent_fd, bool (*visit)(void *ctx, uint64_t dataset), void *ctx)
{
	CLEANUP(fd_close)
	int top = openat(parent_fd, DIRECTORY, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

	if (top >= 0)
		(void)staging_each_name(top, prune_directory, &(struct pruning){top, visit, ctx});
}

static int stop_at_first(UNUSED void *ctx, UNUSED const char *name)
{
	return 1;
}

static int has_entries(void *top, const char *name)
{
	CLEANUP(fd_close) int fd = openat(*(int *)top, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

	return fd < 0 ? errno != ENOTDIR : staging_each_name(fd, stop_at_first, NULL);
}

bool staging_has_files(int parent_fd)
{
	CLEANUP(fd_close)
	int top = openat(parent_fd, DIRECTORY, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

	return top >= 0 && staging_each_name(top, has_entries, &top) != 0;
}

/* ---- writing ---- */

static int open_writer(struct blob_writer *w, struct staging *s, struct blob_id id, bool copy, int flags)
{
	const struct name name = name_of(id);

	*w = (struct blob_writer){.staging = s, .header = {.magic = MAGIC, .id = id}};
	if (copy)
		(void)snprintf(w->name, sizeof w->name, COPY_PREFIX "%d", gettid());
	else
		memcpy(w->name, name.text, sizeof name.text);
	w->fd = openat(s->dir_fd, w->name, O_RDWR | O_CLOEXEC | flags, 0600);
	return w->fd < 0 ? -errno : 0;
}

int blob_create(struct blob_writer *w, struct staging *s, struct blob_id id, bool copy)
{
	int r = staging_room(s) ? open_writer(w, s, id, copy, O_CREAT | O_EXCL) : -ENOSPC;

	if (r != -EEXIST)
		return r;
	delete_file(s, w->name); /* a worker died before it journaled the first write */
	return open_writer(w, s, id, copy, O_CREAT | O_EXCL);
}

static void add_checksums(struct blob_header *h, const uint8_t *bytes, uint32_t len)
{
	for (uint32_t n; len; bytes += n, len -= n, h->size += n) {
		uint32_t *crc = &h->blocks[h->size / BLOB_BLOCK_BYTES];
		n = MIN(len, BLOB_BLOCK_BYTES - h->size % BLOB_BLOCK_BYTES);
		*crc = crc32c(*crc, bytes, n);
	}
}

static uint32_t checksum_of(const struct blob_header *h)
{
	return crc32c(0, (const uint8_t *)h + sizeof h->checksum, sizeof *h - sizeof h->checksum);
}

static bool read_header(int fd, struct blob_id id, struct blob_header *h)
{
	return fd_pread_full(fd, h, sizeof *h, 0) == 0 && h->magic == MAGIC &&
	       h->checksum == checksum_of(h) && blob_id_compare(&h->id, &id) == 0 &&
	       h->size <= BLOB_BYTES_MAX;
}

int blob_resume(struct blob_writer *w, struct staging *s, struct blob_id id)
{
	uint8_t block[BLOB_BLOCK_BYTES];
	struct blob_header sealed;

	int r = open_writer(w, s, id, false, 0);
	if (r)
		return r;
	if (read_header(w->fd, id, &sealed)) {
		w->header = sealed;
		return 0;
	}
	ssize_t n;
	while ((n = pread(w->fd, block, MIN(BLOB_BLOCK_BYTES, BLOB_BYTES_MAX - w->header.size),
			  (off_t)(DATA_AT + w->header.size))) > 0)
		add_checksums(&w->header, block, (uint32_t)n);
	if (n == 0)
		return 0;
	w->fd = fd_close(w->fd);
	return -errno;
}

int blob_append(struct blob_writer *w, const uint8_t *bytes, uint32_t len)
{
	uint64_t at = DATA_AT + w->header.size, before = w->header.size ? at : 0;
	uint64_t more = disk_bytes(at + len) - disk_bytes(before);

	CHECK(len && len <= BLOB_BYTES_MAX - w->header.size);
	if (more > room_in_limit(w->staging))
		return -ENOSPC;
	int r = fd_pwrite_full(w->fd, bytes, len, at);
	if (r) {
		(void)!ftruncate(w->fd, (off_t)before);
		return r == -EDQUOT ? -ENOSPC : r;
	}
	charge(w->staging, more);
	add_checksums(&w->header, bytes, len);
	return 0;
}

int blob_seal(struct blob_writer *w)
{
	const struct name name = name_of(w->header.id);
	struct staging *s = w->staging;

	w->header.checksum = checksum_of(&w->header);
	int r = fd_pwrite_full(w->fd, &w->header, sizeof w->header, 0);
	if (r)
		return r;
	if (strcmp(w->name, name.text) != 0) {
		if (fdatasync(w->fd) != 0) /* it may replace a copy that is counted on */
			return -errno;
		uint64_t replaced = disk_bytes_of(s, name.text);
		if (renameat(s->dir_fd, w->name, s->dir_fd, name.text) != 0)
			return -errno;
		charge(s, -replaced);
		if (fsync(s->dir_fd) != 0)
			return -errno;
	}
	w->fd = fd_close(w->fd);
	return 0;
}

static int open_blob(const struct staging *s, struct blob_id id)
{
	const struct name name = name_of(id);

	return openat(s->dir_fd, name.text, O_RDONLY | O_CLOEXEC | O_NOATIME);
}

int blob_sync(struct staging *s, struct blob_id id)
{
	CLEANUP(fd_close) int fd = open_blob(s, id);

	return fd < 0 || fdatasync(fd) != 0 || fsync(s->dir_fd) != 0 ? -errno : 0;
}

void blob_abandon(struct blob_writer *w)
{
	w->fd = fd_close(w->fd);
	delete_file(w->staging, w->name);
}

void blob_delete(struct staging *s, struct blob_id id)
{
	const struct name name = name_of(id);

	delete_file(s, name.text);
	s->space->progress++;
}

/* ---- reading ---- */

static int read_verified(int fd, const struct blob_header *h, uint64_t offset, uint8_t *buffer, size_t len)
{
	uint8_t spare[BLOB_BLOCK_BYTES];

	for (size_t n; len; offset += n, buffer += n, len -= n) {
		uint64_t skip = offset % BLOB_BLOCK_BYTES,
			 block_len = MIN(BLOB_BLOCK_BYTES, h->size - (offset - skip));
		n = MIN(len, block_len - skip);
		uint8_t *block = n == block_len ? buffer : spare;
		int r = fd_pread_full(fd, block, block_len, DATA_AT + offset - skip);
		if (r && r != -ENODATA)
			return r;
		if (r || crc32c(0, block, block_len) != h->blocks[offset / BLOB_BLOCK_BYTES])
			return -ERR_CORRUPT;
		if (block == spare)
			memcpy(buffer, spare + skip, n);
	}
	return 0;
}

int blob_read(const struct staging *s, struct blob_id id, uint64_t offset, uint8_t *buffer, size_t len,
	      bool growing)
{
	CLEANUP(fd_close) int fd = open_blob(s, id);
	struct blob_header h;

	if (fd < 0)
		return -errno;
	if (!read_header(fd, id, &h))
		return growing ? fd_pread_full(fd, buffer, len, DATA_AT + offset) : -ERR_CORRUPT;
	return offset > h.size || len > h.size - offset ? -ERR_CORRUPT
							: read_verified(fd, &h, offset, buffer, len);
}

bool blob_is_present(const struct staging *s, struct blob_id id, uint32_t size, bool verify)
{
	CLEANUP(fd_close) int fd = open_blob(s, id);
	struct blob_header h;
	uint8_t first;
	bool intact = fd >= 0 && read_header(fd, id, &h) && h.size == size;

	for (uint32_t at = 0; verify && intact && at < size; at += BLOB_BLOCK_BYTES)
		intact = read_verified(fd, &h, at, &first, 1) == 0;
	return intact;
}
