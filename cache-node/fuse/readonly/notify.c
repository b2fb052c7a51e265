/*
 * Messages to the kernel leave from a thread of their own, the teller: an invalidation waits for locks that a lookup or a
 * listing in progress may hold, and that waits for an answer of ours.
 *
 * No signal ends that wait, so a worker that is killed meanwhile does not end: its successor has to answer the listing first.
 * Therefore the teller has descriptors of its own, the device alone. All others are closed when the other threads are gone; by
 * that the supervisor sees that nobody serves any more, and starts the successor beside what is left.
 *
 * What else is to be done off the request threads (reads that are cancelled, files that nobody reads, names to let go of) is
 * another thread's.
 */
#include <errno.h>
#include <linux/close_range.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

#include "cache-node/fuse/readonly/internal.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/fuse_kernel.h"

/* Something to tell the kernel off the request threads. */
struct notice {
	struct list link;
	uint64_t node_id; /* parent for an entry */
	bool entry;
	uint64_t end_of;      /* not 0: nothing to send; all messages of that change of version were */
	const uint8_t *bytes; /* not NULL: of the node, to be kept, from there on; the caller's */
	uint64_t offset, length;
	notify_stored_fn *stored;
	notify_call_fn *call; /* not NULL: it sends the messages */
	uint64_t argument;
	size_t name_len;
	char name[];
};

struct notifier {
	const struct notify_chores *chores;
	pthread_mutex_t lock; /* guards all below */
	pthread_cond_t more;  /* for the thread */
	pthread_cond_t told;  /* for the teller: there is a notice */
	struct list notices, cancels;
	uint64_t changes; /* of version, counted */
	int64_t due_ns;   /* when chores.expire is due; 0: never */
	struct trim trim;
	bool stop;
	pthread_t thread, teller;
	bool started, tells;
};

static void push(struct session *s, struct notice *n)
{
	(void)pthread_mutex_lock(&s->notify->lock);
	list_push_back(&s->notify->notices, &n->link);
	(void)pthread_cond_signal(&s->notify->told);
	(void)pthread_mutex_unlock(&s->notify->lock);
}

/* Without memory for a notice the kernel keeps the old name until its timeout: say so by nothing else than that. */
static void push_new(struct session *s, uint64_t node_id, bool entry, const char *name, size_t len)
{
	struct notice *n = mem_calloc(1, sizeof *n + len + 1);

	if (!n)
		return;
	n->node_id = node_id;
	n->entry = entry;
	n->name_len = len;
	if (len)
		memcpy(n->name, name, len);
	push(s, n);
}

void notify_entry(struct session *s, uint64_t parent, const char *name, size_t len)
{
	push_new(s, parent, true, name, len);
}

void notify_inode(struct session *s, uint64_t node_id)
{
	push_new(s, node_id, false, NULL, 0);
}

void notify_begin(struct session *s, uint32_t from)
{
	(void)pthread_mutex_lock(&s->notify->lock);
	s->notify->changes++;
	if (!atomic_load(&s->shm.h->untold))
		atomic_store(&s->shm.h->untold, from + 1);
	(void)pthread_mutex_unlock(&s->notify->lock);
}

void notify_end(struct session *s)
{
	struct notice *n = mem_calloc(1, sizeof *n);

	if (!n)
		return;                 /* the mark stays: a successor tells more than it must */
	n->end_of = s->notify->changes; /* changes are made one at a time: the tree's lock */
	push(s, n);
}

bool notify_store(struct session *s, uint64_t node_id, const uint8_t *bytes, uint64_t offset, uint64_t length,
		  notify_stored_fn *stored)
{
	struct notice *n = mem_calloc(1, sizeof *n);

	if (!n)
		return false;
	*n = (struct notice){
		.node_id = node_id, .bytes = bytes, .offset = offset, .length = length, .stored = stored};
	push(s, n);
	return true;
}

void notify_call(struct session *s, notify_call_fn *call, uint64_t argument)
{
	struct notice *n = mem_dup(&(struct notice){.call = call, .argument = argument}, sizeof *n);

	if (n)
		push(s, n);
}

