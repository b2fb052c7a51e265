/*
 * Reads and writes the content of files.
 */
#include <errno.h>

#include "common/namespace/changes/changes.h"
#include "common/namespace/records/records.h"
#include "common/namespace/sharing/private.h"
#include "common/namespace/undo/undo.h"

void ns_op_content(struct txn *t)
{
	delegation_check_content(t, t->totals->delegations ? inode_find(t, t->q->inode) : NULL);
	NsInode *base = t->q->prefers_base ? base_find(t, inode_find(t, t->q->inode)) : NULL;
	NsInode *n = t->reply.inode = base ? base : links_get(t, t->q->inode);
	const struct extents e = content_get(t, n);

	if (!base)
		(void)txn_note(t, NS_ITEM(INODE), t->q->inode, "", false);
	txn_require(t, S_ISREG(n->mode), S_ISDIR(n->mode) ? -EISDIR : -EINVAL);
	t->reply.extents = (ProtobufCBinaryData){e.count * sizeof *e.items, (uint8_t *)e.items};
	t->reply.path = inode_path(t, n);
	t->reply.lease = lease_find(t, n->lease);
	const NsChange *c = n->object ? change_find(t, n->object->path) : NULL;
	t->reply.pending =
		c && (c->claimed_ns || c->uncertain); /* the object may have been replaced by an upload */
	if (!txn_has(t, NS_UPLOAD_ORDER))
		return;
	const NsChange *own = t->reply.path ? change_find(t, t->reply.path) : NULL;
	t->reply.closed_ns = own ? own->closed_ns : 0;
	t->reply.superseded = own && (own->sealed || (own->kept && own->kept->inode) || base_record(t, n) ||
				      joint_is_needed(t, own, n));
	t->reply.lost = own && own->lost;
	t->reply.pending |= (own && own->moves) || (n->object && reserve_covers(t, n->object->path));
}

/* Puts the leased file into the reply. False if it has the request's writes already. */
static bool begin_write(struct txn *t)
{
	NsLease *lease = lease_find(t, t->q->lease);

	txn_require(t, lease, -ESTALE);
	if (t->q->error || lease->write_error || lease->linked_unsynced) {
		lease_note_write(t, lease);
		lease_save(t, lease);
	}
	t->reply.inode = links_get(t, lease->inode);
	bool is_new = t->q->sequence > lease->sequence;
	if (stream_note_commit(t, lease, t->reply.inode, is_new) && !is_new)
		lease_save(t, lease);
	if (!is_new)
		return false;
	lease->sequence = t->q->sequence;
	lease->boot = txn_has(t, NS_STREAMS) ? t->q->boot : 0;
	lease->renewed_ns = MAX(lease->renewed_ns, MIN(shown_time(t), t->now));
	lease_save(t, lease);
	return true;
}

/* A flush that began since the node last confirmed one waits for the request's writes too. Returns the time at which they then
 * count as made, else 0. */
static int64_t backdated_ns(struct txn *t)
{
	int64_t flushed_ns =
		txn_has(t, NS_FLUSH_PROGRESS) ? lease_find(t, t->q->lease)->flushed_ns : INT64_MAX;

	return flushed_ns < t->totals->flushed_ns ? MAX(flushed_ns, t->totals->restored_ns) + 1 : 0;
}

static void end_write(struct txn *t, NsInode *n, const struct extents *e, uint64_t size)
{
	content_set(t, n, e, size);
	n->must_keep |= t->q->write_back; /* the mode may change before the upload */
	n->few_copies = t->q->few_copies || (n->few_copies && (t->q->path_max || t->q->keep_bytes));
	n->rights_unknown &= !n->archived_ns;
	n->archived_ns = 0;
	if (n->evictable && t->q->n_blobs && t->q->blobs[0]->n_holders) /* it saves readers a LOCATE */
		n->maker = ns_maker(t->q->blobs[0]->holders[0]);
	n->version = t->q->lease + t->q->sequence;
	n->mtime = t->q->attributes->mtime;
	n->ctime = shown_time(t);
	content_outdate_headers(t, n);
	inode_save(t, n);
	change_record_write(t, n, backdated_ns(t));
}

