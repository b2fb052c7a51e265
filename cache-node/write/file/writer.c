/*
 * Writes to an open file. Each goes to the end of a blob, then into the journal, then into the overlay that readers see.
 */
#include <errno.h>

#include "cache-node/write/file/private.h"
#include "cache-node/write/size_limit.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/list.h"
#include "common/base/mem.h"

/* Beyond these, a write commits first: they bound the request and the journal. */
#define UNCOMMITTED_EXTENTS_MAX 2048u
#define UNCOMMITTED_COPIES_MAX  512u
#define UNCOMMITTED_WRITES_MAX  (1u << 18)
#define OVERWRITTEN_BYTES_MIN \
	(UINT64_C(4) << 20) /* and this bounds dead data; see volume_file.compact_at_bytes */

#define SYNCING_MAX 8u /* blobs of a file; then its writer waits */

static int reserve_overlay(struct volume_file *f)
{
	if (f->overlay.count + 4 <= f->overlay_capacity)
		return 0;
	LOCK_GUARD(&f->lock);
	size_t capacity = 2 * f->overlay.count + 8;
	struct extent *items = mem_resize(f->overlay.items, capacity, sizeof *items);
	if (!items)
		return -ENOMEM;
	f->overlay.items = items;
	f->overlay_capacity = capacity;
	return 0;
}

/* How many bytes the entry has in blobs. */
static uint32_t data_bytes(const struct journal_entry *e)
{
	return e->length < JOURNAL_HOLE ? e->length : 0;
}

/* The end of the range that it changes. */
static uint64_t end_of(const struct journal_entry *e)
{
	return !e->length ? UINT64_MAX : e->offset + (e->length == JOURNAL_HOLE ? e->blob : e->length);
}

/* How many bytes of the write lie in its first blob. */
static uint32_t head_bytes(const struct journal_entry *e)
{
	return MIN(data_bytes(e), BLOB_BYTES_MAX - e->blob_offset);
}

static void begin_dirty(struct volume_file *f)
{
	ASSERT_LOCKED(&f->lock);
	f->keep_bytes = f->size = f->content->reply->inode->size;
	f->dirty_ns = clock_mono_ns();
	f->volume->files->dirty_files++;
}

static void advance_version(struct volume_file *f, const struct journal_entry *e)
{
	const struct volume_waiter *waiter = volume_current_waiter();
	const struct volume_listener *writer = waiter ? waiter->listener : NULL;

	ASSERT_LOCKED(&f->lock);
	f->sequence = e->sequence;
	f->version = e->lease + e->sequence;
	f->mtime = e->mtime;
	f->ctime = clock_wall_ns();
	f->writer_changes += writer != f->last_writer;
	f->last_writer = writer;
}

/* The entry has the access time as its offset, owner and group as its blob, and mode and mask as its offset in that. */
static void apply_attributes(struct volume_file *f, const struct journal_entry *e)
{
	LOCK_GUARD(&f->lock);
	if (!f->dirty_ns) /* the writes before it were committed by a former worker */
		begin_dirty(f);
	f->attributes = (struct file_attributes){.mask = e->blob_offset >> 16,
						 .mode = e->blob_offset & 07777,
						 .uid = (uint32_t)e->blob,
						 .gid = (uint32_t)(e->blob >> 32),
						 .atime = (int64_t)e->offset};
	advance_version(f, e);
}

int file_append_attributes(struct volume_file *f, const NsInode *wanted, uint32_t mask)
{
	const struct file_attributes *a = &f->attributes;
	uint64_t uid = mask & NS_ATTR(UID) ? wanted->uid : a->uid,
		 gid = mask & NS_ATTR(GID) ? wanted->gid : a->gid;
	struct journal_entry e = {.lease = f->lease,
				  .sequence = f->sequence + 1,
				  .mtime = mask & NS_ATTR(MTIME) ? wanted->mtime : f->mtime,
				  .offset = (uint64_t)(mask & NS_ATTR(ATIME) ? wanted->atime : a->atime),
				  .blob = uid | gid << 32,
				  .blob_offset = (mask & NS_ATTR(MODE) ? wanted->mode & 07777 : a->mode) |
						 (a->mask | mask) << 16,
				  .length = JOURNAL_ATTRIBUTES};

	ASSERT_LOCKED(&f->op);
	int r = file_journal_add(f, &e);
	if (!r)
		apply_attributes(f, &e);
	return r;
}

