#include "csi-driver/mounter_client.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/list.h"
#include "common/base/mem.h"

struct mounter_client {
	char *socket;
	pthread_mutex_t queue_lock; /* guards queue */
	struct list
		queue; /* of struct waiter: who cannot wait long for the lock, in the order in which they came */
	pthread_mutex_t lock; /* guards all below */
	int fd;               /* -1: not connected */
	uint64_t sequence, connections;
	int64_t deadline_ns; /* CLOCK_MONOTONIC: of the call that runs */
	struct mounter_request request;
	struct mounter_reply reply;
};

int mounter_client_new(const char *socket_path, struct mounter_client **ret)
{
	struct mounter_client *c = mem_calloc(1, sizeof *c);

	if (!c)
		return -ENOMEM;
	c->socket = socket_path ? mem_strdup(socket_path) : NULL;
	if (socket_path && !c->socket) {
		(void)mem_free(c);
		return -ENOMEM;
	}
	c->fd = -1;
	(void)pthread_mutex_init(&c->lock, NULL); /* cannot fail with default attributes on Linux */
	(void)pthread_mutex_init(&c->queue_lock, NULL);
	list_init(&c->queue);
	*ret = c;
	return 0;
}

struct mounter_client *mounter_client_free(struct mounter_client *c)
{
	if (!c)
		return NULL;
	(void)fd_close(c->fd);
	(void)pthread_mutex_destroy(&c->lock);
	(void)pthread_mutex_destroy(&c->queue_lock);
	(void)mem_free(c->socket);
	return mem_free(c);
}

struct waiter {
	struct list link;
	pthread_cond_t first;
};

/* Takes the lock after all who came before. A mutex alone goes to who has just let it go, again and again, and the others would
 * take a busy mounter for one that hangs. Those before give up first, so nobody waits much beyond @until_ns.
 * Returns false after that time. */
static bool lock_in_turn(struct mounter_client *c, int64_t until_ns)
{
	struct waiter w = {.first = PTHREAD_COND_INITIALIZER};

	(void)pthread_mutex_lock(&c->queue_lock);
	list_init(&w.link);
	list_push_back(&c->queue, &w.link);
	while (c->queue.next != &w.link)
		(void)pthread_cond_wait(&w.first, &c->queue_lock);
	(void)pthread_mutex_unlock(&c->queue_lock);
	bool locked = clock_mutex_lock_until(&c->lock, until_ns);
	(void)pthread_mutex_lock(&c->queue_lock);
	list_remove(&w.link);
	if (!list_empty(&c->queue))
		(void)pthread_cond_signal(&LIST_ENTRY(c->queue.next, struct waiter, link)->first);
	(void)pthread_mutex_unlock(&c->queue_lock);
	(void)pthread_cond_destroy(&w.first);
	return locked;
}

static int connect_to(const char *path)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};

	if (strlen(path) >= sizeof address.sun_path)
		return -ENAMETOOLONG;
	memcpy(address.sun_path, path, strlen(path) + 1);
	/* connect() would wait for a place in the queue of a mounter that accepts nobody, and sendmsg() for room: for ever. */
	const struct timeval timeout = {.tv_sec = MOUNTER_BACKING_TIMEOUT_MS / 1000};
	CLEANUP(fd_close) int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout) < 0 ||
	    connect(fd, (struct sockaddr *)&address, sizeof address) < 0 || fcntl(fd, F_SETFL, 0) < 0)
		return -errno;
	return fd_take(&fd);
}

