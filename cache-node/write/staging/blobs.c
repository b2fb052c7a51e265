#include "cache-node/write/staging/blobs.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include "cache-node/write/staging/disks.h"
#include "common/base/err.h"
#include "common/base/fd.h"
#include "common/base/hash.h"
#include "common/base/text.h"

#define DIRECTORY   "staging"
#define MAGIC       0x31424c4cu /* "LLB1" */
#define DATA_AT     ((uint64_t)BLOB_DATA_OFFSET)
#define COPY_PREFIX "copy-"

static atomic_uint copies_begun; /* gives each incomplete copy a name of its own */

struct blob_name blob_name_of(struct blob_id id)
{
	struct blob_name n;

	(void)snprintf(n.text, sizeof n.text, "%016" PRIx64 "-%" PRIx64, id.lease, id.sequence);
	return n;
}

bool blob_parse_name(const char *name, struct blob_id *ret)
{
	char *end;

	ret->lease = strtoull(name, &end, 16);
	ret->sequence = *end ? strtoull(end + 1, NULL, 16) : 0;
	const struct blob_name canonical = blob_name_of(*ret);
	return strcmp(canonical.text, name) == 0;
}

/* ---- files ---- */

static uint64_t disk_bytes(uint64_t file_bytes)
{
	return (file_bytes + DATA_AT - 1) / DATA_AT * DATA_AT;
}

static uint64_t disk_bytes_of(int dir_fd, const char *name)
{
	struct stat st;

	return fstatat(dir_fd, name, &st, 0) == 0 ? disk_bytes((uint64_t)st.st_size) : 0;
}

static int delete_in(struct staging *s, size_t place, const char *name, struct proof why)
{
	int dir_fd = staging_place_fd(s, place);
	uint64_t bytes = disk_bytes_of(dir_fd, name);
	int r = dir_fd < 0 ? -ENOENT : staging_delete(dir_fd, name, why);

	if (!r)
		staging_charge(s, place, -bytes);
	return r == -ENOENT ? 0 : r;
}

static int delete_file(struct staging *s, const char *name, struct proof why)
{
	int failure = 0;

	for (size_t place = s->other_count + 1; place--;) {
		int r = delete_in(s, place, name, why);

		failure = r ? r : failure;
	}
	return failure;
}

static bool has_file(const struct staging *s, size_t place, const char *name)
{
	return faccessat(staging_place_fd(s, place), name, F_OK, 0) == 0;
}

/* Where a further copy of @name belongs. It replaces the one that readers find first, unless that is on a former disk. */
static size_t place_for_copy(const struct staging *s, const char *name)
{
	size_t count = staging_writable_places(s);

	for (size_t place = 0; count > 1 && place < count; place++)
		if (has_file(s, place, name))
			return place;
	return staging_choose_place(s);
}

/* ---- directories ---- */