static bool orders_syncs(const struct txn *t, const NsInode *n)
{
	return txn_has(t, NS_ORDERED_SYNCS) && sender_has(t, NS_ORDERED_SYNCS) && t->q->write_back &&
	       !t->q->stream && n->size;
}

static bool is_sync(const struct txn *t)
{
	return t->q->synced || !sender_has(t, NS_UNFINISHED_FILES);
}

/* A file is finished once its writer has synced or closed it without an earlier error. */
static void note_sync(struct txn *t)
{
	NsInode *n = t->reply.inode;

	if (!txn_has(t, NS_UNFINISHED_FILES) || !is_sync(t))
		return;
	t->reply.reverted = t->q->error && (eviction_drop_lost(t, n) ||
					    (!undo_spares_written(t, n) && undo_unclosed(t, n, t->q->error)));
	if (t->reply.reverted ||
	    (t->q->error && n->unlinked_ns)) /* it stays unfinished, in case its name comes back */
		return;
	bool was_unfinished = n->unfinished;
	bool follows_kill =
		txn_has(t, NS_KEPT_COPIES) && n->killed_version && n->killed_version != n->version;

	file_finish(t, n);
	/* Writing to an empty file is no rewrite, but can be killed too. */
	if (follows_kill && (t->q->error || t->q->closed))
		n->killed_version = t->q->error ? n->version : 0;
	if (was_unfinished || follows_kill)
		inode_save(t, n);
	if (was_unfinished)
		change_wake_file(t, n);
	if (t->q->closed && t->q->write_back)
		change_record_close(t, n);
	else if (orders_syncs(t, n))
		change_record_first_sync(t, n, was_unfinished);
	change_note_sync(t, n);
}

/* Until its upload, it is unknown whether the data of a file from a backup still exists. If not, the file is given up. */
static bool may_be_lost_by_restore(struct txn *t, const NsInode *n)
{
	const char *path = n->ctime <= t->totals->restored_ns && !n->whole ? inode_path(t, n) : NULL;
	const NsChange *c = path ? change_find(t, path) : NULL;

	return c && change_is_restored(t, c);
}

/* This precedes the writes, because a write to the first name marks the others as unfinished too. */
static void preserve_versions(struct txn *t, const NsInode *n)
{
	bool has_bases = txn_has(t, NS_BASES);
	bool truncates = !t->q->keep_bytes && n->size && !(has_bases && n->unfinished);
	bool needs_base = has_bases && truncates && (!is_sync(t) || t->q->error);
	int64_t since_ns = needs_base ? backdated_ns(t) : 0;

	if (!has_bases && truncates && orders_syncs(t, n))
		kept_order_synced_edits(t, n);
	for (const NsInode *name = NULL; (name = links_next(t, n, name ? name->id : 0));) {
		if (needs_base)
			rewrite_begin(t, name, since_ns ? since_ns : t->now);
		else
			change_prepare(t, inode_path(t, name), name,
				       truncates ? MODIFY_REWRITE : MODIFY_EDIT);
	}
}

/* The names of a file have the same bytes, so each takes the writes over its own extents. */
static void overlay_writes(struct txn *t, NsInode *n, const struct extents *top, uint32_t mask)
{
	uint64_t size = t->q->attributes->size;
	const struct extents bottom = content_get(t, n);
	struct extents e = extents_with_room(t, bottom.count + 2 * top->count);

	txn_require(t, !t->q->keep_bytes || !may_be_lost_by_restore(t, n), -ENODATA);
	n->edited &= t->q->keep_bytes != 0;
	if (!t->q->keep_bytes && n->size)
		inode_begin_writing(t, n);
	if (txn_has(t, NS_OBJECT_METADATA) && mask) {
		bool sets_mtime = txn_has(t, NS_STORED_ATTRIBUTES) && mask & NS_ATTR(MTIME);

		inode_set_attributes(t, n, mask & (ALL_DEFAULTS | NS_ATTR(ATIME)));
		n->has_mtime |= sets_mtime;
		/* An upload may have begun. */
		n->rights_pending |= t->q->stores_rights && (mask & ALL_DEFAULTS || sets_mtime);
	}
	n->overridden = 0;
	n->is_stream = t->q->stream && !t->q->error;
	extents_overlay(&e, &bottom, MIN(t->q->keep_bytes, size), top);
	end_write(t, n, &e, size);
}

