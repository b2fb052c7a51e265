/*
 * The list of conflict copies.
 */
#include "common/namespace/records/private.h"

void conflict_count(struct txn *t, const char *path)
{
	t->totals->conflicts++;
	t->totals->last_conflict = text_shortened(t, path);
}

void conflict_close(struct txn *t, const NsInode *copy)
{
	const struct key k = key_id(t, TABLE_CONFLICT, copy->id);

	if (!copy->conflict_ns || !txn_get_bytes(t, k).len)
		return;
	txn_delete(t, k);
	t->totals->open_conflicts--;
}

void ns_op_conflicts(struct txn *t)
{
	struct scan s = scan_resume(t, scan_table(t, TABLE_CONFLICT));

	if (t->q->directory) {
		inode_list_hidden(t);
		return;
	}

	t->reply.conflicts = txn_alloc(t, LISTED_MAX * sizeof(NsConflict *));
	for (unsigned i = 0; i < PAGE_RECORDS && t->reply.n_conflicts < LISTED_MAX; i++) {
		if (!scan_next(t, &s))
			return;
		NsConflict *k = txn_decode(t, NS_TYPE(conflict), s.value);
		const NsInode *copy = inode_get(t, k->inode);
		k->copy = inode_path(t, copy);
		k->bytes = copy->size;
		if (path_is_within(k->path, t->q->path) || (k->copy && path_is_within(k->copy, t->q->path)))
			t->reply.conflicts[t->reply.n_conflicts++] = k;
	}
	scan_suspend(t, &s);
}

void conflict_open(struct txn *t, const NsConflict *k)
{
	txn_put(t, key_id(t, TABLE_CONFLICT, k->inode), &k->base);
	t->totals->open_conflicts++;
}

bool conflict_update(struct txn *t, const NsInode *copy, const char *why)
{
	NsConflict *k = txn_get(t, key_id(t, TABLE_CONFLICT, copy->id), NS_TYPE(conflict));

	if (!k)
		return false;
	k->message = ns_text(why);
	txn_put(t, key_id(t, TABLE_CONFLICT, copy->id), &k->base);
	return true;
}
