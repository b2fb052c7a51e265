/*
 * A disk that is slow or fails, for programs as they are shipped: preloaded, it looks at the file that LARDER_DISK_FAULTS names
 * before each sync. That holds a number: so many microseconds more, or below 0 the error to answer. No file: no fault.
 * LARDER_READ_FAULTS names such a file for the reads of RocksDB's tables.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static long fault(const char *variable)
{
	const char *path = getenv(variable);
	int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
	char text[32] = "";

	if (fd < 0)
		return 0;
	ssize_t len = read(fd, text, sizeof text - 1);
	(void)close(fd);
	return len > 0 ? strtol(text, NULL, 10) : 0;
}

/* Waits, or returns -1 with errno set. */
static int suffer(long us)
{
	if (us < 0) {
		errno = (int)-us;
		return -1;
	}
	if (us)
		(void)nanosleep(&(struct timespec){us / 1000000, us % 1000000 * 1000}, NULL);
	return 0;
}

static int sync_by(long call, int fd)
{
	return suffer(fault("LARDER_DISK_FAULTS")) ? -1 : (int)syscall(call, fd);
}

static int is_table(int fd)
{
	char link[32], path[PATH_MAX];

	(void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	ssize_t len = readlink(link, path, sizeof path);
	return len > 4 && memcmp(path + len - 4, ".sst", 4) == 0;
}

/* An assembler name, because the headers may define pread() inline or rename it. */
ssize_t faulty_pread(int fd, void *buffer, size_t len, off_t offset) __asm__("pread");
ssize_t faulty_pread(int fd, void *buffer, size_t len, off_t offset)
{
	long us = fault("LARDER_READ_FAULTS");

	return us && is_table(fd) && suffer(us) ? -1 : syscall(SYS_pread64, fd, buffer, len, offset);
}

int fsync(int fd)
{
	return sync_by(SYS_fsync, fd);
}

int fdatasync(int fildes)
{
	return sync_by(SYS_fdatasync, fildes);
}
