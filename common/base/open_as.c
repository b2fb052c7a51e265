#include "common/base/open_as.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static bool take_id(const char **text, uint32_t *ret)
{
	char *end;

	if (**text < '1' || **text > '9')
		return false;
	unsigned long long id = strtoull(*text, &end, 10);
	*text = end;
	*ret = (uint32_t)id;
	return id < UINT32_MAX;
}

bool file_identity_parse(const char *text, struct file_identity *ret)
{
	*ret = (struct file_identity){0};
	if (!take_id(&text, &ret->uid))
		return false;
	while (*text == (ret->group_count ? ',' : ':') && ret->group_count < FILE_GROUPS_MAX) {
		text++;
		if (!take_id(&text, &ret->groups[ret->group_count++]))
			return false;
	}
	return ret->group_count && !*text;
}

int file_open(int root_fd, const char *path, int flags, bool follow)
{
	/* O_NONBLOCK: a fifo that took the place of a file must not hold us. O_PATH takes no such flag. */
	int more = flags & O_PATH ? 0 : O_NONBLOCK | O_NOCTTY;
	struct open_how how = {
		.flags = (unsigned)(O_RDONLY | O_CLOEXEC | (follow ? 0 : O_NOFOLLOW) | more | flags),
		.resolve = RESOLVE_BENEATH | RESOLVE_NO_MAGICLINKS,
	};
	long fd;

	do
		fd = syscall(SYS_openat2, root_fd, *path ? path : ".", &how, sizeof how);
	while (fd < 0 &&
	       (errno == EINTR || errno == EAGAIN)); /* EAGAIN: a rename raced with the resolution */
	return fd < 0 ? -errno : (int)fd;
}