/* Waits for the reply of this request; an older one, of a call that timed out, is thrown away. */
static int receive(struct mounter_client *c, int fds[FD_PASS_MAX], size_t *ret_count)
{
	for (;;) {
		int64_t left_ms = (c->deadline_ns - clock_mono_ns()) / NS_PER_MS;
		struct pollfd p = {.fd = c->fd, .events = POLLIN};
		int n = left_ms > 0 ? poll(&p, 1, (int)left_ms) : 0;
		if (n < 0 && errno == EINTR)
			continue;
		if (n <= 0)
			return n < 0 ? -errno : -ETIMEDOUT;
		ssize_t len = fd_recv(c->fd, &c->reply, sizeof c->reply, fds, ret_count);
		if (len < 0)
			return (int)len;
		if (len == (ssize_t)sizeof c->reply && c->reply.sequence == c->sequence)
			return 0;
		for (size_t i = 0; i < *ret_count; i++)
			(void)fd_close(fds[i]);
		*ret_count = 0;
		if (len != (ssize_t)sizeof c->reply)
			return -ENOTCONN;
	}
}

/* The lock is held. 0 or -errno. */
static int connect_locked(struct mounter_client *c)
{
	if (c->fd >= 0)
		return 0;
	int fd = c->socket ? connect_to(c->socket) : -EOPNOTSUPP;
	c->fd = fd < 0 ? -1 : fd;
	c->connections += fd >= 0;
	return fd < 0 ? fd : 0;
}

/* 0; -ENOTCONN: nobody is there; -ETIMEDOUT: somebody is, and takes nothing. */
static int send_request(struct mounter_client *c, const int *fds, size_t count)
{
	int r = 0;

	for (int tries = 0; tries < 2; tries++) { /* the mounter may have been replaced since the last call */
		r = connect_locked(c);
		if (r)
			break;
		r = fd_send(c->fd, &c->request, sizeof c->request, fds, count);
		if (!r)
			return 0;
		c->fd = fd_close(c->fd);
		if (r == -EAGAIN)
			break;
	}
	return r == -EAGAIN ? -ETIMEDOUT : -ENOTCONN;
}

/* What a request takes along: descriptors that stay the caller's. */
struct parcel {
	const int *fds;
	size_t count;
};
static const struct parcel nothing;

/* One exchange; the lock is held and c->request filled. Descriptors that came are the caller's. */
static int exchange(struct mounter_client *c, struct parcel out, int fds[FD_PASS_MAX], size_t *ret_count,
		    struct err *err)
{
	c->request.version = MOUNTER_VERSION;
	c->request.sequence = ++c->sequence;
	*ret_count = 0;
	if (!c->socket)
		return err_set(
			err, -EOPNOTSUPP,
			"this node has no larder-mounter, so it mounts nothing and reads no file or pvc source");
	int r = send_request(c, out.fds, out.count);
	if (!r)
		r = receive(c, fds, ret_count);
	if (r) {
		c->fd = fd_close(c->fd);
		return err_set(err, r, "no response on %s: %s", c->socket, err_text(r));
	}
	if (c->reply.status == 0)
		return 0;
	for (size_t i = 0; i < *ret_count; i++)
		(void)fd_close(fds[i]);
	*ret_count = 0;
	c->reply.text[sizeof c->reply.text - 1] = 0;
	return err_set(err, c->reply.status < 0 ? c->reply.status : -EPROTO, "%s", c->reply.text);
}

/* Empties the request; the lock is held. */
static struct mounter_request *fill(struct mounter_client *c, enum mounter_op op, const uint8_t *session,
				    int64_t deadline_ns)
{
	memset(&c->request, 0, sizeof c->request);
	c->deadline_ns = deadline_ns;
	c->request.op = op;
	if (session)
		memcpy(c->request.session, session, sizeof c->request.session);
	return &c->request;
}

/* Locks and empties the request. */
static struct mounter_request *begin(struct mounter_client *c, enum mounter_op op, const uint8_t *session)
{
	(void)pthread_mutex_lock(&c->lock);
	return fill(c, op, session, clock_mono_ns() + MOUNTER_CLIENT_TIMEOUT_MS * NS_PER_MS);
}

