/*
 * Reads requests into the session memory, and gives each a thread.
 *
 * Requests that wait hold nothing that those of another class need. Each class has its own share of threads, beyond which its
 * requests queue in their slots. A large request moves to a spool file rather than keep one of the last buffers.
 *
 * While all requests come from one caller, one thread reads and answers them in turn, and nobody reads the device meanwhile.
 * A monitor thread starts another reader if such a request takes long, whatever it waits for.
 */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <unistd.h>

#include "cache-node/fuse/base/busy_poll.h"
#include "cache-node/fuse/base/time_slice.h"
#include "cache-node/fuse/writable/append_order.h"
#include "cache-node/fuse/writable/internal.h"
#include "cache-node/fuse/writable/spool.h"
#include "cache-node/write/control.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/source/write/upload_window.h"

#define BUFFERS_PER_READER 5u /* the kernel wakes readers in turn, so more would only touch more buffers */
#define BUFFER_IDLE_NS     (2 * NS_PER_S) /* after which the memory of the further buffers is freed */
#define IDLE_THREADS_MAX   64u
#define ARRIVAL_NS NS_PER_S /* how long an append waits for a request that another thread may be reading */
#define EARLY_INTERRUPTS 32u
#define HEAD_BYTES       (sizeof(struct fuse_in_header) + sizeof(struct fuse_write_in))

#define SERIAL_STREAK    16u /* requests in a row from one caller, after which one thread serves the mount */
#define SERIAL_BYTES_MAX (64u << 10)     /* larger reads and writes are worth running in parallel */
#define UNREAD_MAX_NS    (2 * NS_PER_MS) /* how long one request may keep the device from being read */
#define SLOW_NS          (NS_PER_MS / 4) /* a request that takes longer has probably blocked */

enum request_class {
	CLASS_QUERY,
	CLASS_READ,
	CLASS_WRITE,
	CLASS_WRITEBACK, /* of mapped pages, which a write may be waiting for */
	CLASS_SYNC,
	CLASS_UPLOAD, /* waits for RW_FLUSH_XATTR */
	CLASS_CHANGE,
	CLASS_REMOVE,
	CLASS_RELEASE,
	CLASS_WAITING,     /* reads and queries that wait for the store */
	CLASS_INTERRUPTED, /* taken out of another queue, so that a killed caller can end */
	CLASS_IMMEDIATE,   /* never waits */
	CLASS_COUNT
};

/* A read takes up to 1 MiB for its reply. */
static const unsigned threads_max[CLASS_COUNT] = {
	[CLASS_QUERY] = 128,       [CLASS_READ] = 64,     [CLASS_WRITE] = 256,
	[CLASS_WRITEBACK] = 8,     [CLASS_SYNC] = 128,    [CLASS_UPLOAD] = 64,
	[CLASS_CHANGE] = 128,      [CLASS_REMOVE] = 64,   [CLASS_RELEASE] = 128,
	[CLASS_INTERRUPTED] = 128, [CLASS_WAITING] = 512, [CLASS_IMMEDIATE] = RW_ALL_SLOTS,
};

/* What this worker keeps for a slot in use. */
struct task {
	struct list link; /* in a queue, while it has no thread */
	uint64_t unique;  /* 0 until it is classified */
	enum request_class class;
	bool keeps_buffer, has_file;
	atomic_bool interrupted;
	struct ordered_append append;
};

struct rw_dispatcher {
	struct rw_session *session;
	int state_fd;
	unsigned buffers_max;  /* by the size of the node */
	struct busy_poll poll; /* of the only reader, while requests are served in turn */

