/*
 * Makes the writes of a file durable: syncs and replicates their blobs, then records the extents in the namespace.
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "cache-node/write/file/compaction.h"
#include "cache-node/write/file/private.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/mem.h"

#define CACHED_BYTES_MAX (UINT64_C(64) << 20)

/* ---- blobs ---- */

static void run_sync(struct work_item *work)
{
	struct staged *b = CONTAINER_OF(work, struct staged, work);
	struct volume_file *f = b->file;

	b->result = staged_make_durable(b);
	/* A large file then cycles through the same memory, and does not push what others read out of the page cache. */
	if (!b->result && !volume_writes_through(f->volume) && file_size(f) > CACHED_BYTES_MAX)
		blob_drop_pages(volume_blobs(f->volume), b->writer.header.id);
	LOCK_GUARD(&f->lock);
	f->syncing--;
	(void)pthread_cond_broadcast(&f->idle);
}

void file_sync_blob(struct staged *b)
{
	LOCK_GUARD(&b->file->lock);
	b->file->syncing++;
	b->work.run = run_sync;
	blocking_pool_add(&b->file->volume->blob_syncs, &b->work);
}

void file_await_blobs(struct volume_file *f, unsigned at_most)
{
	LOCK_GUARD(&f->lock);
	while (f->syncing > at_most)
		(void)pthread_cond_wait(&f->idle, &f->lock);
}

/* Makes the blobs that the overlay refers to durable, and lists them in @q, which has room. */
static int sync_blobs(struct volume_file *f, NsRequest *q)
{
	CLEANUP(mem_free) void *used = mem_calloc(f->overlay.count + 1, sizeof(struct blob_id));

	struct staged *last = TAKE(f->active);

	if (!used)
		return -ENOMEM;
	size_t used_count = extents_blobs(&f->overlay, used);
	if (last && used_count && (last->result = staged_make_durable(last)) != 0)
		return last->result;
	file_await_blobs(f, 0);
	list_for_each (l, &f->blobs) {
		struct staged *b = LIST_ENTRY(l, struct staged, link);
		if (!bsearch(&b->writer.header.id, used, used_count, sizeof(struct blob_id), blob_id_compare))
			continue;
		if (staged_needs_holders(b) && (b->result = staged_make_durable(b)) != 0)
			return b->result;
		b->message.holders = b->holders.names;
		b->message.n_holders = b->holders.count;
		q->blobs[q->n_blobs++] = &b->message;
		q->few_copies |= staged_has_few_copies(b);
		/* A former worker may have committed it with this node as a holder. */
		if (!b->is_local && !b->in_transit && file_state(f).data == DATA_DIRTY)
			b->in_transit = collect_begin_transit(f->volume, b->writer.header.id);
	}
	return file_has_failed(f) ? -EIO : 0;
}

/* ---- committing ---- */

/* Takes @reply. The content is known without asking, unless an upload has changed it meanwhile. */
static int adopt_commit(struct volume_file *f, NsReply *reply)
{
	CLEANUP(content_unref) struct content *old = file_content(f);
	const NsObject *before = old->reply->inode->object, *after = reply->inode->object;
	bool known = file_state(f).data != DATA_IN_DOUBT && !reply->stale &&
		     (before ? before->seen_ns : 0) == (after ? after->seen_ns : 0);
	const struct extents e = known ? file_merged_extents(f, old) : (struct extents){0};
	_Atomic int64_t *bucket_ns = &f->volume->files->buckets[f->id % FILE_BUCKETS].commit_ns;

	for (int64_t seen = *bucket_ns;
	     seen < reply->now_ns && !atomic_compare_exchange_weak(bucket_ns, &seen, reply->now_ns);)
		;
	f->volume->files->commits++;
	struct content *c = content_new(f->volume, reply, e);
	if (c && e.items) {
		file_set_content(f, c);
		return 0;
	}
	(void)content_unref(c);
	return file_refresh(f);
}