/* The same for a call that a reader waits for: another one may hold the lock while the mounter hangs. */
static int begin_soon(struct mounter_client *c, enum mounter_op op, const uint8_t *session, struct err *err)
{
	int64_t until_ns = clock_mono_ns() + MOUNTER_BACKING_TIMEOUT_MS * NS_PER_MS;

	if (!lock_in_turn(c, until_ns))
		return err_set(err, -ETIMEDOUT, "an earlier request on %s has not been answered", c->socket);
	(void)fill(c, op, session, until_ns);
	return 0;
}

/* Runs the request and unlocks; @want descriptors must come back. */
static int finish(struct mounter_client *c, struct parcel out, int *ret_fds, size_t want, struct err *err)
{
	int fds[FD_PASS_MAX];
	size_t count;
	int r = exchange(c, out, fds, &count, err);

	if (!r && count != want) {
		for (size_t i = 0; i < count; i++)
			(void)fd_close(fds[i]);
		r = err_set(err, -EPROTO, "received %zu file descriptors on %s instead of %zu", count,
			    c->socket, want);
	}
	for (size_t i = 0; !r && i < want; i++)
		ret_fds[i] = fds[i];
	(void)pthread_mutex_unlock(&c->lock);
	return r;
}

static int set_path(struct mounter_client *c, const char *path, struct err *err)
{
	if (strlen(path) < MOUNTER_PATH_MAX) {
		memcpy(c->request.path, path, strlen(path) + 1);
		return 0;
	}
	(void)pthread_mutex_unlock(&c->lock);
	return err_set(err, -ENAMETOOLONG, "a path is over %d bytes", MOUNTER_PATH_MAX - 1);
}

int mounter_mount(struct mounter_client *c, const struct mounter_mount *m, int *ret_dev_fd, struct err *err)
{
	struct mounter_request *q = begin(c, MOUNTER_MOUNT, m->session);

	q->arg = m->max_read;
	q->arg2 = m->read_ahead_kib;
	q->flags = m->flags;
	int r = set_path(c, m->target, err);
	return r ? r : finish(c, nothing, ret_dev_fd, 1, err);
}

int mounter_unmount(struct mounter_client *c, const uint8_t *session, struct err *err)
{
	(void)begin(c, MOUNTER_UNMOUNT, session);
	return finish(c, nothing, NULL, 0, err);
}

int mounter_abort(struct mounter_client *c, const uint8_t *session, struct err *err)
{
	(void)begin(c, MOUNTER_ABORT, session);
	return finish(c, nothing, NULL, 0, err);
}

int mounter_backing_open(struct mounter_client *c, const uint8_t *session, int fd, int32_t *ret_id,
			 struct err *err)
{
	int fds[FD_PASS_MAX];
	size_t count;

	int r = begin_soon(c, MOUNTER_BACKING_OPEN, session, err);
	if (r)
		return r;
	r = exchange(c, (struct parcel){&fd, 1}, fds, &count, err);
	if (!r)
		*ret_id = (int32_t)c->reply.value;
	(void)pthread_mutex_unlock(&c->lock);
	return r;
}

int mounter_thread(struct mounter_client *c, const uint8_t *session, uint32_t thread,
		   struct mounter_thread *ret)
{
	int fds[FD_PASS_MAX];
	size_t count;

	*ret = (struct mounter_thread){0};
	int r = begin_soon(c, MOUNTER_THREAD, session, NULL);
	if (r)
		return r;
	c->request.arg = thread;
	r = exchange(c, nothing, fds, &count, NULL);
	if (!r)
		*ret = (struct mounter_thread){.process = (uint32_t)c->reply.value,
					       .has_fatal_signal =
						       c->reply.value & MOUNTER_THREAD_FATAL_SIGNAL,
					       .was_killed = c->reply.value & MOUNTER_THREAD_KILLED,
					       .is_unkillable = c->reply.value & MOUNTER_THREAD_UNKILLABLE,
					       .is_exiting = c->reply.value & MOUNTER_THREAD_EXITING};
	(void)pthread_mutex_unlock(&c->lock);
	return r;
}

