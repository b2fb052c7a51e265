/*
 * test_disk - disks that fail, for the simulated world. The files are real; the model knows which of their names and bytes have
 * been synced, and can fail any call of one node or cut its power there.
 *
 * A ledger has the writes that were acknowledged. Whenever a name or data goes, each must be in the store or would survive a power
 * cut. Its writers put the text of disk_payload() into their files.
 */
#ifndef CACHE_NODE_WRITE_TEST_DISK_H
#define CACHE_NODE_WRITE_TEST_DISK_H

#include <dirent.h>
#include <sys/uio.h>

#include "cache-node/write/test_power.h"

#define IMAGES_MAX       2048u
#define PAYLOAD_PREFIX   "payload-"
#define LASTING_FAULT_NS (20 * NS_PER_S)

enum disk_fault { FAULT_ONCE, FAULT_LASTING, FAULT_POWER_CUT, DISK_FAULTS };

static struct {
	/* The synced content of a file; and a synced name */
	struct file_image {
		ino_t inode;
		char *bytes;
		size_t len;
		uint64_t payloads;
	} files[IMAGES_MAX];
	struct name_image {
		ino_t directory, inode;
		char name[64];
	} names[IMAGES_MAX];
	size_t file_count, name_count;

	uint64_t ledger; /* a bit for each payload */
	dev_t device;
	bool is_in_model; /* whose own calls do not fail */

	unsigned group; /* of the fibers whose calls can fail; 0: none */
	enum disk_fault fault;
	unsigned *calls, fails_at; /* the count is shared with the parent process */
	int64_t fails_until_ns;
	bool wants_power_cut;
} disk;

static struct text disk_payload(unsigned number)
{
	return text_of(PAYLOAD_PREFIX "%u;", number);
}

/* ---- what is durable ---- */

typedef void disk_visit_fn(int dir_fd, ino_t directory, const char *name, const struct stat *st, void *ctx);

static void disk_each_entry(int parent_fd, const char *path, disk_visit_fn *visit, void *ctx)
{
	DIR *dir = fdopendir(openat(parent_fd, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC));
	struct stat own, st;

	CHECK(dir && fstat(dirfd(dir), &own) == 0);
	for (const struct dirent *e; (e = readdir(dir));)
		if (e->d_name[0] != '.' && fstatat(dirfd(dir), e->d_name, &st, 0) == 0)
			visit(dirfd(dir), own.st_ino, e->d_name, &st, ctx);
	CHECK(closedir(dir) == 0);
}

static struct file_image *disk_image_of(ino_t inode)
{
	for (size_t i = 0; i < disk.file_count; i++)
		if (disk.files[i].inode == inode)
			return &disk.files[i];
	CHECK(disk.file_count < IMAGES_MAX);
	disk.files[disk.file_count].inode = inode;
	return &disk.files[disk.file_count++];
}

static bool disk_has_name(ino_t directory, const char *name, ino_t inode)
{
	for (const struct name_image *n = disk.names; n < disk.names + disk.name_count; n++)
		if (n->directory == directory && n->inode == inode && strcmp(n->name, name) == 0)
			return true;
	return false;
}

static void disk_keep_content(int dir_fd, const char *path, const struct stat *st)
{
	CLEANUP(fd_close) int fd = openat(dir_fd, path, O_RDONLY | O_CLOEXEC);
	struct file_image *f = disk_image_of(st->st_ino);

	f->len = (size_t)st->st_size;
	f->bytes = mem_resize(f->bytes, f->len + 1, 1);
	CHECK(f->bytes && fd_pread_full(fd, f->bytes, f->len, 0) == 0);
	f->bytes[f->len] = '\0';
	f->payloads = 0;
	for (char *at = f->bytes; (at = memchr(at, *PAYLOAD_PREFIX, (size_t)(f->bytes + f->len - at))); at++)
		if (text_after(at, PAYLOAD_PREFIX))
			f->payloads |= UINT64_C(1) << strtoul(at + strlen(PAYLOAD_PREFIX), nullptr, 10);
}

static void disk_keep_name(UNUSED int dir_fd, ino_t directory, const char *name, const struct stat *st,
			   UNUSED void *ctx)
{
	if (disk_has_name(directory, name, st->st_ino))
		return;
	CHECK(disk.name_count < IMAGES_MAX);
	struct name_image *n = &disk.names[disk.name_count++];

	*n = (struct name_image){.directory = directory, .inode = st->st_ino};
	(void)snprintf(n->name, sizeof n->name, "%.63s", name);
}

static void disk_keep_all(int dir_fd, ino_t directory, const char *name, const struct stat *st, void *ctx)
{
	disk_keep_name(dir_fd, directory, name, st, ctx);
	if (S_ISDIR(st->st_mode))
		disk_each_entry(dir_fd, name, disk_keep_all, ctx);
	else
		disk_keep_content(dir_fd, name, st);
}

