#include "csi-driver/listening.h"

#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "common/base/fd.h"

int listen_for(const char *path, uid_t uid, gid_t gid)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};

	if (strlen(path) >= sizeof address.sun_path)
		return -ENAMETOOLONG;
	memcpy(address.sun_path, path, strlen(path) + 1);
	CLEANUP(fd_close) int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (fd < 0)
		return -errno;
	(void)unlink(path); /* a former one's; its folder is this client's alone */
	/* Which may put a link in its place at any moment. */
	if (bind(fd, (struct sockaddr *)&address, sizeof address) < 0 || lchown(path, uid, gid) < 0 ||
	    listen(fd, 16) < 0)
		return -errno;
	return fd_take(&fd);
}

bool peer_is(int fd, uid_t uid)
{
	struct ucred cred;
	socklen_t len = sizeof cred;

	return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &cred, &len) == 0 &&
	       (cred.uid == uid || cred.uid == 0);
}
