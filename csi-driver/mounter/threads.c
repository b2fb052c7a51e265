/*
 * Answers questions about the callers of FUSE requests, whose ids belong to the mounter's PID namespace. A read of /proc can wait
 * for the process in question, so each gets a thread.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "csi-driver/mounter/state.h"
#include "csi-driver/mounter/thread_status.h"

#define QUERIES_MAX 64 /* of one client at once */

struct query {
	struct client *client;
	int peer;
	uint32_t thread;
	struct mounter_reply reply;
};

static FILE *open_proc(uint32_t thread, const char *name)
{
	char path[64];

	(void)snprintf(path, sizeof path, "/proc/%u/task/%u/%s", thread, thread, name);
	return fopen(path, "re");
}

static int describe(uint32_t thread, uint64_t *ret)
{
	struct thread_status status = {0};
	char text[2048];
	FILE *file = open_proc(thread, "status");

	if (!file)
		return errno == ENOENT ? -ESRCH : -errno;
	while (fgets(text, sizeof text, file))
		thread_status_add(&status, text);
	(void)fclose(file);
	if (!status.process)
		return -ESRCH;
	*ret = status.process | (thread_status_is_fatal(&status) ? MOUNTER_THREAD_FATAL_SIGNAL : 0);
	if (status.has_memory) /* it may be closing files in execve(2), under a lock that reading stat needs */
		return 0;
	file = open_proc(thread, "stat");
	if (!file)
		return errno == ENOENT ? -ESRCH : -errno;
	text[fread(text, 1, sizeof text - 1, file)] = '\0';
	(void)fclose(file);
	*ret |= thread_stat_is_killed(text) ? MOUNTER_THREAD_KILLED : 0;
	return 0;
}

static void query_free(struct query *q)
{
	q->client->queries--;
	(void)fd_close(q->peer);
	free(q);
}

static void *answer(void *query)
{
	struct query *q = query;

	q->reply.status = describe(q->thread, &q->reply.value);
	(void)!fd_send(q->peer, &q->reply, sizeof q->reply, NULL, 0); /* the client may have given up */
	query_free(q);
	return NULL;
}

int describe_thread(struct mounter *m, struct exchange *x)
{
	struct client *client = &m->clients[x->client];

	if (!x->request->arg || x->request->arg > INT32_MAX)
		return refuse(x, -EINVAL, "not a thread id");
	if (client->queries >= QUERIES_MAX)
		return refuse(x, -EBUSY, "too many reads of /proc are in progress");
	struct query *q = malloc(sizeof *q);
	if (!q)
		return -ENOMEM;
	*q = (struct query){client, fcntl(x->peer, F_DUPFD_CLOEXEC, 3), (uint32_t)x->request->arg, x->reply};
	client->queries++;
	int r = q->peer < 0 ? -EMFILE : thread_start(answer, q);
	if (r)
		query_free(q);
	x->replied_elsewhere = !r;
	return r;
}
