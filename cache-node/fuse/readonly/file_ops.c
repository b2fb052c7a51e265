/*
 * Open, read, release. A complete object is passed through: the kernel reads the tier's file itself and this process sees
 * no READ. Anything else is cached mode: the reply goes out straight from the cache's buffers. A mount for small files
 * (SHM_NO_OPEN) has READs alone (unopened.c).
 *
 * The two modes never mix on one node while it is open (the kernel answers EIO): the counts in the node's record say
 * which one rules, and an object that is sealed while open in cached mode gets a new node (session_object_sealed).
 */
#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include "cache-node/cache/fill/prefetcher.h"
#include "cache-node/cache/table/weights.h"
#include "cache-node/fuse/readonly/internal.h"
#include "common/base/log.h"
#include "common/fuse_kernel.h"

/* ---- open ---- */

/* Without the kernel's flag, a direct handle could not be mapped. */
static bool wants_direct(const struct session *s, const struct open_file *f)
{
	const struct fuse_init_in *kernel = &s->shm.h->offered;

	return f->size >= DIRECT_BYTES_MIN && kernel->flags & FUSE_INIT_EXT &&
	       kernel->flags2 & FUSE_INIT2_DIRECT_IO_ALLOW_MMAP && s->view.reads_directly &&
	       s->view.reads_directly(s->view.ctx) && cache_object_state(f->object) != CACHE_COMPLETE;
}

static bool is_direct(const struct fuse_file_info *fi)
{
	return (fi->fh & 3) == HANDLE_DIRECT;
}

/* opens_lock is held. The backing id to open with, or 0: cached mode. */
static int32_t choose_mode(const struct session *s, struct shm_node *node, const struct open_file *f)
{
	int32_t id = atomic_load(&node->backing_id);

	if (id <= 0)
		return 0;
	return atomic_load(&node->opens_passthrough) ||
			       (s->passthrough && f->object && !atomic_load(&node->opens_cached))
		       ? id
		       : 0;
}

static int reply_passthrough(fuse_req_t req, uint64_t fh, int32_t id)
{
	struct fuse_open_reply out = {
		.fh = fh, .open_flags = FOPEN_PASSTHROUGH | FOPEN_NOFLUSH, .backing_id = id};

	return fuse_reply_buf(req, (const char *)&out, sizeof out); /* libfuse 3.14 does not know the field */
}

static int reply_cached(fuse_req_t req, struct fuse_file_info *fi, uint64_t fh)
{
	fi->fh = fh;
	fi->noflush = 1;
	return fuse_reply_open(req, fi);
}

/* opens_lock is held. The backing id that nobody needs any more, or 0. */
static int32_t forget_open(struct session *s, struct shm_node *node, struct open_file *f)
{
	if (atomic_load(&node->opens_passthrough))
		return 0;
	if (!atomic_load(&node->opens_cached)) {
		node->flags &= (uint16_t)~SHM_NODE_STORED;
		if (f && closed_keep(s, node, f))
			return 0;
		if (f) {
			open_file_drop_pages_at_seal(s, f);
			open_file_let_go(s, f);
		}
	}
	return atomic_exchange(&node->backing_id, 0);
}

/* Counts an open and answers it; @id: its backing id, or 0. False: it does not count after all. opens_lock is held. */
static bool answer_open(struct session *s, fuse_req_t req, struct shm_node *node, int32_t id,
			struct fuse_file_info *fi)
{
	_Atomic uint32_t *effect = session_current_effect(s);
	_Atomic uint32_t *opens = id > 0 ? &node->opens_passthrough : &node->opens_cached;
	uint64_t fh = atomic_fetch_add(&s->shm.h->next_handle, 1) << 2 | (id > 0          ? HANDLE_PASSTHROUGH
									  : fi->direct_io ? HANDLE_DIRECT
											  : HANDLE_CACHED);

