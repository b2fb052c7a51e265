/*
 * The index of the unlinked files that a node may still have open.
 */
#include "common/namespace/records/records.h"

void unlinked_remove(struct txn *t, NsInode *n)
{
	const struct key k = key_id(t, TABLE_UNLINKED, n->id);

	if (n->unlinked_ns && txn_get_number(t, k)) {
		txn_delete(t, k);
		t->totals->unlinked--;
	}
	n->unlinked_ns = 0;
}

struct scan unlinked_scan(const struct txn *t)
{
	return scan_table(t, TABLE_UNLINKED);
}

void unlinked_add(struct txn *t, NsInode *n)
{
	const struct key k = key_id(t, TABLE_UNLINKED, n->id);

	t->totals->unlinked += !txn_get_number(t, k);
	txn_put_number(t, k, 1);
	n->unlinked_ns = t->now;
	inode_save(t, n);
}