	pthread_mutex_t lock; /* a leaf; guards the rest */
	pthread_cond_t work, finished, monitor_wake, append_turn;
	struct append_order append_order;
	bool ended, monitor_is_idle;
	uint32_t last_caller, streak;
	int64_t serial_began_ns;    /* when a request last began without another reader */
	bool was_slow[CLASS_COUNT]; /* the last request of the class */
	bool has_asked_masters; /* the last request of all. Polling would then take the CPU from their threads */
	unsigned threads, reading, idle;
	uint64_t busy_buffers, faulted_buffers; /* bits */
	int64_t trim_ns;                        /* when trim_buffers() is due; INT64_MAX: never */
	unsigned kept_buffers, used_slots;
	uint64_t busy_slots[RW_ALL_SLOTS / 64]; /* bits */
	uint64_t early_interrupts[EARLY_INTERRUPTS],
		early_count;   /* a ring of those that overtook their request */
	struct list recovered; /* of a former worker, and not classified yet */
	struct list queues[CLASS_COUNT];
	unsigned running[CLASS_COUNT];
	struct task tasks[RW_ALL_SLOTS];
};

static void *serve(void *dispatcher);

static uint32_t index_of(const struct rw_dispatcher *d, const struct task *t)
{
	return (uint32_t)(t - d->tasks);
}

static struct rw_slot *slot_of(const struct rw_dispatcher *d, const struct task *t)
{
	uint32_t i = index_of(d, t);

	return i < RW_SLOTS ? &d->session->memory->slots[i] : &d->session->extension->slots[i - RW_SLOTS];
}

static uint32_t slots_high(const struct rw_dispatcher *d)
{
	return MAX(RW_SLOTS, MIN(d->session->extension->slots_high, RW_ALL_SLOTS));
}

static struct spool_key spool_key_of(const struct rw_dispatcher *d, const struct task *t)
{
	return (struct spool_key){d->state_fd, d->session->mount_id, index_of(d, t)};
}

static uint8_t *buffer_at(const struct rw_dispatcher *d, uint32_t i)
{
	return i < RW_BUFFERS ? d->session->memory->buffers[i]
			      : d->session->extension->buffers[i - RW_BUFFERS];
}

static unsigned readers_max(const struct rw_dispatcher *d)
{
	return d->buffers_max / BUFFERS_PER_READER;
}

static void release_buffer(struct rw_dispatcher *d, uint32_t i)
{
	d->busy_buffers &= ~(UINT64_C(1) << i);
	if (i < RW_BUFFERS)
		return;
	if (d->trim_ns == INT64_MAX)
		(void)pthread_cond_signal(&d->monitor_wake);
	d->trim_ns = clock_mono_ns() + BUFFER_IDLE_NS;
}

/* Frees the pages of the further buffers that are not in use. A page may be larger than their alignment. */
static void trim_buffers(struct rw_dispatcher *d)
{
	size_t page = (size_t)sysconf(_SC_PAGESIZE);

	for (uint32_t i = RW_BUFFERS; i < RW_ALL_BUFFERS; i++) {
		if (d->busy_buffers >> i & 1)
			continue;
		size_t skip = -(uintptr_t)buffer_at(d, i) % page;
		(void)madvise(buffer_at(d, i) + skip, (RW_BUFFER_BYTES - skip) / page * page, MADV_REMOVE);
		d->faulted_buffers &= ~(UINT64_C(1) << i);
	}
	d->trim_ns = INT64_MAX;
}

static struct fuse_in_header *request_in(const struct rw_dispatcher *d, struct rw_slot *slot)
{
	return (void *)(slot->state == RW_IN_BUFFER ? buffer_at(d, slot->buffer) : slot->request);
}

static size_t buffer_bytes(const struct rw_dispatcher *d)
{
	return d->session->writable ? RW_BUFFER_BYTES : FUSE_MIN_READ_BUFFER;
}

static enum request_class class_of(const struct rw_session *s, const struct fuse_in_header *in)
{
	const void *arg = in + 1;

