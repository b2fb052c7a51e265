/*
 * Backing ids: the mounter registers a complete file with the kernel, which then reads it without us.
 *
 * The mounter is another process and may hang. It is asked under no lock, waits are short, and after one that failed it is
 * left alone for a while: opens are served in cached mode meanwhile, and ids to close are remembered, in memory that
 * outlives this process.
 */
#include <errno.h>

#include "cache-node/fuse/readonly/internal.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"

#define HUNG_PAUSE_NS  (10 * NS_PER_S) /* after it did not answer in time */
#define ERROR_PAUSE_NS (1 * NS_PER_S)  /* after it was not there, or refused */
#define AGAIN_S        1               /* so often it is asked for a file that it cannot judge yet */

struct backing {
	_Atomic int64_t resume_ns;  /* CLOCK_MONOTONIC: until then the mounter is not asked */
	_Atomic int64_t refused_ns; /* the same: a file was refused last */
	pthread_mutex_t lock;       /* guards shm.unused */
};

int backing_new(struct session *s)
{
	s->backing = mem_calloc(1, sizeof *s->backing);
	if (!s->backing)
		return -ENOMEM;
	(void)pthread_mutex_init(&s->backing->lock, NULL);
	return 0;
}

/* Whether an error of BACKING_OPEN is about that one file: it lies on an overlay, or is not the node's own, or a mounter that was
 * started anew does not know that yet. */
static bool is_of_file(int r)
{
	return r == -ELOOP || r == -EACCES || r == -EINVAL || r == -EAGAIN;
}

/* Whether it says that this mount can never pass anything through. */
static bool is_final(int r)
{
	return r == -EPERM || r == -EOPNOTSUPP || r == -ENOSYS || r == -ENOTTY;
}

static bool is_paused(struct session *s)
{
	return clock_mono_ns() < atomic_load(&s->backing->resume_ns);
}

static void note_failure(struct session *s, int r, const struct err *err)
{
	int64_t now = clock_mono_ns();

	/* Thousands of files may be refused, one after the other. */
	if (!is_of_file(r) || now - atomic_exchange(&s->backing->refused_ns, now) > ERROR_PAUSE_NS)
		log_write(LOG_WARN, "FUSE passthrough is unavailable; using the page cache",
			  LOG_STR("why", err_words(err, r)),
			  LOG_STR("for", is_of_file(r) ? "this file, and perhaps others"
					 : is_final(r) ? "this mount"
						       : "a while"),
			  NULL);
	if (is_of_file(r))
		return;
	if (is_final(r))
		s->passthrough = false;
	atomic_store(&s->backing->resume_ns,
		     clock_mono_ns() + (r == -ETIMEDOUT ? HUNG_PAUSE_NS : ERROR_PAUSE_NS));
}

static bool may_ask_for(const struct shm_node *node)
{
	return !(node->flags & SHM_NODE_REFUSED) &&
	       (!node->put_off_s || shm_now_s() - node->put_off_s > AGAIN_S);
}

bool backing_is_worth_it(const struct session *s, const struct open_file *f)
{
	return s->passthrough && f->object && f->size >= BACKING_LEAST;
}

bool backing_is_wanted(struct session *s, struct shm_node *node, struct open_file *f)
{
	bool superseded = (node->flags & SHM_NODE_DETACHED || s->shm.h->features & SHM_PINNED) &&
			  atomic_load(&node->opens_cached);

	return backing_is_worth_it(s, f) && !superseded && atomic_load(&node->backing_id) <= 0 &&
	       may_ask_for(node) && !is_paused(s) && cache_object_state(f->object) == CACHE_COMPLETE;
}

/* ---- closing ---- */

static int64_t next_try_ns(struct session *s)
{
	return MAX(atomic_load(&s->backing->resume_ns), clock_mono_ns() + ERROR_PAUSE_NS);
}

/* Without room the id stays open until the mount ends: it costs the space of a file that was evicted. */
void backing_close_later(struct session *s, int32_t id)
{
	(void)pthread_mutex_lock(&s->backing->lock);
	uint32_t count = atomic_load(&s->shm.h->unused_count);
	if (count < SHM_UNUSED_MAX) {
		s->shm.unused[count] = id;
		atomic_store(&s->shm.h->unused_count, count + 1);
	}
	(void)pthread_mutex_unlock(&s->backing->lock);
}

/* It leaves the list before it is closed: a successor must not close it again, for it may be another file's by then. */
static int32_t next_to_close(struct session *s)
{
	(void)pthread_mutex_lock(&s->backing->lock);
	uint32_t count = MIN(atomic_load(&s->shm.h->unused_count), SHM_UNUSED_MAX);
	int32_t id = count ? s->shm.unused[--count] : 0;
	atomic_store(&s->shm.h->unused_count, count);
	(void)pthread_mutex_unlock(&s->backing->lock);
	return id;
}

/* False: not now; the id is remembered. */
static bool close_one(struct session *s, int32_t id)
{
	int r = is_paused(s) ? -EAGAIN : mounter_backing_close(s->mounter, s->shm.h->session, id, NULL);

	if (r == -ETIMEDOUT || r == -ENOTCONN)
		atomic_store(&s->backing->resume_ns,
			     clock_mono_ns() + (r == -ETIMEDOUT ? HUNG_PAUSE_NS : ERROR_PAUSE_NS));
	if (r == -ETIMEDOUT || r == -ENOTCONN || r == -EAGAIN)
		backing_close_later(s, id);
	else if (r)
		log_write(LOG_DEBUG, "cannot release a passthrough backing id before unmount",
			  LOG_INT("id", id), NULL);
	return r == 0;
}

void backing_close(struct session *s, int32_t id)
{
	if (id > 0 && !close_one(s, id))
		notify_at(s, next_try_ns(s));
}

int64_t backing_close_rest(struct session *s)
{
	for (int32_t id; (id = next_to_close(s)) > 0;)
		if (!close_one(s, id))
			return next_try_ns(s);
	return 0;
}

/* ---- opening ---- */

int32_t backing_ask(struct session *s, struct open_file *f)
{
	struct err err = {0};
	int32_t id = 0;
	CLEANUP(fd_close) int fd = cache_object_file(f->object);

	if (fd == -EAGAIN)
		return 0;
	int r = fd < 0 ? fd : mounter_backing_open(s->mounter, s->shm.h->session, fd, &id, &err);
	if (r) {
		note_failure(s, r, &err);
		return r == -EAGAIN ? BACKING_PUT_OFF : is_of_file(r) ? BACKING_REFUSED : 0;
	}
	return id;
}

int32_t backing_install(struct session *s, struct shm_node *node, int32_t id)
{
	if (id == BACKING_REFUSED && node)
		node->flags |= SHM_NODE_REFUSED;
	if (id == BACKING_PUT_OFF && node)
		node->put_off_s = MAX(shm_now_s(), 1u);
	if (id <= 0)
		return 0;
	if (!node || atomic_load(&node->opens_cached) || atomic_load(&node->backing_id) > 0)
		return id; /* another open was faster */
	atomic_store(&node->backing_id, id);
	if (node->flags & SHM_NODE_PAGES)
		notify_inode(s, atomic_load(&node->id)); /* the same bytes need not lie in memory twice */
	return 0;
}
