#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/base/log.h"
#include "csi-driver/confine.h"
#include "csi-driver/listening.h"
#include "csi-driver/mounter/state.h"

/* The signals, a listener for each client, then the connections. */
struct server {
	struct mounter *m;
	struct pollfd polls[1 + MOUNTER_CLIENTS_MAX + MOUNTER_PEERS_MAX];
	size_t clients[1 + MOUNTER_CLIENTS_MAX + MOUNTER_PEERS_MAX]; /* whose socket it is */
	size_t count;
	struct mounter_request request;
	struct exchange x;
};

static void add(struct server *s, int fd, size_t client)
{
	s->clients[s->count] = client;
	s->polls[s->count++] = (struct pollfd){.fd = fd, .events = POLLIN};
}

static void accept_peer(struct server *s, size_t client)
{
	const struct client *c = &s->m->clients[client];
	CLEANUP(fd_close) int fd = accept4(c->listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);

	if (fd < 0)
		return;
	const char *why = s->count == LENGTH(s->polls) ? "too many connections"
			  : !peer_is(fd, c->uid)       ? "wrong uid"
			  : client_is_stuck(c)         ? "closing this client's file descriptors hangs"
						       : NULL;
	if (why)
		log_write(LOG_WARN, "connection refused", LOG_STR("socket", c->socket), LOG_STR("why", why),
			  NULL);
	else
		add(s, fd_take(&fd), client);
}

/* What hangs waits for a server of FUSE files, most likely one of the client's own mounts: those end, and with them the waiting. */
static void abort_sessions(struct mounter *m, struct exchange *x)
{
	log_write(LOG_ERROR,
		  "connection dropped and mounts aborted: closing this client's file descriptors hangs",
		  LOG_INT("client", x->client), NULL);
	for (size_t i = 0; i < MOUNTER_SESSIONS_MAX; i++) {
		x->session = &m->sessions[i];
		if (x->session->used && x->session->client == x->client)
			(void)abort_session(m, x);
	}
}

/* One request of one peer; false: the peer is gone or broke the protocol. */
static bool serve_peer(struct server *s, int peer, size_t client)
{
	struct mounter_request *request = &s->request;
	struct exchange *x = &s->x;
	int fds[FD_PASS_MAX];
	size_t count;
	ssize_t n = fd_recv_raw(peer, request, sizeof *request, fds, &count);

	if (n == -EAGAIN)
		return true;
	if (n != (ssize_t)sizeof *request) {
		close_received(s->m, client, fds, count);
		if (n != 0 && n != -ECONNRESET)
			log_write(LOG_WARN, "connection dropped: not a request of this protocol",
				  LOG_INT("client", client), LOG_INT("length", n), NULL);
		return false;
	}
	*x = (struct exchange){
		.client = client, .peer = peer, .request = request, .fds = fds, .fd_count = count};
	exchange_run(s->m, x);
	/* Nothing is kept when a client first starts, and a new mounter is asked until it has been refilled.
	 * A claim is asked for until its pod has started, and a local disk until it opens; the node logs that. */
	if (x->reply.status && x->reply.status != -ENOMEDIUM &&
	    !(request->op == MOUNTER_TIER_OPEN && x->reply.status != -EPERM) &&
	    !(request->op == MOUNTER_FETCH && (x->reply.status == -ENOENT || x->reply.status == -ENODATA)))
		log_write(LOG_WARN, "request refused", LOG_INT("client", x->client),
			  LOG_INT("op", request->op), LOG_INT("status", x->reply.status),
			  LOG_STR("why", x->reply.text), NULL);
	int r = x->replied_elsewhere
			? 0
			: fd_send(peer, &x->reply, sizeof x->reply, x->reply_fds, x->reply_fd_count);
	if (r)
		exchange_undo(x);
	close_received(s->m, client, fds, count);
	for (size_t i = 0; x->reply_close && i < x->reply_fd_count; i++)
		(void)fd_close(x->reply_fds[i]);
	if (!client_is_stuck(&s->m->clients[client]))
		return r == 0;
	abort_sessions(s->m, x);
	return false;
}