/* The namespace has gone back to the store's object, and has ended the lease. */
static void note_reverted(struct volume_file *f)
{
	file_apply(f, FILE_WRITES_LOST);
	file_drop_stream(f);
	file_reset(f);
	file_journal_delete(f);
	(void)!file_refresh(f); /* it is gone if it was a new file */
}

/* Programs take EINTR from close(2) for success, and the codes for a writer's end are internal. */
static int error_for_close(int write_error)
{
	bool is_internal = write_error == EOWNERDEAD || write_error == ECONNABORTED;

	return !write_error || write_error == EINTR || is_internal ? -EIO : -write_error;
}

static void finish_commit(struct volume_file *f, enum commit_reason reason)
{
	bool frees_much = f->overwritten_bytes >= VOLUME_IO_MAX;

	list_for_each (l, &f->blobs) {
		const struct staged *b = LIST_ENTRY(l, struct staged, link);

		if (b->message.n_holders)
			repair_check_holders(f->volume, &b->holders);
		if (b->in_transit)
			collect_end_transit(f->volume, b->writer.header.id, &b->holders);
	}
	f->reported = f->dirty_ns ? reason : MAX(f->reported, reason);
	file_reset(f);
	file_journal_delete(f);
	if (frees_much)
		job_run_now(f->volume, JOB_COLLECT);
}

/* Under a delegation, a small file's data and its COMMIT share one log record. False if that does not apply. If the logs fail,
 * there is no reply, and repeating the COMMIT tells what has become of it. */
static bool commit_to_log(struct volume_file *f, NsRequest q, NsReply **ret)
{
	struct staged *b = f->active;
	struct blob_label label;
	bool recorded;

	if (!b || f->blob_count != 1 || !f->overlay.count || b->writer.header.size > BLOB_BLOCK_BYTES ||
	    file_state(f).data != DATA_DIRTY || !delegation_has_lease(f->volume, f->lease))
		return false;
	CLEANUP(mem_free) void *data = mem_alloc(b->writer.header.size);
	if (!data || blob_read_back(&b->writer, data) != 0 || staged_seal(b, &label) != 0)
		return false;
	q.blobs[q.n_blobs++] = &b->message;
	*ret = delegation_commit(f->volume, q, data, &label, &recorded);
	if (recorded)
		f->active = NULL;
	if (recorded && !*ret)
		file_apply(f, FILE_COMMIT_UNANSWERED);
	return recorded;
}

/* After a close, it matters only for an append that waits for its upload. */
static bool commits_stream(struct volume_file *f, enum commit_reason reason)
{
	return volume_spec(f->volume)->source_count && file_is_linked(f) &&
	       (reason != COMMIT_CLOSE || (f->has_appender && volume_writes_through(f->volume))) &&
	       volume_file_is_stream(f);
}

static bool keeps_killed_writes(struct volume_file *f, enum commit_reason reason)
{
	return f->write_error == EOWNERDEAD && reason >= COMMIT_SYNC && file_outlives_writer(f);
}