int staging_each_name(int dir_fd, int (*visit)(void *ctx, const char *name), void *ctx)
{
	int r = 0, fd = openat(dir_fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	DIR *dir = fd < 0 ? NULL : fdopendir(fd);

	if (!dir) {
		r = -errno;
		(void)fd_close(fd);
		return r;
	}
	for (bool more = true; !r && more;) {
		errno = 0;
		const struct dirent *e = readdir(dir);

		more = e != NULL;
		r = !e ? -errno : e->d_name[0] == '.' ? 0 : visit(ctx, e->d_name);
	}
	(void)closedir(dir);
	return r;
}

/* One that exists may be left from an attempt whose sync has failed. A disk that has become read-only can still be read. */
static int make_directory(int parent_fd, const char *name)
{
	if ((mkdirat(parent_fd, name, 0700) != 0 && errno != EEXIST) ||
	    (fsync(parent_fd) != 0 && errno != EROFS))
		return -errno;
	int fd = openat(parent_fd, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

int staging_each_file(const struct staging *s, int (*visit)(void *ctx, const char *name), void *ctx)
{
	int r = staging_each_name(s->dir_fd, visit, ctx);

	for (size_t i = 0; !r && i < s->other_count; i++)
		r = s->other_fds[i] < 0 ? 0 : staging_each_name(s->other_fds[i], visit, ctx);
	return r;
}

/* Opens a file in whichever place has it. All are tried twice, because the file may just have been moved. A disk that fails
 * does not hide the others. */
static int open_anywhere(const struct staging *s, const char *name, int flags, size_t *ret_place)
{
	size_t count = s->other_count + 1;
	int error = ENOENT;

	for (size_t i = 0; i < 2 * count - 1; i++) {
		int dir_fd = staging_place_fd(s, *ret_place = i % count);
		int fd = dir_fd < 0 ? -1 : openat(dir_fd, name, flags);
		if (fd >= 0)
			return fd;
		error = dir_fd < 0 || errno == ENOENT ? error : errno;
	}
	errno = error;
	return -1;
}

static int copy_content(int from, int to)
{
	uint8_t block[BLOB_BLOCK_BYTES];
	ssize_t n;
	int r = 0;

	while (!r && (n = read(from, block, sizeof block)) != 0)
		r = n < 0 ? -errno : fd_write_full(to, block, (size_t)n);
	return r ? r : fdatasync(to) != 0 ? -errno : 0;
}

/* Makes a durable copy of a file of @from_fd in @to_fd, where it replaces one of the same name. */
static int copy_file(int from_fd, int to_fd, const char *name)
{
	char temporary[32];

	(void)snprintf(temporary, sizeof temporary, COPY_PREFIX "%u", copies_begun++);
	CLEANUP(fd_close) int from = openat(from_fd, name, O_RDONLY | O_CLOEXEC);
	CLEANUP(fd_close)
	int to = from < 0 ? -1 : openat(to_fd, temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
	int r = to < 0 ? -errno : copy_content(from, to);
	if (!r && (renameat(to_fd, temporary, to_fd, name) != 0 || fsync(to_fd) != 0))
		r = -errno;
	if (r)
		(void)staging_delete_record(to_fd, temporary);
	return r;
}

/* One directory of a dataset, while its files are visited. */
struct visit {
	struct staging *staging;
	size_t place;
	int dir_fd;
	const atomic_bool *stop;
	int error; /* of the last file that stayed behind */
};

/* Of two journals of one file, the newer one is in use. */
static int take_journal(const struct visit *v, const char *name)
{
	struct stat there, here;

	if (fstatat(v->dir_fd, name, &there, 0) != 0)
		return -errno;
	bool is_here = fstatat(v->staging->dir_fd, name, &here, 0) == 0;

	if (!is_here && errno != ENOENT)
		return -errno;
	if (is_here && !text_after(name, STAGING_LOG_PREFIX) && here.st_mtime > there.st_mtime)
		return staging_delete_record(v->dir_fd, name);
	int r = copy_file(v->dir_fd, v->staging->dir_fd, name);
	return r ? r : staging_delete(v->dir_fd, name, proof_of_copy(v->staging->dir_fd));
}

static int count_file(void *ctx, const char *name)
{
	const struct visit *v = ctx;
	struct blob_id id;

	if (blob_parse_name(name, &id))
		staging_charge(v->staging, v->place, disk_bytes_of(v->dir_fd, name));
	else if (strncmp(name, COPY_PREFIX, strlen(COPY_PREFIX)) == 0)
		(void)staging_delete_record(v->dir_fd, name);
	else if (v->dir_fd != v->staging->dir_fd)
		return take_journal(v, name);
	return 0;
}

bool staging_is_same_place(int a, int b)
{
	struct stat first, second;

	return fstat(a, &first) != 0 || fstat(b, &second) != 0 ||
	       (first.st_dev == second.st_dev && first.st_ino == second.st_ino);
}

static int open_directory(int parent_fd, const char *name, bool make)
{
	const int flags = O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC;
	CLEANUP(fd_close)
	int top = make ? make_directory(parent_fd, DIRECTORY) : openat(parent_fd, DIRECTORY, flags);

	if (make)
		return top < 0 ? top : make_directory(top, name);
	int fd = top < 0 ? top : openat(top, name, flags);

	return fd < 0 ? -errno : fd;
}

/* A place that cannot be opened must not keep the dataset from using the others. */
static int open_other(struct staging *s, const char *name)
{
	const struct staging_layout *layout = &s->space->layout;
	size_t index = s->other_count++;
	int fd = open_directory(layout->other_fds[index], name, index < layout->disk_count);

	if (fd < 0 && fd != -ENOENT) { /* one that could not be made has no blobs */
		CLEANUP(fd_close) int existing = open_directory(layout->other_fds[index], name, false);

		s->has_unopened_place |= existing != -ENOENT;
	}
	s->other_fds[index] = fd < 0 ? -1 : staging_is_same_place(fd, s->dir_fd) ? fd_close(fd) : fd;
	if (s->other_fds[index] < 0)
		return 0;
	return staging_each_name(fd, count_file,
				 &(struct visit){.staging = s, .place = index + 1, .dir_fd = fd});
}

int staging_open(struct staging *s, int parent_fd, uint64_t dataset, struct staging_space *space)
{
	char name[20];

	(void)snprintf(name, sizeof name, "%016" PRIx64, dataset);
	*s = (struct staging){.dir_fd = open_directory(parent_fd, name, true),
			      .space = space,
			      .guaranteed_bytes = UINT64_MAX};
	int r = s->dir_fd < 0 ? s->dir_fd
			      : staging_each_name(s->dir_fd, count_file,
						  &(struct visit){.staging = s, .dir_fd = s->dir_fd});
	for (size_t i = 0; !r && i < space->layout.other_count; i++)
		r = open_other(s, name);
	if (r)
		staging_close(s);
	return r;
}

void staging_close(struct staging *s)
{
	spares_drop(s);
	for (size_t place = 0; place <= s->other_count; place++)
		staging_charge(s, place, -s->place_bytes[place]);
	s->dir_fd = fd_close(s->dir_fd);
	while (s->other_count)
		(void)fd_close(s->other_fds[--s->other_count]);
}

int staging_adopt(struct staging *s, size_t place, int from_fd, const char *name)
{
	int dir_fd = staging_place_fd(s, place);

	if (linkat(from_fd, name, dir_fd, name, 0) != 0)
		return errno == EEXIST || errno == ENOENT ? 0 : -errno;
	staging_charge(s, place, disk_bytes_of(dir_fd, name));
	return staging_delete(from_fd, name, proof_of_copy(dir_fd));
}

/* The dataset that has the directory @name; 0 for any other name. */
static uint64_t dataset_of(const char *name)
{
	char *end;
	uint64_t dataset = strtoull(name, &end, 16);

	return *end ? 0 : dataset;
}

struct pruning {
	int top;
	staging_prune_fn *is_deleted;
	void *ctx;
	int dir_fd; /* of the dataset that is being removed */
	struct proof why;
};

static int prune_file(void *pruning, const char *name)
{
	const struct pruning *p = pruning;

	(void)staging_delete(p->dir_fd, name, p->why); /* the next round tries again */
	return 0;
}

static int prune_directory(void *pruning, const char *name)
{
	struct pruning *p = pruning;
	uint64_t dataset = dataset_of(name);
	int64_t restored_ns = 0;

	if (!dataset || !p->is_deleted(p->ctx, dataset, &restored_ns))
		return 0;
	p->why = proof_of_deleted_dataset(dataset, restored_ns);
	CLEANUP(fd_close)
	int fd = p->dir_fd = openat(p->top, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

	if (fd >= 0 && staging_each_name(fd, prune_file, p) == 0)
		(void)unlinkat(p->top, name, AT_REMOVEDIR);
	return 0;
}

void staging_prune(int parent_fd, staging_prune_fn *is_deleted, void *ctx)
{
	CLEANUP(fd_close)
	int top = openat(parent_fd, DIRECTORY, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

	if (top >= 0)
		(void)staging_each_name(top, prune_directory,
					&(struct pruning){.top = top, .is_deleted = is_deleted, .ctx = ctx});
}

struct dataset_walk {
	int (*visit)(void *ctx, uint64_t dataset);
	void *ctx;
};

static int visit_dataset(void *walk, const char *name)
{
	const struct dataset_walk *w = walk;
	uint64_t dataset = dataset_of(name);

	return dataset ? w->visit(w->ctx, dataset) : 0;
}

int staging_each_dataset(int parent_fd, int (*visit)(void *ctx, uint64_t dataset), void *ctx)
{
	CLEANUP(fd_close)
	int top = openat(parent_fd, DIRECTORY, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

	return top < 0 ? -errno : staging_each_name(top, visit_dataset, &(struct dataset_walk){visit, ctx});
}

void staging_remove_if_empty(int parent_fd, uint64_t dataset)
{
	char path[sizeof DIRECTORY + 20];

	(void)snprintf(path, sizeof path, DIRECTORY "/%016" PRIx64, dataset);
	(void)unlinkat(parent_fd, path, AT_REMOVEDIR);
}

static int stop_at_first(UNUSED void *ctx, UNUSED const char *name)
{
	return 1;
}

bool staging_is_empty(const struct staging *s)
{
	return !s->bytes && staging_each_file(s, stop_at_first, NULL) != 1;
}

int staging_stop_at_blob(UNUSED void *ctx, const char *name)
{
	struct blob_id id;

	return blob_parse_name(name, &id);
}

struct file_search {
	int top;
	int (*matches)(void *ctx, const char *name);
};

static int search_directory(void *search, const char *name)
{
	const struct file_search *s = search;
	CLEANUP(fd_close) int fd = openat(s->top, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

	return fd < 0 ? errno != ENOTDIR : staging_each_name(fd, s->matches, NULL);
}

static bool has_match(int parent_fd, const char *name, int (*matches)(void *ctx, const char *name))
{
	CLEANUP(fd_close) int top = openat(parent_fd, name, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

	if (top < 0)
		return errno != ENOENT && errno != ENOTDIR;
	return staging_each_name(top, search_directory, &(struct file_search){top, matches}) != 0;
}

bool staging_has_files(int parent_fd)
{
	return has_match(parent_fd, DIRECTORY, stop_at_first) ||
	       has_match(parent_fd, STAGING_ORPHANS, staging_stop_at_blob);
}

/* ---- writing ---- */

static int create_in(struct blob_writer *w, size_t place)
{
	w->place = place;
	w->fd = spares_use(w->staging, place, w->name);
	if (w->fd < 0)
		w->fd = openat(staging_place_fd(w->staging, place), w->name,
			       O_RDWR | O_CLOEXEC | O_CREAT | O_EXCL, 0600);
	return w->fd < 0 ? staging_note_result(w->staging, place, -errno) : 0;
}

static void init_writer(struct blob_writer *w, struct staging *s, struct blob_id id)
{
	const struct blob_name name = blob_name_of(id);

	*w = (struct blob_writer){.staging = s, .fd = -1, .header = {.magic = MAGIC, .id = id}};
	memcpy(w->name, name.text, sizeof name.text);
}

/* A file of that name is left over from a worker that died before it journaled the first write. */
static int create(struct blob_writer *w, struct staging *s, struct blob_id id, bool copy)
{
	init_writer(w, s, id);
	size_t place = copy ? place_for_copy(s, w->name) : staging_choose_place(s);
	if (copy)
		(void)snprintf(w->name, sizeof w->name, COPY_PREFIX "%u", copies_begun++);
	int r = s->other_count ? -EEXIST : create_in(w, place);
	if (r != -EEXIST)
		return r;
	(void)delete_file(s, w->name, proof_of_draft());
	r = create_in(w, place);
	return r && !copy && staging_choose_place(s) != place ? create_in(w, staging_choose_place(s)) : r;
}

int blob_create(struct blob_writer *w, struct staging *s, struct blob_id id, bool copy)
{
	return staging_room(s) ? create(w, s, id, copy) : -ENOSPC;
}

int blob_create_in_transit(struct blob_writer *w, struct staging *s, struct blob_id id)
{
	size_t place = staging_choose_place(s);
	int r = !staging_room_on_disk(s, place) && staging_room_in_transit(s, place) ? create(w, s, id, false)
										     : -ENOSPC;

	w->in_transit = true;
	return r;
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

/* 0, -ERR_CORRUPT if the blob is damaged or not sealed yet, or the error of the disk. */
static int read_header(int fd, struct blob_id id, struct blob_header *h)
{
	int r = fd_pread_full(fd, h, sizeof *h, 0);

	if (r)
		return r == -ENODATA ? -ERR_CORRUPT : r;
	bool is_valid = h->magic == MAGIC && h->checksum == checksum_of(h) &&
			blob_id_compare(&h->id, &id) == 0 && h->size <= BLOB_BYTES_MAX;

	return is_valid ? 0 : -ERR_CORRUPT;
}

/* The start of a blob's file. */
struct labeled_header {
	struct blob_header header;
	uint32_t checksum, len;
	uint8_t label[BLOB_LABEL_MAX];
};
static_assert(sizeof(struct labeled_header) == BLOB_DATA_OFFSET, "the data follows it");

/* It continues the header's checksum, so that a label is valid only for its own blob. */
static uint32_t label_checksum(const struct labeled_header *h)
{
	return crc32c(h->header.checksum, (const uint8_t *)h + offsetof(struct labeled_header, len),
		      sizeof h->len + h->len);
}

/* Returns how many bytes of @ret are in use. It sets no others. */
static size_t encode_header(const struct blob_header *header, const struct blob_label *label,
			    struct labeled_header *ret)
{
	ret->header = *header;
	if (!label || !label->len)
		return sizeof *header;
	ret->len = label->len;
	memcpy(ret->label, label->bytes, ret->len);
	ret->checksum = label_checksum(ret);
	return offsetof(struct labeled_header, label) + ret->len;
}

int blob_resume(struct blob_writer *w, struct staging *s, struct blob_id id)
{
	uint8_t block[BLOB_BLOCK_BYTES];
	struct blob_header sealed;

	init_writer(w, s, id);
	w->fd = open_anywhere(s, w->name, O_RDWR | O_CLOEXEC, &w->place);
	if (w->fd < 0)
		return -errno;
	int r = read_header(w->fd, id, &sealed);

	if (!r)
		w->header = sealed;
	else if (r != -ERR_CORRUPT)
		w->fd = fd_close(w->fd);
	if (r != -ERR_CORRUPT)
		return r;
	ssize_t n;
	while ((n = pread(w->fd, block, MIN(BLOB_BLOCK_BYTES, BLOB_BYTES_MAX - w->header.size),
			  (off_t)(DATA_AT + w->header.size))) > 0)
		add_checksums(&w->header, block, (uint32_t)n);
	if (n == 0)
		return 0;
	w->fd = fd_close(w->fd);
	return -errno;
}

/* Leaves the size and the checksums to the caller. */
static int write_at_end(struct blob_writer *w, const uint8_t *bytes, uint32_t len)
{
	uint64_t at = DATA_AT + w->header.size, before = w->header.size ? at : 0;
	uint64_t more = disk_bytes(at + len) - disk_bytes(before);

	CHECK(len && len <= BLOB_BYTES_MAX - w->header.size);
	if (more > staging_room_by_limits(w->staging) ||
	    (w->in_transit && more > staging_room_in_transit(w->staging, w->place)))
		return -ENOSPC;
	int r = fd_pwrite_full(w->fd, bytes, len, at);
	if (r) {
		(void)!ftruncate(w->fd, (off_t)before);
		return r == -EDQUOT ? -ENOSPC : staging_note_result(w->staging, w->place, r);
	}
	staging_charge(w->staging, w->place, more);
	return 0;
}

int blob_append(struct blob_writer *w, const uint8_t *bytes, uint32_t len)
{
	int r = write_at_end(w, bytes, len);

	if (!r)
		add_checksums(&w->header, bytes, len);
	return r;
}

int blob_append_summed(struct blob_writer *w, const uint8_t *bytes, uint32_t len, const uint32_t *checksums)
{
	CHECK(w->header.size % BLOB_BLOCK_BYTES == 0);
	bool is_direct = len % BLOB_BLOCK_BYTES == 0 && (uintptr_t)bytes % DATA_AT == 0 &&
			 fcntl(w->fd, F_SETFL, O_DIRECT) == 0;
	int r = write_at_end(w, bytes, len);

	if (is_direct && fcntl(w->fd, F_SETFL, 0) == 0 && r == -EINVAL) /* the disk has larger sectors */
		r = write_at_end(w, bytes, len);
	if (r)
		return r;
	memcpy(&w->header.blocks[w->header.size / BLOB_BLOCK_BYTES], checksums,
	       (len + BLOB_BLOCK_BYTES - 1) / BLOB_BLOCK_BYTES * sizeof *checksums);
	w->header.size += len;
	return 0;
}

/* A later sync reports errors. */
static void start_writeback(int fd)
{
	(void)sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WRITE);
}

int blob_seal(struct blob_writer *w)
{
	return blob_seal_labeled(w, NULL);
}

int blob_seal_labeled(struct blob_writer *w, const struct blob_label *label)
{
	struct labeled_header first;
	const struct blob_name name = blob_name_of(w->header.id);
	struct staging *s = w->staging;
	int dir_fd = staging_place_fd(s, w->place);

	w->header.checksum = checksum_of(&w->header);
	size_t header_bytes = encode_header(&w->header, label, &first);
	int r = fd_pwrite_full(w->fd, &first, header_bytes, 0);
	if (r)
		return r;
	if (strcmp(w->name, name.text) != 0) {
		if (fdatasync(w->fd) != 0) /* it may replace a copy that is counted on */
			return -errno;
		uint64_t replaced = disk_bytes_of(dir_fd, name.text);
		if (renameat(dir_fd, w->name, dir_fd, name.text) != 0)
			return -errno;
		staging_charge(s, w->place, -replaced);
		if (fsync(dir_fd) != 0)
			return -errno;
	}
	if (s->is_evictable) /* written back all at once, they would stall every sync on this disk */
		start_writeback(w->fd);
	w->fd = fd_close(w->fd);
	return 0;
}

static int open_blob(const struct staging *s, struct blob_id id)
{
	const struct blob_name name = blob_name_of(id);

	return open_anywhere(s, name.text, O_RDONLY | O_CLOEXEC | O_NOATIME, &(size_t){0});
}

int blob_sync(struct staging *s, struct blob_id id)
{
	const struct blob_name name = blob_name_of(id);
	size_t place;
	CLEANUP(fd_close) int fd = open_anywhere(s, name.text, O_RDONLY | O_CLOEXEC | O_NOATIME, &place);

	if (fd < 0)
		return -errno;
	return fdatasync(fd) != 0 || fsync(staging_place_fd(s, place)) != 0
		       ? staging_note_result(s, place, -errno)
		       : 0;
}

void blob_start_sync(const struct staging *s, struct blob_id id)
{
	CLEANUP(fd_close) int fd = open_blob(s, id);

	start_writeback(fd);
}

void blob_drop_pages(const struct staging *s, struct blob_id id)
{
	CLEANUP(fd_close) int fd = open_blob(s, id);

	(void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
}

static int write_whole(struct blob_writer *w, const uint8_t *bytes, const struct blob_label *label)
{
	struct labeled_header first = {0};

	(void)encode_header(&w->header, label, &first);
	ssize_t n = writev(
		w->fd, (struct iovec[]){{&first, sizeof first}, {(void *)(uintptr_t)bytes, w->header.size}},
		2);
	int r = n < 0 ? -errno : (uint64_t)n < DATA_AT + w->header.size ? -ENOSPC : 0;
	staging_charge(w->staging, w->place, n < 0 ? 0 : disk_bytes((uint64_t)n));
	w->fd = fd_close(w->fd);
	return staging_note_result(w->staging, w->place, r);
}

/* An existing file is overwritten in place: whatever is intact in it gets the same bytes, so it stays as durable as it was. */
int blob_put(struct staging *s, struct blob_id id, const uint8_t *bytes, uint32_t len,
	     const struct blob_label *label, bool replaces)
{
	struct blob_writer w;

	init_writer(&w, s, id);
	add_checksums(&w.header, bytes, len);
	w.header.checksum = checksum_of(&w.header);
	int r = s->other_count && blob_exists(s, id) ? -EEXIST : create_in(&w, staging_choose_place(s));
	if (r != -EEXIST)
		return r ? r : write_whole(&w, bytes, label);
	if (!replaces && blob_is_present(s, id, len, true))
		return 0;
	w.fd = open_anywhere(s, w.name, O_WRONLY | O_CLOEXEC, &w.place);
	if (w.fd < 0)
		return -errno;
	staging_charge(s, w.place, -disk_bytes_of(staging_place_fd(s, w.place), w.name));
	return write_whole(&w, bytes, label);
}

void blob_abandon(struct blob_writer *w)
{
	w->fd = fd_close(w->fd);
	(void)delete_file(w->staging, w->name, proof_of_draft());
}

int blob_delete(struct staging *s, struct blob_id id, struct proof why)
{
	const struct blob_name name = blob_name_of(id);
	int r = delete_file(s, name.text, why);

	s->space->progress++;
	return r;
}

bool blob_exists(const struct staging *s, struct blob_id id)
{
	CLEANUP(fd_close) int fd = open_blob(s, id);

	return fd >= 0 || errno != ENOENT;
}

/* ---- reading ---- */

static int read_verified(int fd, const struct blob_header *h, uint64_t offset, uint8_t *buffer, size_t len,
			 uint32_t *checksums)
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
		if (checksums)
			*checksums++ =
				block == spare ? crc32c(0, buffer, n) : h->blocks[offset / BLOB_BLOCK_BYTES];
	}
	return 0;
}

static int read_range(const struct staging *s, struct blob_id id, uint64_t offset, uint8_t *buffer,
		      size_t len, bool growing, uint32_t *checksums)
{
	CLEANUP(fd_close) int fd = open_blob(s, id);
	struct blob_header h;

	if (fd < 0)
		return -errno;
	int r = read_header(fd, id, &h);

	if (r)
		return growing && r == -ERR_CORRUPT ? fd_pread_full(fd, buffer, len, DATA_AT + offset) : r;
	return offset > h.size || len > h.size - offset
		       ? -ERR_CORRUPT
		       : read_verified(fd, &h, offset, buffer, len, checksums);
}

int blob_read(const struct staging *s, struct blob_id id, uint64_t offset, uint8_t *buffer, size_t len,
	      bool growing)
{
	return read_range(s, id, offset, buffer, len, growing, NULL);
}

int blob_read_back(const struct blob_writer *w, uint8_t *buffer)
{
	if (w->fd < 0)
		return blob_read(w->staging, w->header.id, 0, buffer, w->header.size, false);
	int r = fd_pread_full(w->fd, buffer, w->header.size, DATA_AT);

	return r || crc32c(0, buffer, w->header.size) == w->header.blocks[0] ? r : -ERR_CORRUPT;
}

int blob_read_summed(const struct staging *s, struct blob_id id, uint64_t offset, uint8_t *buffer, size_t len,
		     uint32_t *ret_checksums)
{
	return read_range(s, id, offset, buffer, len, false, ret_checksums);
}

bool blob_read_label(const struct staging *s, struct blob_id id, struct blob_label *ret)
{
	CLEANUP(fd_close) int fd = open_blob(s, id);
	struct labeled_header h;

	if (fd < 0 || fd_pread_full(fd, &h, sizeof h, 0) != 0 || !h.len || h.len > BLOB_LABEL_MAX ||
	    h.checksum != label_checksum(&h))
		return false;
	memcpy(ret->bytes, h.label, h.len);
	ret->len = h.len;
	return true;
}

bool blob_is_present(const struct staging *s, struct blob_id id, uint32_t size, bool verify)
{
	CLEANUP(fd_close) int fd = open_blob(s, id);
	struct blob_header h;
	uint8_t first;
	bool intact = fd >= 0 && read_header(fd, id, &h) == 0 && h.size == size;

	for (uint32_t at = 0; verify && intact && at < size; at += BLOB_BLOCK_BYTES)
		intact = read_verified(fd, &h, at, &first, 1, NULL) == 0;
	return intact;
}

bool blob_has_survived(const struct staging *s, struct blob_id id, uint32_t boot)
{
	CLEANUP(fd_close) int fd = open_blob(s, id);
	struct blob_header h;

	return fd >= 0 && read_header(fd, id, &h) == 0 &&
	       (!h.boot || h.boot == boot || blob_is_present(s, id, h.size, true));
}

/* ---- moving between places ---- */

/* Of two copies, one goes only if the other has been read and found intact. A blob that is not sealed may still have a writer, and
 * stays for now. */
static int move_blob(struct staging *s, size_t from, const char *name, struct blob_id id)
{
	CLEANUP(fd_close) int fd = openat(staging_place_fd(s, from), name, O_RDONLY | O_CLOEXEC);
	struct blob_header h;

	if (fd < 0)
		return errno == ENOENT ? 0 : -errno;
	if (read_header(fd, id, &h) != 0)
		return -EBUSY;
	size_t to = place_for_copy(s, name);
	if (to >= from) /* that place has just become writable */
		return 0;
	const struct staging source = {.dir_fd = staging_place_fd(s, from)},
			     target = {.dir_fd = staging_place_fd(s, to)};
	uint64_t replaced = disk_bytes_of(target.dir_fd, name);

	if (!blob_is_present(&target, id, h.size, true)) {
		if (blob_exists(&target, id) && !blob_is_present(&source, id, h.size, true))
			return -EIO;
		int r = staging_room_on_disk(s, to) < h.size ? -ENOSPC
							     : copy_file(source.dir_fd, target.dir_fd, name);
		if (r)
			return r;
		staging_charge(s, to, disk_bytes(DATA_AT + h.size) - replaced);
	}
	return delete_in(s, from, name, proof_of_copy(target.dir_fd));
}

static int gather_file(void *ctx, const char *name)
{
	struct visit *v = ctx;
	struct blob_id id;
	int r = blob_parse_name(name, &id) ? move_blob(v->staging, v->place, name, id) : 0;

	v->error = r ? r : v->error;
	return *v->stop ? -ECANCELED : 0;
}

int staging_gather(struct staging *s, const atomic_bool *stop)
{
	struct visit v = {.staging = s, .stop = stop};

	for (v.place = staging_writable_places(s); s->space->layout.gathers && v.place <= s->other_count;
	     v.place++) {
		v.dir_fd = staging_place_fd(s, v.place);
		int r = v.dir_fd < 0 ? 0 : staging_each_name(v.dir_fd, gather_file, &v);
		v.error = r ? r : v.error;
	}
	return v.error;
}
