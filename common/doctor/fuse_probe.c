#include "common/doctor/fuse_probe.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/fd.h"
#include "common/fuse_kernel.h"

#define INIT_WAIT_MS 1000

/* In the child: mounts over /proc in a private namespace and reads INIT. The flags, or 0. */
static uint64_t ask(void)
{
	union {
		char bytes[FUSE_MIN_READ_BUFFER];
		struct fuse_in_header header;
	} buffer;
	char options[96];
	const struct fuse_init_in *init = (const void *)(buffer.bytes + sizeof buffer.header);
	CLEANUP(fd_close) int fd = open("/dev/fuse", O_RDWR | O_CLOEXEC);

	if (fd < 0 || unshare(CLONE_NEWNS) < 0 || mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) < 0)
		return 0;
	(void)snprintf(options, sizeof options, "fd=%d,rootmode=40000,user_id=0,group_id=0", fd);
	if (mount("larder-doctor", "/proc", "fuse", MS_NOSUID | MS_NODEV, options) < 0)
		return 0;
	struct pollfd p = {.fd = fd, .events = POLLIN};
	if (poll(&p, 1, INIT_WAIT_MS) <= 0)
		return 0;
	ssize_t n = read(fd, buffer.bytes, sizeof buffer.bytes);
	if (n < (ssize_t)(sizeof buffer.header + offsetof(struct fuse_init_in, flags2)) ||
	    buffer.header.opcode != FUSE_INIT)
		return 0;
	return init->flags |
	       (init->flags & FUSE_INIT_EXT ? (uint64_t)init->flags2 << 32 : 0); /* since Linux 5.17 */
}

void fuse_probe(struct fuse_offer *ret)
{
	uint64_t flags = 0;
	int fds[2];

	*ret = (struct fuse_offer){.asked = false};
	if (geteuid() != 0 || pipe2(fds, O_CLOEXEC) < 0)
		return;
	pid_t pid = fork();
	if (pid == 0) {
		flags = ask();
		(void)!write(fds[1], &flags, sizeof flags); /* a short write shows as "not asked" */
		_exit(0);
	}
	(void)fd_close(fds[1]);
	ssize_t n = pid < 0 ? -1 : read(fds[0], &flags, sizeof flags);
	(void)fd_close(fds[0]);
	if (pid > 0)
		(void)waitpid(pid, NULL, 0);
	if (n != (ssize_t)sizeof flags || !flags)
		return;
	*ret = (struct fuse_offer){.asked = true, .flags2 = (uint32_t)(flags >> 32)};
}
