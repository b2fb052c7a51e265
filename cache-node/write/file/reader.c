/*
 * Reads of an open file. They wait for no write or commit.
 */
#include <errno.h>
#include <pthread.h>
#include <string.h>

#include "cache-node/write/file/private.h"
#include "common/base/clock.h"

struct content *file_content(struct volume_file *f)
{
	LOCK_GUARD(&f->lock);
	return content_ref(f->content);
}

void file_set_content(struct volume_file *f, struct content *c)
{
	if (f->writers && *c->reply->path)
		volume_file_note_path(f, c->reply->path);
	(void)pthread_mutex_lock(&f->lock);
	struct content *old = f->content;
	if (old && old->reply->totals->clock_ns > c->reply->totals->clock_ns)
		old = c;
	else
		f->content = c;
	uint64_t version = f->content->reply->inode->version;

	f->remote_changes +=
		old && old != c && version != old->reply->inode->version && version != f->version;
	(void)pthread_mutex_unlock(&f->lock);
	(void)content_unref(old);
}

/* If this node was away during a rewrite, the namespace shows the earlier version, on which its writer must not build. */
static int fetch_resuming(struct volume_file *f, struct content **ret)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	int r = content_fetch(f->volume, f->id, ret);
	uint64_t lease = r ? 0 : (*ret)->reply->inode->suspended_lease;
	if (!lease || (file_is_loaded(f) && lease != f->lease))
		return r;
	*ret = content_unref(*ret);
	r = volume_send(f->volume, NULL, (NsRequest){NS_REQUEST(RENEW), .leases = &lease, .n_leases = 1},
			&reply);
	return r ? r : content_fetch(f->volume, f->id, ret);
}

int file_refresh(struct volume_file *f)
{
	struct content *c = NULL;

	int r = fetch_resuming(f, &c);
	if (r == -ESTALE && file_import_again(f))
		r = content_fetch(f->volume, f->id, &c);
	if (!r)
		file_set_content(f, c);
	return r;
}

bool file_import_again(struct volume_file *f)
{
	CLEANUP(content_unref) struct content *c = file_content(f);
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	const NsInode *n = c ? c->reply->inode : NULL;

	return n && n->imported_bytes && file_is_linked(f) &&
	       volume_call(f->volume, NULL,
			   (NsRequest){NS_REQUEST(LOOKUP), .inode = n->parent, .path = n->name},
			   &found) == 0 &&
	       found->inode->id == f->id;
}

static bool is_current_in_delegation(struct volume_file *f)
{
	CLEANUP(content_unref) struct content *c = file_content(f);

	return c && c->reply->answered_by && file_is_loaded(f) &&
	       volume_lease_end(f->volume, 0, NULL, f->id, c->reply);
}

int file_revalidate(struct volume_file *f)
{
	watch_use(f->volume);
	if (is_current_in_delegation(f))
		return 0;
	CLEANUP(ns_reply_free) NsReply *cached = lease_cache_inode(volume_cache(f->volume), f->id, true);
	if (!cached || cached->inode->suspended_lease ||
	    (cached->inode->lease && !file_is_loaded(f))) /* it may be that of a former worker */
		return file_refresh(f);
	CLEANUP(content_unref) struct content *known = file_content(f);
	if (known && known->reply->totals->clock_ns >= cached->totals->clock_ns)
		return 0;
	struct content *c = content_of_reply(f->volume, TAKE(cached));
	if (c)
		file_set_content(f, c);
	return c ? 0 : -ENOMEM;
}

uint64_t file_size(struct volume_file *f)
{
	LOCK_GUARD(&f->lock);
	return f->dirty_ns ? f->size : f->content->reply->inode->size;
}

uint64_t volume_file_version(struct volume_file *f)
{
	LOCK_GUARD(&f->lock);
	return f->dirty_ns ? f->version : f->content ? f->content->reply->inode->version : 0;
}

