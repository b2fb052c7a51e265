/*
 * The table of sessions, and what is kept for each. What a killed mounter leaves are mounts in the table of the kernel, and
 * descriptors in the hands of its clients. The next one finds the former by their marks, before anybody can talk to it, and takes
 * the latter back: each for a session that it knows to be the caller's already, so that nobody can claim a mount, name a path or
 * choose a device.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/log.h"
#include "csi-driver/mounter/state.h"

static bool is_of(const struct session *s, size_t client)
{
	return s->used && (client == ANY_CLIENT || s->client == client);
}

struct session *session_find(struct mounter *m, size_t client, const uint8_t *id)
{
	for (struct session *s = m->sessions; s < m->sessions + MOUNTER_SESSIONS_MAX; s++)
		if (is_of(s, client) && memcmp(s->id, id, sizeof s->id) == 0)
			return s;
	return NULL;
}

struct session *session_at(struct mounter *m, size_t client, const char *path)
{
	for (struct session *s = m->sessions; s < m->sessions + MOUNTER_SESSIONS_MAX; s++)
		if (is_of(s, client) && strcmp(s->path, path) == 0)
			return s;
	return NULL;
}

bool session_above(const struct mounter *m, const char *path)
{
	for (size_t i = 0; i < MOUNTER_SESSIONS_MAX; i++) {
		const char *rest = m->sessions[i].used ? path_below(m->sessions[i].path, path) : NULL;
		if (rest && *rest)
			return true;
	}
	return false;
}

struct session *session_free_slot(struct mounter *m)
{
	for (struct session *s = m->sessions; s < m->sessions + MOUNTER_SESSIONS_MAX; s++)
		if (!s->used)
			return s;
	return NULL;
}

void session_release(struct session *s)
{
	(void)fd_close(s->dev_fd);
	(void)fd_close(s->memory_fd);
	*s = (struct session){.dev_fd = -1, .memory_fd = -1};
}

int list_sessions(struct mounter *m, struct exchange *x)
{
	uint64_t first = x->request->arg;

	for (const struct session *s = m->sessions; s < m->sessions + MOUNTER_SESSIONS_MAX; s++) {
		if (!is_of(s, x->client))
			continue;
		uint64_t n = x->reply.value++;
		if (n >= first && n - first < MOUNTER_LIST_MAX)
			memcpy(x->reply.sessions[n - first], s->id, sizeof s->id);
	}
	return 0;
}

/* ---- what is kept ---- */

/* The kernel offers 128 KiB at INIT and takes the smaller of that and what it had before; more can only be set on the bdi,
 * afterwards. Without it a sequential mmap through the server runs page by page. */
static void raise_readahead(const struct session *s)
{
	char path[64], text[24];

	(void)snprintf(path, sizeof path, "/sys/class/bdi/0:%u/read_ahead_kb", s->minor);
	CLEANUP(fd_close) int fd = open(path, O_WRONLY | O_CLOEXEC);
	int n = snprintf(text, sizeof text, "%llu", (unsigned long long)s->read_ahead_kib);
	if (fd >= 0)
		(void)!write(fd, text,
			     (size_t)n); /* slower reads, not wrong ones: sysfs may be read-only here */
}

static int keep_memory(struct exchange *x, int fd, int *place)
{
	if (!is_shared_memory(fd))
		return refuse(x, -EACCES, "only shared memory (memfd) is kept");
	int copy = fcntl(fd, F_DUPFD_CLOEXEC, 3);
	if (copy < 0)
		return -errno;
	(void)fd_close(*place);
	*place = copy;
	return 0;
}

int keep(struct mounter *m, struct exchange *x)
{
	struct session *s = x->session;

	/* The session's maker answers INIT before it has memory to keep. */
	if (s && s->memory_fd < 0 && s->read_ahead_kib)
		raise_readahead(s);
	return keep_memory(x, x->fds[0], s ? &s->memory_fd : &m->clients[x->client].state_fd);
}