static uint64_t staged_within(const struct extents *e, uint64_t from, uint64_t to)
{
	uint64_t bytes = 0;

	for (size_t i = extents_find(e, from); from < to && i < e->count && e->items[i].offset < to; i++)
		bytes += e->items[i].blob.lease ? extent_clip(e->items[i], from, to).length : 0;
	return bytes;
}

static void apply(struct volume_file *f, const struct journal_entry *e)
{
	uint32_t head = head_bytes(e);

	LOCK_GUARD(&f->lock);
	if (!f->dirty_ns) {
		f->only_appends = file_is_loaded(f);
		f->base_version = file_is_loaded(f) ? f->content->reply->inode->version : 0;
		begin_dirty(f);
	}
	/* A rewrite must not cause a commit, which would drop the last closed version before the new one is there. */
	if (e->length || e->offset)
		f->overwritten_bytes +=
			staged_within(&f->content->extents, e->offset, MIN(end_of(e), f->keep_bytes));
	f->overwritten_bytes += staged_within(&f->overlay, e->offset, end_of(e));
	if (e->length == JOURNAL_HOLE)
		extents_put(
			&f->overlay,
			(struct extent){.offset = e->offset, .length = e->blob, .blob_offset = e->offset});
	if (!e->length) {
		extents_truncate(&f->overlay, e->offset);
		f->keep_bytes = MIN(f->keep_bytes, e->offset);
	}
	if (head)
		extents_put(&f->overlay,
			    (struct extent){e->offset, head, {e->lease, e->blob}, e->blob_offset});
	if (data_bytes(e) > head)
		extents_put(&f->overlay,
			    (struct extent){e->offset + head, e->length - head, {e->lease, e->sequence}, 0});
	f->size = e->length ? MAX(f->size, end_of(e)) : e->offset;
	advance_version(f, e);
	f->unlocked = false;
	f->uncommitted_bytes += data_bytes(e);
	volume_count_uncommitted(f->volume, data_bytes(e));
}

static void add_blob(struct volume_file *f, struct staged *b)
{
	b->file = f;
	b->result = -EINPROGRESS;
	list_push_back(&f->blobs, &b->link);
	f->blob_count++;
}

static void retire_active(struct volume_file *f)
{
	struct staged *b = TAKE(f->active);

	file_await_blobs(f, SYNCING_MAX);
	file_sync_blob(b);
}

/* The blob is replicated only after its writes are in the journal, so that no other bytes can ever get its name. */
static int append_to_new_blob(struct volume_file *f, struct journal_entry *e, const uint8_t *bytes,
			      uint32_t len, struct staged **ret)
{
	CLEANUP(mem_free) void *memory = mem_calloc(1, sizeof(struct staged));
	struct staged *b = memory;

	int r = b ? blob_create(&b->writer, volume_blobs(f->volume), (struct blob_id){e->lease, e->sequence},
				false)
		  : -ENOMEM;
	if (r == -ENOSPC && volume_can_pass_on(f->volume))
		r = blob_create_in_transit(&b->writer, volume_blobs(f->volume),
					   (struct blob_id){e->lease, e->sequence});
	if (r)
		return r;
	r = blob_append(&b->writer, bytes, len);
	if (!r)
		r = file_journal_add(f, e);
	if (r)
		blob_abandon(&b->writer);
	else
		*ret = TAKE(memory);
	return r;
}

