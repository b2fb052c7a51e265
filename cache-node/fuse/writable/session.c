/*
 * The threads of a writable session, and the slots and buffers that they read requests into.
 */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "cache-node/fuse/writable/internal.h"
#include "common/base/bytes.h"
#include "common/base/fd.h"
#include "common/base/mem.h"

#define READERS_MAX 3u /* the kernel wakes them in turn, so more would only touch more buffers */
#define ALL_BUFFERS ((1u << RW_BUFFERS) - 1)

static void *serve(void *arg);

static size_t buffer_bytes(const struct rw_session *s)
{
	return s->writable ? RW_BUFFER_BYTES : FUSE_MIN_READ_BUFFER;
}

static bool start_thread(struct rw_session *s, struct rw_thread *t)
{
	ASSERT_LOCKED(&s->lock);
	t->session = s;
	t->started = pthread_create(&t->id, NULL, serve, t) == 0;
	return t->started;
}

/* Some thread must be reading, or one request that waits would hold up all others. */
static void ensure_reader(struct rw_session *s)
{
	ASSERT_LOCKED(&s->lock);
	if (s->reading || s->ended || s->busy_buffers == ALL_BUFFERS)
		return;
	(void)pthread_cond_signal(&s->turn);
	for (size_t i = 0; !s->sleeping && i < RW_SLOTS; i++)
		if (!s->threads[i].started && start_thread(s, &s->threads[i]))
			return;
}

/* False when the mount is gone. */
static bool take_buffer(struct rw_session *s, struct rw_slot *slot)
{
	LOCK_GUARD(&s->lock);
	s->sleeping++;
	while (!s->ended && (s->reading >= READERS_MAX || s->busy_buffers == ALL_BUFFERS))
		(void)pthread_cond_wait(&s->turn, &s->lock);
	s->sleeping--;
	if (s->ended)
		return false;
	s->reading++;
	slot->buffer = (uint32_t)__builtin_ctz(~s->busy_buffers);
	s->busy_buffers |= 1u << slot->buffer;
	/* A page fault while the kernel copies a request to a process that is being killed would lose the request. */
	if (!(s->faulted_buffers & 1u << slot->buffer))
		memset(s->memory->buffers[slot->buffer], 0, buffer_bytes(s));
	s->faulted_buffers |= 1u << slot->buffer;
	return true;
}

static void free_buffer(struct rw_session *s, const struct rw_slot *slot)
{
	ASSERT_LOCKED(&s->lock);
	s->busy_buffers &= ~(1u << slot->buffer);
}

static void end_session(struct rw_session *s)
{
	(void)pthread_mutex_lock(&s->lock);
	bool first = !s->ended;
	s->ended = true;
	(void)pthread_cond_broadcast(&s->turn);
	(void)pthread_mutex_unlock(&s->lock);
	if (first && s->view.ended)
		s->view.ended(s->view.ctx, NULL);
}

static void read_request(struct rw_session *s, struct rw_slot *slot)
{
	uint8_t *buffer = s->memory->buffers[slot->buffer];

	while (!slot->once.client)
		(void)!getrandom(&slot->once.client, sizeof slot->once.client, 0);
	slot->once.sequence++;
	slot->once.applied = slot->once.repeated = false;
	memset(buffer, 0, sizeof(struct fuse_in_header));
	slot->state = RW_IN_BUFFER;
	ssize_t n = read(s->dev_fd, buffer, buffer_bytes(s));
	if (n < (ssize_t)sizeof(struct fuse_in_header)) {
		slot->state = RW_FREE;
		if (n >= 0 || (errno != EINTR && errno != EAGAIN && errno != ENOENT))
			end_session(s);
	} else if ((size_t)n <= sizeof slot->request) {
		memcpy(slot->request, buffer, (size_t)n);
		slot->state = RW_IN_SLOT;
	}
	LOCK_GUARD(&s->lock);
	s->reading--;
	if (slot->state != RW_IN_BUFFER)
		free_buffer(s, slot);
	ensure_reader(s);
}

static void finish_request(struct rw_session *s, struct rw_slot *slot)
{
	uint32_t state = slot->state;

	if (state == RW_ANSWERED)
		rw_send_stored(s, slot);
	else if (state != RW_FREE)
		rw_answer(s, slot, state == RW_IN_SLOT ? slot->request : s->memory->buffers[slot->buffer]);
	slot->state = RW_FREE;
	if (state != RW_IN_BUFFER)
		return;
	LOCK_GUARD(&s->lock);
	free_buffer(s, slot);
}

static void *serve(void *arg)
{
	struct rw_thread *t = arg;
	struct rw_session *s = t->session;
	struct rw_slot *slot = &s->memory->slots[t - s->threads];

	(void)pthread_setname_np(pthread_self(), "fuse-rw");
	for (finish_request(s, slot); take_buffer(s, slot); finish_request(s, slot))
		read_request(s, slot);
	return NULL;
}

static bool holds_request(struct rw_session *s, const struct rw_slot *slot)
{
	bool in_buffer = slot->state == RW_IN_BUFFER && slot->buffer < RW_BUFFERS;
	const struct fuse_in_header *in =
		(const void *)(in_buffer ? s->memory->buffers[slot->buffer] : slot->request);

	if (!in_buffer && slot->state != RW_IN_SLOT)
		return slot->state == RW_ANSWERED;
	return in->len >= sizeof *in && in->len <= (in_buffer ? RW_BUFFER_BYTES : sizeof slot->request);
}

