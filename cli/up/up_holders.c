/*
 * What a mount lives on is held by the node, larder-mounter and larder-keeper (docs/semantics.md). The node gives the other two
 * what they lack, some time after they were started: whoever is to end one of the three asks here first.
 */
#include <errno.h>
#include <string.h>
#include <sys/socket.h>

#include "cli/up/up.h"
#include "common/base/fd.h"
#include "csi-driver/mounter.h"

static const uint8_t
	node[MOUNTER_SESSION_BYTES]; /* zero, in the place of a session: the memory of the node itself */

/* The descriptors that come are closed: it is enough that they came. The status of the reply, or -errno. */
static int ask(int fd, enum mounter_op op, const uint8_t *session, uint64_t first, struct mounter_reply *ret)
{
	struct mounter_request q = {.version = MOUNTER_VERSION, .op = op, .arg = first};
	int fds[FD_PASS_MAX];
	size_t count;

	memcpy(q.session, session, sizeof q.session);
	int r = fd_send(fd, &q, sizeof q, NULL, 0);
	if (r)
		return r;
	ssize_t n = fd_recv(fd, ret, sizeof *ret, fds, &count);
	for (size_t i = 0; i < count; i++)
		(void)fd_close(fds[i]);
	return n == (ssize_t)sizeof *ret ? ret->status : -EPROTO;
}

/* Whether both have the @first and the next mounts; *ret_count: of all that there are. The mounter knows also those that it has no
 * descriptors of. */
static bool have_mounts(const int holders[2], uint64_t first, uint64_t *ret_count)
{
	struct mounter_reply list, kept;

	if (ask(holders[0], MOUNTER_LIST, node, first, &list))
		return false;
	*ret_count = list.value;
	for (uint64_t i = first; i < MIN(list.value, first + MOUNTER_LIST_MAX); i++)
		for (size_t which = 0; which < 2; which++)
			if (ask(holders[which], MOUNTER_FETCH, list.sessions[i - first], 0, &kept))
				return false;
	return true;
}

bool up_holders_are_whole(const struct up *u)
{
	CLEANUP(fd_close) int mounter = up_connect(u, "mounter/mounter.sock", SOCK_SEQPACKET);
	CLEANUP(fd_close) int keeper = up_connect(u, "keeper/keeper.sock", SOCK_SEQPACKET);
	const int holders[] = {mounter, keeper};
	struct mounter_reply kept;
	uint64_t count = 1;

	if (mounter < 0 || keeper < 0 || ask(mounter, MOUNTER_FETCH, node, 0, &kept) ||
	    ask(keeper, MOUNTER_FETCH, node, 0, &kept))
		return false;
	for (uint64_t first = 0; first < count; first += MOUNTER_LIST_MAX)
		if (!have_mounts(holders, first, &count))
			return false;
	return true;
}
