/*
 * The table of open files, and their leases.
 */
#include "cache-node/write/file.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/list.h"
#include "common/base/mem.h"
#include "common/message.h"

#define LEASE_WAIT_NS  (5 * NS_PER_S)
#define SHARED_WAIT_NS (20 * NS_LEASE_NS) /* for one holder, which may be uploading the file first */
#define HOLD_MIN_NS \
	(20 * NS_PER_MS) /* before a lease is handed over, so that each turn gets something done */
#define RETRY_MAX_NS       (100 * NS_PER_MS)
#define COMMIT_INTERVAL_NS (5 * NS_PER_S)
#define CLOSED_RETRY_NS    (300 * NS_PER_S) /* for writes whose close has failed */

static void run_scheduled(struct work_item *work);

struct volume_file *file_get(struct volume *v, uint64_t id, bool create)
{
	struct list *bucket = &v->buckets[id % FILE_BUCKETS].files;

	LOCK_GUARD(&v->lock);
	list_for_each (l, bucket) {
		struct volume_file *f = LIST_ENTRY(l, struct volume_file, link);
		if (f->id == id) {
			f->refs++;
			return f;
		}
	}
	struct volume_file *f = create ? mem_alloc(sizeof *f) : NULL;
	if (!f)
		return NULL;
	*f = (struct volume_file){.refs = 1,
				  .volume = v,
				  .id = id,
				  .journal_fd = -1,
				  .work.run = run_scheduled,
				  .locking = PTHREAD_MUTEX_INITIALIZER,
				  .op = PTHREAD_MUTEX_INITIALIZER,
				  .state = PTHREAD_MUTEX_INITIALIZER,
				  .idle = PTHREAD_COND_INITIALIZER};
	list_init(&f->blobs);
	list_push_back(bucket, &f->link);
	v->file_count++;
	return f;
}

static void file_free(struct volume_file *f)
{
	f->journal_fd = fd_close(f->journal_fd);
	(void)stream_free(f->stream);
	file_reset(f);
	(void)content_unref(f->content);
	(void)mem_free(f->overlay.items);
	(void)mem_free(f->holders);
	(void)mem_free(f);
}

/* A file that holds a lease stays in the table until that is returned. */
static bool leaves_table(struct volume_file *f)
{
	LOCK_GUARD(&f->volume->lock);
	if (--f->refs || f->lease || f->orphan_lease)
		return false;
	list_remove(&f->link);
	f->volume->file_count--;
	return true;
}

struct volume_file *file_put(struct volume_file *f)
{
	if (f && leaves_table(f))
		file_free(f);
	return NULL;
}

void files_free(struct volume *v)
{
	for (size_t i = 0; i < FILE_BUCKETS; i++)
		list_for_each_safe (l, next, &v->buckets[i].files)
			file_free(LIST_ENTRY(l, struct volume_file, link));
}

/* ---- leases ---- */

static int load_locked(struct volume_file *f)
{
	int r = f->loaded ? 0 : file_revalidate(f);

	if (r || f->loaded)
		return r;
	CLEANUP(content_unref) struct content *c = file_content(f);
	const NsLease *lease = c->reply->lease;
	if (lease && strcmp(lease->node, volume_node(f->volume)) == 0) {
		f->lease = lease->id;
		f->sequence = f->committed = lease->sequence;
	}
	r = file_journal_replay(f);
	if (r) {
		(void)volume_fail(f->volume, "cannot recover the unsynced writes of a file",
				  r == -ESTALE ? "another node took it over" : err_text(r));
		f->failed = true;
	}
	f->writable =
		f->dirty_ns != 0; /* without a journal, it is unknown which blob names the lease has used */
	f->in_doubt = f->writable;
	f->loaded = true;
	return 0;
}

int file_load(struct volume_file *f)
{
	if (f->loaded)
		return 0;
	LOCK_GUARD(&f->op);
	return load_locked(f);
}

static void begin_lease(struct volume_file *f, uint64_t lease)
{
	f->lease = lease;
	f->leased_ns = clock_mono_ns();
	f->recalled = false;
	f->sequence = f->committed = 0;
	f->synced = false;
	f->reported = COMMIT_CLOSE;
	f->flushed_ns = f->volume->flushed_ns;
}

/* Each attempt asks the holder to hand the file over. A signal ends only a long wait, since many programs do not expect that. */
static int await_lease(struct volume_file *f, uint64_t lease)
{
	int64_t began_ns = clock_mono_ns(), since_ns = began_ns;

	for (uint64_t holder = 0;;) {
		CLEANUP(ns_reply_free) NsReply *reply = NULL;
		int r = file_send_acquire(f, (NsRequest){NS_REQUEST(ACQUIRE), .inode = f->id, .lease = lease},
					  &reply);
		if (r == -ESTALE && file_import_again(f))
			continue;
		int64_t now_ns = clock_mono_ns();
		if (r == -EBUSY && reply->lease && reply->lease->id != holder) {
			holder = reply->lease->id;
			since_ns = now_ns;
		}
		if (r != -EBUSY || f->volume->stopping ||
		    now_ns - since_ns >= (f->shared ? SHARED_WAIT_NS : LEASE_WAIT_NS))
			return r;
		if ((now_ns - began_ns > LEASE_WAIT_NS && volume_is_interrupted()) ||
		    volume_wait_is_canceled(began_ns))
			return -EINTR;
		(void)usleep((useconds_t)(MIN(NS_PER_MS + (now_ns - since_ns) / 4, RETRY_MAX_NS) / 1000));
	}
}