/* libfuse's function for this has different parameters in 3.14 and 3.17. */
void notify_expire_now(struct session *s, uint64_t parent, char *name)
{
	size_t len = strlen(name);
	struct fuse_notify_inval_entry_out body = {
		.parent = parent, .namelen = (uint32_t)len, .flags = FUSE_EXPIRE_ONLY};
	struct fuse_out_header header = {.len = (uint32_t)(sizeof header + sizeof body + len + 1),
					 .error = FUSE_NOTIFY_INVAL_ENTRY};
	const struct iovec parts[] = {{&header, sizeof header}, {&body, sizeof body}, {name, len + 1}};

	(void)!writev(fuse_session_fd(s->fuse), parts, LENGTH(parts));
}

static void end_change(struct session *s, uint64_t change)
{
	(void)pthread_mutex_lock(&s->notify->lock);
	if (change == s->notify->changes)
		atomic_store(&s->shm.h->untold, 0);
	(void)pthread_mutex_unlock(&s->notify->lock);
}

void notify_cancel(struct session *s, struct read_op *op)
{
	(void)pthread_mutex_lock(&s->notify->lock);
	if (!op->cancel_queued && read_op_ref(op)) {
		op->cancel_queued = true;
		list_push_back(&s->notify->cancels, &op->cancel_link);
		(void)pthread_cond_signal(&s->notify->more);
	}
	(void)pthread_mutex_unlock(&s->notify->lock);
}

bool notify_store_now(struct session *s, uint64_t node_id, const uint8_t *bytes, uint64_t offset,
		      uint64_t length)
{
	struct fuse_bufvec v = FUSE_BUFVEC_INIT(length);

	v.buf[0].mem = (void *)(uintptr_t)bytes; /* which is only read */
	return fuse_lowlevel_notify_store(s->fuse, node_id, (off_t)offset, &v, FUSE_BUF_NO_SPLICE) == 0;
}

/* ENOENT: the kernel does not know that name or node (any more): nothing to invalidate. */
static void send_notice(struct session *s, const struct notice *n)
{
	if (n->end_of)
		end_change(s, n->end_of);
	else if (n->call)
		n->call(s, n->argument);
	else if (n->bytes)
		n->stored(s, n->length, !notify_store_now(s, n->node_id, n->bytes, n->offset, n->length));
	else if (n->entry)
		(void)fuse_lowlevel_notify_inval_entry(s->fuse, n->node_id, n->name, n->name_len);
	else
		(void)fuse_lowlevel_notify_inval_inode(s->fuse, n->node_id, 0, 0);
}

static void cancel(struct session *s, struct read_op *op)
{
	if (!atomic_load(&op->done))
		cache_read_cancel(&op->read);
	(void)pthread_mutex_lock(&s->notify->lock);
	op->cancel_queued = false;
	(void)pthread_mutex_unlock(&s->notify->lock);
	read_op_unref(op);
}

static struct list *pop(struct list *head)
{
	struct list *first = list_empty(head) ? NULL : head->next;

	if (first)
		list_remove(first);
	return first;
}

/* notify.lock is held. 0: never. */
static void due_at(struct session *s, int64_t ns)
{
	if (ns && (!s->notify->due_ns || ns < s->notify->due_ns))
		s->notify->due_ns = ns;
}

void notify_at(struct session *s, int64_t ns)
{
	(void)pthread_mutex_lock(&s->notify->lock);
	due_at(s, ns);
	(void)pthread_cond_signal(&s->notify->more);
	(void)pthread_mutex_unlock(&s->notify->lock);
}

/* Whether a round begins with this. */
static bool trim_begin(struct trim *t)
{
	if (t->left || clock_mono_ns() < t->resume_ns)
		return false;
	t->left = UINT32_MAX;
	return true;
}

void notify_crowded(struct session *s)
{
	(void)pthread_mutex_lock(&s->notify->lock);
	if (trim_begin(&s->notify->trim))
		(void)pthread_cond_signal(&s->notify->more);
	(void)pthread_mutex_unlock(&s->notify->lock);
}

