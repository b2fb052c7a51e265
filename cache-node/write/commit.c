/*
 * Makes the writes of a file durable: syncs and replicates their blobs, then records the extents in the namespace.
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "cache-node/write/file.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/mem.h"

#define REPLICA_WAIT_NS (15 * NS_PER_S) /* for a node that restarts */

/* Scattered writes are merged by writing their 16 MiB chunk of the file again. */
#define CHUNK_EXTENTS_MAX 512u
#define FILE_EXTENTS_GOAL 16384u
#define COMPACTIONS_MAX   128u /* in one commit */

#define STAGED_OBJECT_BYTES_MAX (UINT64_C(1) << 20)

/* ---- blobs ---- */

static int replicate(struct staged *b, size_t wanted)
{
	struct volume *v = b->file->volume;
	int64_t deadline_ns = clock_mono_ns() + REPLICA_WAIT_NS;
	struct space_wait wait = {0};
	int r;

	do
		r = replicas_spread(v, &b->message, wanted, &b->holders);
	while (r == -ENOSPC ? volume_wait_for_space(v, &wait) : r && volume_pause(v, deadline_ns));
	if (r == -ENOSPC && volume_wait_is_canceled(wait.began_ns))
		return -EINTR;
	if (r && r != -ENOSPC)
		return volume_fail(v, "cannot replicate written data",
				   "fewer nodes are reachable than spec.write.replicas asks for");
	return r;
}

/* A write-through is acknowledged by its upload, so its blobs need not reach the disk. */
static int make_durable(struct staged *b)
{
	struct volume *v = b->file->volume;
	const struct blob_header *h = &b->writer.header;
	bool through = volume_writes_through(v);

	b->message =
		(NsBlob){NS_INIT(blob), .lease = h->id.lease, .sequence = h->id.sequence, .size = h->size};
	int r = b->writer.fd >= 0 ? blob_seal(&b->writer) : 0;
	if (!r && !b->holders.count && (!through || b->file->durable) &&
	    (r = blob_sync(&v->staging, h->id)) != 0)
		b->file->failed = true; /* the kernel has dropped the pages, so a second fsync would lie */
	if (!r && !b->holders.count)
		r = holders_add(&b->holders, volume_node(v));
	if (r)
		return r == -ENOSPC ? r : volume_fail(v, "cannot sync written data", err_text(r));
	if (through && b->file->durable)
		(void)!replicas_spread(v, &b->message, 2, &b->holders); /* where there is a second node */
	return through ? 0 : replicate(b, volume_spec(v)->write.replicas);
}

static void run_sync(struct work_item *work)
{
	struct staged *b = CONTAINER_OF(work, struct staged, work);
	struct volume_file *f = b->file;

	b->result = make_durable(b);
	LOCK_GUARD(&f->state);
	f->syncing--;
	(void)pthread_cond_broadcast(&f->idle);
}

void file_sync_blob(struct staged *b)
{
	LOCK_GUARD(&b->file->state);
	b->file->syncing++;
	b->work.run = run_sync;
	blocking_pool_add(&b->file->volume->blob_syncs, &b->work);
}

void file_await_blobs(struct volume_file *f, unsigned at_most)
{
	LOCK_GUARD(&f->state);
	while (f->syncing > at_most)
		(void)pthread_cond_wait(&f->idle, &f->state);
}

/* Makes the blobs that the overlay refers to durable, and lists them in @q, which has room. */
static int sync_blobs(struct volume_file *f, NsRequest *q)
{
	CLEANUP(mem_free) void *used = mem_calloc(f->overlay.count + 1, sizeof(struct blob_id));

	if (!used)
		return -ENOMEM;
	size_t used_count = extents_blobs(&f->overlay, used);
	struct staged *last = TAKE(f->active);
	if (last && used_count && (last->result = make_durable(last)) != 0)
		return last->result;
	file_await_blobs(f, 0);
	list_for_each (l, &f->blobs) {
		struct staged *b = LIST_ENTRY(l, struct staged, link);
		if (!bsearch(&b->writer.header.id, used, used_count, sizeof(struct blob_id), blob_id_compare))
			continue;
		if (b->result && (b->result = make_durable(b)) != 0)
			return b->result;
		b->message.holders = b->holders.names;
		b->message.n_holders = b->holders.count;
		q->blobs[q->n_blobs++] = &b->message;
	}
	return f->failed ? -EIO : 0;
}

/* ---- compaction ---- */