	switch (in->opcode) {
	case FUSE_INTERRUPT:
	case FUSE_FORGET:
	case FUSE_BATCH_FORGET:
		return CLASS_IMMEDIATE;
	case FUSE_READ:
		return CLASS_READ;
	case FUSE_WRITE:
		return ((const struct fuse_write_in *)arg)->write_flags & FUSE_WRITE_CACHE ? CLASS_WRITEBACK
											   : CLASS_WRITE;
	case FUSE_GETXATTR:
		return strncmp((const char *)arg + sizeof(struct fuse_getxattr_in), RW_FLUSH_XATTR,
			       sizeof RW_FLUSH_XATTR) == 0
			       ? CLASS_UPLOAD
			       : CLASS_QUERY;
	case FUSE_FSYNC:
	case FUSE_FSYNCDIR:
		return CLASS_SYNC;
	case FUSE_FLUSH:
	case FUSE_RELEASE:
		if (!(s->memory->handles[*(const uint64_t *)arg % RW_HANDLES].flags & RW_HANDLE_WRITE))
			return CLASS_QUERY;
		return in->opcode == FUSE_FLUSH ? CLASS_SYNC : CLASS_RELEASE;
	case FUSE_UNLINK:
	case FUSE_RMDIR:
		return CLASS_REMOVE;
	case FUSE_OPEN:
		return ((const struct fuse_open_in *)arg)->flags & (O_ACCMODE | O_TRUNC) ? CLASS_CHANGE
											 : CLASS_QUERY;
	default:
		return rw_is_change(in->opcode) ? CLASS_CHANGE : CLASS_QUERY;
	}
}

/* ---- threads ---- */

static bool is_serial(const struct rw_dispatcher *d)
{
	return d->streak >= SERIAL_STREAK;
}

/* Releases have no caller. Any other request without one may be from anybody. */
static void note_caller(struct rw_dispatcher *d, const struct task *t)
{
	const struct fuse_in_header *in = request_in(d, slot_of(d, t));

	if (t->class == CLASS_IMMEDIATE || in->opcode == FUSE_RELEASE || in->opcode == FUSE_RELEASEDIR)
		return;
	bool is_large = in->opcode == FUSE_READ
				? ((const struct fuse_read_in *)(in + 1))->size > SERIAL_BYTES_MAX
				: in->len > HEAD_BYTES + SERIAL_BYTES_MAX;
	d->streak = in->pid && in->pid == d->last_caller && !is_large ? MIN(d->streak + 1, SERIAL_STREAK) : 0;
	d->last_caller = in->pid;
}

/* Whether the caller's next request can arrive before one of this class is answered. */
static bool is_asynchronous(enum request_class class)
{
	return class == CLASS_READ || class == CLASS_WRITEBACK || class == CLASS_RELEASE;
}

static bool can_read(const struct rw_dispatcher *d)
{
	return !d->ended && d->reading < (is_serial(d) || !d->append_order.has_begun ? 1 : readers_max(d)) &&
	       (unsigned)__builtin_popcountll(d->busy_buffers) < d->buffers_max &&
	       d->used_slots < RW_ALL_SLOTS;
}

static struct task *first_runnable(const struct rw_dispatcher *d)
{
	for (size_t c = 0; c < CLASS_COUNT; c++)
		if (!list_empty(&d->queues[c]) && d->running[c] < threads_max[c])
			return LIST_ENTRY(d->queues[c].next, struct task, link);
	return NULL;
}

/* A thread calls this before it may wait, so that another one reads, or runs what is ready. */
static void ensure_thread(struct rw_dispatcher *d)
{
	pthread_t thread;

	ASSERT_LOCKED(&d->lock);
	if ((d->reading || !can_read(d)) && list_empty(&d->recovered) && !first_runnable(d))
		return;
	if (d->idle) {
		(void)pthread_cond_signal(&d->work);
	} else if (pthread_create(&thread, NULL, serve, d) == 0) {
		(void)pthread_detach(thread);
		d->threads++;
		d->idle++;
	}
}