/* What a former worker left is answered by the threads, so that startup waits for no master. */
static bool start_threads(struct rw_session *s)
{
	bool any = false;

	LOCK_GUARD(&s->lock);
	for (size_t i = 0; i < RW_SLOTS; i++) {
		struct rw_slot *slot = &s->memory->slots[i];
		if (!holds_request(s, slot)) {
			slot->state = RW_FREE;
			continue;
		}
		s->busy_buffers |= slot->state == RW_IN_BUFFER ? 1u << slot->buffer : 0;
		slot->once.repeated = true;
		s->recovered++;
		(void)start_thread(s, &s->threads[i]);
	}
	ensure_reader(s);
	for (size_t i = 0; i < RW_SLOTS; i++)
		any |= s->threads[i].started;
	return any;
}

/* The version is kept in the memory, so that a successor needs no master to find it. */
static void pin_version(struct rw_session *s, const struct vfs_version *head)
{
	struct shm_version *kept = &s->shm.h->versions[0];

	if (s->shm.h->current != 0) {
		*kept = (struct shm_version){
			.number = head->number, .root = head->root, .config = head->config};
		s->shm.h->current = 0;
	}
	s->version = kept->number;
	(void)!vfs_tree_open(s->view.fs, &(struct vfs_version){kept->number, kept->root, kept->config},
			     &s->pinned, NULL);
}

int rw_session_new(const struct session_config *config, struct volume *volume, struct rw_session **ret,
		   struct err *err)
{
	CLEANUP(rw_session_free) struct rw_session *s = mem_calloc(1, sizeof *s);

	if (!s)
		return err_set(err, -ENOMEM, "out of memory");
	(void)pthread_mutex_init(&s->lock, NULL);
	(void)pthread_cond_init(&s->turn, NULL);
	(void)pthread_mutex_init(&s->backing_lock, NULL);
	rw_lock_waiters_init(s);
	s->mounter = config->mounter;
	s->view = config->view;
	s->volume = volume;
	s->dev_fd = fcntl(config->dev_fd, F_DUPFD_CLOEXEC, 3);
	if (s->dev_fd < 0)
		return err_set(err, -errno, "duplicating /dev/fuse: %s", err_text(errno));
	fd_set_blocking(s->dev_fd, true);
	int r = shm_map(config->memory_fd, &s->shm, err);
	if (r)
		return r;
	s->memory = s->shm.volume;
	s->writable = s->shm.h->features & SHM_WRITABLE;
	s->shared = s->shm.h->features & SHM_SHARED;
	s->kills_setid = s->shared && s->shm.h->offered.flags & FUSE_HANDLE_KILLPRIV_V2;
	s->mount_id = get_le64(s->shm.h->session);
	s->kernel_cache = kernel_cache_new(volume, s->dev_fd, &s->shm.h->offered, s->shm.h->current == 0);
	pin_version(s, &config->version);
	if (!s->kernel_cache || next_files_new(volume, s->view.fs, &s->next_files) != 0 ||
	    rw_handles_adopt(s) != 0 || !start_threads(s))
		return err_set(err, -ENOMEM, "cannot start a mount: out of memory or threads");
	rw_lock_waiters_resume(s);
	*ret = TAKE(s);
	return 0;
}

static bool is_started(struct rw_session *s, const struct rw_thread *t)
{
	LOCK_GUARD(&s->lock);
	return t->started;
}

struct rw_session *rw_session_free(struct rw_session *s)
{
	bool joined[RW_SLOTS] = {0};

	if (!s)
		return NULL;
	/* Threads are started until the mount is gone, which the first join waits for. */
	for (size_t turn = 0, i = 0; turn < 2 * RW_SLOTS; i = ++turn % RW_SLOTS)
		if (!joined[i] && is_started(s, &s->threads[i]))
			joined[i] = pthread_join(s->threads[i].id, NULL) == 0;
	rw_lock_waiters_stop(s);
	order_window_free(&s->prefetch);
	if (s->memory)
		rw_handles_close(s);
	(void)kernel_cache_free(s->kernel_cache);
	(void)next_files_free(s->next_files);
	while (s->spare_count)
		(void)mem_free(s->spare_replies[--s->spare_count]);
	(void)vfs_tree_close(s->pinned);
	shm_unmap(&s->shm);
	(void)fd_close(s->dev_fd);
	return mem_free(s);
}

void rw_session_stats(struct rw_session *s, struct session_stats *ret)
{
	LOCK_GUARD(&s->lock);
	*ret = (struct session_stats){.version = s->version,
				      .of_volume = true,
				      .passthrough = s->shm.h->features & SHM_PASSTHROUGH,
				      .opens_passthrough = s->opened_passthrough,
				      .writable = s->writable,
				      .local_locks = !s->shared,
				      .opens = s->open_count,
				      .recovered = s->recovered,
				      .requests = s->requests,
				      .reads = s->reads,
				      .opens_cached = s->opened,
				      .errors = s->errors};
	memcpy(ret->dataset, s->shm.h->dataset, sizeof ret->dataset);
	memcpy(ret->target, s->shm.h->target, sizeof ret->target);
	memcpy(ret->session, s->shm.h->session, sizeof ret->session);
}
