/* The table of snapshot_file.h over a real folder. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/fd.h"
#include "metadata/node/snapshot_file.h"

static int fd_of(const void *folder)
{
	return *(const int *)folder;
}

static int op_list(void *folder, snapshot_seen *seen, void *arg)
{
	int fd = openat(fd_of(folder), ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	DIR *d = fd < 0 ? NULL : fdopendir(fd);

	if (!d) {
		int r = -errno;
		(void)fd_close(fd);
		return r;
	}
	for (const struct dirent *e; (e = readdir(d));)
		seen(arg, e->d_name);
	(void)closedir(d);
	return 0;
}

static int op_open(void *folder, const char *name, bool anew)
{
	int fd = openat(fd_of(folder), name, O_CLOEXEC | (anew ? O_WRONLY | O_CREAT | O_TRUNC : O_RDONLY),
			0600);

	return fd < 0 ? -errno : fd;
}

static int op_size(void *folder, int file, uint64_t *ret)
{
	struct stat st;

	(void)folder;
	if (fstat(file, &st) < 0)
		return -errno;
	*ret = (uint64_t)st.st_size;
	return 0;
}

static int op_read(void *folder, int file, void *ret, size_t len, uint64_t offset)
{
	(void)folder;
	return fd_pread_full(file, ret, len, offset);
}

static int op_append(void *folder, int file, const void *bytes, size_t len)
{
	(void)folder;
	return fd_write_full(file, bytes, len);
}

static int op_sync(void *folder, int file)
{
	(void)folder;
	return fsync(file) < 0 ? -errno : 0;
}

static void op_close(void *folder, int file)
{
	(void)folder;
	(void)fd_close(file);
}

static int op_rename(void *folder, const char *from, const char *to)
{
	return renameat(fd_of(folder), from, fd_of(folder), to) < 0 ? -errno : 0;
}

static int op_remove(void *folder, const char *name)
{
	return unlinkat(fd_of(folder), name, 0) < 0 ? -errno : 0;
}

static int op_sync_names(void *folder)
{
	return fsync(fd_of(folder)) < 0 ? -errno : 0;
}

const struct snapshot_ops snapshot_dir_ops = {op_list, op_open,  op_size,   op_read,   op_append,
					      op_sync, op_close, op_rename, op_remove, op_sync_names};
