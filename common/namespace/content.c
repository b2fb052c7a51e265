/*
 * The extents of files, and the blobs that they refer to.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/namespace/internal.h"

static struct key blob_key(struct txn *t, struct blob_id id)
{
	struct key k = key_id(t, TABLE_BLOB, id.lease);

	key_add_number(&k, id.sequence);
	return k;
}

static struct key key_of(struct txn *t, const NsBlob *b)
{
	return blob_key(t, (struct blob_id){b->lease, b->sequence});
}

/* Adds @b to the totals and the counts of its holders, or with a @sign of -1 takes it out. */
static void count_blob(struct txn *t, const NsBlob *b, int64_t sign)
{
	txn_require(t, b->n_holders && b->n_holders <= NS_HOLDERS_MAX && b->size <= BLOB_BYTES_MAX, -EINVAL);
	t->totals->staged_bytes += (uint64_t)(sign * b->size);
	for (size_t i = 0; i < b->n_holders; i++) {
		const struct key k = key_id(t, TABLE_HOLDER, key_hash(b->holders[i]));
		txn_require(t, strlen(b->holders[i]) <= NS_NAME_MAX, -EINVAL);
		txn_put_number(t, k, txn_get_number(t, k) + (uint64_t)sign);
	}
}

static NsBlob *new_blob(struct txn *t, struct blob_id id)
{
	size_t i = 0;

	while (i < t->q->n_blobs &&
	       (t->q->blobs[i]->lease != id.lease || t->q->blobs[i]->sequence != id.sequence))
		i++;
	txn_require(t, i < t->q->n_blobs, -EINVAL);
	t->q->blobs[i]->references = 0;
	count_blob(t, t->q->blobs[i], 1);
	return t->q->blobs[i];
}

static void blob_ref(struct txn *t, struct blob_id id)
{
	NsBlob *b = blob_find(t, id);

	if (!b)
		b = new_blob(t, id);
	b->references++;
	txn_put(t, blob_key(t, id), &b->base);
}

static void blob_unref(struct txn *t, struct blob_id id)
{
	NsBlob *b = blob_find(t, id);

	txn_require(t, b, -EIO);
	if (--b->references) {
		txn_put(t, blob_key(t, id), &b->base);
		return;
	}
	struct txn_garbage *garbage = txn_alloc(t, sizeof *garbage);

	*garbage = (struct txn_garbage){t->garbage, id};
	t->garbage = garbage;
	count_blob(t, b, -1);
	txn_delete(t, blob_key(t, id));
}

struct extents extents_with_room(struct txn *t, size_t count)
{
	return (struct extents){txn_alloc(t, count * sizeof(struct extent)), 0};
}

struct extents extents_decode(struct txn *t, struct slice bytes)
{
	struct extents e = {txn_alloc(t, bytes.len + sizeof(struct extent)),
			    bytes.len / sizeof(struct extent)};

	if (bytes.len)
		memcpy(e.items, bytes.p, bytes.len);
	return e;
}

struct extents content_get(struct txn *t, const NsInode *n)
{
	struct extents e = extents_decode(t, txn_get_bytes(t, key_id(t, TABLE_EXTENTS, n->id)));

	if (n->whole && n->size)
		e.items[e.count++] = (struct extent){.length = n->size};
	return e;
}

void content_set(struct txn *t, NsInode *n, const struct extents *e, uint64_t size)
{
	const struct extents old = content_get(t, n);
	struct blob_id *before = txn_alloc(t, old.count * sizeof *before),
		       *after = txn_alloc(t, e->count * sizeof *after);
	size_t before_count = extents_blobs(&old, before), after_count = extents_blobs(e, after);

	txn_require(t, e->count <= EXTENTS_MAX, -EFBIG);
	for (size_t i = 0; i < after_count; i++)
		if (!bsearch(&after[i], before, before_count, sizeof *before, blob_id_compare))
			blob_ref(t, after[i]);
	for (size_t i = 0; i < before_count; i++)
		if (!bsearch(&before[i], after, after_count, sizeof *after, blob_id_compare))
			blob_unref(t, before[i]);
	txn_put_bytes(t, key_id(t, TABLE_EXTENTS, n->id),
		      (struct slice){e->items, e->count * sizeof *e->items});
	t->totals->bytes += size - n->size;
	t->totals->garbage++;
	n->size = size;
	n->whole = false;
	n->hole_bytes = txn_has(t, NS_HOLES) ? size - MIN(size, extents_bytes(e)) : 0;
}