int file_append(struct volume_file *f, struct journal_entry e, const uint8_t *bytes)
{
	struct staged *next = NULL;

	ASSERT_LOCKED(&f->op);
	e.lease = f->lease;
	e.sequence = f->sequence + 1;
	if (e.length != JOURNAL_HOLE)
		e.blob = f->active ? f->active->writer.header.id.sequence : e.sequence;
	e.blob_offset = f->active ? f->active->writer.header.size : 0;
	uint32_t head = f->active ? head_bytes(&e) : 0;
	int r = reserve_overlay(f);
	if (!r && head)
		r = blob_append(&f->active->writer, bytes, head);
	if (!r)
		r = data_bytes(&e) > head ? append_to_new_blob(f, &e, bytes + head, e.length - head, &next)
					  : file_journal_add(f, &e);
	if (!r) {
		apply(f, &e);
		file_apply(f, FILE_WRITTEN);
	}
	if (f->active && f->active->writer.header.size == BLOB_BYTES_MAX)
		retire_active(f);
	if (next)
		add_blob(f, f->active = next);
	return r;
}

int file_replay(struct volume_file *f, const struct journal_entry *e)
{
	if (e->length == JOURNAL_ATTRIBUTES) {
		apply_attributes(f, e);
		return 0;
	}
	int r = reserve_overlay(f);
	if (!r && data_bytes(e) && (e->blob == e->sequence || e->length > head_bytes(e))) {
		struct staged *b = mem_calloc(1, sizeof *b);
		r = b ? blob_resume(&b->writer, volume_blobs(f->volume),
				    (struct blob_id){e->lease, e->sequence})
		      : -ENOMEM;
		if (r)
			(void)mem_free(b);
		else
			add_blob(f, b);
	}
	if (!r)
		apply(f, e);
	return r;
}

void file_reset(struct volume_file *f)
{
	file_await_blobs(f, 0);
	list_for_each_safe (l, next, &f->blobs) {
		struct staged *b = LIST_ENTRY(l, struct staged, link);
		(void)fd_close(b->writer.fd);
		if (b->in_transit)
			collect_end_transit(f->volume, b->writer.header.id, NULL);
		collect_watch(f->volume, b->writer.header.id);
		job_request(f->volume, JOB_COLLECT);
		holders_done(&b->holders);
		(void)mem_free(b);
	}
	list_init(&f->blobs);
	volume_count_uncommitted(f->volume, -f->uncommitted_bytes);
	f->base_version = 0;
	f->only_appends = false;
	f->overwritten_bytes = f->blob_count = f->uncommitted_bytes = 0;
	f->active = NULL;
	f->committed = f->sequence;
	LOCK_GUARD(&f->lock);
	f->overlay.count = 0;
	f->attributes = (struct file_attributes){0};
	f->volume->files->dirty_files -= f->dirty_ns != 0;
	f->dirty_ns = 0;
}

static int append_within_quota(struct volume_file *f, const struct journal_entry *e, const uint8_t *bytes)
{
	struct volume *v = f->volume;
	const struct dataset *spec = volume_spec(v);
	bool too_many = f->overlay.count >= UNCOMMITTED_EXTENTS_MAX ||
			f->blob_count * (spec->write.replicas + second_copies_are_wanted(v)) >=
				UNCOMMITTED_COPIES_MAX ||
			f->sequence - f->committed >= UNCOMMITTED_WRITES_MAX ||
			f->overwritten_bytes >= MAX(f->compact_at_bytes, OVERWRITTEN_BYTES_MIN);

	int r = too_many && e->length ? file_commit(f, NULL) : 0;
	if (r)
		return r;
	if (data_bytes(e) > volume_quota_room(v))
		return -ENOSPC;
	r = file_append(f, *e, bytes);
	return r && r != -ENOSPC ? volume_fail(v, "cannot stage written data", err_text(r)) : r;
}