uint64_t volume_file_write_streak(struct volume_file *f, const struct volume_listener *mount)
{
	LOCK_GUARD(&f->lock);
	bool is_current = f->dirty_ns || (f->content && f->content->reply->inode->version == f->version);

	return f->last_writer == mount && is_current ? f->writer_changes + f->remote_changes : 0;
}

uint64_t volume_file_remote_changes(struct volume_file *f)
{
	return f->remote_changes;
}

static bool expects_data(struct volume_file *f)
{
	CLEANUP(content_unref) struct content *c = file_content(f);

	return c && (f->awaits_content || (c->reply->inode->object && c->reply->inode->object->size));
}

bool volume_file_awaits_content(struct volume_file *f)
{
	return expects_data(f) && !file_size(f);
}

bool volume_file_can_undo_rewrite(struct volume_file *f)
{
	return f->has_emptied_version || expects_data(f);
}

bool volume_file_note_create(struct volume_file *f, const char *path, bool truncates)
{
	const char *slash = strrchr(path, '/');
	bool is_commit_file = *path && volume_is_commit_file(f->volume, path);

	volume_check_patterns(f->volume, path);
	f->awaits_content =
		is_commit_file && truncates &&
		strcmp(slash ? slash + 1 : path, "_SUCCESS") != 0; /* which is meant to be empty */
	return is_commit_file;
}

int volume_cache_file(struct volume_file *f, uint64_t *ret_version, uint64_t *ret_size)
{
	CLEANUP(content_unref) struct content *c = f->dirty_ns ? NULL : file_content(f);

	if (!c)
		return -EAGAIN;
	*ret_version = c->reply->inode->version;
	*ret_size = c->reply->inode->size;
	return content_cache_file(c);
}

/* A range that comes from one place: the committed content, an uncommitted blob, or neither. */
struct piece {
	struct extent extent;
	struct content *content; /* a reference */
};

static struct piece piece_at(struct volume_file *f, uint64_t offset, uint64_t end)
{
	LOCK_GUARD(&f->lock);
	size_t i = extents_find(&f->overlay, offset);
	uint64_t keep_bytes = f->dirty_ns ? f->keep_bytes : UINT64_MAX;

	if (i < f->overlay.count && f->overlay.items[i].offset <= offset)
		return (struct piece){extent_clip(f->overlay.items[i], offset, end), NULL};
	if (i < f->overlay.count)
		end = MIN(end, f->overlay.items[i].offset);
	if (offset >= keep_bytes)
		return (struct piece){{.length = end - offset}, NULL};
	return (struct piece){{.length = MIN(end, keep_bytes) - offset}, content_ref(f->content)};
}

static int64_t object_time(const struct content *c)
{
	return c->reply->inode->object ? c->reply->inode->object->seen_ns : 0;
}

static bool has_same_location(const struct content *a, const struct content *b)
{
	return object_time(a) == object_time(b) && a->extents.count == b->extents.count &&
	       (!a->extents.count ||
		memcmp(a->extents.items, b->extents.items, a->extents.count * sizeof *a->extents.items) == 0);
}

/* The data of @stale is not where it was. 0 if the read is worth repeating. */
static int relocate(struct volume_file *f, const struct content *stale, struct wait *w)
{
	int r = file_refresh(f);

	if (r)
		return r;
	CLEANUP(content_unref) struct content *now = file_content(f);
	if (!has_same_location(now, stale))
		return 0;
	if (now->reply->answered_by) { /* only the masters know of uploads and of the store */
		r = delegation_return_own(f->volume);
		return r ? r : wait_next(w) == 0 ? 0 : -EIO;
	}
	if (now->reply->pending)
		return wait_next(w) == 0 ? 0 : -EIO;
	if (now->reply->inode->parent) /* someone else changed the object; the next open finds the new one */
		(void)!volume_import(f->volume, now->reply->inode->parent, false);
	return -ESTALE;
}

static int note_gone(void *file, UNUSED struct blob_id id, const NsBlob *record,
		     UNUSED const NsTotals *totals)
{
	return !record ||
	       replicas_absence(((struct volume_file *)file)->volume, record).state == HOLDERS_GONE;
}