void content_set_object(struct txn *t, NsInode *n, NsObject *object)
{
	content_set(t, n, &(struct extents){0}, object->size);
	n->object = object;
	object->version = n->link_id ? n->version : 0;
	n->whole = true;
	n->hole_bytes = 0;
	n->must_keep = n->few_copies = false;
}

void content_detach(struct txn *t, NsInode *n, const NsInode *copy)
{
	const struct extents old = content_get(t, n), staged = content_get(t, copy);
	struct extents e = extents_with_room(t, old.count + staged.count);

	txn_require(t, extents_are_staged(&staged, copy->size), -EINVAL);
	for (const struct extent *x = old.items; x < old.items + old.count; x++)
		extents_append_range(&e, x->blob.lease ? &old : &staged, x->offset, extent_end(x));
	content_set(t, n, &e, n->size);
	n->object = NULL;
	n->must_keep = true;
}

struct extents content_written(struct txn *t, const NsInode *n)
{
	struct extents e = content_get(t, n);
	size_t kept = 0;

	for (size_t i = 0; i < e.count; i++)
		if (e.items[i].blob.lease)
			e.items[kept++] = e.items[i];
	e.count = kept;
	return e;
}

NsInode *content_clone(struct txn *t, const NsInode *n, const struct extents *e)
{
	NsInode *copy = inode_new(t, n->mode);

	copy->name = n->name;
	copy->uid = n->uid;
	copy->gid = n->gid;
	copy->defaults = n->defaults;
	copy->mtime = n->mtime;
	copy->has_mtime = n->has_mtime;
	copy->headers = n->headers;
	copy->target = n->target;
	copy->version = n->version;
	copy->must_keep = n->must_keep;
	copy->few_copies = n->few_copies;
	if (S_ISREG(n->mode))
		content_set(t, copy, e, n->size);
	return copy;
}

void content_restore(struct txn *t, NsInode *n, const NsInode *from)
{
	const struct extents e = content_get(t, from);

	content_set(t, n, &e, from->size);
	n->version = from->version;
	n->must_keep = from->must_keep;
	n->few_copies = from->few_copies;
	n->mtime = from->mtime;
	n->ctime = t->now;
}

void ns_op_content(struct txn *t)
{
	NsInode *n = t->reply.inode = links_get(t, t->q->inode);
	const struct extents e = content_get(t, n);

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
	t->reply.superseded = own && (own->sealed || (own->kept && own->kept->inode));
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
	if (t->q->sequence <= lease->sequence)
		return false;
	lease->sequence = t->q->sequence;
	lease->renewed_ns = MAX(lease->renewed_ns, MIN(shown_time(t), t->now));
	lease_save(t, lease);
	return true;
}

/* An edit keeps the encryption, tags and headers of a file. The other fields, which start with a colon, describe its old bytes. */
static size_t keep_headers_of_edit(NsHeaders *h)
{
	size_t kept = 0;

	for (size_t i = 0; i + 1 < h->n_other; i += 2) {
		if (h->other[i][0] == ':' && strcmp(h->other[i], ":tags") != 0)
			continue;
		h->other[kept++] = h->other[i];
		h->other[kept++] = h->other[i + 1];
	}
	return kept;
}

void content_outdate_headers(const struct txn *t, NsInode *n)
{
	if (!n->headers)
		return;
	n->headers->etag = NULL;
	n->headers->n_other = txn_has(t, NS_OBJECT_METADATA) ? keep_headers_of_edit(n->headers) : 0;
}

static void end_write(struct txn *t, NsInode *n, const struct extents *e, uint64_t size)
{
	int64_t flushed_ns =
		txn_has(t, NS_FLUSH_PROGRESS) ? lease_find(t, t->q->lease)->flushed_ns : INT64_MAX;

	content_set(t, n, e, size);
	n->must_keep |= t->q->write_back; /* the mode may change before the upload */
	n->few_copies = t->q->few_copies || (n->few_copies && (t->q->path_max || t->q->keep_bytes));
	n->rights_unknown &= !n->archived_ns;
	n->archived_ns = 0;
	n->version = t->q->lease + t->q->sequence;
	n->mtime = t->q->attributes->mtime;
	n->ctime = shown_time(t);
	content_outdate_headers(t, n);
	inode_save(t, n);
	/* A flush that began since the node last confirmed one waits for these writes too. */
	change_record_write(
		t, n, flushed_ns < t->totals->flushed_ns ? MAX(flushed_ns, t->totals->restored_ns) + 1 : 0);
}

