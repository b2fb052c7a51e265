#include "csi-driver/keeper.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/base/fd.h"
#include "common/base/log.h"
#include "csi-driver/confine.h"
#include "csi-driver/descriptors.h"
#include "csi-driver/listening.h"
#include "csi-driver/mounter.h"

#define PEERS_MAX 8

struct kept {
	uint8_t id[MOUNTER_SESSION_BYTES]; /* zero: nothing is kept here */
	int dev_fd, memory_fd;
	char target[MOUNTER_PATH_MAX];
};

/* One a process: it lies in untouched memory until it is used. */
static struct keeper {
	uid_t uid;
	int listener, peers[PEERS_MAX];
	size_t peer_count;
	int state_fd; /* the client's own memory; 0: none */
	struct kept kept[MOUNTER_SESSIONS_MAX];
	struct mounter_request request;
	struct mounter_reply reply;
} keeper;

/* ---- what is kept ---- */

static bool is_zero(const uint8_t *id)
{
	static const uint8_t zero[MOUNTER_SESSION_BYTES];

	return memcmp(id, zero, sizeof zero) == 0;
}

static struct kept *find(struct keeper *k, const uint8_t *id)
{
	for (size_t i = 0; i < MOUNTER_SESSIONS_MAX; i++)
		if (memcmp(k->kept[i].id, id, sizeof k->kept[i].id) == 0)
			return &k->kept[i];
	return NULL;
}

static void drop(struct kept *s)
{
	(void)fd_close(s->dev_fd);
	(void)fd_close(s->memory_fd);
	memset(s->id, 0, sizeof s->id);
}

/* Mounts end without a word: their memory must not stay. */
static void drop_ended(struct keeper *k)
{
	for (size_t i = 0; i < MOUNTER_SESSIONS_MAX; i++)
		if (!is_zero(k->kept[i].id) && !serves_mount(k->kept[i].dev_fd))
			drop(&k->kept[i]);
}

/* ---- requests: 0 or -errno. Descriptors that are kept are taken out of @fds. ---- */

static int keep_state(struct keeper *k, int *fds, size_t count)
{
	if (!is_zero(k->request.session) || count != 1)
		return -EINVAL;
	if (!is_shared_memory(fds[0]))
		return -EACCES;
	if (k->state_fd > 0)
		(void)fd_close(k->state_fd);
	k->state_fd = fd_take(&fds[0]);
	return 0;
}

static int give(struct keeper *k, int *fds, size_t count)
{
	drop_ended(k);
	if (is_zero(k->request.session) || count != 2 || !memchr(k->request.path, 0, sizeof k->request.path))
		return -EINVAL;
	if (find(k, k->request.session))
		return -EEXIST;
	if (!is_fuse_device(fds[0]) || !serves_mount(fds[0]) || !is_shared_memory(fds[1]))
		return -EACCES;
	static const uint8_t none[MOUNTER_SESSION_BYTES];
	struct kept *s = find(k, none);
	if (!s)
		return -ENFILE;
	memcpy(s->id, k->request.session, sizeof s->id);
	memcpy(s->target, k->request.path, sizeof s->target);
	s->dev_fd = fd_take(&fds[0]);
	s->memory_fd = fd_take(&fds[1]);
	return 0;
}

static int fetch(struct keeper *k, int out[2], size_t *out_count)
{
	const struct kept *s = is_zero(k->request.session) ? NULL : find(k, k->request.session);

	if (s) {
		out[(*out_count)++] = s->dev_fd;
		out[(*out_count)++] = s->memory_fd;
		memcpy(k->reply.path, s->target, sizeof k->reply.path);
		return 0;
	}
	if (!is_zero(k->request.session) || k->state_fd <= 0)
		return -ENOENT;
	out[(*out_count)++] = k->state_fd;
	return 0;
}

static int list(struct keeper *k)
{
	size_t n = 0;

	drop_ended(k);
	for (size_t i = 0; i < MOUNTER_SESSIONS_MAX; i++) {
		if (is_zero(k->kept[i].id))
			continue;
		if (n >= k->request.arg && n - k->request.arg < MOUNTER_LIST_MAX)
			memcpy(k->reply.sessions[n - k->request.arg], k->kept[i].id, sizeof k->kept[i].id);
		n++;
	}
	k->reply.value = n;
	return 0;
}