int mounter_holds_file(struct mounter_client *c, const uint8_t *session, uint32_t thread, uint64_t inode)
{
	int fds[FD_PASS_MAX];
	size_t count;

	int r = begin_soon(c, MOUNTER_HOLDS_FILE, session, NULL);
	if (r)
		return r;
	c->request.arg = thread;
	c->request.arg2 = inode;
	r = exchange(c, nothing, fds, &count, NULL);
	if (!r)
		r = c->reply.value == 1;
	(void)pthread_mutex_unlock(&c->lock);
	return r;
}

int mounter_covered(struct mounter_client *c, const uint8_t *session, int64_t timeout_ns, char **ret,
		    size_t *ret_len, struct err *err)
{
	CLEANUP(fd_close) int fd = -1;
	int64_t until_ns = clock_mono_ns() + timeout_ns;
	int r;

	do /* one long wait would hold up the readers behind it in the queue */
		r = begin_soon(c, MOUNTER_COVERED, session, err);
	while (r && clock_mono_ns() < until_ns);
	if (r)
		return r;
	c->deadline_ns = until_ns;
	r = finish(c, nothing, &fd, 1, err);
	return r ? r : fd_read_all(fd, MOUNTER_COVERED_BYTES, ret, ret_len);
}

int mounter_disks(struct mounter_client *c, struct mounter_disk ret[MOUNTER_DISKS_MAX])
{
	CLEANUP(fd_close) int fd = -1;
	int r = begin_soon(c, MOUNTER_DISKS, NULL, NULL);

	if (r || (r = finish(c, nothing, &fd, 1, NULL)) != 0)
		return r;
	ssize_t len = pread(fd, ret, MOUNTER_DISKS_MAX * sizeof *ret, 0);
	return len < 0 ? -errno : (int)((size_t)len / sizeof *ret);
}

int mounter_thread_workload(struct mounter_client *c, const uint8_t *session, uint32_t thread, char *ret,
			    size_t size)
{
	int fds[FD_PASS_MAX];
	size_t count;

	ret[0] = 0;
	int r = begin_soon(c, MOUNTER_THREAD, session, NULL);
	if (r)
		return r;
	c->request.arg = thread;
	c->request.arg2 = MOUNTER_THREAD_WORKLOAD;
	r = exchange(c, nothing, fds, &count, NULL);
	if (!r)
		(void)snprintf(ret, size, "%.*s", (int)size - 1, c->reply.path);
	(void)pthread_mutex_unlock(&c->lock);
	return r;
}

int mounter_thread_user(struct mounter_client *c, const uint8_t *session, uint32_t thread, uint32_t gid,
			struct mounter_user *ret)
{
	int fds[FD_PASS_MAX];
	size_t count;

	*ret = (struct mounter_user){.uid = UINT32_MAX, .gid = UINT32_MAX};
	int r = begin_soon(c, MOUNTER_THREAD, session, NULL);
	if (r)
		return r;
	c->request.arg = thread;
	c->request.arg2 = MOUNTER_THREAD_USER | gid;
	r = exchange(c, nothing, fds, &count, NULL);
	if (!r && c->reply.value & MOUNTER_THREAD_USER)
		*ret = (struct mounter_user){(uint32_t)c->reply.value, c->reply.gid,
					     c->reply.value & MOUNTER_THREAD_MEMBER};
	(void)pthread_mutex_unlock(&c->lock);
	return r;
}

int mounter_backing_close(struct mounter_client *c, const uint8_t *session, int32_t id, struct err *err)
{
	int r = begin_soon(c, MOUNTER_BACKING_CLOSE, session, err);

	if (r)
		return r;
	c->request.arg = (uint32_t)id;
	return finish(c, nothing, NULL, 0, err);
}