/* The extents that the file has after a commit; the caller frees the items, which are NULL if memory is exhausted. */
static struct extents merged_extents(struct volume_file *f, const struct content *c)
{
	struct extents e = {mem_calloc(c->extents.count + 2 * f->overlay.count + 1, sizeof *e.items), 0};

	if (e.items)
		extents_overlay(&e, &c->extents, f->keep_bytes, &f->overlay);
	return e;
}

/* The range of the chunk with the most extents, if it is worth rewriting; else an empty one. */
static struct extent most_fragmented(const struct extents *e)
{
	size_t most = e->count > FILE_EXTENTS_GOAL ? 4 : CHUNK_EXTENTS_MAX;
	struct extent range = {0};

	for (size_t first = 0, next; first < e->count; first = next) {
		uint64_t start = e->items[first].offset, end = (start / BLOB_BYTES_MAX + 1) * BLOB_BYTES_MAX;
		for (next = first; next < e->count && e->items[next].offset < end;)
			next++;
		if (next - first > most) {
			most = next - first;
			range = (struct extent){.offset = start,
						.length = MIN(end, extent_end(&e->items[next - 1])) - start};
		}
	}
	return range;
}

/* Writes a range of the file again, so that it lies in as few blobs as possible. */
static bool rewrite(struct volume_file *f, struct extent range)
{
	CLEANUP(mem_free)
	void *buffer = range.length && staging_room(&f->volume->staging) > range.length
			       ? mem_alloc(VOLUME_IO_MAX)
			       : NULL;

	for (uint64_t at = range.offset; buffer && at < extent_end(&range); at += VOLUME_IO_MAX) {
		uint32_t len = (uint32_t)MIN(VOLUME_IO_MAX, extent_end(&range) - at);
		if (volume_read(f, 0, at, buffer, &len) != 0 || !len ||
		    file_append(f, (struct journal_entry){.mtime = f->mtime, .offset = at, .length = len},
				buffer) != 0)
			return false;
	}
	return buffer != NULL;
}

static bool compact_one_chunk(struct volume_file *f)
{
	CLEANUP(content_unref) struct content *c = file_content(f);
	const struct extents e = merged_extents(f, c);
	const struct extent range = most_fragmented(&e);

	(void)mem_free(e.items);
	return rewrite(f, range);
}

/* An edit that is acknowledged before its upload should not depend on an object that someone else may replace meanwhile. */
static void stage_small_object(struct volume_file *f)
{
	struct volume *v = f->volume;
	CLEANUP(content_unref) struct content *c = file_content(f);
	const NsObject *object = c->reply->inode->object;

	if (!object || object->size > STAGED_OBJECT_BYTES_MAX || !f->keep_bytes || !c->extents.count ||
	    volume_writes_through(v) || volume_spec(v)->write.exclusive)
		return;
	bool is_needed = false;
	for (size_t i = 0; i < c->extents.count; i++)
		is_needed |= !c->extents.items[i].blob.lease;
	int64_t began_ns = clock_mono_ns();
	if (is_needed && (began_ns >= v->refresh_after_ns || content_is_at_hand(c)) &&
	    !rewrite(f, (struct extent){.length = MIN(object->size, f->keep_bytes)}) &&
	    clock_mono_ns() - began_ns > NS_PER_S) /* the next commits do not wait for a store that is down */
		v->refresh_after_ns = clock_mono_ns() + STALL_TIMEOUT_NS;
}

/* ---- committing ---- */

/* Takes @reply. The content is known without asking, unless an upload has changed it meanwhile. */
static int adopt_commit(struct volume_file *f, NsReply *reply)
{
	CLEANUP(content_unref) struct content *old = file_content(f);
	const NsObject *before = old->reply->inode->object, *after = reply->inode->object;
	bool known = !f->in_doubt && (before ? before->seen_ns : 0) == (after ? after->seen_ns : 0);
	const struct extents e = known ? merged_extents(f, old) : (struct extents){0};
	_Atomic int64_t *bucket_ns = &f->volume->buckets[f->id % FILE_BUCKETS].commit_ns;

	for (int64_t seen = *bucket_ns;
	     seen < reply->now_ns && !atomic_compare_exchange_weak(bucket_ns, &seen, reply->now_ns);)
		;
	f->volume->commits++;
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
	f->failed = true;
	file_reset(f);
	file_journal_delete(f);
	(void)!file_refresh(f); /* it is gone if it was a new file */
}