static int commit_writes(struct volume_file *f, enum commit_reason reason, NsRequest *progress)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	ASSERT_LOCKED(&f->op);
	CLEANUP(mem_free) void *blobs = mem_calloc(f->blob_count + 1, sizeof(NsBlob *));
	NsRequest q = {NS_REQUEST(COMMIT),
		       .lease = f->lease,
		       .sequence = f->sequence,
		       .keep_bytes = f->keep_bytes,
		       .blobs = blobs,
		       .extents = {f->overlay.count * sizeof(struct extent), (uint8_t *)f->overlay.items},
		       .urgent = progress != NULL,
		       .synced = reason >= COMMIT_SYNC,
		       .closed = reason == COMMIT_CLOSE,
		       .error = f->write_error,
		       .mask = f->attributes.mask,
		       .appends = f->only_appends,
		       .stream = commits_stream(f, reason),
		       .keeps_written = keeps_killed_writes(f, reason),
		       .expected = f->base_version ? &(NsInode){NS_INIT(inode), .version = f->base_version}
						   : NULL,
		       .attributes = &(NsInode){NS_INIT(inode), .size = f->size, .mtime = f->mtime,
						.mode = f->attributes.mode, .uid = f->attributes.uid,
						.gid = f->attributes.gid, .atime = f->attributes.atime}};
	bool is_logged = blobs && commit_to_log(f, q, &reply);
	int r = is_logged && !reply ? volume_send(f->volume, NULL, q, &reply) : 0;

	/* If the masters have refused the record, they lack its blob. */
	if (!is_logged || r == -EINVAL) {
		reply = ns_reply_free(reply);
		if ((r = blobs ? sync_blobs(f, &q) : -ENOMEM) != 0)
			return r;
		r = volume_send(f->volume, NULL, q, &reply);
	}
	/* The lease has ended, but a sync has acknowledged every write. */
	if (r == -ESTALE && !f->dirty_ns && f->reported >= COMMIT_SYNC && !progress) {
		file_apply(f, FILE_COMMITTED);
		return 0;
	}
	if (!r && reply->reverted) {
		note_reverted(f);
		return error_for_close(q.error);
	}
	if (r && reply) {
		file_apply(f, FILE_WRITES_LOST);
		(void)volume_fail(f->volume, "cannot commit written data",
				  r == -ESTALE ? "another node took the file over" : err_text(r));
		return r == -EFBIG || r == -EROFS ? r : -EIO;
	}
	if (!r && progress) {
		progress->time_ns = reply->now_ns;
		(void)snprintf(progress->path, NS_PATH_MAX + 1, "%s", reply->path);
	}
	if (!r && f->dirty_ns)
		r = adopt_commit(f, TAKE(reply));
	else if (!r && (reply->stale ||
			file_state(f).data == DATA_IN_DOUBT)) /* its lease may have been suspended */
		r = file_refresh(f);
	file_apply(f, r ? FILE_COMMIT_UNANSWERED : FILE_COMMITTED);
	if (r)
		return r;
	finish_commit(f, reason);
	return 0;
}

/* Compaction replaces acknowledged data, so no upload may stand in for its copies. */
static int sync_all_copies(struct volume_file *f)
{
	CLEANUP(mem_free) void *blobs = mem_calloc(f->blob_count + 1, sizeof(NsBlob *));
	CLEANUP(content_unref) struct content *c = file_content(f);
	NsRequest q = {.blobs = blobs};
	int r = blobs ? sync_blobs(f, &q) : -ENOMEM;

	return !r && q.few_copies && !c->reply->inode->few_copies ? -ENOSPC : r;
}

/* Compaction has a commit of its own, which is left empty if other nodes lack the room. That frees its blobs again. */
static int compact(struct volume_file *f, enum commit_reason reason, bool has_dead_data)
{
	file_compact(f, has_dead_data);
	int r = f->dirty_ns ? sync_all_copies(f) : 0;
	if (!r && f->dirty_ns)
		r = commit_writes(f, reason, NULL);

	if (!r || file_state(f).data != DATA_DIRTY)
		return r;
	(void)pthread_mutex_lock(&f->lock);
	f->overlay.count = 0;
	(void)pthread_mutex_unlock(&f->lock);
	return commit_writes(f, reason, NULL);
}

/* Looking for dead data takes a request to the masters, so under a delegation some is left to gather first. */
static bool has_data_to_compact(struct volume_file *f, uint64_t overwritten_bytes)
{
	f->uncompacted_bytes += overwritten_bytes;
	if (!f->uncompacted_bytes ||
	    (f->uncompacted_bytes < COMPACTION_SLACK_BYTES && delegation_has_lease(f->volume, f->lease)))
		return false;
	f->uncompacted_bytes = 0;
	return true;
}