static int open_own_tier(const char *path, int *ret_dir_fd, struct err *err)
{
	CLEANUP(fd_close) int top = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
	bool exists = top >= 0 && (mkdirat(top, "larder", 0700) == 0 || errno == EEXIST);
	int fd = exists ? openat(top, "larder", O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC) : -1;

	if (fd < 0)
		return err_set(err, -errno, "cache directory %s: %s", path, err_text(errno));
	*ret_dir_fd = fd;
	return 0;
}

int mounter_tier_open(struct mounter_client *c, const char *path, uint64_t dram_bytes, bool huge,
		      int *ret_dir_fd, struct err *err)
{
	if (!c->socket && path)
		return open_own_tier(path, ret_dir_fd, err);
	struct mounter_request *q = begin(c, MOUNTER_TIER_OPEN, NULL);

	q->arg = dram_bytes;
	q->flags = path ? 0 : MOUNTER_TIER_DRAM | (huge ? 0u : MOUNTER_TIER_PLAIN);
	int r = path ? set_path(c, path, err) : 0;
	return r ? r : finish(c, nothing, ret_dir_fd, 1, err);
}

/* An operation on a path alone; with @ret_fd a descriptor must come back. */
static int at_path(struct mounter_client *c, enum mounter_op op, uint32_t flags, const char *path,
		   int *ret_fd, struct err *err)
{
	begin(c, op, NULL)->flags = flags;
	int r = set_path(c, path, err);
	return r ? r : finish(c, nothing, ret_fd, ret_fd != NULL, err);
}

int mounter_root_open(struct mounter_client *c, const char *path, int *ret_dir_fd, struct err *err)
{
	return at_path(c, MOUNTER_ROOT_OPEN, 0, path, ret_dir_fd, err);
}

int mounter_claim_open(struct mounter_client *c, const char *namespace_, const char *holder, int *ret_dir_fd,
		       struct err *err)
{
	char path[256];

	(void)snprintf(path, sizeof path, "/%s/%s", namespace_, holder);
	return at_path(c, MOUNTER_CLAIM_OPEN, 0, path, ret_dir_fd, err);
}

int mounter_claim_opener(struct mounter_client *c, const char *path, const char *identity, int *ret_fd,
			 struct err *err)
{
	struct mounter_request *q = begin(c, MOUNTER_CLAIM_OPENER, NULL);

	(void)snprintf(q->path2, sizeof q->path2, "%s", identity);
	int r = set_path(c, path, err);
	return r ? r : finish(c, nothing, ret_fd, 1, err);
}

int mounter_bind(struct mounter_client *c, const uint8_t *session, const char *folder, const char *path,
		 bool noexec, struct overlay_layer layer, struct err *err)
{
	struct mounter_request *q = begin(c, layer.bytes ? MOUNTER_OVERLAY : MOUNTER_BIND, session);

	q->arg = layer.bytes;
	q->arg2 = layer.disk_limit;
	q->flags = (noexec ? MOUNTER_NOEXEC : 0u) | (layer.disk ? MOUNTER_ON_DISK : 0u);
	CHECK(snprintf(q->path2, sizeof q->path2, "%s%c%.255s", folder, 0, layer.disk ? layer.disk : "") <
	      (int)sizeof q->path2);
	int r = set_path(c, path, err);
	return r ? r : finish(c, nothing, NULL, 0, err);
}

int mounter_tree(struct mounter_client *c, const char *path, const char *directories, struct err *err)
{
	struct mounter_request *q = begin(c, MOUNTER_TREE, NULL);

	CHECK(snprintf(q->path2, sizeof q->path2, "%s", directories) < (int)sizeof q->path2);
	int r = set_path(c, path, err);
	return r ? r : finish(c, nothing, NULL, 0, err);
}

int mounter_unbind(struct mounter_client *c, const char *path, struct err *err)
{
	return at_path(c, MOUNTER_UNBIND, MOUNTER_LAZY, path, NULL, err);
}

int mounter_stage(struct mounter_client *c, const char *path, struct err *err)
{
	return at_path(c, MOUNTER_STAGE, 0, path, NULL, err);
}