static int let_go(struct keeper *k)
{
	struct kept *s = is_zero(k->request.session) ? NULL : find(k, k->request.session);

	if (!s)
		return -ENOENT;
	drop(s);
	return 0;
}

static int answer(struct keeper *k, int *fds, size_t count, int out[2], size_t *out_count)
{
	if (k->request.version != MOUNTER_VERSION)
		return -EPROTO;
	switch (k->request.op) {
	case MOUNTER_HELLO:
		k->reply.value = MOUNTER_VERSION;
		return 0;
	case MOUNTER_KEEP:
		return keep_state(k, fds, count);
	case MOUNTER_GIVE:
		return give(k, fds, count);
	case MOUNTER_FETCH:
		return fetch(k, out, out_count);
	case MOUNTER_LIST:
		return list(k);
	case MOUNTER_DROP:
		return let_go(k);
	default:
		return -EOPNOTSUPP;
	}
}

/* ---- the loop ---- */

/* False: the peer is gone, or broke the protocol. What it sent is closed here, and where that hangs, for it is a file that this
 * very client serves, the client has only harmed what was kept for itself. */
static bool serve(struct keeper *k, int peer)
{
	int fds[FD_PASS_MAX], out[2];
	size_t count, out_count = 0;
	ssize_t n = fd_recv(peer, &k->request, sizeof k->request, fds, &count);

	if (n == -EAGAIN)
		return true;
	if (n == (ssize_t)sizeof k->request) {
		memset(&k->reply, 0, sizeof k->reply);
		k->reply.version = MOUNTER_VERSION;
		k->reply.sequence = k->request.sequence;
		k->reply.status = answer(k, fds, count, out, &out_count);
		n = fd_send(peer, &k->reply, sizeof k->reply, out, out_count) ? -1 : 1;
	} else {
		n = -1;
	}
	for (size_t i = 0; i < count; i++)
		(void)fd_close(fds[i]);
	return n > 0;
}

static void accept_peer(struct keeper *k)
{
	CLEANUP(fd_close) int fd = accept4(k->listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);

	if (fd >= 0 && k->peer_count < PEERS_MAX && peer_is(fd, k->uid))
		k->peers[k->peer_count++] = fd_take(&fd);
}

static int loop(struct keeper *k)
{
	for (;;) {
		struct pollfd p[1 + PEERS_MAX] = {{.fd = k->listener, .events = POLLIN}};
		size_t polled = k->peer_count;
		for (size_t i = 0; i < polled; i++)
			p[1 + i] = (struct pollfd){.fd = k->peers[i], .events = POLLIN};
		if (poll(p, 1 + polled, -1) < 0 && errno != EINTR)
			return -errno;
		k->peer_count = 0;
		for (size_t i = 0; i < polled; i++) {
			int peer = k->peers[i];
			if (p[1 + i].revents && !serve(k, peer))
				(void)fd_close(peer);
			else
				k->peers[k->peer_count++] = peer;
		}
		if (p[0].revents)
			accept_peer(k);
	}
}

/* ---- life ---- */

static const int calls[] = {
#ifdef SYS_poll
	SYS_poll,
#endif
	/* the loop above */
	SYS_ppoll, SYS_accept4, SYS_getsockopt, SYS_recvmsg, SYS_sendmsg, SYS_statx, SYS_fcntl, SYS_close,
	SYS_write, SYS_clock_gettime, SYS_restart_syscall, SYS_exit_group,
	/* As a thread of the CSI driver it shares the C library's locks, such as that of gmtime_r(), and can end alone. */
	SYS_futex, SYS_exit};

int keeper_run(const char *socket, uid_t uid, gid_t gid)
{
	struct keeper *k = &keeper;

	k->uid = uid;
	k->listener = listen_for(socket, uid, gid);
	int r = k->listener < 0 ? k->listener : confine(calls, LENGTH(calls));
	if (!r) {
		log_write(LOG_INFO, "keeper ready", NULL);
		r = loop(k);
	}
	log_write(LOG_ERROR, "the keeper is exiting", LOG_STR("socket", socket),
		  LOG_STR("error", strerrordesc_np(-r)), NULL);
	return r;
}
