/*
 * Opens the files of a claim as the user of pvc.readAs. Each socket has a thread with that identity, so a file server that hangs
 * delays nobody else. An id-mapped mount would not do: NFS has none, and it cannot add groups.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/base/fd.h"
#include "common/base/open_as.h"
#include "csi-driver/mounter/state.h"

#define OPENERS_MAX 2048

struct opener {
	int socket, volume;
	struct file_identity identity;
};

static atomic_uint opener_count;

/* For this thread alone, which thereby loses root's rights to files. The C library's setgroups() would change all threads. */
static bool assume(const struct file_identity *id)
{
	(void)setfsgid(id->groups[0]);
	(void)setfsuid(id->uid);
	return syscall(SYS_setgroups, id->group_count, id->groups) == 0 &&
	       (gid_t)setfsgid((gid_t)-1) == id->groups[0] && (uid_t)setfsuid((uid_t)-1) == id->uid;
}

static int open_requested(int volume, const struct open_request *q)
{
	if (q->flags & ~(O_PATH | O_DIRECTORY) || q->root[sizeof q->root - 1] || q->path[sizeof q->path - 1])
		return -EINVAL;
	CLEANUP(fd_close) int root = file_open(volume, q->root, O_PATH | O_DIRECTORY, true);
	return root < 0 ? root : file_open(root, q->path, q->flags, false);
}

static void *opener_free(struct opener *o)
{
	(void)fd_close(o->socket);
	(void)fd_close(o->volume);
	free(o);
	opener_count--;
	return NULL;
}

static void *serve(void *opener)
{
	struct opener *o = opener;
	bool is_assumed = assume(&o->identity);
	struct open_request q;

	while (read(o->socket, &q, sizeof q) == sizeof q) {
		CLEANUP(fd_close) int fd = is_assumed ? open_requested(o->volume, &q) : -EPERM;
		const int32_t status = MIN(fd, 0);
		if (fd_send(o->socket, &status, sizeof status, &fd, fd >= 0) != 0)
			break;
	}
	return opener_free(o);
}

static bool is_allowed(const struct mounter *m, const char *path, const struct file_identity *id)
{
	const char *name = path + (*path == '/');
	size_t len = strcspn(name, "/");

	for (size_t i = 0; i < id->group_count; i++)
		if (!ids_allow(m->claim_groups, name, len, id->groups[i]))
			return false;
	return ids_allow(m->claim_users, name, len, id->uid);
}

int start_opener(struct mounter *m, struct exchange *x)
{
	struct file_identity identity;
	int pair[2];

	if (!file_identity_parse(x->request->path2, &identity) || !is_allowed(m, x->request->path, &identity))
		return refuse(
			x, -EPERM,
			"the chart's sources.pvcIdentities does not allow this pvc.readAs in the namespace");
	CLEANUP(fd_close) int volume = find_claim(m, x);
	if (volume < 0)
		return volume;
	struct opener *o = opener_count < OPENERS_MAX ? malloc(sizeof *o) : NULL;
	if (!o || socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) < 0) {
		free(o);
		return refuse(x, -ENFILE, "too many files of claims are being opened");
	}
	CLEANUP(fd_close) int theirs = pair[1];
	*o = (struct opener){pair[0], fd_take(&volume), identity};
	opener_count++;
	int r = thread_start(serve, o);
	if (r)
		(void)opener_free(o);
	return r ? r : hand_out(x, fd_take(&theirs));
}
