/*
 * Reads of an open file. They wait for no write or commit.
 */
#include <errno.h>
#include <pthread.h>
#include <string.h>

#include "cache-node/write/file.h"
#include "common/base/clock.h"

struct content *file_content(struct volume_file *f)
{
	LOCK_GUARD(&f->state);
	return content_ref(f->content);
}

void file_set_content(struct volume_file *f, struct content *c)
{
	(void)pthread_mutex_lock(&f->state);
	struct content *old = f->content;
	if (old && old->reply->totals->clock_ns > c->reply->totals->clock_ns)
		old = c;
	else
		f->content = c;
	(void)pthread_mutex_unlock(&f->state);
	(void)content_unref(old);
}

int file_refresh(struct volume_file *f)
{
	struct content *c = NULL;

	int r = content_fetch(f->volume, f->id, &c);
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

	return n && n->imported_bytes && !f->unlinked &&
	       volume_call(f->volume, NULL,
			   (NsRequest){NS_REQUEST(LOOKUP), .inode = n->parent, .path = n->name},
			   &found) == 0 &&
	       found->inode->id == f->id;
}

int file_revalidate(struct volume_file *f)
{
	watch_use(f->volume);
	CLEANUP(ns_reply_free) NsReply *cached = lease_cache_inode(&f->volume->cache, f->id, true);
	if (!cached || (cached->inode->lease && !f->loaded)) /* it may be that of a former worker */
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
	LOCK_GUARD(&f->state);
	return f->dirty_ns ? f->size : f->content->reply->inode->size;
}

uint64_t volume_file_version(struct volume_file *f)
{
	LOCK_GUARD(&f->state);
	return f->dirty_ns ? f->version : f->content ? f->content->reply->inode->version : 0;
}

bool volume_file_awaits_content(struct volume_file *f)
{
	CLEANUP(content_unref) struct content *c = file_content(f);

	return c && (f->awaits_content || (c->reply->inode->object && c->reply->inode->object->size)) &&
	       !file_size(f);
}

void volume_file_note_truncating_create(struct volume_file *f, const char *path)
{
	const char *slash = strrchr(path, '/');

	f->awaits_content =
		strcmp(slash ? slash + 1 : path, "_SUCCESS") != 0 && /* which is meant to be empty */
		volume_is_commit_file(f->volume, path);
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
	LOCK_GUARD(&f->state);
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

/* The data of @stale is not where it was. 0 if the read is worth repeating. */
static int relocate(struct volume_file *f, const struct content *stale, int64_t deadline_ns)
{
	int r = clock_mono_ns() < deadline_ns ? file_refresh(f) : -EIO;

	if (r)
		return r;
	CLEANUP(content_unref) struct content *now = file_content(f);
	if (now->reply->inode->version != stale->reply->inode->version ||
	    object_time(now) != object_time(stale) || now->reply->inode->whole != stale->reply->inode->whole)
		return 0;
	if (now->reply->pending)
		return volume_pause(f->volume, deadline_ns) ? 0 : -EIO;
	if (now->reply->inode->parent) /* someone else changed the object; the next open finds the new one */
		(void)!volume_import(f->volume, now->reply->inode->parent, false);
	return -ESTALE;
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
		r = blob_read(&f->volume->staging, x->blob, x->blob_offset, buffer, x->length, true);
	else
		memset(buffer, 0, x->length);
	if (r == -ENOENT)
		return -ESTALE;
	return r && r != -ESTALE ? volume_fail(f->volume, "a read failed", err_words(&err, r)) : r;
}

int volume_read(struct volume_file *f, uint64_t stream, uint64_t offset, uint8_t *buffer, uint32_t *len)
{
	int64_t deadline_ns = clock_mono_ns() + STALL_TIMEOUT_NS + NS_LEASE_NS;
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
			r = relocate(f, p.content, deadline_ns);
		else if (r == -ESTALE && !f->failed &&
			 volume_pause(f->volume, deadline_ns)) /* it was committed meanwhile */
			r = 0;
		(void)content_unref(p.content);
	}
	return r;
}
