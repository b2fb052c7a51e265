#include "cache-node/fuse/writable/spool.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/fd.h"

#define DIRECTORY  "waiting-writes"
#define PATH_BYTES 64u

static const char *path_of(struct spool_key key, char ret[PATH_BYTES])
{
	(void)snprintf(ret, PATH_BYTES, DIRECTORY "/%016" PRIx64 "-%" PRIu32, key.mount_id, key.slot);
	return ret;
}

int spool_write(struct spool_key key, const void *request, size_t len)
{
	char path[PATH_BYTES];

	if (mkdirat(key.state_fd, DIRECTORY, 0700) < 0 && errno != EEXIST)
		return -errno;
	CLEANUP(fd_close)
	int fd = openat(key.state_fd, path_of(key, path), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
	int r = fd < 0 ? -errno : fd_write_full(fd, request, len);
	if (r)
		spool_remove(key);
	return r;
}

uint8_t *spool_map(struct spool_key key, size_t *ret_len)
{
	char path[PATH_BYTES];
	CLEANUP(fd_close) int fd = openat(key.state_fd, path_of(key, path), O_RDONLY | O_CLOEXEC);
	struct stat st;

	if (fd < 0 || fstat(fd, &st) < 0)
		return NULL;
	*ret_len = (size_t)st.st_size;
	uint8_t *map = mmap(NULL, *ret_len, PROT_READ | PROT_WRITE, MAP_PRIVATE, fd, 0);
	if (map == MAP_FAILED)
		return NULL;
	/* Otherwise a bad sector would end one worker after another with SIGBUS. */
	if (madvise(map, *ret_len, MADV_POPULATE_READ) < 0 && errno == EFAULT) {
		(void)munmap(map, *ret_len);
		return NULL;
	}
	(void)madvise(map, *ret_len, MADV_DONTNEED);
	return map;
}

void spool_remove(struct spool_key key)
{
	char path[PATH_BYTES];

	(void)unlinkat(key.state_fd, path_of(key, path), 0);
}

void spool_clear(int state_fd)
{
	int fd = openat(state_fd, DIRECTORY, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	DIR *dir = fd < 0 ? NULL : fdopendir(fd);

	if (!dir) {
		(void)fd_close(fd);
		return;
	}
	for (const struct dirent *e; (e = readdir(dir));)
		(void)unlinkat(fd, e->d_name, 0);
	(void)closedir(dir);
}
