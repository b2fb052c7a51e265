#include "cache-node/write/copy.h"

#include <errno.h>

#include "cache-node/write/file/private.h"
#include "cache-node/write/size_limit.h"
#include "common/namespace/borrow.h"

#define SHARED_BYTES_MIN (UINT64_C(1) << 20) /* a smaller file is written sooner than the masters answer */

/* The file has no uncommitted writes, so the request takes the place of a write and its commit. It gets the first @end bytes of a
 * stored original, or with an @end of 0 all of a staged one. */
static int take_content(struct volume_file *f, const NsInode *original, uint64_t offset, uint64_t end)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	NsInode *entry = &(NsInode){NS_INIT(inode), .id = original->id, .version = original->version};

	LOCK_GUARD(&f->op);
	if (f->dirty_ns || file_prepare_write(f) != 0 || file_size(f) != offset)
		return -EOPNOTSUPP;
	int r = volume_send(f->volume, NULL,
			    (NsRequest){NS_REQUEST(CONCAT), .lease = f->lease, .sequence = f->sequence + 1,
					.entries = &entry, .n_entries = 1, .keep_bytes = end,
					.attributes = &(NsInode){NS_INIT(inode), .mtime = clock_wall_ns()}},
			    &reply);
	if (r && reply)
		return -EOPNOTSUPP;
	f->committed = ++f->sequence;
	f->reported = COMMIT_PERIODIC;
	file_drop_stream(f);
	if (!r)
		r = file_refresh(f);
	file_apply(f, r ? FILE_WRITES_LOST : FILE_COMMITTED);
	return r ? -EIO : 0;
}

static bool can_borrow(struct volume *v, const NsInode *n, uint64_t offset, uint64_t len)
{
	return volume_has_flat_keys(v) && !store_is_failing(v) && offset < n->size &&
	       MIN(offset + len, n->size) >= SOURCE_PART_BYTES;
}

static bool can_share(const NsInode *n, uint64_t offset, uint64_t len)
{
	return !n->unfinished && !offset && len >= n->size && n->size >= SHARED_BYTES_MIN;
}

int volume_copy_range(struct volume_file *from, struct volume_file *to, uint64_t offset, uint64_t *len)
{
	struct volume *v = to->volume;

	/* In WriteThrough, a call that changes the original would have to wait until the copy is closed. */
	if (volume_spec(v)->write.mode == WRITE_THROUGH || file_load(from) != 0)
		return -EOPNOTSUPP;
	CLEANUP(content_unref) struct content *c = file_content(from);
	const NsInode *n = c->reply->inode;
	if (from->dirty_ns || !(n->whole ? can_borrow(v, n, offset, *len) : can_share(n, offset, *len)) ||
	    file_load(to) != 0 || file_size(to) != offset)
		return -EOPNOTSUPP;
	*len = MIN(*len, n->size - offset);
	if (volume_publish(to) != 0 ||
	    size_limit_charge(to, offset, *len) != 0) /* a write then reports why */
		return -EOPNOTSUPP;
	return take_content(to, n, offset, n->whole ? offset + *len : 0);
}

static bool is_unstored_copy(struct volume_file *f)
{
	CLEANUP(content_unref) struct content *c = file_content(f);

	return c && c->reply->inode->parent && ns_is_borrowed_copy(c->reply->inode);
}

int volume_await_copy(struct volume_file *f)
{
	CLEANUP(ns_reply_free) NsReply *hurried = NULL;
	CLEANUP(ns_reply_free) NsReply *ended = NULL;
	struct err err = {0};
	int64_t asked_ns;

	if (!is_unstored_copy(f))
		return 0;
	int r = file_refresh(f);
	if (r || !is_unstored_copy(f))
		return r ? -EIO : 0;
	CLEANUP(content_unref) struct content *c = file_content(f);
	r = volume_send(f->volume, NULL, (NsRequest){NS_REQUEST(RETRY), .path = c->reply->path}, &hurried);
	if (!r || r == -ENOENT)
		r = volume_await(
			f->volume,
			(NsRequest){NS_REQUEST(PROGRESS), .inode = f->id, .time_ns = c->reply->now_ns},
			&ended, &asked_ns, &err);
	if (!r && file_refresh(f) != 0)
		return volume_fail(f->volume, "a copy failed", "its original was changed in the store");
	return r;
}