static int acquire(struct volume_file *f)
{
	uint64_t lease = random_id();

	watch_use(f->volume);
	int r = await_lease(f, lease);
	if (r)
		return r;
	begin_lease(f, lease);
	r = file_revalidate(f);
	f->writable = !r;
	return r;
}

int file_prepare_write(struct volume_file *f)
{
	ASSERT_LOCKED(&f->op);
	int r = load_locked(f);
	if (r || f->failed)
		return r ? r : -EIO;
	if (f->in_doubt)
		return file_commit(f, NULL);
	return f->writable ? 0 : acquire(f);
}

/* False while the last writes are worth another attempt. */
static bool commit_closed(struct volume_file *f)
{
	bool unwanted = (f->unlinked || f->temporary) && !f->users;

	if (!f->dirty_ns || f->failed || unwanted || file_commit(f, NULL) == 0 || f->failed)
		return true;
	if (!f->closed_ns)
		f->closed_ns = clock_mono_ns();
	return clock_mono_ns() - f->closed_ns > CLOSED_RETRY_NS;
}

static void release_if_closed(struct volume_file *f)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	ASSERT_LOCKED(&f->op);
	if (f->writers || load_locked(f) == -EIO || !commit_closed(f))
		return;
	if (f->dirty_ns || f->failed || f->write_error)
		f->closed = false;
	f->write_error = f->sync_result = 0;
	f->awaits_content = false;
	f->stream = stream_free(f->stream);
	file_reset(f);
	file_journal_delete(f);
	f->writable = f->failed = f->temporary = false;
	f->closed_ns = 0;
	if (!f->lease)
		f->lease = atomic_exchange(&f->orphan_lease, 0);
	const NsRequest q = {NS_REQUEST(RELEASE), .lease = f->lease, .still_open = f->users != 0,
			     .closed = f->closed, .urgent = volume_writes_through(f->volume)};
	if (!q.lease || volume_send(f->volume, NULL, q, &reply) != 0)
		return;
	if (reply->lease)
		f->unlinked = true;
	else
		f->lease = 0;
	uint64_t same = q.lease;
	(void)atomic_compare_exchange_strong(&f->orphan_lease, &same, 0);
}

/* A file that has failed gives up its lease too, but keeps its error for its writers. */
static void hand_over(struct volume_file *f)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	ASSERT_LOCKED(&f->op);
	if (!f->lease || !f->shared || f->temporary || f->unlinked || f->awaited_uploads ||
	    (!f->unlocked && clock_mono_ns() - f->leased_ns < HOLD_MIN_NS) ||
	    (file_sync_for_handover(f) != 0 && !f->failed))
		return;
	f->writable = false;
	if (volume_send(f->volume, NULL,
			(NsRequest){NS_REQUEST(RELEASE), .lease = f->lease, .still_open = true,
				    .closed = !f->failed},
			&reply) != 0)
		return;
	if (reply->lease)
		f->unlinked = true;
	else
		f->lease = 0;
}

void file_recall(struct volume *v, uint64_t id)
{
	CLEANUP(file_put) struct volume_file *f = file_get(v, id, false);

	if (!f)
		return;
	f->recalled = true;
	file_schedule(f);
}

/* ---- background work ---- */

static bool commit_is_due(struct volume_file *f)
{
	int64_t dirty_ns = f->dirty_ns;

	return dirty_ns && !f->unlinked && !f->failed && clock_mono_ns() - dirty_ns >= COMMIT_INTERVAL_NS;
}

static bool flush_is_due(struct volume_file *f)
{
	return f->lease && f->flushed_ns < f->volume->flushed_ns;
}

/* Commits what a flush is waiting for, and tells the namespace. */
static void confirm_flush(struct volume_file *f)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	uint64_t lease = f->lease;
	const NsRequest q = {NS_REQUEST(RENEW), .leases = &lease, .n_leases = 1,
			     .time_ns = f->volume->flushed_ns};
	bool needs_commit = f->dirty_ns && !f->unlinked && !f->failed && !f->temporary;

	if ((!needs_commit || file_commit(f, NULL) == 0) && volume_send(f->volume, NULL, q, &reply) == 0)
		f->flushed_ns = q.time_ns;
}