/* notify.lock is held, and let go meanwhile. No read is to be cancelled: does what is due otherwise, or waits. */
static void rest(struct session *s)
{
	int64_t at = s->notify->due_ns;
	struct timespec until = {.tv_sec = at / NS_PER_S, .tv_nsec = at % NS_PER_S};

	if (s->notify->trim.left && list_empty(&s->notify->notices)) {
		struct trim trim = s->notify->trim;
		(void)pthread_mutex_unlock(&s->notify->lock);
		s->notify->chores->trim(s, &trim);
		(void)pthread_mutex_lock(&s->notify->lock);
		s->notify->trim = trim;
	} else if (!at) {
		(void)pthread_cond_wait(&s->notify->more, &s->notify->lock);
	} else if (clock_mono_ns() < at) {
		(void)pthread_cond_clockwait(&s->notify->more, &s->notify->lock, CLOCK_MONOTONIC, &until);
	} else {
		s->notify->due_ns = 0;
		(void)pthread_mutex_unlock(&s->notify->lock);
		at = s->notify->chores->expire(s);
		(void)pthread_mutex_lock(&s->notify->lock);
		due_at(s, at);
	}
}

static void *notify_main(void *arg)
{
	struct session *s = arg;

	(void)pthread_mutex_lock(&s->notify->lock);
	while (!s->notify->stop) {
		struct list *c = pop(&s->notify->cancels);
		if (!c) {
			rest(s);
			continue;
		}
		(void)pthread_mutex_unlock(&s->notify->lock);
		cancel(s, LIST_ENTRY(c, struct read_op, cancel_link));
		(void)pthread_mutex_lock(&s->notify->lock);
	}
	(void)pthread_mutex_unlock(&s->notify->lock);
	return NULL;
}

void notify_keep_device_only(const struct session *s)
{
	unsigned device = (unsigned)fuse_session_fd(s->fuse);

	if (close_range(device + 1, ~0u, CLOSE_RANGE_UNSHARE) == 0 && device > STDERR_FILENO + 1)
		(void)close_range(STDERR_FILENO + 1, device - 1, 0);
}

static void *teller_main(void *arg)
{
	struct session *s = arg;

	(void)pthread_setname_np(pthread_self(), "fuse-tell"); /* only for people */
	notify_keep_device_only(s);
	(void)pthread_mutex_lock(&s->notify->lock);
	while (!s->notify->stop) {
		struct list *n = pop(&s->notify->notices);
		if (!n) {
			(void)pthread_cond_signal(&s->notify->more); /* names may be let go of */
			(void)pthread_cond_wait(&s->notify->told, &s->notify->lock);
			continue;
		}
		(void)pthread_mutex_unlock(&s->notify->lock);
		send_notice(s, LIST_ENTRY(n, struct notice, link));
		(void)mem_free(LIST_ENTRY(n, struct notice, link));
		(void)pthread_mutex_lock(&s->notify->lock);
	}
	(void)pthread_mutex_unlock(&s->notify->lock);
	return NULL;
}

int notify_start(struct session *s, const struct notify_chores *chores)
{
	s->notify = mem_calloc(1, sizeof *s->notify);
	if (!s->notify)
		return -ENOMEM;
	s->notify->chores = chores;
	list_init(&s->notify->notices);
	list_init(&s->notify->cancels);
	(void)pthread_mutex_init(&s->notify->lock, NULL);
	(void)pthread_cond_init(&s->notify->more, NULL);
	(void)pthread_cond_init(&s->notify->told, NULL);
	int r = pthread_create(&s->notify->thread, NULL, notify_main, s);
	s->notify->started = r == 0;
	if (r == 0)
		r = pthread_create(&s->notify->teller, NULL, teller_main, s);
	s->notify->tells = r == 0;
	if (r)
		notify_stop(s);
	return -r;
}

void notify_stop(struct session *s)
{
	if (!s->notify)
		return;
	(void)pthread_mutex_lock(&s->notify->lock);
	s->notify->stop = true;
	(void)pthread_cond_signal(&s->notify->more);
	(void)pthread_cond_signal(&s->notify->told);
	(void)pthread_mutex_unlock(&s->notify->lock);
	if (s->notify->started)
		(void)pthread_join(s->notify->thread, NULL);
	if (s->notify->tells)
		(void)pthread_join(s->notify->teller, NULL);
	for (struct list *l; (l = pop(&s->notify->cancels));)
		read_op_unref(LIST_ENTRY(l, struct read_op, cancel_link));
	for (struct list *l; (l = pop(&s->notify->notices));)
		(void)mem_free(LIST_ENTRY(l, struct notice, link));
	(void)pthread_mutex_destroy(&s->notify->lock);
	(void)pthread_cond_destroy(&s->notify->more);
	(void)pthread_cond_destroy(&s->notify->told);
	s->notify = mem_free(s->notify);
}