/* A write, a truncation or a hole, as its caller has asked for it. */
struct modification {
	struct journal_entry entry;
	const uint8_t *bytes;
	struct volume_once *once;
	bool appends, grows_only;
	char **new_path; /* if it empties the file: for file_set_first_path(), which takes it */
};

/* Fits @m to the present size of the file. False if it changes nothing. */
static bool resolve(struct modification *m, uint64_t size)
{
	struct journal_entry *e = &m->entry;

	e->call = m->once ? m->once->client + m->once->sequence : 0;
	e->mtime = clock_wall_ns();
	if (m->appends)
		e->offset = size;
	if (e->length != JOURNAL_HOLE)
		return !m->grows_only || e->offset > size;
	e->blob = MIN(e->blob, size - MIN(size, e->offset));
	return e->blob != 0;
}

/* Whether the masters keep the committed content during a rewrite, whatever other writers have added since. */
static bool is_restorable_version(struct volume_file *f)
{
	CLEANUP(content_unref) struct content *c = file_content(f);
	const NsInode *n = c ? c->reply->inode : nullptr;

	/* After a kill has emptied it, the next one has to be reported too, or its half would pass for a closed version. */
	return n && (n->size || (n->killed_version && ns_format_has(f->volume->format, NS_KEPT_COPIES))) &&
	       (f->reported >= COMMIT_SYNC || !n->unfinished) && volume_spec(f->volume)->source_count;
}

/* -EAGAIN if there is no room for it; -ERESTART if there may be some now. */
static int try_modify(struct volume_file *f, struct modification *m)
{
	const struct journal_entry *e = &m->entry;
	struct volume *v = f->volume;

	LOCK_GUARD(&f->op);
	if (data_bytes(e) && file_is_loaded(f))
		spill_if_due(f);
	int r = file_prepare_write(f);

	if (r || !resolve(m, file_size(f)))
		return r == -ENOSPC && f->dirty_ns ? -EAGAIN : r;
	if (e->offset > FILE_BYTES_MAX - data_bytes(e))
		return -EFBIG;
	if (!e->length && !e->offset)
		f->has_emptied_version = is_restorable_version(f);
	r = append_within_quota(f, e, m->bytes);
	if (r == -ENOSPC && f->dirty_ns && (r = file_commit(f, NULL)) == 0)
		return -ERESTART; /* that has freed what was overwritten, or sent to other nodes */
	if (r)
		return r == -ENOSPC ? -EAGAIN : r;
	if (m->once)
		m->once->applied = true;
	v->files->written_bytes += data_bytes(e);
	f->only_appends &= m->appends;
	if (m->new_path)
		file_set_first_path(f, TAKE(*m->new_path));
	if (!m->appends)
		f->has_other_writes = e->length || e->offset;
	v->hooks->note_write(&f->stream, f, e->offset, end_of(e),
			     f->uncommitted_bytes >= SOURCE_PART_BYTES && file_is_linked(f) &&
				     volume_spec(v)->source_count);
	return 0;
}

/* If no upload makes room, the file itself moves to the store, then the other open files of this node, then those of other nodes
 * and datasets. After a failed spill, it waits out the other ways first. */