static void disk_find_payloads(int dir_fd, ino_t directory, const char *name, const struct stat *st,
			       void *found)
{
	if (!disk_has_name(directory, name, st->st_ino))
		return;
	if (S_ISDIR(st->st_mode))
		disk_each_entry(dir_fd, name, disk_find_payloads, found);
	else
		*(uint64_t *)found |= disk_image_of(st->st_ino)->payloads;
}

static void disk_check_ledger(const char *after, const char *name)
{
	uint64_t found = 0;

	if (disk.is_in_model || !disk.ledger)
		return;
	disk.is_in_model = true;
	for (const struct object *o = world.objects; o < world.objects + OBJECTS_MAX; o++)
		if (*o->key && text_after(o->text, PAYLOAD_PREFIX))
			found |= UINT64_C(1) << strtoul(o->text + strlen(PAYLOAD_PREFIX), nullptr, 10);
	for (unsigned i = 0; i < NODES && disk.ledger & ~found; i++)
		disk_each_entry(world.nodes[i].root_fd, ".", disk_find_payloads, &found);
	require(!(disk.ledger & ~found), "after %s %s, the acknowledged writes %#" PRIx64 " are not durable",
		after, name, disk.ledger & ~found);
	disk.is_in_model = false;
}

static void disk_acknowledge(unsigned payload)
{
	disk.ledger |= UINT64_C(1) << payload;
	disk_check_ledger("the close of", disk_payload(payload).s);
}

/* ---- power cuts ---- */

static void disk_revert(int dir_fd, ino_t directory, const char *name, const struct stat *st, void *is_lost)
{
	bool goes = *(bool *)is_lost || !disk_has_name(directory, name, st->st_ino);

	if (S_ISDIR(st->st_mode))
		disk_each_entry(dir_fd, name, disk_revert, &goes);
	if (goes) {
		CHECK(unlinkat(dir_fd, name, S_ISDIR(st->st_mode) ? AT_REMOVEDIR : 0) == 0);
	} else if (!S_ISDIR(st->st_mode)) {
		const struct file_image *f = disk_image_of(st->st_ino);
		CLEANUP(fd_close) int fd = openat(dir_fd, name, O_WRONLY | O_TRUNC | O_CLOEXEC);

		CHECK(fd_pwrite_full(fd, f->bytes, f->len, 0) == 0);
	}
}

/* The worst case: all that was not synced is lost, and all that was deleted stays so. The node stays down. */
static void disk_cut_power(unsigned node)
{
	fibers_kill(node + 1);
	world.nodes[node].is_down = true;
	world.nodes[node].reboots++;
	disk.is_in_model = true;
	disk_each_entry(world.nodes[node].root_fd, ".", disk_revert, &(bool){false});
	disk.is_in_model = false;
}

/* ---- calls that fail ---- */

static bool disk_fails(int fd, const char *call, const char *name, int error)
{
	struct stat st;

	if (!disk.group || disk.is_in_model || fibers.current->group != disk.group || fd <= STDERR_FILENO ||
	    fstat(fd, &st) != 0 || st.st_dev != disk.device)
		return false;
	bool strikes = ++*disk.calls == disk.fails_at;

	if (!strikes && fibers.now_ns >= disk.fails_until_ns)
		return false;
	if (world.verbose)
		printf("call %u fails: %s %s in %s\n", *disk.calls, call, name, path_of_fd(fd).s);
	if (strikes && disk.fault == FAULT_LASTING)
		disk.fails_until_ns = fibers.now_ns + LASTING_FAULT_NS;
	if (disk.fault == FAULT_POWER_CUT) {
		disk.wants_power_cut = true;
		fibers_kill(disk.group);
		fibers_wake(&disk);
		fiber_wait(nullptr, INT64_MAX);
	}
	errno = error;
	return true;
}

static int disk_sync(int fd, bool is_of_file_system)
{
	struct stat st;

	if (!world.is_starting)
		fiber_sleep((int64_t)below(NS_PER_MS));
	if (disk_fails(fd, is_of_file_system ? "syncfs" : "fsync", "", EIO))
		return -1;
	disk.is_in_model = true;
	CHECK(fstat(fd, &st) == 0);
	if (is_of_file_system)
		disk_each_entry(world.nodes[fibers.current->group - 1].root_fd, ".", disk_keep_all, nullptr);
	else if (S_ISDIR(st.st_mode))
		disk_each_entry(fd, ".", disk_keep_name, nullptr);
	else
		disk_keep_content(AT_FDCWD, text_of("/proc/self/fd/%d", fd).s, &st);
	disk.is_in_model = false;
	return 0;
}

/* All that the disks have so far counts as synced. */
static void disk_start(void)
{
	struct stat st;

	CHECK(fstat(world.nodes[0].root_fd, &st) == 0);
	disk.device = st.st_dev;
	for (unsigned i = 0; i < NODES; i++)
		disk_each_entry(world.nodes[i].root_fd, ".", disk_keep_all, nullptr);
	world.sync = disk_sync;
}

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,bugprone-macro-parentheses): the linker's names */
/* As WRAP(), but only for the test that includes this file (mk/parts.mk). */
#define WRAP_DISK(name) WRAP(name)
WRAP_DISK(openat);
WRAP_DISK(mkdirat);
WRAP_DISK(linkat);
WRAP_DISK(renameat);
WRAP_DISK(unlinkat);
WRAP_DISK(fstatat);
WRAP_DISK(faccessat);
WRAP_DISK(readdir);
WRAP_DISK(read);
WRAP_DISK(pread);
WRAP_DISK(write);
WRAP_DISK(pwrite);
WRAP_DISK(writev);
WRAP_DISK(pwritev);
WRAP_DISK(ftruncate);

