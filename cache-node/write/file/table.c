/*
 * The table of open files, and their work in the background.
 */
#include "cache-node/write/file/private.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/write/file/lock_table.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/list.h"
#include "common/base/mem.h"
#include "common/namespace/paths.h"
#include "common/message.h"

#define COMMIT_INTERVAL_NS (5 * NS_PER_S)

static void run_scheduled(struct work_item *work);

struct volume_file *file_get(struct volume *v, uint64_t id, bool create)
{
	struct list *bucket = &v->files->buckets[id % FILE_BUCKETS].files;

	LOCK_GUARD(&v->files->lock);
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
				  .lock = PTHREAD_MUTEX_INITIALIZER,
				  .idle = PTHREAD_COND_INITIALIZER};
	list_init(&f->blobs);
	list_push_back(bucket, &f->link);
	v->files->file_count++;
	return f;
}

static void file_free(struct volume_file *f)
{
	f->journal_fd = fd_close(f->journal_fd);
	file_drop_stream(f);
	file_reset(f);
	(void)content_unref(f->content);
	(void)mem_free(f->overlay.items);
	(void)mem_free(f->holders);
	(void)lock_table_free(f->lock_table);
	(void)mem_free(f->usage);
	(void)message_free((ProtobufCMessage *)f->openers);
	(void)mem_free(f->path);
	(void)mem_free(f->first_path);
	(void)mem_free(f);
}

/* A file that holds a lease stays in the table until that is returned. */
static bool leaves_table(struct volume_file *f)
{
	LOCK_GUARD(&f->volume->files->lock);
	if (--f->refs || f->lease || f->orphan_lease)
		return false;
	list_remove(&f->link);
	f->volume->files->file_count--;
	return true;
}

struct volume_file *file_put(struct volume_file *f)
{
	if (f && leaves_table(f))
		file_free(f);
	return NULL;
}

int files_open(struct volume *v)
{
	v->files = mem_calloc(1, sizeof *v->files);
	if (!v->files)
		return -ENOMEM;
	(void)pthread_mutex_init(&v->files->lock, NULL);
	for (size_t i = 0; i < FILE_BUCKETS; i++)
		list_init(&v->files->buckets[i].files);
	v->files->started_ns = clock_mono_ns();
	return journals_open(v);
}

void files_close(struct volume *v)
{
	if (!v->files)
		return;
	for (size_t i = 0; i < FILE_BUCKETS; i++)
		list_for_each_safe (l, next, &v->files->buckets[i].files)
			file_free(LIST_ENTRY(l, struct volume_file, link));
	journals_close_shared(v);
	(void)fd_close(v->files->shared_journal.fd);
	(void)mem_free(v->files->size_limits);
	(void)mem_free(v->files->holds.ids);
	v->files = mem_free(v->files);
}

void file_apply(struct volume_file *f, enum file_event event)
{
	struct file_state seen = file_state(f), next;

	do {
		next = seen;
		CHECK(file_state_apply(&next, event));
	} while (!atomic_compare_exchange_weak(&f->state, &seen, next));
}

uint64_t file_id(const struct volume_file *f)
{
	return f->id;
}

struct volume *file_volume(const struct volume_file *f)
{
	return f->volume;
}

bool file_has_users(const struct volume_file *f)
{
	return f->users != 0;
}

bool file_can_be_named(const struct volume_file *f)
{
	return f->writers && (file_is_linked(f) || file_state(f).name == NAME_TEMPORARY);
}

uint64_t files_read_bytes(const struct volume *v)
{
	return v->files->read_bytes;
}

uint64_t files_written_bytes(const struct volume *v)
{
	return v->files->written_bytes;
}

/* A writer may be waiting for an upload that is queued behind the caller's. */
struct stream **file_lock_stream(struct volume_file *f)
{
	return clock_mutex_lock_until(&f->op, clock_mono_ns() + 2 * NS_PER_S) ? &f->stream : NULL;
}

bool file_has_written(struct volume_file *f, const struct content *c)
{
	ASSERT_LOCKED(&f->op);
	return !file_has_failed(f) && f->version == c->reply->inode->version &&
	       volume_file_version(f) == f->version;
}

void file_unlock_stream(struct volume_file *f)
{
	(void)pthread_mutex_unlock(&f->op);
}

bool files_note_flush(struct volume *v, int64_t time_ns)
{
	return atomic_exchange(&v->files->flushed_ns, time_ns) != time_ns;
}

void file_recall(struct volume *v, uint64_t id)
{
	CLEANUP(file_put) struct volume_file *f = file_get(v, id, false);

	if (!f)
		return;
	f->recalled = true;
	file_schedule(f);
}

