/*
 * Deletes an inode from all tables.
 */
#include "common/namespace/records/private.h"

void inode_clear(struct txn *t, NsInode *n)
{
	if (n->hidden)
		inode_hide(t, n, false);
	inode_note_change(t, n, true);
	borrow_end(t, n);
	winner_set(t, n, false);
	unlinked_remove(t, n);
	limits_keep(t, n);
	if (n->link_id)
		links_remove(t, n);
	if (n->cached_ns) {
		struct key k = key_id(t, TABLE_CACHED, (uint64_t)n->cached_ns);
		key_add_number(&k, n->id);
		txn_delete(t, k);
	}
	if (S_ISREG(n->mode)) {
		txn_delete(t, key_id(t, TABLE_NEXT_WRITER, n->id));
		content_set(t, n, &(struct extents){0}, 0);
		t->totals->files -= !n->is_clone;
		lease_delete(t, n->lease);
	}
}

void inode_delete(struct txn *t, const NsInode *n)
{
	usage_update(t, n->id, NULL);
	uses_forget(t, n);
	txn_delete(t, key_id(t, TABLE_INODE, n->id));
}