void ns_op_commit(struct txn *t)
{
	struct extents top = extents_decode(t, (struct slice){t->q->extents.data, t->q->extents.len});

	if (!absence_resume_commit(t, &top))
		return;
	uint64_t size = t->q->attributes->size;

	bool is_new = begin_write(t);
	char *path = t->reply.path = t->q->urgent ? inode_path(t, t->reply.inode) : NULL;
	if (!is_new) {
		if (path && change_find(t, path))
			change_record(t, path, t->reply.inode, t->reply.inode);
		change_hurry_other_names(t, t->reply.inode);
		note_sync(t);
		return;
	}
	uint32_t mask = t->q->mask & ~t->reply.inode->overridden;

	txn_require(t, (txn_has(t, NS_HOLES) ? extents_are_valid : extents_are_staged)(&top, size), -EINVAL);
	if (txn_has(t, NS_CUTS) && (t->reply.inode->size || !t->reply.inode->unfinished))
		preserve_versions(t, t->reply.inode);
	overlay_writes(t, t->reply.inode, &top, mask);
	for (NsInode *name = NULL; (name = links_next(t, t->reply.inode, name ? name->id : 0));)
		if (name->id != t->reply.inode->id)
			overlay_writes(t, name, &top, mask);
	note_sync(t);
}

void ns_op_concat(struct txn *t)
{
	struct extents e = extents_with_room(t, EXTENTS_MAX);
	uint64_t size = 0;

	if (!begin_write(t))
		return;
	if (txn_has(t, NS_BORROWING) && t->q->keep_bytes) {
		e = borrow_for_copy(t, t->reply.inode);
		end_write(t, t->reply.inode, &e, t->q->keep_bytes);
		return;
	}
	for (size_t i = 0; i < t->q->n_entries; i++) {
		const NsInode *part = inode_find(t, t->q->entries[i]->id);
		txn_require(t, part && S_ISREG(part->mode) && part->version == t->q->entries[i]->version,
			    -ECANCELED);
		const struct extents more = content_get(t, part);
		txn_require(t, extents_are_staged(&more, part->size), -EXDEV);
		txn_require(t, e.count + more.count <= EXTENTS_MAX && size + part->size <= FILE_BYTES_MAX,
			    -EFBIG);
		for (size_t k = 0; k < more.count; k++) {
			more.items[k].offset += size;
			extents_append(&e, more.items[k]);
		}
		size += part->size;
		t->reply.inode->few_copies |= part->few_copies;
	}
	txn_require(t, !t->reply.inode->link_id, -EINVAL);
	end_write(t, t->reply.inode, &e, size);
}

void ns_op_locate(struct txn *t)
{
	txn_require(t, t->q->n_blobs <= PAGE_RECORDS, -E2BIG);
	t->reply.blobs = txn_alloc(t, t->q->n_blobs * sizeof(NsBlob *));
	for (size_t i = 0; i < t->q->n_blobs; i++) {
		NsBlob *asked = t->q->blobs[i],
		       *b = blob_find(t, (struct blob_id){asked->lease, asked->sequence});
		const NsLease *lease = b ? NULL : lease_find(t, asked->lease);
		if (!b && !lease)
			lease = absence_find(t, asked->lease);
		if (b || (lease && asked->sequence > lease->sequence) ||
		    (!lease && delegation_keeps_blobs(t, asked->lease)))
			t->reply.blobs[t->reply.n_blobs++] = b ? b : asked;
	}
}