static void end_thread(struct rw_dispatcher *d)
{
	if (--d->threads == 0)
		(void)pthread_cond_signal(&d->finished);
}

static void *monitor(void *dispatcher)
{
	struct rw_dispatcher *d = dispatcher;

	(void)pthread_setname_np(pthread_self(), "fuse-rw-monitor");
	request_short_time_slice();
	LOCK_GUARD(&d->lock);
	while (!d->ended) {
		int64_t due_ns = d->serial_began_ns + UNREAD_MAX_NS;
		d->monitor_is_idle = clock_mono_ns() >= due_ns;
		if (d->monitor_is_idle)
			ensure_thread(d);
		if (clock_mono_ns() >= d->trim_ns)
			trim_buffers(d);
		clock_cond_wait_until(&d->monitor_wake, &d->lock, d->monitor_is_idle ? d->trim_ns : due_ns);
	}
	end_thread(d);
	return NULL;
}

/* Provides for other requests while this thread runs @t: at once, or through the monitor. */
static void hand_over(struct rw_dispatcher *d, const struct task *t, int64_t now_ns)
{
	if (!is_serial(d) || (is_asynchronous(t->class) && d->was_slow[t->class]) || first_runnable(d) ||
	    !list_empty(&d->recovered)) {
		ensure_thread(d);
		return;
	}
	d->serial_began_ns = now_ns;
	if (d->monitor_is_idle)
		(void)pthread_cond_signal(&d->monitor_wake);
}

/* ---- the steps of a request: each is called with the lock, and releases it while it blocks ---- */

static struct task *use_slot(struct rw_dispatcher *d, uint32_t index)
{
	struct task *t = &d->tasks[index];

	d->busy_slots[index / 64] |= UINT64_C(1) << index % 64;
	d->used_slots++;
	d->session->extension->slots_high = MAX(slots_high(d), index + 1);
	*t = (struct task){0};
	list_init(&t->link);
	return t;
}

static void free_slot(struct rw_dispatcher *d, struct task *t)
{
	t->unique = 0;
	d->busy_slots[index_of(d, t) / 64] &= ~(UINT64_C(1) << index_of(d, t) % 64);
	d->used_slots--;
}

static uint32_t first_free_slot(const struct rw_dispatcher *d)
{
	uint32_t word = 0;

	while (d->busy_slots[word] == UINT64_MAX)
		word++;
	return word * 64 + (uint32_t)__builtin_ctzll(~d->busy_slots[word]);
}

/* False when the mount is gone. */
static bool read_device(const struct rw_dispatcher *d, struct rw_slot *slot, bool is_faulted)
{
	uint8_t *buffer = buffer_at(d, slot->buffer);

	while (!slot->once.client)
		(void)!getrandom(&slot->once.client, sizeof slot->once.client, 0);
	slot->once.sequence++;
	slot->once.applied = slot->once.repeated = false;
	/* A page fault while the kernel copies a request to a process that is being killed would lose the request. */
	memset(buffer, 0, is_faulted ? sizeof(struct fuse_in_header) : buffer_bytes(d));
	slot->state = RW_IN_BUFFER;
	ssize_t n = read(d->session->dev_fd, buffer, buffer_bytes(d));
	if (n < (ssize_t)sizeof(struct fuse_in_header)) {
		slot->state = RW_FREE;
		return n < 0 && (errno == EINTR || errno == EAGAIN || errno == ENOENT);
	}
	if ((size_t)n <= sizeof slot->request) {
		memcpy(slot->request, buffer, (size_t)n);
		slot->state = RW_IN_SLOT;
	}
	return true;
}

static void end_session(struct rw_dispatcher *d)
{
	d->ended = true;
	(void)pthread_cond_broadcast(&d->work);
	(void)pthread_cond_signal(&d->monitor_wake);
	(void)pthread_mutex_unlock(&d->lock);
	if (d->session->view.ended)
		d->session->view.ended(d->session->view.ctx, NULL);
	(void)pthread_mutex_lock(&d->lock);
}

