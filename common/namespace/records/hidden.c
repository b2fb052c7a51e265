/*
 * Directories that are hidden because they have the incomplete marker of another cluster.
 */
#include "common/namespace/records/private.h"

void inode_hide(struct txn *t, NsInode *n, bool hidden)
{
	t->totals->hidden += (uint64_t)(hidden - n->hidden);
	txn_put_number(t, key_id(t, TABLE_HIDDEN, n->id), hidden);
	n->hidden = hidden;
	inode_save(t, n);
	(void)txn_note(t, NS_ITEM(NAME), n->parent, n->name, true);
	(void)txn_note(t, NS_ITEM(NAMES), n->parent, "", true);
}

void inode_list_hidden(struct txn *t)
{
	struct scan s = scan_resume(t, scan_table(t, TABLE_HIDDEN));

	t->reply.conflicts = txn_alloc(t, LISTED_MAX * sizeof(NsConflict *));
	for (unsigned i = 0; i < LISTED_MAX; i++) {
		if (!scan_next(t, &s))
			return;
		const NsInode *n = inode_get(t, key_number(&s.at, 0));
		NsConflict *k = txn_new(t, NS_TYPE(conflict));
		k->copy = inode_path(t, n);
		k->time_ns = n->ctime;
		k->message = ns_text(
			"hidden, because another cluster has not finished its upload; larder pending --retry shows it as it is");
		if (k->copy && path_is_within(k->copy, t->q->path))
			t->reply.conflicts[t->reply.n_conflicts++] = k;
	}
	scan_suspend(t, &s);
}
