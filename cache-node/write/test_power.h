/*
 * test_power - power cuts for the simulated world. Each block of a staged file keeps either its last synced content or its newest.
 */
#ifndef CACHE_NODE_WRITE_TEST_POWER_H
#define CACHE_NODE_WRITE_TEST_POWER_H

#include "cache-node/write/test_schedules.h"
#include "common/base/fd.h"

#define SYNCED_MAX       4096u
#define DISK_BLOCK_BYTES ((size_t)4096)

static struct {
	struct synced_file {
		char *path, *bytes;
		size_t len;
	} files[SYNCED_MAX];
	uint64_t flushes;
	ino_t synced_inode; /* 0: all */
	const char *wanted; /* by has_orphan() */
} power;

static struct text path_of_fd(int fd)
{
	struct text path = {""};

	CHECK(readlink(text_of("/proc/self/fd/%d", fd).s, path.s, sizeof path.s - 1) > 0);
	return path;
}

static struct synced_file *synced_file_at(const char *path)
{
	struct synced_file *f = power.files;

	while (f->path && strcmp(f->path, path) != 0)
		CHECK(++f < power.files + SYNCED_MAX);
	if (!f->path)
		f->path = mem_strdup(path);
	return f;
}

static int keep_content(const char *path, const struct stat *st, int type, UNUSED struct FTW *position)
{
	if (type != FTW_F)
		return 0;
	struct synced_file *f = synced_file_at(path);
	CLEANUP(fd_close) int fd = open(path, O_RDONLY | O_CLOEXEC);
	f->len = (size_t)st->st_size;
	f->bytes = mem_resize(f->bytes, f->len + 1, 1);
	CHECK(f->bytes && fd_pread_full(fd, f->bytes, f->len, 0) == 0);
	return 0;
}

static int keep_if_synced(const char *path, const struct stat *st, int type, struct FTW *position)
{
	return !power.synced_inode || st->st_ino == power.synced_inode
		       ? keep_content(path, st, type, position)
		       : 0;
}

/* Of one file, or of all in a directory. A node takes no time for it while it starts. */
UNUSED static void power_note_sync(int fd)
{
	power.flushes++;
	if (!world.is_starting)
		fiber_sleep((int64_t)below(NS_PER_MS));
	struct text path = path_of_fd(fd);
	struct stat st;

	CHECK(fstat(fd, &st) == 0);
	power.synced_inode = S_ISDIR(st.st_mode) ? 0 : st.st_ino;
	if (power.synced_inode) /* the descriptor does not show a name that was given later */
		*strrchr(path.s, '/') = '\0';
	CHECK(nftw(path.s, keep_if_synced, 4, FTW_PHYS) == 0);
}

static int tear(const char *path, const struct stat *st, int type, struct FTW *position)
{
	const struct synced_file *f = type == FTW_F ? synced_file_at(path) : NULL;

	if (!f || (!f->bytes && below(2)))
		return f ? unlink(path) : 0;
	CLEANUP(fd_close) int fd = open(path, O_WRONLY | O_CLOEXEC);
	for (size_t at = 0; at < (size_t)st->st_size; at += DISK_BLOCK_BYTES) {
		char block[DISK_BLOCK_BYTES] = "";
		if (f->bytes && at < f->len)
			memcpy(block, f->bytes + at, MIN(sizeof block, f->len - at));
		CHECK(below(3) == 0 ||
		      fd_pwrite_full(fd, block, MIN(sizeof block, (size_t)st->st_size - at), at) == 0);
	}
	return keep_content(path, st, type, position);
}

/* Of the nodes whose bits are set, at the same instant. They start again at once. */
UNUSED static void power_cut(unsigned nodes)
{
	for (unsigned i = 0; i < NODES; i++) {
		if (!(nodes & 1u << i))
			continue;
		fibers_kill(i + 1);
		world.nodes[i].is_down = true;
		world.nodes[i].reboots++;
		CHECK(nftw(path_of_fd(world.nodes[i].dir_fd).s, tear, 4, FTW_PHYS) == 0);
	}
	for (unsigned i = 0; i < NODES; i++)
		if (nodes & 1u << i)
			node_restart(i);
}

static int stop_at_wanted(const char *path, UNUSED const struct stat *st, int type,
			  UNUSED struct FTW *position)
{
	CLEANUP(fd_close) int fd = type == FTW_F ? open(path, O_RDONLY | O_CLOEXEC) : -1;
	struct text content = {""};

	return fd >= 0 && pread(fd, content.s, sizeof content.s - 1, BLOB_DATA_OFFSET) > 0 &&
	       strcmp(content.s, power.wanted) == 0;
}

/* Whether node 0 has an orphan with that content. */
UNUSED static bool has_orphan(const char *text)
{
	power.wanted = text;
	int found = nftw(text_of("%s/" STAGING_ORPHANS, path_of_fd(world.nodes[0].dir_fd).s).s,
			 stop_at_wanted, 4, FTW_PHYS);
	power.wanted = NULL;
	return found == 1;
}

#endif