static void move_to_spool(struct rw_dispatcher *d, struct task *t)
{
	struct rw_slot *slot = slot_of(d, t);
	const struct fuse_in_header *in = request_in(d, slot);

	ensure_thread(d);
	(void)pthread_mutex_unlock(&d->lock);
	int r = spool_write(spool_key_of(d, t), in, in->len);
	(void)pthread_mutex_lock(&d->lock);
	d->session->spool_error = r;
	if (r)
		return;
	memcpy(slot->request, in, HEAD_BYTES);
	((struct fuse_in_header *)(void *)slot->request)->len = HEAD_BYTES;
	slot->state = RW_SPOOLED;
	t->has_file = true;
	release_buffer(d, slot->buffer);
}

static void enqueue(struct rw_dispatcher *d, struct task *t)
{
	if (t->interrupted && d->running[t->class] >= threads_max[t->class])
		t->class = CLASS_INTERRUPTED;
	list_push_back(&d->queues[t->class], &t->link);
}

static bool is_append(const struct fuse_in_header *in)
{
	const struct fuse_write_in *write = (const void *)(in + 1);

	return in->opcode == FUSE_WRITE && write->flags & O_APPEND &&
	       !(write->write_flags & FUSE_WRITE_CACHE);
}

static void note_order(struct rw_dispatcher *d, struct task *t, const struct fuse_in_header *in)
{
	append_order_note_arrival(&d->append_order, in->unique);
	if (is_append(in))
		append_order_add(&d->append_order, &t->append, in->unique, in->nodeid);
	if (d->append_order.appends)
		(void)pthread_cond_broadcast(&d->append_turn);
}

static void admit(struct rw_dispatcher *d, struct task *t)
{
	struct rw_slot *slot = slot_of(d, t);

	t->class = CLASS_IMMEDIATE;
	if (slot->state != RW_ANSWERED) {
		t->class = class_of(d->session, request_in(d, slot));
		t->unique = request_in(d, slot)->unique;
		note_caller(d, t);
		note_order(d, t, request_in(d, slot));
	}
	for (size_t i = 0; i < MIN(d->early_count, EARLY_INTERRUPTS); i++)
		if (d->early_interrupts[i] == t->unique)
			t->interrupted = true;
	if (slot->state == RW_IN_BUFFER && d->kept_buffers >= d->buffers_max - readers_max(d))
		move_to_spool(d, t);
	t->keeps_buffer = slot->state == RW_IN_BUFFER;
	d->kept_buffers += t->keeps_buffer;
	if (t->append.number && append_order_is_awaited(&d->append_order, &t->append))
		t->class = CLASS_IMMEDIATE; /* the later pieces may have all threads of its class */
	enqueue(d, t);
}

static void read_request(struct rw_dispatcher *d)
{
	struct task *t = use_slot(d, first_free_slot(d));
	struct rw_slot *slot = slot_of(d, t);

	slot->buffer = (uint32_t)__builtin_ctzll(~d->busy_buffers);
	uint64_t bit = UINT64_C(1) << slot->buffer;
	bool is_faulted = d->faulted_buffers & bit;
	d->busy_buffers |= bit;
	d->faulted_buffers |= bit;
	bool polls = !d->reading++ && is_serial(d) && !d->has_asked_masters;
	(void)pthread_mutex_unlock(&d->lock);
	if (polls)
		busy_poll(&d->poll, d->session->dev_fd);
	bool is_mounted = read_device(d, slot, is_faulted);
	(void)pthread_mutex_lock(&d->lock);
	d->reading--;
	if (slot->state != RW_IN_BUFFER)
		release_buffer(d, slot->buffer);
	if (slot->state == RW_FREE) {
		free_slot(d, t);
	} else {
		if (!d->reading)
			append_order_note_only_reader(&d->append_order, request_in(d, slot)->unique);
		admit(d, t);
	}
	if (!is_mounted && !d->ended)
		end_session(d);
}