	bool fresh = atomic_load(effect) == SHM_EFFECT_NONE;
	if (fresh)
		atomic_fetch_add(opens, 1);
	atomic_store(effect, SHM_EFFECT_COUNTED);
	atomic_fetch_add(id > 0 ? &s->opened_passthrough : &s->opened_cached, 1);
	int r = id > 0 ? reply_passthrough(req, fh, id) : reply_cached(req, fi, fh);
	/* Nobody waits: no RELEASE will come for this reply. What a killed predecessor counted it had answered, though: its
	 * opener will release it. */
	if (r != -ENOENT || !fresh)
		return true;
	atomic_fetch_sub(opens, 1);
	return false;
}

/* opens_lock is held. The backing id that nobody needs any more, or 0. */
static int32_t open_locked(struct session *s, fuse_req_t req, struct shm_node *node, struct open_file *f,
			   struct fuse_file_info *fi)
{
	int32_t id = choose_mode(s, node, f);

	if (atomic_load(&node->opens_cached)) /* several readers share one copy in the page cache */
		fi->direct_io = 0;
	if (id <= 0)
		node->flags |= SHM_NODE_PAGES | (f->size < BACKING_LEAST ? SHM_NODE_SMALL : 0);
	else if (f->object)
		cache_passed_through(f->object);
	closed_reopen(s, f);
	open_file_hold(f);
	return answer_open(s, req, node, id, fi) ? 0 : forget_open(s, node, f);
}

void open_checked(struct session *s, fuse_req_t req, fuse_ino_t id, struct open_file *f,
		  struct fuse_file_info *fi)
{
	int32_t spare = 0, unused = 0;

	fi->direct_io = wants_direct(s, f);
	/* The kernel's pages would outlast a failed checksum. */
	fi->keep_cache = !f->object || !cache_object_awaits_checksum(f->object);
	(void)pthread_mutex_lock(&s->opens_lock);
	struct shm_node *node = nodes_get(s->nodes, id);
	if (node && backing_is_wanted(s, node, f)) {
		(void)pthread_mutex_unlock(&s->opens_lock);
		spare = backing_ask(s, f);
		(void)pthread_mutex_lock(&s->opens_lock);
		node = nodes_get(s->nodes, id);
		spare = backing_install(s, node, spare);
	}
	/* It can be passed through, but is held in cached mode: opened while the mounter was away, or sealed unbeknown to us. */
	bool overdue = spare > 0 && node && atomic_load(&node->opens_cached);
	const struct hash256 object = overdue ? *cache_object_hash(f->object) : (struct hash256){0};
	if (node)
		unused = open_locked(s, req, node, f, fi);
	else
		session_reply_error(s, req, -ESTALE);
	prefetch_note(s, f->object, 0, 0);
	bool may_map_model = node && atomic_load(&node->opens_passthrough) && !(fi->flags & O_DIRECT) &&
			     f->object && weights_header_bytes(f->object);
	CLEANUP(cache_put) struct cache_object *model = may_map_model ? cache_ref(f->object) : NULL;
	bool last = open_file_drop(s, f);
	(void)pthread_mutex_unlock(&s->opens_lock);
	if (last)
		open_file_free(f);
	if (model)
		prefetcher_report(PREFETCH_MODEL, model);
	if (overdue)
		session_object_sealed(s, &object);
	backing_close(s, spare);
	backing_close(s, unused);
}

void open_now(struct session *s, fuse_req_t req, fuse_ino_t id, struct open_file *f,
	      struct fuse_file_info *fi)
{
	uint64_t ordinal = f->ordinal;
	uint16_t version = f->version;

	if (!open_checks(s, req, id, f, fi))
		open_checked(s, req, id, f, fi);
	prefetch_opened(s, version, ordinal);
	live_opened(s, id);
}

/* The answer for a small file that was open before does not depend on its tier, and the kernel may well have its pages: the opener
 * does not wait until the object is found. False: it is no such file. */
static bool answer_small(struct session *s, fuse_req_t req, fuse_ino_t id, struct fuse_file_info *fi)
{
	(void)pthread_mutex_lock(&s->opens_lock);
	struct shm_node *node = nodes_get(s->nodes, id);
	bool small = node && node->flags & SHM_NODE_SMALL && atomic_load(&node->backing_id) <= 0;
	fi->keep_cache = 1;
	if (small)
		(void)answer_open(s, req, node, 0, fi); /* hold_small() goes by the count */
	(void)pthread_mutex_unlock(&s->opens_lock);
	return small;
}