uint64_t *files_list_written(struct volume *v)
{
	LOCK_GUARD(&v->files->lock);
	uint64_t *ids = mem_calloc(v->files->file_count + 1, sizeof *ids);

	for (size_t i = 0, count = 0; ids && i < FILE_BUCKETS; i++) {
		list_for_each (l, &v->files->buckets[i].files) {
			const struct volume_file *f = LIST_ENTRY(l, struct volume_file, link);
			if (f->writers)
				ids[count++] = f->id;
		}
	}
	return ids;
}

/* ---- background work ---- */

static bool commit_is_due(struct volume_file *f)
{
	int64_t dirty_ns = f->dirty_ns;

	return dirty_ns && file_is_linked(f) && !file_has_failed(f) &&
	       clock_mono_ns() - dirty_ns >= COMMIT_INTERVAL_NS;
}

static bool flush_is_due(struct volume_file *f)
{
	return f->lease && f->flushed_ns < f->volume->files->flushed_ns;
}

/* Commits what a flush is waiting for, and tells the namespace. */
static void confirm_flush(struct volume_file *f)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	uint64_t lease = f->lease;
	const NsRequest q = {NS_REQUEST(RENEW), .leases = &lease, .n_leases = 1,
			     .time_ns = f->volume->files->flushed_ns, .error = f->write_error};

	if (file_commit_for_flush(f) == 0 && volume_send(f->volume, NULL, q, &reply) == 0)
		f->flushed_ns = q.time_ns;
}

static void run_scheduled(struct work_item *work)
{
	CLEANUP(file_put) struct volume_file *f = CONTAINER_OF(work, struct volume_file, work);

	if (f->writers) /* as after a restart of the worker */
		file_note_writer(f);
	(void)pthread_mutex_lock(&f->op);
	if (f->writers && file_load_locked(f) == 0 && commit_is_due(f))
		(void)!file_commit(f, NULL); /* the next fsync or close reports an error that lasts */
	if (f->writers && file_is_loaded(f) && flush_is_due(f))
		confirm_flush(f);
	if (atomic_exchange(&f->recalled, false) && f->writers && file_is_loaded(f))
		file_hand_over(f);
	file_release_if_closed(f);
	(void)pthread_mutex_unlock(&f->op);
	LOCK_GUARD(&f->volume->files->lock);
	f->scheduled = false;
}

static void schedule_locked(struct volume_file *f)
{
	if (f->scheduled || file_state(f).data == DATA_SPILLING) /* its writer has `op` for long */
		return;
	f->scheduled = true;
	f->refs++;
	blocking_pool_add(&f->volume->tasks, &f->work);
}

void file_schedule(struct volume_file *f)
{
	LOCK_GUARD(&f->volume->files->lock);
	schedule_locked(f);
}

static bool needs_work(struct volume_file *f)
{
	if (f->writers)
		return !file_is_loaded(f) || commit_is_due(f) || flush_is_due(f);
	return f->orphan_lease || (f->lease && !(file_state(f).name == NAME_REMOVED && f->users));
}

uint64_t *files_tend(struct volume *v, size_t *ret_count)
{
	LOCK_GUARD(&v->files->lock);
	uint64_t *leases = mem_calloc(v->files->file_count + 1, sizeof *leases);

	*ret_count = 0;
	for (size_t i = 0; leases && i < FILE_BUCKETS; i++) {
		list_for_each (l, &v->files->buckets[i].files) {
			struct volume_file *f = LIST_ENTRY(l, struct volume_file, link);
			uint64_t lease = f->lease ? f->lease : f->orphan_lease;
			if (lease)
				leases[(*ret_count)++] = lease;
			if (needs_work(f))
				schedule_locked(f);
			file_tend_locks(f);
		}
	}
	return leases;
}

/* ---- opening and closing ---- */

struct volume_file *volume_adopt(struct volume *v, uint64_t inode, bool write)
{
	struct volume_file *f = file_get(v, inode, true);

	if (f) {
		v->files->holds.used_ns = clock_mono_ns();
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
		file_release_if_closed(f);
	} else if (!f->users && f->lease) {
		file_schedule(f);
	}
	(void)file_put(f);
}

void volume_file_share(struct volume_file *f)
{
	f->shared = true;
}

void volume_file_note_appender(struct volume_file *f)
{
	f->has_appender = true;
}

void volume_file_note_other_writes(struct volume_file *f)
{
	f->has_other_writes = true;
}

void volume_file_count_rewriter(struct volume_file *f, int delta)
{
	f->rewriters += delta;
}

static int open_adopted(struct volume_file *f, bool takes_lease)
{
	if (takes_lease) {
		LOCK_GUARD(&f->op);
		return file_prepare_write(f);
	}
	return file_is_loaded(f) ? file_revalidate(f) : file_load(f);
}