int fetch(struct mounter *m, struct exchange *x)
{
	const struct session *s = x->session;
	int memory = s ? s->memory_fd : m->clients[x->client].state_fd;

	if (!s && memory < 0)
		return refuse(x, -ENOENT, "nothing is kept for this client");
	if (s && s->dev_fd < 0)
		return refuse(x, -ENODATA, "the descriptors of that session were lost");
	if (s) {
		x->reply_fds[x->reply_fd_count++] = s->dev_fd;
		x->reply.value = s->minor;
		memcpy(x->reply.path, s->path, sizeof x->reply.path);
	}
	if (memory >= 0)
		x->reply_fds[x->reply_fd_count++] = memory;
	return 0;
}

/* ---- what a former mounter left ---- */

void each_marked_mount(void (*visit)(void *ctx, const struct marked_mount *mark), void *ctx)
{
	FILE *f = fopen("/proc/self/mountinfo", "re");
	struct marked_mount mark;
	char *line = NULL;
	size_t size = 0;

	if (!f)
		log_write(LOG_WARN, "cannot find existing mounts: /proc/self/mountinfo is unreadable", NULL);
	while (f && getline(&line, &size, f) > 0)
		if (mark_read(line, geteuid(), &mark))
			visit(ctx, &mark);
	free(line);
	if (f)
		(void)fclose(f);
}

static void adopt(void *ctx, const struct marked_mount *mark)
{
	struct mounter *m = ctx;
	struct session *s = session_free_slot(m);
	size_t client = 0;

	while (client < m->client_count && strcmp(m->clients[client].socket, mark->socket) != 0)
		client++;
	/* The first line of a session is its mount; others are copies that somebody made of it. */
	if (mark->kind != MARK_SESSION || !may_hold_session(m, mark->path) || strcmp(mark->root, "/") != 0 ||
	    client == m->client_count || !s || session_find(m, ANY_CLIENT, mark->session) ||
	    !path_is_clean(mark->path, MOUNTER_PATH_MAX))
		return;
	*s = (struct session){
		.used = true, .client = client, .dev_fd = -1, .memory_fd = -1, .minor = mark->minor};
	memcpy(s->id, mark->session, sizeof s->id);
	memcpy(s->path, mark->path, strlen(mark->path) + 1);
	log_write(LOG_INFO, "adopted a mount of the previous mounter", LOG_STR("path", s->path), NULL);
}

void adopt_marked_mounts(struct mounter *m)
{
	each_marked_mount(adopt, m);
}

/* The connection of a FUSE descriptor, where the kernel tells (6.12 does not, 6.18 does); -1: not. It is the mount's device. */
static long connection_of(int fd)
{
	static const char key[] = "fuse_connection:";
	char path[40], text[512];

	(void)snprintf(path, sizeof path, "/proc/self/fdinfo/%d", fd);
	CLEANUP(fd_close) int info = open(path, O_RDONLY | O_CLOEXEC);
	ssize_t n = info < 0 ? -1 : read(info, text, sizeof text - 1);
	text[MAX(n, 0)] = 0;
	const char *at = strstr(text, key);
	return at ? strtol(at + sizeof key - 1, NULL, 10) : -1;
}

/* NULL when @fd may be the device of @s, else why not. Where the kernel does not tell whose it is, another connection of the
 * same client can be given for it: then the client's own checked files are registered there, with which it gains nothing. */
static const char *device_refusal(const struct session *s, int fd)
{
	int flags = fcntl(fd, F_GETFL);

	if (flags < 0 || flags & O_PATH)
		return "it was opened with O_PATH";
	if (!is_fuse_device(fd))
		return "it is not /dev/fuse";
	if ((flags & O_ACCMODE) != O_RDWR)
		return "it is not opened for reading and writing";
	if (!serves_mount(fd))
		return "it serves no mount";
	long connection = connection_of(fd);
	return connection >= 0 && connection != (long)s->minor ? "it serves another mount" : NULL;
}

int give_back(struct mounter *m, struct exchange *x)
{
	struct session *s = x->session;

	(void)m;
	if (s->dev_fd >= 0)
		return refuse(x, -EEXIST, "the mounter already has this mount's file descriptors");
	const char *why = device_refusal(s, x->fds[0]);
	if (why)
		return refuse(x, -EACCES, why);
	CLEANUP(fd_close) int device = fcntl(x->fds[0], F_DUPFD_CLOEXEC, 3);
	int r = device < 0 ? -errno : keep_memory(x, x->fds[1], &s->memory_fd);
	if (!r)
		s->dev_fd = fd_take(&device);
	return r;
}