/* A file is finished once its writer has synced or closed it without an earlier error. */
static void note_sync(struct txn *t)
{
	NsInode *n = t->reply.inode;

	if (!txn_has(t, NS_UNFINISHED_FILES) || (!t->q->synced && sender_has(t, NS_UNFINISHED_FILES)))
		return;
	t->reply.reverted = t->q->error && undo_unclosed(t, n, t->q->error);
	if (t->reply.reverted ||
	    (t->q->error && n->unlinked_ns)) /* it stays unfinished, in case its name comes back */
		return;
	if (n->unfinished) {
		n->unfinished = false;
		inode_save(t, n);
		change_wake_file(t, n);
	}
	if (t->q->closed && t->q->write_back)
		change_record_close(t, n);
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
	enum modification how = t->q->keep_bytes || !n->size ? MODIFY_EDIT : MODIFY_REWRITE;

	for (const NsInode *name = NULL; (name = links_next(t, n, name ? name->id : 0));)
		change_prepare(t, inode_path(t, name), name, how);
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

bool names_contain(char *const *names, size_t count, const char *name)
{
	for (size_t i = 0; i < count; i++)
		if (strcmp(names[i], name) == 0)
			return true;
	return false;
}

void ns_op_held(struct txn *t)
{
	struct scan s = scan_resume(t, scan_table(t, TABLE_BLOB));

	t->reply.blobs = txn_alloc(t, PAGE_RECORDS * sizeof(NsBlob *));
	for (unsigned i = 0; i < PAGE_RECORDS; i++) {
		if (!scan_next(t, &s))
			return;
		NsBlob *b = txn_decode(t, NS_TYPE(blob), s.value);
		bool is_listed = false; /* q->gone names the running nodes, if it is given */
		for (size_t k = 0; k < b->n_holders; k++)
			is_listed |= names_contain(t->q->gone, t->q->n_gone, b->holders[k]);
		if (t->q->n_gone ? !is_listed : names_contain(b->holders, b->n_holders, t->q->node))
			t->reply.blobs[t->reply.n_blobs++] = b;
	}
	scan_suspend(t, &s);
}

static void move_blob(struct txn *t, NsBlob *b, const NsBlob *added)
{
	char **holders = txn_alloc(t, NS_HOLDERS_MAX * sizeof *holders);
	size_t count = 0;

	for (size_t i = 0; i < added->n_holders + b->n_holders && count < NS_HOLDERS_MAX; i++) {
		char *name = i < added->n_holders ? added->holders[i] : b->holders[i - added->n_holders];
		/* A node that was taken for gone may have come back and confirmed its copy. */
		if (!names_contain(holders, count, name) &&
		    (i < added->n_holders || !names_contain(t->q->gone, t->q->n_gone, name)))
			holders[count++] = name;
	}
	count_blob(t, b, -1);
	b->holders = holders;
	b->n_holders = count;
	count_blob(t, b, 1);
	txn_put(t, key_of(t, b), &b->base);
}

void ns_op_move_blobs(struct txn *t)
{
	for (size_t i = 0; i < t->q->n_blobs; i++) {
		NsBlob *b = txn_get(t, key_of(t, t->q->blobs[i]), NS_TYPE(blob));
		if (b)
			move_blob(t, b, t->q->blobs[i]);
	}
	t->totals->garbage++;
}

size_t content_extent_count(struct txn *t, const NsInode *n)
{
	return txn_get_bytes(t, key_id(t, TABLE_EXTENTS, n->id)).len / sizeof(struct extent);
}

uint64_t blobs_held_by(struct txn *t, const char *node)
{
	return txn_get_number(t, key_id(t, TABLE_HOLDER, key_hash(node)));
}

NsBlob *blob_find(struct txn *t, struct blob_id id)
{
	return txn_get(t, blob_key(t, id), NS_TYPE(blob));
}