int __wrap_openat(int dir_fd, const char *name, int flags, ...)
{
	bool creates = flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE;
	va_list args;

	va_start(args, flags);
	mode_t mode = creates ? va_arg(args, mode_t) : 0;
	va_end(args);
	return disk_fails(dir_fd, "openat", name, creates ? ENOSPC : EIO)
		       ? -1
		       : __real_openat(dir_fd, name, flags, mode);
}

int __wrap_mkdirat(int dir_fd, const char *name, mode_t mode)
{
	return disk_fails(dir_fd, "mkdirat", name, ENOSPC) ? -1 : __real_mkdirat(dir_fd, name, mode);
}

int __wrap_linkat(int from_fd, const char *from, int to_fd, const char *to, int flags)
{
	return disk_fails(to_fd, "linkat", to, ENOSPC) ? -1 : __real_linkat(from_fd, from, to_fd, to, flags);
}

int __wrap_renameat(int from_fd, const char *from, int to_fd, const char *to)
{
	if (disk_fails(to_fd, "renameat", to, ENOSPC) || __real_renameat(from_fd, from, to_fd, to) != 0)
		return -1;
	disk_check_ledger("the rename to", to);
	return 0;
}

int __wrap_unlinkat(int dir_fd, const char *name, int flags)
{
	struct stat st;
	bool is_last = __real_fstatat(dir_fd, name, &st, 0) == 0 && st.st_nlink == 1;

	if (disk_fails(dir_fd, "unlinkat", name, EIO) || __real_unlinkat(dir_fd, name, flags) != 0)
		return -1;
	if (is_last && world.sync) /* another file may get its number */
		disk_image_of(st.st_ino)->len = disk_image_of(st.st_ino)->payloads = 0;
	disk_check_ledger("the deletion of", name);
	return 0;
}

int __wrap_fstatat(int dir_fd, const char *name, struct stat *ret, int flags)
{
	return disk_fails(dir_fd, "fstatat", name, EIO) ? -1 : __real_fstatat(dir_fd, name, ret, flags);
}

int __wrap_faccessat(int dir_fd, const char *name, int mode, int flags)
{
	return disk_fails(dir_fd, "faccessat", name, EIO) ? -1 : __real_faccessat(dir_fd, name, mode, flags);
}

struct dirent *__wrap_readdir(DIR *dir)
{
	return disk_fails(dirfd(dir), "readdir", "", EIO) ? nullptr : __real_readdir(dir);
}

ssize_t __wrap_read(int fd, void *buffer, size_t len)
{
	return disk_fails(fd, "read", "", EIO) ? -1 : __real_read(fd, buffer, len);
}

ssize_t __wrap_pread(int fd, void *buffer, size_t len, off_t at)
{
	return disk_fails(fd, "pread", "", EIO) ? -1 : __real_pread(fd, buffer, len, at);
}

ssize_t __wrap_write(int fd, const void *bytes, size_t len)
{
	return disk_fails(fd, "write", "", ENOSPC) ? -1 : __real_write(fd, bytes, len);
}

/* Of the writes that fill a log segment with zeros, the first stands for all. */
ssize_t __wrap_pwrite(int fd, const void *bytes, size_t len, off_t at)
{
	bool fills = at && len == DISK_BLOCK_BYTES && !*(const char *)bytes;

	return !fills && disk_fails(fd, "pwrite", "", ENOSPC) ? -1 : __real_pwrite(fd, bytes, len, at);
}

ssize_t __wrap_writev(int fd, const struct iovec *parts, int count)
{
	return disk_fails(fd, "writev", "", ENOSPC) ? -1 : __real_writev(fd, parts, count);
}

ssize_t __wrap_pwritev(int fd, const struct iovec *parts, int count, off_t at)
{
	return disk_fails(fd, "pwritev", "", EIO) ? -1 : __real_pwritev(fd, parts, count, at);
}

int __wrap_ftruncate(int fd, off_t len)
{
	struct stat st;

	if (disk_fails(fd, "ftruncate", "", EIO) || __real_ftruncate(fd, len) != 0)
		return -1;
	if (!world.sync || fstat(fd, &st) != 0 || disk_image_of(st.st_ino)->len <= (size_t)len)
		return 0;
	disk.is_in_model = true;
	disk_keep_content(AT_FDCWD, text_of("/proc/self/fd/%d", fd).s, &st);
	disk.is_in_model = false;
	disk_check_ledger("the truncation of", path_of_fd(fd).s);
	return 0;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,bugprone-macro-parentheses) */

#endif