/* The start of @lost is on no node. If its holders are gone, the next upload attempt decides what the path shows. Returns
 * whether that has changed the file. */
static bool await_stored_version(struct volume_file *f, const struct content *lost)
{
	struct wait w = wait_begin(f->volume, EVENT_NONE, 2 * NS_LEASE_NS);
	const struct blob_id *first = &lost->extents.items->blob;

	if (!lost->reply->inode->object || !first->lease ||
	    blobs_locate(f->volume, first, 1, note_gone, f) != 1)
		return false;
	while (wait_next(&w) == 0 && file_refresh(f) == 0) {
		CLEANUP(content_unref) struct content *now = file_content(f);
		if (!has_same_location(now, lost) || now->reply->lost)
			return !now->reply->lost;
	}
	return false;
}

static int read_piece(struct volume_file *f, const struct piece *p, uint64_t stream, uint64_t offset,
		      uint8_t *buffer)
{
	const struct extent *x = &p->extent;
	struct err err = {0};
	int r = 0;

	if (p->content)
		r = content_read(p->content, stream, offset, buffer, (uint32_t)x->length, &err);
	else if (x->blob.lease)
		r = blob_read(volume_blobs(f->volume), x->blob, x->blob_offset, buffer, x->length, true);
	else
		memset(buffer, 0, x->length);
	if (r == -ENOENT)
		return -ESTALE;
	if (!r && stream && !p->content)
		f->volume->files->read_bytes += x->length;
	if (p->content)
		(void)content_drop_if_lost(p->content, &(int){r});
	/* This request was made for the size of the lost version, to which the kernel would pad the reply. It asks again. */
	if (r == -ENODATA && p->content && !offset && await_stored_version(f, p->content))
		return -EIO;
	return r && r != -ESTALE && r != -EINTR ? volume_fail(f->volume, "a read failed", err_words(&err, r))
						: r;
}

int volume_read(struct volume_file *f, uint64_t stream, uint64_t offset, uint8_t *buffer, uint32_t *len)
{
	struct wait w = wait_begin(f->volume, EVENT_NONE, STALL_TIMEOUT_NS + NS_LEASE_NS);
	int r = file_load(f);

	for (uint32_t done = 0; !r;) {
		uint64_t size = file_size(f);
		*len = (uint32_t)MIN(*len, size - MIN(size, offset));
		if (done >= *len)
			break;
		const struct piece p = piece_at(f, offset + done, offset + *len);
		r = read_piece(f, &p, stream, offset + done, buffer + done);
		if (!r)
			done += (uint32_t)p.extent.length;
		else if (r == -ESTALE && p.content)
			r = relocate(f, p.content, &w);
		else if (r == -ESTALE && !file_has_failed(f) &&
			 wait_next(&w) == 0) /* it was committed meanwhile */
			r = 0;
		(void)content_unref(p.content);
	}
	return r;
}

/* Where the run of data or of hole that @offset lies in ends, or some earlier point after @offset. */
static uint64_t end_of_run(struct volume_file *f, uint64_t offset, uint64_t size, bool *ret_is_data)
{
	const struct piece p = piece_at(f, offset, size);
	CLEANUP(content_unref) struct content *c = p.content;
	size_t i = c ? extents_find(&c->extents, offset) : 0;
	const struct extent *next = c && i < c->extents.count ? &c->extents.items[i] : NULL;

	*ret_is_data = next ? next->offset <= offset : p.extent.blob.lease != 0;
	return MIN(offset + p.extent.length, !next ? size : *ret_is_data ? extent_end(next) : next->offset);
}

int volume_seek(struct volume_file *f, uint64_t *offset, bool to_data)
{
	int r = file_is_loaded(f) ? file_revalidate(f) : file_load(f);

	if (r)
		return r;
	uint64_t size = file_size(f);

	if (*offset >= size)
		return -ENXIO;
	while (*offset < size) {
		bool is_data;
		uint64_t end = end_of_run(f, *offset, size, &is_data);

		if (is_data == to_data)
			return 0;
		*offset = end;
	}
	return to_data ? -ENXIO : 0;
}