int mounter_unstage(struct mounter_client *c, const char *path, struct err *err)
{
	return at_path(c, MOUNTER_UNSTAGE, 0, path, NULL, err);
}

int mounter_listen(struct mounter_client *c, const char *path, int *ret_fd, struct err *err)
{
	return at_path(c, MOUNTER_LISTEN, 0, path, ret_fd, err);
}

int mounter_keep(struct mounter_client *c, const uint8_t *session, int fd, struct err *err)
{
	(void)begin(c, MOUNTER_KEEP, session);
	return finish(c, (struct parcel){&fd, 1}, NULL, 0, err);
}

int mounter_give(struct mounter_client *c, const uint8_t *session, int dev_fd, int memory_fd,
		 const char *target, struct err *err)
{
	const int fds[] = {dev_fd, memory_fd};

	(void)begin(c, MOUNTER_GIVE, session);
	int r = target ? set_path(c, target, err) : 0;
	return r ? r : finish(c, (struct parcel){fds, 2}, NULL, 0, err);
}

int mounter_bind_again(struct mounter_client *c, const uint8_t *session, struct err *err)
{
	(void)begin(c, MOUNTER_BIND_AGAIN, session);
	return finish(c, nothing, NULL, 0, err);
}

int mounter_drop(struct mounter_client *c, const uint8_t *session, struct err *err)
{
	(void)begin(c, MOUNTER_DROP, session);
	return finish(c, nothing, NULL, 0, err);
}

int mounter_fetch(struct mounter_client *c, const uint8_t *session, struct mounter_kept *ret, struct err *err)
{
	int fds[FD_PASS_MAX];
	size_t count;

	(void)begin(c, MOUNTER_FETCH, session);
	int r = exchange(c, nothing, fds, &count, err);
	if (!r) {
		*ret = (struct mounter_kept){.dev_fd = -1, .memory_fd = -1};
		c->reply.path[sizeof c->reply.path - 1] = 0;
		memcpy(ret->target, c->reply.path, sizeof ret->target);
		size_t next = 0;
		if (session && next < count)
			ret->dev_fd = fds[next++];
		if (next < count)
			ret->memory_fd = fds[next++];
		for (; next < count; next++)
			(void)fd_close(fds[next]);
	}
	(void)pthread_mutex_unlock(&c->lock);
	return r;
}

int mounter_list(struct mounter_client *c, size_t first, uint8_t ret[MOUNTER_LIST_MAX][MOUNTER_SESSION_BYTES],
		 size_t *ret_total, struct err *err)
{
	int fds[FD_PASS_MAX];
	size_t count;

	begin(c, MOUNTER_LIST, NULL)->arg = first;
	int r = exchange(c, nothing, fds, &count, err);
	if (!r) {
		memcpy(ret, c->reply.sessions, sizeof c->reply.sessions);
		*ret_total = (size_t)c->reply.value;
	}
	(void)pthread_mutex_unlock(&c->lock);
	return r;
}

/* ---- the connection ---- */

int mounter_client_connect(struct mounter_client *c)
{
	(void)pthread_mutex_lock(&c->lock);
	int r = connect_locked(c);
	(void)pthread_mutex_unlock(&c->lock);
	return r;
}

int mounter_client_fd(struct mounter_client *c)
{
	(void)pthread_mutex_lock(&c->lock);
	int fd = c->fd;
	(void)pthread_mutex_unlock(&c->lock);
	return fd;
}

void mounter_client_disconnect(struct mounter_client *c)
{
	(void)pthread_mutex_lock(&c->lock);
	c->fd = fd_close(c->fd);
	(void)pthread_mutex_unlock(&c->lock);
}

uint64_t mounter_client_connections(struct mounter_client *c)
{
	(void)pthread_mutex_lock(&c->lock);
	uint64_t n = c->connections;
	(void)pthread_mutex_unlock(&c->lock);
	return n;
}