static int commit(struct volume_file *f, enum commit_reason reason, NsRequest *progress)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	ASSERT_LOCKED(&f->op);
	if (f->dirty_ns && !f->in_doubt)
		stage_small_object(f);
	for (unsigned i = 0; f->dirty_ns && !f->in_doubt && i < COMPACTIONS_MAX && compact_one_chunk(f);)
		i++;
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
		       .attributes = &(NsInode){NS_INIT(inode), .size = f->size, .mtime = f->mtime,
						.mode = f->attributes.mode, .uid = f->attributes.uid,
						.gid = f->attributes.gid, .atime = f->attributes.atime}};
	int r = blobs ? sync_blobs(f, &q) : -ENOMEM;
	if (r)
		return r;
	r = volume_send(f->volume, NULL, q, &reply);
	/* The lease has ended, but a sync has acknowledged every write. */
	if (r == -ESTALE && !f->dirty_ns && f->reported >= COMMIT_SYNC && !progress)
		return 0;
	if (!r && reply->reverted) {
		note_reverted(f);
		return -q.error;
	}
	if (r && reply) {
		f->failed = true;
		(void)volume_fail(f->volume, "cannot commit written data",
				  r == -ESTALE ? "another node took the file over" : err_text(r));
		return r == -EFBIG ? r : -EIO;
	}
	if (!r && progress) {
		progress->time_ns = reply->now_ns;
		(void)snprintf(progress->path, NS_PATH_MAX + 1, "%s", reply->path);
	}
	if (!r && f->dirty_ns)
		r = adopt_commit(f, TAKE(reply));
	f->in_doubt = r != 0;
	if (r)
		return r;
	f->reported = f->dirty_ns ? reason : MAX(f->reported, reason);
	file_reset(f);
	file_journal_delete(f);
	return 0;
}

int file_commit(struct volume_file *f, NsRequest *progress)
{
	return commit(f, COMMIT_PERIODIC, progress);
}

/* Commits, and fills in @progress if there is an upload to wait for. */
static int commit_for_sync(struct volume_file *f, enum commit_reason reason, NsRequest *progress)
{
	ASSERT_LOCKED(&f->op);
	if (f->failed || f->unlinked)
		return f->failed ? -EIO : 0;
	bool is_news = f->lease && f->writers && f->reported < reason && !f->temporary &&
		       f->volume->format >= 2 && volume_spec(f->volume)->source_count;
	if (!volume_writes_through(f->volume) || f->temporary || reason == COMMIT_PERIODIC)
		return f->dirty_ns || is_news ? commit(f, reason, NULL) : 0;
	if (f->synced || (!f->dirty_ns && (!f->writers || (f->shared && !f->lease))))
		return 0;
	int r = f->writable ? 0 : file_prepare_write(f);
	if (!r)
		r = commit(f, reason, progress);
	progress->lease = f->lease;
	progress->sequence = f->sequence;
	return r;
}

/* Under `op`, which it releases during the upload if @lets_writers_go_on. */
static int sync_locked(struct volume_file *f, enum commit_reason reason, bool lets_writers_go_on)
{
	char path[NS_PATH_MAX + 1] = "";
	NsRequest progress = {NS_REQUEST(PROGRESS), .inode = f->id, .path = path};
	bool undone;

	int r = commit_for_sync(f, reason, &progress);
	if (r || !progress.time_ns)
		return r;
	f->awaited_uploads++;
	if (lets_writers_go_on)
		(void)pthread_mutex_unlock(&f->op);
	r = volume_await_upload(f->volume, progress,
				(NsRequest){NS_INIT(request), .inode = f->id, .to_path = path}, &undone);
	if (lets_writers_go_on)
		(void)pthread_mutex_lock(&f->op);
	f->awaited_uploads--;
	if (undone)
		note_reverted(f);
	if (!r && f->lease == progress.lease && f->sequence == progress.sequence)
		f->synced = true;
	return r;
}

static int sync_file(struct volume_file *f, enum commit_reason reason)
{
	int r = file_load(f);

	if (r)
		return r;
	LOCK_GUARD(&f->op);
	return sync_locked(f, reason, true);
}

/* A file that has failed keeps giving the first reason, since programs ignore the result of all closes but the last. */
static int note_sync_result(struct volume_file *f, int r)
{
	if (r == -EINTR) /* that concerns only the caller */
		return r;
	if (r != -EIO || !f->failed || !f->sync_result)
		f->sync_result = r;
	return f->sync_result;
}

int file_sync_for_handover(struct volume_file *f)
{
	f->stream = stream_free(f->stream);
	int r = sync_locked(f, COMMIT_SYNC, false);
	return f->failed ? note_sync_result(f, r ? r : -EIO) : r;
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
	return f->sync_result ? f->sync_result : f->failed ? -EIO : 0;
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
	f->failed = r != 0;
	return r;
}