/* If a spool file is unreadable, the head of its request is answered, which fails for lack of the rest. */
static void answer(const struct rw_dispatcher *d, const struct task *t)
{
	struct rw_slot *slot = slot_of(d, t);
	size_t len = 0;
	uint8_t *map = slot->state == RW_SPOOLED ? spool_map(spool_key_of(d, t), &len) : NULL;
	bool is_whole = map && ((const struct fuse_in_header *)(void *)map)->len == len;

	if (slot->state == RW_ANSWERED)
		rw_send_stored(d->session, slot);
	else
		rw_answer(d->session, slot, is_whole ? map : (uint8_t *)request_in(d, slot), &t->interrupted);
	if (map)
		(void)munmap(map, len);
	if (t->has_file)
		spool_remove(spool_key_of(d, t));
	slot->state = RW_FREE;
}

static void run(struct rw_dispatcher *d, struct task *t)
{
	int64_t began_ns = clock_mono_ns();
	enum request_class class = t->class;
	uint64_t asked = volumes_count_own_requests();

	list_remove(&t->link);
	d->running[t->class]++;
	hand_over(d, t, began_ns);
	(void)pthread_mutex_unlock(&d->lock);
	answer(d, t);
	(void)pthread_mutex_lock(&d->lock);
	d->running[t->class]--;
	if (t->append.number) {
		append_order_remove(&d->append_order, &t->append);
		(void)pthread_cond_broadcast(&d->append_turn);
	}
	d->was_slow[class] = clock_mono_ns() - began_ns > SLOW_NS;
	d->has_asked_masters = volumes_count_own_requests() != asked;
	if (t->keeps_buffer) {
		release_buffer(d, slot_of(d, t)->buffer);
		if (--d->kept_buffers == 0)
			d->session->spool_error = 0;
	}
	free_slot(d, t);
}

static void *serve(void *dispatcher)
{
	struct rw_dispatcher *d = dispatcher;

	(void)pthread_setname_np(pthread_self(), "fuse-rw");
	request_short_time_slice();
	LOCK_GUARD(&d->lock);
	for (d->idle--;;) {
		struct task *t = first_runnable(d);
		if (t) {
			run(d, t);
		} else if (!list_empty(&d->recovered)) {
			t = LIST_ENTRY(d->recovered.next, struct task, link);
			list_remove(&t->link);
			admit(d, t);
		} else if (can_read(d)) {
			read_request(d);
		} else if (d->ended || d->idle >= IDLE_THREADS_MAX) {
			break;
		} else {
			d->idle++;
			(void)pthread_cond_wait(&d->work, &d->lock);
			d->idle--;
		}
	}
	end_thread(d);
	return NULL;
}

static struct task *task_of(struct rw_dispatcher *d, const atomic_bool *interrupted)
{
	return &d->tasks[((uintptr_t)interrupted - (uintptr_t)d->tasks) / sizeof *d->tasks];
}

int rw_dispatcher_await_turn(struct rw_dispatcher *d, const atomic_bool *interrupted)
{
	if (!d)
		return 0;
	const struct ordered_append *a = &task_of(d, interrupted)->append;
	int64_t until_ns = clock_mono_ns() + ARRIVAL_NS;

	LOCK_GUARD(&d->lock);
	for (enum append_turn turn; (turn = append_order_turn(&d->append_order, a)) != APPEND_RUNS;) {
		if (turn == APPEND_AWAITS_PIECE)
			(void)pthread_cond_wait(&d->append_turn, &d->lock);
		else if (clock_mono_ns() < until_ns)
			clock_cond_wait_until(&d->append_turn, &d->lock, until_ns);
		else
			append_order_give_up(&d->append_order, a);
	}
	return a->is_overtaken ? -EIO : 0;
}

