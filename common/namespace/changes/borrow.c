/*
 * Lets a file read the object of another until its own upload, which is then a copy inside the store. Meanwhile that object is
 * neither replaced nor deleted, as if the file had been renamed from there. Only a hard link can go back to it after a rewrite.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/borrow.h"
#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

void borrow_begin(struct txn *t, NsInode *n, const NsObject *object)
{
	borrow_end(t, n);
	if (n->object)
		change_wake(t, n->object->path, t->now);
	n->object = memcpy(txn_alloc(t, sizeof *object), object, sizeof *object);
	n->object->spilled = true;
	n->object->of_link = n->link_id && n->whole;
	n->object->version = n->version;
	n->borrowed_from = object->path;
	n->rights_pending = true; /* so it is uploaded even if it is renamed to that path */
	borrow_register(t, n);
}

void borrow_parked(struct txn *t, NsInode *n, const NsObject *copy)
{
	const NsObject *original = n->object;

	borrow_begin(t, n, copy);
	n->object->of_link = original->of_link || (n->link_id && !original->spilled);
	n->object->version = original->version;
}

NsChange *borrow_pending(struct txn *t, const char *path, const NsInode *except)
{
	const NsInode *n = borrow_first(t, path, NULL, except);
	const char *own = n ? inode_path(t, n) : NULL;

	return own ? change_or_large_rename(t, own) : NULL;
}

bool object_is_in_flux(struct txn *t, const char *path)
{
	const NsChange *c = change_find(t, path);

	return (c && (c->claimed_ns || c->uncertain || c->sealed || c->kept || change_sends_base(t, c))) ||
	       reserve_covers(t, path);
}

bool borrow_is_possible(struct txn *t, const NsInode *lender)
{
	const char *path = txn_has(t, NS_BORROWING) && lender->whole ? inode_path(t, lender) : NULL;

	return path && (has_stored_version(lender) || ns_is_borrowing(lender)) && !reserve_covers(t, path) &&
	       !object_is_in_flux(t, lender->object->path) && !stand_in_above(t, lender);
}

struct extents borrow_for_copy(struct txn *t, NsInode *n)
{
	const NsInode *lender = t->q->n_entries == 1 ? inode_find(t, t->q->entries[0]->id) : NULL;
	const char *path = inode_path(t, n);
	struct extents e = content_get(t, n);

	txn_require(t,
		    lender && lender->version == t->q->entries[0]->version && borrow_is_possible(t, lender) &&
			    n->size < t->q->keep_bytes && t->q->keep_bytes <= lender->size,
		    -EXDEV);
	/* An upload of its earlier content could not stand in for this object. */
	txn_require(t, path && !n->link_id && !object_is_in_flux(t, path), -EXDEV);
	txn_require(t,
		    !n->size || (same_object(n->object, lender->object) && e.count == 1 &&
				 !e.items->blob.lease && e.items->length == n->size),
		    -EXDEV);
	failure_admit_write(t);
	change_record(t, ns_text(path), n, n); /* while it still has the object that the store has there */
	borrow_begin(t, n, lender->object);
	e.items[0] = (struct extent){.length = t->q->keep_bytes};
	e.count = 1;
	return e;
}