static int loop(struct server *s)
{
	for (;;) {
		if (poll(s->polls, s->count, -1) < 0) {
			if (errno != EINTR)
				return -errno;
			continue;
		}
		if (s->polls[0].revents)
			return 0;
		for (size_t i = s->count; i-- > 1;) {
			if (!s->polls[i].revents)
				continue;
			if (i <= s->m->client_count) {
				accept_peer(s, i - 1);
			} else if (!serve_peer(s, s->polls[i].fd, s->clients[i])) {
				(void)fd_close(s->polls[i].fd);
				s->polls[i] = s->polls[--s->count];
				s->clients[i] = s->clients[s->count];
			}
		}
	}
}

/* What mounting, looking at descriptors and the few threads take. No program is started, nothing connected to, no process
 * touched. */
static const int calls[] = {
#ifdef SYS_poll
	SYS_poll, SYS_unlink,
#endif
	/* descriptors */
	SYS_ppoll, SYS_read, SYS_write, SYS_close, SYS_fcntl, SYS_ioctl, SYS_lseek, SYS_openat, SYS_openat2,
	/* sockets */
	SYS_socket, SYS_bind, SYS_listen, SYS_accept4, SYS_getsockopt, SYS_recvmsg, SYS_sendmsg,
	/* names */
	SYS_statx, SYS_newfstatat, SYS_fstat, SYS_statfs, SYS_mkdirat, SYS_unlinkat, SYS_fchown, SYS_fchownat,
	SYS_fchmodat, SYS_getdents64,
	/* mounts */
	SYS_fsopen, SYS_fspick, SYS_fsconfig, SYS_fsmount, SYS_move_mount, SYS_open_tree, SYS_mount_setattr,
	SYS_mount, SYS_umount2,
	/* overlays on disk */
	SYS_flock, SYS_fallocate, SYS_pwrite64, SYS_mknodat,
	/* openers.c */
	SYS_socketpair, SYS_setfsuid, SYS_setfsgid, SYS_setgroups,
	/* covered.c */
	SYS_readlinkat, SYS_memfd_create, SYS_mremap,
	/* memory and threads */
	SYS_mmap, SYS_munmap, SYS_mprotect, SYS_madvise, SYS_brk, SYS_futex, SYS_clone, SYS_clone3,
	SYS_set_robust_list, SYS_rseq, SYS_rt_sigprocmask, SYS_sched_getaffinity, SYS_exit, SYS_exit_group,
	SYS_clock_gettime, SYS_geteuid, SYS_restart_syscall};

static int start(struct server *s)
{
	sigset_t signals;

	(void)sigemptyset(&signals);
	(void)sigaddset(&signals, SIGTERM);
	(void)sigaddset(&signals, SIGINT);
	int fd = sigprocmask(SIG_BLOCK, &signals, NULL) < 0 ? -1 : signalfd(-1, &signals, SFD_CLOEXEC);
	if (fd < 0)
		return -errno;
	add(s, fd, 0);
	adopt_marked_mounts(s->m);
	for (size_t i = 0; i < s->m->client_count; i++) {
		struct client *c = &s->m->clients[i];
		c->listener = listen_for(c->socket, c->uid, c->gid);
		if (c->listener < 0) {
			log_write(LOG_ERROR, "cannot listen", LOG_STR("socket", c->socket), NULL);
			return c->listener;
		}
		add(s, c->listener, i);
	}
	/* A filter would keep fusermount3 from gaining its privileges, and an ordinary user's mounter has none to guard. */
	return geteuid() == 0 ? confine(calls, LENGTH(calls)) : 0;
}

int server_run(struct mounter *m)
{
	static struct server s;

	s.m = m;
	int r = start(&s);
	if (r) {
		log_write(LOG_ERROR, "cannot start", LOG_STR("error", strerrordesc_np(-r)), NULL);
	} else {
		log_write(LOG_INFO, "mounter ready", LOG_INT("clients", m->client_count), NULL);
		r = loop(&s);
	}
	for (size_t i = 0; i < m->client_count; i++)
		if (m->clients[i].listener >= 0)
			(void)unlink(m->clients[i].socket); /* the next start would remove it too */
	return r;
}