static int commit(struct volume_file *f, enum commit_reason reason, NsRequest *progress)
{
	bool is_dirty = file_state(f).data == DATA_DIRTY;

	if (is_dirty)
		file_stage_small_object(f);
	uint64_t base = f->base_version, overwritten_bytes = f->overwritten_bytes;
	bool is_small = f->uncommitted_bytes <= BLOB_BLOCK_BYTES;
	int r = commit_writes(f, reason, progress);

	/* An upload that follows makes compaction needless. */
	if (r || !is_dirty || progress || file_has_failed(f))
		return r;
	r = compact(f, reason, has_data_to_compact(f, overwritten_bytes));
	if (!r && is_small && file_is_linked(f) && !f->recalled)
		delegation_note_commit(f->volume, f->id, f->lease, base, volume_file_version(f));
	return r;
}

int file_commit(struct volume_file *f, NsRequest *progress)
{
	return commit(f, COMMIT_PERIODIC, progress);
}

int file_commit_for_flush(struct volume_file *f)
{
	bool syncs =
		(f->dirty_ns || f->reported < COMMIT_SYNC) && !f->write_error && volume_file_is_stream(f);

	if (!file_is_linked(f) || file_has_failed(f) || (!f->dirty_ns && !syncs))
		return 0;
	return commit(f, syncs ? COMMIT_SYNC : COMMIT_PERIODIC, NULL);
}

/* A new file that stays empty needs no COMMIT, but its name may be only in this node's memory, or was lost to another node. */
static int sync_name(struct volume_file *f)
{
	CLEANUP(content_unref) struct content *c = file_content(f);

	if (!c || !c->reply->answered_by)
		return 0;
	int r = delegation_sync(f->volume, f->id);
	if (!r)
		r = file_refresh(f);
	return r == -ESTALE ? volume_fail(f->volume, "cannot create a file",
					  "another node took its name while this one was away")
			    : r;
}

/* Commits, and fills in @progress if there is an upload to wait for. -EAGAIN while an unlink may still be undone. */
static int commit_for_sync(struct volume_file *f, enum commit_reason reason, bool hands_over,
			   NsRequest *progress)
{
	struct volume *v = f->volume;
	const struct sync_context context = {
		.reason = reason,
		.writes_through = volume_writes_through(v),
		.has_writers = f->writers != 0,
		.has_other_readers = hands_over || volume_totals(v).readers > 1,
		.leases_on_demand = f->shared,
		.reason_is_new = volume_evicts(v) ? f->write_error && reason >= COMMIT_SYNC
						  : f->reported < reason && volume_spec(v)->source_count};
	enum file_step step = file_step_for_sync(file_state(f), context);

	ASSERT_LOCKED(&f->op);
	if (step == FILE_COMMIT)
		return commit(f, reason, NULL);
	if (step == FILE_PROCEED && f->lease && !f->committed)
		return sync_name(f);
	if (step != FILE_UPLOAD)
		return step == FILE_PROCEED ? 0 : step == FILE_AWAIT_NAME ? -EAGAIN : -EIO;
	int r = file_state(f).lease == LEASE_HELD ? 0 : file_prepare_write(f);

	if (!r)
		r = commit(f, reason, progress);
	progress->lease = f->lease;
	progress->sequence = f->sequence;
	return r;
}

/* The writer is in no call that could report a refusal, so its data stays pending. */
static int await_without_undo(struct volume *v, NsRequest progress)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct err err = {0};
	int64_t asked_ns;

	return volume_await(v, progress, &reply, &asked_ns, &err);
}

/* Under `op`, which it releases during the upload unless it @hands_over the lease. */
static int sync_locked(struct volume_file *f, enum commit_reason reason, bool hands_over)
{
	char path[NS_PATH_MAX + 1] = "";
	NsRequest progress = {NS_REQUEST(PROGRESS), .inode = f->id, .path = path};
	bool reports_kill = f->write_error == EOWNERDEAD && reason >= COMMIT_SYNC;
	bool undone = false;

	int r = commit_for_sync(f, reason, hands_over, &progress);
	if (!r && reports_kill && file_is_linked(f)) /* there was nothing to undo */
		(void)atomic_compare_exchange_strong(&f->write_error, &(int){EOWNERDEAD}, 0);
	if (r || !progress.time_ns)
		return r;
	f->awaited_uploads++;
	if (!hands_over)
		(void)pthread_mutex_unlock(&f->op);
	r = hands_over ? await_without_undo(f->volume, progress)
		       : volume_await_upload(f->volume, progress,
					     (NsRequest){NS_INIT(request), .inode = f->id, .to_path = path},
					     &undone);
	if (!hands_over)
		(void)pthread_mutex_lock(&f->op);
	f->awaited_uploads--;
	if (undone)
		note_reverted(f);
	if (!r && f->lease == progress.lease && f->sequence == progress.sequence)
		file_apply(f, FILE_UPLOADED);
	return r;
}