enum { OPEN_SHARED = 1, OPEN_UNLINKED = 2, OPEN_TO_READ = 4, OPEN_TO_EMPTY = 8 };

/* The survey for a file that has lost its name since the caller's lookup may have passed this node already. */
static int check_name(struct volume_file *f, unsigned flags)
{
	CLEANUP(content_unref) struct content *c = file_content(f);
	const NsInode *n = c->reply->inode;

	if (n->parent)
		return 0;
	if (f->users == 1 && !(n->unlinked_ns && flags & OPEN_UNLINKED))
		return -ESTALE;
	if (!n->unlinked_ns)
		return 0;
	int r = holds_report_now(f->volume);

	return r ? r : file_refresh(f);
}

static int check_database(struct volume_file *f, bool write)
{
	CLEANUP(content_unref) struct content *c = file_content(f);

	return (write ? mirror_check_known_pair : mirror_check_log)(file_volume(f), c->reply->inode);
}

/* A failure ends with the last close of the earlier writers, which may be under way. */
static bool stays_failed(struct volume_file *f)
{
	if (!file_has_failed(f))
		return false;
	LOCK_GUARD(&f->op);
	return file_has_failed(f);
}

/* Waits until the attempt to upload a file from a backup has given its name to what the store has. With -ESTALE, the caller then
 * looks that name up again. While a holder is unreachable, it is unknown whether the data still exists, so a reader waits as its
 * read would. A writer may not need the data. */
static int await_restored(struct volume_file *f, bool write)
{
	int64_t patience_ns =
		MAX(STALL_TIMEOUT_NS, volume_current_waiter() ? f->volume->all->config.masters_wait_ns : 0);

	for (struct wait w = wait_begin(f->volume, EVENT_NONE, STALL_TIMEOUT_NS);;) {
		CLEANUP(content_unref) struct content *c = file_content(f);
		int r = f->dirty_ns || c->reply->lost ? 0 : content_probe_restored(c);
		if (!write && (r == -EHOSTUNREACH || r == -EHOSTDOWN)) {
			if (clock_mono_ns() - w.began_ns >= patience_ns)
				return volume_fail(f->volume, "cannot open a restored file",
						   "no node with its staged data is reachable");
			w.deadline_ns = clock_mono_ns() + STALL_TIMEOUT_NS;
		} else if (r != -ENODATA && r != -ESTALE) {
			return 0;
		}
		r = wait_next(&w);
		if (r || (r = file_refresh(f)) != 0)
			return r == -ETIMEDOUT ? 0 : r;
	}
}

/* The kernel looks the name up once more after ESTALE, which can be before the notice of the change has arrived. */
static void forget_cached_inode(struct volume *v, uint64_t id)
{
	const NsCacheItem notice = {NS_INIT(cache_item), .kind = NS_ITEM(INODE), .id = id,
				    .name = ns_text(""), .clock_ns = volume_totals(v).clock_ns};

	(void)lease_cache_put(volume_cache(v), lease_cache_session(volume_cache(v)), &notice,
			      clock_boot_ns());
}

static int open_file(struct volume *v, uint64_t inode, bool write, unsigned flags, struct volume_file **ret)
{
	bool shared = write && flags & OPEN_SHARED;
	struct volume_file *f = volume_adopt(v, inode, write);

	if (!f)
		return -ENOMEM;
	if (shared)
		f->shared = true;
	int r = holds_register(v);

	if (!r && write)
		r = volume_end_stand_in(v, inode);
	if (!r && write)
		file_note_writer(f);
	if (!r)
		r = open_adopted(f, write && !shared);
	if (!r && !write && volume_evicts(v) && (flags & OPEN_TO_READ || !flags))
		r = file_require_finished(f);
	if (!r)
		r = volume_evicts(v) ? file_require_whole(f, flags & OPEN_TO_READ) : await_restored(f, write);
	if (!r)
		r = write && stays_failed(f) ? -EIO : check_name(f, flags);
	if (!r && !(flags & OPEN_TO_EMPTY))
		r = check_database(f, write);
	if (r == -ESTALE)
		forget_cached_inode(v, inode);
	if (!r && !write && volume_evicts(v))
		evictor_note_open(v, inode);
	if (r)
		volume_close(f, write);
	else
		*ret = f;
	return r;
}

int volume_open(struct volume *v, uint64_t inode, bool write, struct volume_file **ret)
{
	return open_file(v, inode, write, 0, ret);
}

int volume_open_shared(struct volume *v, uint64_t inode, bool write, struct volume_file **ret)
{
	return open_file(v, inode, write, OPEN_SHARED, ret);
}