void rw_dispatcher_set_aside(struct rw_dispatcher *d, const atomic_bool *interrupted)
{
	if (!d)
		return;
	struct task *t = task_of(d, interrupted);

	LOCK_GUARD(&d->lock);
	if ((t->class != CLASS_READ && t->class != CLASS_QUERY) ||
	    d->running[CLASS_WAITING] >= threads_max[CLASS_WAITING])
		return;
	d->running[t->class]--;
	t->class = CLASS_WAITING;
	d->running[t->class]++;
	ensure_thread(d);
}

void rw_dispatcher_interrupt(struct rw_dispatcher *d, uint64_t unique)
{
	LOCK_GUARD(&d->lock);
	for (struct task *t = d->tasks; unique && t < d->tasks + slots_high(d); t++) {
		if (t->unique != unique)
			continue;
		t->interrupted = true;
		if (!list_empty(&t->link)) {
			list_remove(&t->link);
			enqueue(d, t);
		}
		return;
	}
	d->early_interrupts[d->early_count++ % EARLY_INTERRUPTS] = unique;
}

/* ---- start and end ---- */

static bool holds_request(const struct rw_dispatcher *d, struct rw_slot *slot)
{
	bool in_buffer = slot->state == RW_IN_BUFFER && slot->buffer < RW_ALL_BUFFERS;

	if (!in_buffer && slot->state != RW_IN_SLOT && slot->state != RW_SPOOLED)
		return slot->state == RW_ANSWERED;
	const struct fuse_in_header *in = request_in(d, slot);
	return in->len >= sizeof *in && in->len <= (in_buffer ? RW_BUFFER_BYTES : sizeof slot->request);
}

/* What a former worker left is answered by the threads, so that startup waits for no master. */
static void recover_requests(struct rw_dispatcher *d)
{
	for (uint32_t i = 0; i < slots_high(d); i++) {
		struct rw_slot *slot = slot_of(d, &d->tasks[i]);
		if (!holds_request(d, slot)) {
			slot->state = RW_FREE;
			continue;
		}
		struct task *t = use_slot(d, i);
		t->has_file = slot->state != RW_IN_SLOT; /* or part of one */
		d->busy_buffers |= slot->state == RW_IN_BUFFER ? UINT64_C(1) << slot->buffer : 0;
		slot->once.repeated = true;
		d->session->recovered++;
		list_push_back(&d->recovered, &t->link);
	}
}

int rw_dispatcher_start(struct rw_session *s, int state_fd)
{
	struct rw_dispatcher *d = s->dispatcher = mem_calloc(1, sizeof *d);

	if (!d)
		return -ENOMEM;
	d->session = s;
	d->state_fd = state_fd;
	d->buffers_max = upload_scale(2, RW_BUFFERS, RW_ALL_BUFFERS);
	(void)pthread_mutex_init(&d->lock, NULL);
	(void)pthread_cond_init(&d->work, NULL);
	(void)pthread_cond_init(&d->finished, NULL);
	clock_cond_init(&d->monitor_wake);
	clock_cond_init(&d->append_turn);
	list_init(&d->recovered);
	for (size_t c = 0; c < CLASS_COUNT; c++)
		list_init(&d->queues[c]);
	LOCK_GUARD(&d->lock);
	recover_requests(d);
	pthread_t thread;
	if (pthread_create(&thread, NULL, monitor, d) != 0)
		return -EAGAIN;
	(void)pthread_detach(thread);
	d->threads++;
	ensure_thread(d);
	d->ended = !d->idle;
	return d->ended ? -EAGAIN : 0;
}

struct rw_dispatcher *rw_dispatcher_free(struct rw_dispatcher *d)
{
	if (!d)
		return NULL;
	(void)pthread_mutex_lock(&d->lock);
	while (d->threads)
		(void)pthread_cond_wait(&d->finished, &d->lock);
	(void)pthread_mutex_unlock(&d->lock);
	return mem_free(d);
}
