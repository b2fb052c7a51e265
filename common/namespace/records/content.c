/*
 * The extents of files.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/namespace/records/private.h"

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

/* Calls @visit with each blob of @part that @other lacks, in the order of their ids. */
static void each_blob_not_in(struct txn *t, struct extents part, const struct extents *other,
			     void (*visit)(struct txn *t, struct blob_id id))
{
	struct blob_id *ids = txn_alloc(t, part.count * sizeof *ids);
	size_t count = extents_blobs(&part, ids);
	bool *is_shared = txn_alloc(t, count * sizeof *is_shared);

	for (size_t i = 0; count && i < other->count; i++) {
		const struct blob_id *found =
			bsearch(&other->items[i].blob, ids, count, sizeof *ids, blob_id_compare);

		if (found)
			is_shared[found - ids] = true;
	}
	for (size_t i = 0; i < count; i++)
		if (!is_shared[i])
			visit(t, ids[i]);
}

static bool have_same_blob(const struct extent *a, const struct extent *b)
{
	return a->blob.lease == b->blob.lease && a->blob.sequence == b->blob.sequence;
}

/* A commit usually changes few extents of many, so only those between the common start and the common end are sorted. */
static void update_references(struct txn *t, const struct extents *old, const struct extents *e)
{
	size_t common = MIN(old->count, e->count), start = 0, end = 0;

	while (start < common && have_same_blob(&old->items[start], &e->items[start]))
		start++;
	while (start + end < common &&
	       have_same_blob(&old->items[old->count - 1 - end], &e->items[e->count - 1 - end]))
		end++;
	if (start + end < e->count)
		each_blob_not_in(t, (struct extents){e->items + start, e->count - start - end}, old,
				 blob_ref);
	if (start + end < old->count)
		each_blob_not_in(t, (struct extents){old->items + start, old->count - start - end}, e,
				 blob_unref);
}

void content_set(struct txn *t, NsInode *n, const struct extents *e, uint64_t size)
{
	txn_require(t, e->count <= EXTENTS_MAX, -EFBIG);
	if (!t->omits_blobs) {
		const struct extents old = content_get(t, n);

		update_references(t, &old, e);
	}
	txn_put_bytes(t, key_id(t, TABLE_EXTENTS, n->id),
		      (struct slice){e->items, e->count * sizeof *e->items});
	t->totals->bytes += n->is_clone ? 0 : size - n->size;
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

size_t content_extent_count(struct txn *t, const NsInode *n)
{
	return txn_get_bytes(t, key_id(t, TABLE_EXTENTS, n->id)).len / sizeof(struct extent);
}