/* Tells the cache of an open that was answered. It is a use even where the file is closed by now. */
static void hold_small(struct session *s, fuse_ino_t id)
{
	struct open_file *f;

	if (open_file_get(s, id, &f))
		return; /* its reads will say why */
	(void)pthread_mutex_lock(&s->opens_lock);
	const struct shm_node *node = nodes_get(s->nodes, id);
	open_file_hold(f);
	if (!node || !atomic_load(&node->opens_cached))
		open_file_let_go(s, f);
	(void)pthread_mutex_unlock(&s->opens_lock);
	prefetch_note(s, f->object, 0, 0);
	prefetch_opened(s, f->version, f->ordinal);
	live_opened(s, id);
	open_file_put(s, f);
}

void op_open(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *fi)
{
	struct session *s = session_of(req);
	struct open_file *f;

	if (s->no_open) { /* the kernel asks no more, and opens every file by itself */
		(void)fuse_reply_err(req, ENOSYS);
		return;
	}
	if (answer_small(s, req, id, fi)) {
		hold_small(s, id);
		return;
	}
	int r = open_file_get(s, id, &f);
	if (r)
		session_reply_error(s, req, r);
	else if (!open_waits(s, req, id, f, fi))
		open_now(s, req, id, f, fi);
}

/* ---- release ---- */

static void decrement(_Atomic uint32_t *count)
{
	if (atomic_load(count))
		atomic_fetch_sub(count, 1);
}

/* opens_lock is held. The backing id that nobody needs any more, or 0. Its record is cleared before the mounter closes it:
 * a process killed in between leaks an id, but never answers with a dead one. */
static int32_t release_locked(struct session *s, struct shm_node *node, struct open_file *f, uint64_t fh)
{
	decrement((fh & 3) == HANDLE_PASSTHROUGH ? &node->opens_passthrough : &node->opens_cached);
	return forget_open(s, node, f);
}

void op_release(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *fi)
{
	struct session *s = session_of(req);
	int32_t backing = 0;

	(void)pthread_mutex_lock(&s->opens_lock);
	struct open_file *f = open_file_find(s, id);
	struct shm_node *node = nodes_get(s->nodes, id);
	bool fresh = atomic_exchange(session_current_effect(s), SHM_EFFECT_COUNTED) == SHM_EFFECT_NONE;
	if (node && fresh)
		backing = release_locked(s, node, f, fi->fh);
	bool last = f && open_file_drop(s, f);
	(void)pthread_mutex_unlock(&s->opens_lock);
	if (last)
		open_file_free(f);
	(void)fuse_reply_err(req, 0);
	backing_close(s, backing);
	if (closed_are_many(s))
		(void)closed_expire(s);
}

/* ---- read ---- */

static void read_done(struct cache_read *r, int status, const struct iovec *iov, int iov_count,
		      const struct err *err)
{
	struct read_op *op = r->ctx;
	struct session *s = op->session;

	atomic_store(&op->done, true);
	fuse_req_interrupt_func(op->req, NULL, NULL);
	struct shm_node *node =
		s->no_open && status == -ESTALE ? nodes_get(s->nodes, op->file->node_id) : NULL;
	if (node)
		node->flags |= SHM_NODE_STALE;
	if (!status) {
		store_asked(op->file, r->offset, r->length);
		for (int i = 0; i < iov_count; i++)
			session_fault_in(iov[i].iov_base, iov[i].iov_len);
		(void)fuse_reply_iov(op->req, iov, iov_count);
	} else {
		if (status != -ECANCELED)
			log_write(LOG_WARN, "read failed", LOG_STR("dataset", s->shm.h->dataset),
				  LOG_STR("error", err_words(err, status)), NULL);
		if (status == -ESTALE && s->live)
			live_changed(s, op->file->node_id);
		session_reply_error(s, op->req, status == -ECANCELED ? -EINTR : status);
	}
	if (op->use)
		cache_close(op->file->object);
	else if (s->no_open && r->offset + r->length == op->file->size)
		unopened_read_end(s, op->file);
	open_file_put(s, op->file);
	read_op_unref(op);
}