/* WriteBack acknowledges data with too few copies once it is uploaded. Scratch cannot. */
static int await_upload_if_needed(struct volume_file *f)
{
	CLEANUP(content_unref) struct content *c = file_content(f);

	if (!c || !c->reply->inode->few_copies || !f->writers)
		return 0;
	if (volume_spec(f->volume)->source_count)
		return volume_await_stored(f->volume, c->reply->inode);
	return f->lease ? volume_fail(f->volume, "cannot replicate written data",
				      "fewer nodes are reachable than spec.write.replicas asks for")
			: 0;
}

static int sync_file(struct volume_file *f, enum commit_reason reason)
{
	struct wait name = wait_begin(f->volume, EVENT_NAME, OUTAGE_TIMEOUT_NS);
	struct room_wait room = room_wait_begin(f->volume);
	int r = file_load(f);

	while (!r) {
		(void)pthread_mutex_lock(&f->op);
		r = sync_locked(f, reason, false);
		bool lacks_room = r == -ENOSPC && f->dirty_ns && !file_has_failed(f);

		(void)pthread_mutex_unlock(&f->op);
		if (r != -EAGAIN && !lacks_room)
			return r || reason == COMMIT_PERIODIC ? r : await_upload_if_needed(f);
		r = lacks_room ? room_wait_next(&room) : wait_next(&name);
	}
	return r == -ETIMEDOUT ? -EIO : r;
}

/* A file that has failed keeps giving the first reason, since programs ignore the result of all closes but the last. */
static int note_sync_result(struct volume_file *f, int r)
{
	if (r == -EINTR) /* that concerns only the caller */
		return r;
	if (r != -EIO || !file_has_failed(f) || !f->sync_result)
		f->sync_result = r;
	return f->sync_result;
}

int file_sync_for_handover(struct volume_file *f)
{
	file_drop_stream(f);
	int r = sync_locked(f, COMMIT_SYNC, true);
	return file_has_failed(f) ? note_sync_result(f, r ? r : -EIO) : r;
}

int volume_sync(struct volume_file *f)
{
	return note_sync_result(f, sync_file(f, COMMIT_SYNC));
}

int volume_sync_closed(struct volume_file *f)
{
	return note_sync_result(f, sync_file(f, COMMIT_CLOSE));
}

int volume_sync_result(struct volume_file *f)
{
	return f->sync_result ? f->sync_result : file_has_failed(f) ? -EIO : 0;
}

bool volume_can_defer_close(struct volume_file *f)
{
	return !f->write_error && !volume_sync_result(f) && (!volume_has_locks(f) || f->only_flock);
}

int volume_publish(struct volume_file *f)
{
	return sync_file(f, COMMIT_PERIODIC);
}

int volume_concat(struct volume_file *f, NsInode **parts, size_t count)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	LOCK_GUARD(&f->op);
	int r = f->dirty_ns ? -EINVAL : file_prepare_write(f);
	if (r)
		return r;
	r = volume_send(f->volume, NULL,
			(NsRequest){NS_REQUEST(CONCAT), .lease = f->lease, .sequence = f->sequence + 1,
				    .entries = parts, .n_entries = count,
				    .attributes = &(NsInode){NS_INIT(inode), .mtime = clock_wall_ns()}},
			&reply);
	if (r && reply)
		return r;
	f->committed = ++f->sequence;
	if (!r)
		r = file_refresh(f);
	if (r)
		file_apply(f, FILE_WRITES_LOST);
	return r;
}