int volume_open_to_read(struct volume *v, uint64_t inode, struct volume_file **ret)
{
	return open_file(v, inode, false, OPEN_UNLINKED | OPEN_TO_READ, ret);
}

int volume_open_unlinked(struct volume *v, uint64_t inode, bool write, struct volume_file **ret)
{
	return open_file(v, inode, write, OPEN_SHARED | OPEN_UNLINKED, ret);
}

int volume_open_to_empty(struct volume *v, uint64_t inode, struct volume_file **ret)
{
	return open_file(v, inode, true, OPEN_SHARED | OPEN_UNLINKED | OPEN_TO_EMPTY, ret);
}

static int open_created(struct volume *v, const NsReply *created, struct volume_file **ret)
{
	struct volume_file *f = volume_adopt(v, created->inode->id, true);
	NsReply *copy = f ? ns_reply_copy(created) : NULL;
	struct content *empty = copy ? content_new(v, copy, (struct extents){0}) : NULL;

	if (!f)
		return -ENOMEM;
	*ret = f;
	LOCK_GUARD(&f->op);
	f->is_draft = !created->inode->parent;
	if (f->is_draft)
		file_apply(f, FILE_CREATED_TEMPORARY);
	else if (*created->path)
		file_set_first_path(f, mem_strdup(created->path));
	if (!empty || file_is_loaded(f)) { /* the first write gets a lease */
		(void)content_unref(empty);
		return 0;
	}
	file_set_content(f, empty);
	file_begin_lease(f, created->inode->lease);
	f->reported = COMMIT_PERIODIC;
	file_apply(f, FILE_LOADED);
	file_apply(f, FILE_LEASE_READY);
	return 0;
}

static int create_file(struct volume *v, struct volume_once *once, struct volume_name name, bool is_exclusive,
		       NsInode *attributes, NsReply **ret, struct volume_file **ret_file)
{
	/* The limits of a tenant apply when a temporary file gets its name, and only the masters check them then. */
	const char *path = name.dir || (name.path && !size_limits_exist(v)) ? name.path : NULL;
	const NsRequest q = {NS_REQUEST(CREATE),
			     .inode = name.dir,
			     .path = ns_text(path),
			     .attributes = attributes,
			     .lease = random_id(),
			     .exclusive = is_exclusive,
			     .stream = name.dir && volume_spec(v)->source_count &&
				       path_database_log_suffix(path) && !volume_is_commit_file(v, path)};
	int r = name.dir ? volume_check_new_path(v, path) : 0;

	*ret = NULL;
	if (r || (r = holds_register(v)) != 0 || (r = volume_call(v, once, q, ret)) != 0)
		return r;
	return (*ret)->answered_by || (*ret)->inode->lease == q.lease
		       ? open_created(v, *ret, ret_file)
		       : volume_open(v, (*ret)->inode->id, true, ret_file);
}

int volume_create_file(struct volume *v, struct volume_once *once, struct volume_name name,
		       NsInode *attributes, NsReply **ret, struct volume_file **ret_file)
{
	return create_file(v, once, name, false, attributes, ret, ret_file);
}

int volume_create_exclusive(struct volume *v, struct volume_once *once, struct volume_name name,
			    NsInode *attributes, NsReply **ret, struct volume_file **ret_file)
{
	return create_file(v, once, name, true, attributes, ret, ret_file);
}

void volume_file_make_durable(struct volume_file *f)
{
	LOCK_GUARD(&f->op);
	f->durable = true;
}

/* Keeps the fragment from being uploaded. If this fails, the next commit carries the error. */
static void report_failed_write(struct volume_file *f)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	LOCK_GUARD(&f->op);
	uint64_t lease = f->lease;
	if (lease && !client_is_cut_off(f->volume))
		(void)!volume_send(f->volume, NULL,
				   (NsRequest){NS_REQUEST(RENEW), .leases = &lease, .n_leases = 1,
					       .error = f->write_error},
				   &reply);
}

void volume_note_write(struct volume_file *f, uint64_t offset, uint32_t len, int result)
{
	if (result == -EOWNERDEAD || result == -ECONNABORTED) {
		/* The end of a writer must not hide the gap that a failed write has left. */
		if (atomic_compare_exchange_strong(&f->write_error, &(int){0}, -result))
			f->failed_offset = offset;
	} else if (result) {
		f->failed_offset = offset;
		if (!atomic_exchange(&f->write_error, err_to_errno(result)))
			report_failed_write(f);
	} else if (f->write_error && f->write_error != EOWNERDEAD && offset <= f->failed_offset &&
		   f->failed_offset - offset < len) {
		f->write_error = 0;
	}
}