static void on_interrupt(fuse_req_t req, void *arg)
{
	struct read_op *op = arg;

	(void)req;
	atomic_store(&op->interrupted, true);
	if (atomic_load(&op->started))
		notify_cancel(op->session, op); /* elsewhere: libfuse holds a lock of the request here */
}

static enum cache_pages pages_of(const struct session *s, const struct fuse_file_info *fi)
{
	if (fi->flags & O_DIRECT)
		return CACHE_PAGES_BYPASS;
	return s->passthrough || is_direct(fi) ? CACHE_PAGES_KEEP : CACHE_PAGES_MOVE;
}

static void read_start(struct session *s, fuse_req_t req, struct open_file *f, uint64_t off, uint32_t len,
		       const struct fuse_file_info *fi)
{
	bool is_uncached = fi->flags & O_DIRECT || is_direct(fi);
	pid_t direct_reader = is_uncached ? fuse_req_ctx(req)->pid : 0;
	bool can_be_killed = !is_uncached || direct_reader > 0;
	struct read_op *op = slots_read_op(s, slots_take_holder());

	if (!is_uncached)
		feeder_note_read(s, f);
	op->read = (struct cache_read){.offset = off,
				       .length = len,
				       .lend = true,
				       .patient = can_be_killed,
				       .pages = pages_of(s, fi),
				       .stream = s->no_open ? 0 : fi->fh | 1ULL << 63,
				       .done = read_done,
				       .ctx = op};
	op->session = s;
	op->file = f;
	op->req = req;
	op->use = s->no_open && unopened_read(s, f, off);
	if (op->use)
		cache_open(f->object);
	atomic_store(&op->direct_reader, 0);
	atomic_store(&op->refs, 2); /* one is this function's, so that an early end frees nothing under it */
	atomic_store(&op->done, false);
	atomic_store(&op->started, false);
	atomic_store(&op->interrupted, false);
	list_init(&op->cancel_link);
	/* On a direct handle any handled signal would give EINTR, which readers of files do not expect. */
	if (!is_direct(fi))
		fuse_req_interrupt_func(req, on_interrupt, op);
	cache_read_start(f->object, &op->read);
	/* The cache knows only reads that were started: an interrupt that came before is handled here. */
	atomic_store(&op->started, true);
	if (!atomic_load(&op->done)) {
		slots_park(op);
		killed_watch(op, direct_reader);
	}
	if (atomic_load(&op->interrupted) && !atomic_load(&op->done))
		notify_cancel(s, op);
	read_op_unref(op);
}

void op_read(fuse_req_t req, fuse_ino_t id, size_t size, off_t off, struct fuse_file_info *fi)
{
	struct session *s = session_of(req);
	struct open_file *f;

	atomic_fetch_add(&s->reads, 1);
	int r = off < 0 ? -EINVAL : open_file_get(s, id, &f);
	if (r) {
		session_reply_error(s, req, r);
		return;
	}
	if ((uint64_t)off >= f->size || size == 0) {
		(void)fuse_reply_buf(req, NULL, 0);
		open_file_put(s, f);
		return;
	}
	uint64_t left = f->size - (uint64_t)off;
	uint64_t len = MIN(MIN((uint64_t)size, left), (uint64_t)s->shm.h->max_read);
	uint64_t ordinal = f->ordinal;
	uint16_t version = f->version;
	/* The window protects the object from eviction until the read has started, which may free @f. */
	CLEANUP(cache_put) struct cache_object *object = prefetch_is_active(s) ? cache_ref(f->object) : NULL;
	prefetch_note_scan(s, f, (uint64_t)off, len);
	read_start(s, req, f, (uint64_t)off, (uint32_t)len, fi);
	if (object)
		prefetch_note(s, object, (uint64_t)off, len);
	if (object && s->no_open && off == 0)
		prefetch_note(s, object, 0, 0);
	if (s->no_open && off == 0) {
		prefetch_opened(s, version, ordinal);
		live_opened(s, id);
	}
}
