#include "cache-node/fuse/base/farewell.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "cache-node/fuse/base/volume_memory.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/fuse_kernel.h"

#define SILENCE_MS 500            /* after which nobody asks any more, once it has come */
#define LINGER_NS  (5 * NS_PER_S) /* for who asks again and again */

struct farewell {
	int dev_fd;
	int64_t patience_ns;
	_Atomic int refs; /* its owner's and its thread's */
	pthread_mutex_t lock;
	pthread_cond_t ends;
	_Atomic bool ended;   /* another mount is there; set under the lock */
	_Atomic bool stopped; /* this one is served again; the same */
	bool gone;            /* the thread reads no more; guarded by lock */
};

static void unref(struct farewell *f)
{
	if (atomic_fetch_sub(&f->refs, 1) != 1)
		return;
	(void)fd_close(f->dev_fd);
	(void)pthread_mutex_destroy(&f->lock);
	(void)pthread_cond_destroy(&f->ends);
	(void)mem_free(f);
}

static void wait_for_the_end(struct farewell *f)
{
	int64_t until = clock_mono_ns() + f->patience_ns;

	(void)pthread_mutex_lock(&f->lock);
	while (!f->ended && !f->stopped && clock_mono_ns() < until)
		clock_cond_wait_until(&f->ends, &f->lock, until);
	(void)pthread_mutex_unlock(&f->lock);
}

static bool wants_no_answer(uint32_t opcode)
{
	return opcode == FUSE_FORGET || opcode == FUSE_BATCH_FORGET || opcode == FUSE_INTERRUPT;
}

/* False when the mount has gone. */
static bool answer_one(struct farewell *f)
{
	alignas(8) uint8_t request[RW_BUFFER_BYTES]; /* the kernel insists on room for the largest WRITE */
	struct fuse_in_header in;
	ssize_t n = read(f->dev_fd, request, sizeof request);

	if (n < (ssize_t)sizeof in)
		return n < 0 && (errno == EINTR || errno == EAGAIN || errno == ENOENT);
	memcpy(&in, request, sizeof in);
	struct fuse_out_header out = {.len = sizeof out, .error = -ESTALE, .unique = in.unique};
	if (!wants_no_answer(in.opcode))
		(void)!write(f->dev_fd, &out, sizeof out); /* whoever asked may have been killed */
	return true;
}

/* False when nobody asked for a while, and another mount is there; or when this one has gone. */
static bool answer_next(struct farewell *f)
{
	struct pollfd p = {.fd = f->dev_fd, .events = POLLIN};
	int n = atomic_load(&f->stopped) ? 0 : poll(&p, 1, SILENCE_MS);

	if (atomic_load(&f->stopped))
		return false;
	return n > 0 ? answer_one(f) : n < 0 ? errno == EINTR : !atomic_load(&f->ended);
}

static void *main_of(void *arg)
{
	struct farewell *f = arg;
	const struct fuse_out_header resend = {.len = sizeof resend, .error = NOTIFY_RESEND};

	(void)prctl(PR_SET_NAME, "farewell");
	fd_set_blocking(f->dev_fd, false); /* who asked may be killed between poll() and read() */
	wait_for_the_end(f);
	/* What a former worker had read lies where it cannot be found. An older kernel refuses, and ends it with the descriptor. */
	if (!atomic_load(&f->stopped))
		(void)!write(f->dev_fd, &resend, sizeof resend);
	while (!atomic_load(&f->ended))
		if (!answer_next(f))
			break;
	for (int64_t until = clock_mono_ns() + LINGER_NS; clock_mono_ns() < until;)
		if (!answer_next(f))
			break;
	fd_set_blocking(f->dev_fd, true);
	(void)pthread_mutex_lock(&f->lock);
	f->gone = true;
	(void)pthread_cond_broadcast(&f->ends);
	(void)pthread_mutex_unlock(&f->lock);
	unref(f);
	return NULL;
}

int farewell_new(int dev_fd, int64_t patience_ns, struct farewell **ret)
{
	struct farewell *f = mem_calloc(1, sizeof *f);
	pthread_t thread;

	if (!f)
		return -ENOMEM;
	f->patience_ns = patience_ns;
	atomic_store(&f->refs, 1);
	(void)pthread_mutex_init(&f->lock, NULL);
	clock_cond_init(&f->ends);
	f->dev_fd = fcntl(dev_fd, F_DUPFD_CLOEXEC, 3);
	int r = f->dev_fd < 0 ? -errno : 0;
	atomic_fetch_add(&f->refs, !r);
	if (!r && (r = -pthread_create(&thread, NULL, main_of, f)))
		unref(f);
	if (r) {
		unref(f);
		return r;
	}
	(void)pthread_detach(thread);
	*ret = f;
	return 0;
}

/* f->lock is held. */
static void tell(struct farewell *f, _Atomic bool *what)
{
	atomic_store(what, true);
	(void)pthread_cond_broadcast(&f->ends);
}

void farewell_end(struct farewell *f)
{
	if (!f)
		return;
	(void)pthread_mutex_lock(&f->lock);
	tell(f, &f->ended);
	(void)pthread_mutex_unlock(&f->lock);
	unref(f);
}

void farewell_stop(struct farewell *f)
{
	if (!f)
		return;
	(void)pthread_mutex_lock(&f->lock);
	tell(f, &f->stopped);
	while (!f->gone)
		(void)pthread_cond_wait(&f->ends, &f->lock);
	(void)pthread_mutex_unlock(&f->lock);
	unref(f);
}