static int modify(struct volume_file *f, struct modification *m)
{
	struct volume *v = f->volume;
	struct room_wait w = room_wait_begin(v);
	int64_t deadline_ns = w.wait.began_ns + room_outage_timeout_ns();
	int64_t last_spill_ns =
		w.wait.began_ns + 4 * OUTAGE_TIMEOUT_NS; /* others may take all the room that it makes */
	int spilled = -ENOSPC, r;

	for (bool reclaiming = false; (r = try_modify(f, m)) == -EAGAIN || r == -ERESTART;) {
		if (r == -ERESTART)
			continue;
		w.bytes = data_bytes(&m->entry);
		r = room_wait_next(&w);
		bool spills = r == -ENOSPC ? spilled != -EIO : !r && !w.expects_uploads && spilled == -ENOSPC;
		spills &= clock_mono_ns() < last_spill_ns;
		if (spills)
			spilled = spill_file(f);
		if (spills && r && spilled == -ENOSPC)
			spilled = spill_open_files(v);
		if (spilled == -EINTR)
			return spilled;
		bool has_time = clock_mono_ns() < deadline_ns && !v->stopping;
		bool goes_on = spills && (!spilled || (spilled == -EAGAIN && has_time));
		if (!goes_on && r == -ENOSPC && has_time) {
			bool was_reclaiming = reclaiming; /* what that has freed may not be deleted yet */
			reclaiming = volumes_reclaim_for(v);
			goes_on = reclaiming || was_reclaiming;
		}
		if (goes_on)
			w = room_wait_begin(v);
		else if (r)
			break;
	}
	return r;
}

/* A worker that died between the journal and `applied` held the lock, so its write is the journal's last. */
static bool was_applied(struct volume_file *f, struct volume_once *once)
{
	if (!once || !once->repeated)
		return false;
	if (file_load(f) == 0 && f->last_call == once->client + once->sequence)
		once->applied = true;
	return once->applied;
}

int volume_write(struct volume_file *f, struct volume_once *once, uint64_t *offset, const uint8_t *bytes,
		 uint32_t len)
{
	CHECK(len <= VOLUME_IO_MAX);
	if (!len || was_applied(f, once))
		return 0;
	int r = size_limit_charge(f, *offset, len);
	if (r)
		return r;
	struct modification m = {.entry = {.offset = *offset, .length = len},
				 .bytes = bytes,
				 .once = once,
				 .appends = *offset == VOLUME_APPEND};

	r = modify(f, &m);
	*offset = m.entry.offset;
	if (!r)
		shortage_prevent(f->volume);
	return r;
}

static bool is_empty_and_idle(struct volume_file *f)
{
	LOCK_GUARD(&f->op);
	CLEANUP(content_unref) struct content *c = file_content(f);

	return f->shared && file_is_loaded(f) && !f->lease && !file_has_failed(f) && c &&
	       !c->reply->inode->size && !c->reply->inode->lease && !is_restorable_version(f);
}

/* Lock files are opened with O_TRUNC again and again, which should cost neither a lease nor an upload. */
static int touch(struct volume_file *f)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	return volume_send(f->volume, NULL,
			   (NsRequest){NS_REQUEST(SETATTR), .inode = f->id, .mask = NS_ATTR(MTIME),
				       .attributes = &(NsInode){NS_INIT(inode), .mtime = clock_wall_ns()}},
			   &reply);
}

int volume_truncate(struct volume_file *f, struct volume_once *once, uint64_t size, bool grow_only)
{
	if (was_applied(f, once))
		return 0;
	int r = size_limit_charge(f, size, 0);
	if (r) { /* as a failed write: what the file has so far must not replace a stored object */
		volume_note_write(f, file_load(f) == 0 ? file_size(f) : 0, 0, r);
		return r;
	}
	if (!grow_only && (r = winner_keep(f->volume, (struct volume_name){f->id, ""})) != 0)
		return r;
	bool empties = !size && !grow_only;
	CLEANUP(free_str) char *path = empties ? file_find_path(f) : NULL;

	if (!size && is_empty_and_idle(f)) {
		if (path && f->writers)
			file_set_first_path(f, TAKE(path));
		return touch(f);
	}
	return modify(f, &(struct modification){.entry.offset = size,
						.once = once,
						.grows_only = grow_only,
						.new_path = empties ? &path : NULL});
}

int volume_punch_hole(struct volume_file *f, struct volume_once *once, uint64_t offset, uint64_t len)
{
	if (was_applied(f, once))
		return 0;
	return modify(f,
		      &(struct modification){.entry = {.offset = offset, .blob = len, .length = JOURNAL_HOLE},
					     .once = once});
}
