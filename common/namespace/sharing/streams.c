/*
 * Keeps the next writer of a stream from building on unsynced data that only a silent node has. That data goes with the suspended
 * lease, and to the end of the stream if the node returns.
 */
#include <string.h>

#include "common/namespace/changes/changes.h"
#include "common/namespace/sharing/private.h"

static NsUnsynced *begin_unsynced(struct txn *t, const NsInode *n)
{
	NsUnsynced *u = txn_new(t, NS_TYPE(unsynced));

	u->since_ns = t->now;
	u->base_bytes = n->size;
	u->base_is_object = n->whole;
	return u;
}

static bool needs_node_of(struct txn *t, const struct extents *e, const NsLease *lease)
{
	for (size_t i = e->count; i--;) {
		const NsBlob *b = e->items[i].blob.lease == lease->id ? blob_find(t, e->items[i].blob) : NULL;
		if (b && b->n_holders == 1 && strcmp(b->holders[0], lease->node) == 0)
			return true;
	}
	return false;
}

/* Whether the object of @n has all that was acknowledged. The writer may have staged those bytes again. */
static bool object_is_base(const NsInode *n, const NsUnsynced *u)
{
	if (!has_stored_version(n))
		return false;
	return u->base_is_object ||
	       (!n->must_keep && n->object->seen_ns > u->since_ns && n->object->size > u->base_bytes);
}

bool stream_note_commit(struct txn *t, NsLease *lease, const NsInode *n, bool has_writes)
{
	/* In WriteThrough, only the upload acknowledges a write. */
	if (!t->q->stream || !t->q->path_max || (t->q->synced && t->q->write_back))
		return TAKE(lease->unsynced) != NULL;
	if (!has_writes)
		return false;
	NsUnsynced *u = lease->unsynced =
		lease->unsynced && !n->whole ? lease->unsynced : begin_unsynced(t, n);
	u->has_overwrites |= !t->q->appends;
	if (t->q->keep_bytes < n->size) {
		u->since_ns = t->now;
		u->base_bytes = MIN(u->base_bytes, t->q->keep_bytes);
		u->base_is_object = false;
	}
	return true;
}

void stream_split_tail(struct txn *t, NsInode *n, NsSuspendedLease *s)
{
	NsUnsynced *u = s->lease->unsynced;
	const char *path = u && !n->link_id ? inode_path(t, n) : NULL;

	if (!path)
		return;
	const struct extents all = content_get(t, n), written = content_written(t, n);
	if (!needs_node_of(t, &written, s->lease))
		return;
	NsInode *saved = content_clone(t, n, &written);
	inode_save(t, saved);
	s->saved = saved->id;
	s->has_tail = true;
	n->version = (uint64_t)t->now;
	n->ctime = t->now;
	if (object_is_base(n, u)) {
		content_set_object(t, n, n->object);
	} else {
		struct extents base = extents_with_room(t, all.count);
		if (u->base_bytes)
			extents_append_range(&base, &all, 0, u->base_bytes);
		content_set(t, n, &base, u->base_bytes);
	}
	u->base_bytes = n->size;
	inode_save(t, n);
	change_record_write(t, n, 0);
}

void stream_append_tail(struct txn *t, NsInode *n, const NsSuspendedLease *s)
{
	const NsInode *saved = inode_get(t, s->saved);
	const struct extents written = content_get(t, saved), present = content_get(t, n);
	struct extents tail = extents_with_room(t, written.count),
		       all = extents_with_room(t, present.count + 2 * written.count);
	uint64_t start = s->lease->unsynced->base_bytes;

	s->lease->unsynced = begin_unsynced(t, n);
	if (start >= saved->size)
		return;
	change_prepare(t, inode_path(t, n), n, MODIFY_EDIT);
	extents_append_range(&tail, &written, start, saved->size);
	for (size_t i = 0; i < tail.count; i++)
		tail.items[i].offset += n->size - start;
	extents_overlay(&all, &present, n->size, &tail);
	content_set(t, n, &all, n->size + saved->size - start);
	n->must_keep |= saved->must_keep;
	n->few_copies |= saved->few_copies;
	n->version = (uint64_t)t->now;
	n->mtime = n->ctime = t->now;
	content_outdate_headers(t, n);
	inode_save(t, n);
	change_record_write(t, n, 0);
}
