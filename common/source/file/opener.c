#include "common/source/file/opener.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/open_as.h"

#define RECONNECT_NS (20 * NS_PER_S) /* for a mounter that is being replaced */

enum { IDLE_MAX = 8, RECONNECT_PAUSE_MS = 50 };

struct file_opener {
	int (*connect)(void *ctx, const char *volume, const char *identity);
	void *ctx;
	char *volume, *identity, *root;
	pthread_mutex_t lock; /* guards the rest; a leaf */
	int idle[IDLE_MAX];
	size_t idle_count;
};

struct file_opener *file_opener_new(const struct source_config *config)
{
	struct file_opener *o = mem_calloc(1, sizeof *o);

	if (!o)
		return NULL;
	(void)pthread_mutex_init(&o->lock, NULL);
	o->connect = config->file.connect;
	o->ctx = config->file.connect_ctx;
	o->volume = mem_strdup(config->file.volume);
	o->identity = mem_strdup(config->setting[SOURCE_ACCOUNT]);
	o->root = mem_strdup(config->setting[SOURCE_PREFIX] ? config->setting[SOURCE_PREFIX] : "");
	return o->volume && o->identity && o->root ? o : file_opener_free(o);
}

struct file_opener *file_opener_free(struct file_opener *o)
{
	if (!o)
		return NULL;
	while (o->idle_count)
		(void)fd_close(o->idle[--o->idle_count]);
	(void)pthread_mutex_destroy(&o->lock);
	(void)mem_free(o->volume);
	(void)mem_free(o->identity);
	(void)mem_free(o->root);
	return mem_free(o);
}

static int take_socket(struct file_opener *o)
{
	(void)pthread_mutex_lock(&o->lock);
	int fd = o->idle_count ? o->idle[--o->idle_count] : -1;
	(void)pthread_mutex_unlock(&o->lock);
	return fd >= 0 ? fd : o->connect(o->ctx, o->volume, o->identity);
}

/* False if there was no answer. A failure of the connection must never look like a missing file. */
static bool ask(struct file_opener *o, const struct open_request *q, int *ret)
{
	CLEANUP(fd_close) int sock = take_socket(o);
	int fds[FD_PASS_MAX];
	int32_t status;
	size_t count;

	*ret = sock == -EPERM ? -EACCES : -ENOTCONN;
	if (sock < 0 || fd_send(sock, q, sizeof *q, NULL, 0) != 0 ||
	    fd_recv(sock, &status, sizeof status, fds, &count) != sizeof status)
		return sock == -EPERM;
	*ret = count ? fds[0] : status < 0 ? status : -EPROTO;
	LOCK_GUARD(&o->lock);
	if (o->idle_count < IDLE_MAX)
		o->idle[o->idle_count++] = fd_take(&sock);
	return true;
}

int file_opener_open(struct file_opener *o, const char *path, int flags)
{
	int64_t until_ns = clock_mono_ns() + RECONNECT_NS;
	struct open_request q = {.flags = flags};
	int fd;

	if (snprintf(q.root, sizeof q.root, "%s", o->root) >= (int)sizeof q.root ||
	    snprintf(q.path, sizeof q.path, "%s", path) >= (int)sizeof q.path)
		return -ENAMETOOLONG;
	while (!ask(o, &q, &fd) && clock_mono_ns() < until_ns)
		(void)poll(NULL, 0, RECONNECT_PAUSE_MS);
	return fd;
}
