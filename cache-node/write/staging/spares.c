/*
 * Empty files without a name, made in the background during a burst. Allocating an inode is the most expensive step of a small
 * write, and giving one a name is cheap.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "cache-node/write/staging/disks.h"
#include "common/base/fd.h"

static int take(struct staging *s, size_t place)
{
	for (size_t i = place; i < STAGING_SPARES; i += staging_writable_places(s)) {
		int fd = s->spares[i] ? atomic_exchange(&s->spares[i], 0) : 0;
		if (fd)
			return fd - 1;
	}
	return -1;
}

int spares_link(int fd, int dir_fd, const char *name)
{
	char path[32];

	if (fd < 0)
		return -1;
	if (linkat(fd, "", dir_fd, name, AT_EMPTY_PATH) == 0) /* it needs a capability before Linux 6.10 */
		return fd;
	(void)snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
	return linkat(AT_FDCWD, path, dir_fd, name, AT_SYMLINK_FOLLOW) == 0 ? fd : fd_close(fd);
}

int spares_use(struct staging *s, size_t place, const char *name)
{
	return spares_link(take(s, place), staging_place_fd(s, place), name);
}

bool spares_are_low(const struct staging *s)
{
	return !s->spares[STAGING_SPARES / 2] && !s->lacks_tmpfile;
}

void spares_fill(struct staging *s)
{
	for (size_t i = STAGING_SPARES; i--;) {
		if (s->spares[i])
			continue;
		int fd = openat(staging_place_fd(s, i % staging_writable_places(s)), ".",
				O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
		s->lacks_tmpfile = fd < 0 && errno == EOPNOTSUPP;
		if (fd < 0)
			return;
		(void)fd_close(atomic_exchange(&s->spares[i], fd + 1) - 1);
	}
}

void spares_drop(struct staging *s)
{
	for (size_t i = 0; i < STAGING_SPARES; i++)
		(void)fd_close(atomic_exchange(&s->spares[i], 0) - 1);
}