static void run_scheduled(struct work_item *work)
{
	CLEANUP(file_put) struct volume_file *f = CONTAINER_OF(work, struct volume_file, work);

	(void)pthread_mutex_lock(&f->op);
	if (f->writers && load_locked(f) == 0 && commit_is_due(f) && !f->temporary &&
	    (!volume_writes_through(f->volume) || f->volume->format >= 2))
		(void)!file_commit(f, NULL); /* the next fsync or close reports an error that lasts */
	if (f->writers && f->loaded && flush_is_due(f))
		confirm_flush(f);
	if (atomic_exchange(&f->recalled, false) && f->writers && f->loaded)
		hand_over(f);
	release_if_closed(f);
	(void)pthread_mutex_unlock(&f->op);
	LOCK_GUARD(&f->volume->lock);
	f->scheduled = false;
}

static void schedule_locked(struct volume_file *f)
{
	if (f->scheduled)
		return;
	f->scheduled = true;
	f->refs++;
	blocking_pool_add(&f->volume->tasks, &f->work);
}

void file_schedule(struct volume_file *f)
{
	LOCK_GUARD(&f->volume->lock);
	schedule_locked(f);
}

static bool needs_work(struct volume_file *f)
{
	if (f->writers)
		return !f->loaded || commit_is_due(f) || flush_is_due(f);
	return f->orphan_lease || (f->lease && !(f->unlinked && f->users));
}

uint64_t *files_tend(struct volume *v, size_t *ret_count)
{
	LOCK_GUARD(&v->lock);
	uint64_t *leases = mem_calloc(v->file_count + 1, sizeof *leases);

	*ret_count = 0;
	for (size_t i = 0; leases && i < FILE_BUCKETS; i++) {
		list_for_each (l, &v->buckets[i].files) {
			struct volume_file *f = LIST_ENTRY(l, struct volume_file, link);
			uint64_t lease = f->lease ? f->lease : f->orphan_lease;
			if (lease)
				leases[(*ret_count)++] = lease;
			if (needs_work(f))
				schedule_locked(f);
		}
	}
	return leases;
}

/* ---- opening and closing ---- */

struct volume_file *volume_adopt(struct volume *v, uint64_t inode, bool write)
{
	struct volume_file *f = file_get(v, inode, true);

	if (f) {
		f->users++;
		f->writers += write;
	}
	return f;
}

void volume_close(struct volume_file *f, bool write)
{
	if (write)
		f->closed = true;
	f->writers -= write;
	f->users--;
	if (write) {
		LOCK_GUARD(&f->op);
		release_if_closed(f);
	} else if (!f->users && f->lease) {
		file_schedule(f);
	}
	(void)file_put(f);
}

void volume_file_share(struct volume_file *f)
{
	f->shared = true;
}

static int open_adopted(struct volume_file *f, bool takes_lease)
{
	if (takes_lease) {
		LOCK_GUARD(&f->op);
		return file_prepare_write(f);
	}
	return f->loaded ? file_revalidate(f) : file_load(f);
}

static int open_file(struct volume *v, uint64_t inode, bool write, bool shared, struct volume_file **ret)
{
	struct volume_file *f = volume_adopt(v, inode, write);

	if (!f)
		return -ENOMEM;
	if (shared)
		f->shared = true;
	int r = open_adopted(f, write && !shared);
	if (!r && write && f->failed)
		r = -EIO;
	CLEANUP(content_unref) struct content *c = file_content(f);
	if (!r && !c->reply->inode->parent && f->users == 1) /* it was replaced since the caller's lookup */
		r = -ESTALE;
	if (r)
		volume_close(f, write);
	else
		*ret = f;
	return r;
}

int volume_open(struct volume *v, uint64_t inode, bool write, struct volume_file **ret)
{
	return open_file(v, inode, write, false, ret);
}

int volume_open_shared(struct volume *v, uint64_t inode, bool write, struct volume_file **ret)
{
	return open_file(v, inode, write, write && volume_format(v) >= 2, ret);
}

int file_open_created(struct volume *v, const NsReply *created, struct volume_file **ret)
{
	struct volume_file *f = volume_adopt(v, created->inode->id, true);
	NsReply *copy = f ? message_copy(&created->base) : NULL;
	struct content *empty = copy ? content_new(v, copy, (struct extents){0}) : NULL;

	if (!f)
		return -ENOMEM;
	*ret = f;
	LOCK_GUARD(&f->op);
	f->temporary = !created->inode->parent;
	if (!empty || f->loaded) { /* the first write gets a lease */
		(void)content_unref(empty);
		return 0;
	}
	file_set_content(f, empty);
	begin_lease(f, created->inode->lease);
	f->reported = COMMIT_PERIODIC;
	f->writable = f->loaded = true;
	return 0;
}

void volume_file_make_durable(struct volume_file *f)
{
	LOCK_GUARD(&f->op);
	f->durable = true;
}

void volume_note_write(struct volume_file *f, uint64_t offset, uint32_t len, int result)
{
	if (result) {
		f->failed_offset = offset;
		f->write_error = err_to_errno(result);
	} else if (f->write_error && offset <= f->failed_offset && f->failed_offset - offset < len) {
		f->write_error = 0;
	}
}
