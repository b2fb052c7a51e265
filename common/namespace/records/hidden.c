/*
 * Directories that are hidden because they have the incomplete marker of another cluster.
 *
 * If that marker names a previous copy, the directory stands in: it is shown, with the entries of that copy, and nothing in it can
 * be modified until the store has the copy in the directory's place.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/records/private.h"

void inode_hide(struct txn *t, NsInode *n, bool hidden)
{
	t->totals->hidden += (uint64_t)(hidden - n->hidden);
	txn_put_number(t, key_id(t, TABLE_HIDDEN, n->id), hidden);
	n->hidden = hidden;
	n->stands_in &= hidden;
	n->previous_is_inside &= hidden;
	inode_save(t, n);
	(void)txn_note(t, NS_ITEM(NAME), n->parent, n->name, true);
	(void)txn_note(t, NS_ITEM(NAMES), n->parent, "", true);
}

NsInode *stand_in_above(struct txn *t, const NsInode *n)
{
	if (!t->totals->hidden || !txn_has(t, NS_PREVIOUS_COPIES))
		return NULL;
	while (n && !n->stands_in)
		n = n->parent ? inode_find(t, n->parent) : NULL;
	return n ? inode_get(t, n->id) : NULL;
}

void stand_in_check(struct txn *t, const NsInode *n)
{
	const NsInode *top = t->kv ? stand_in_above(t, n) : NULL;

	if (!top)
		return;
	t->reply.n_imports = 0;
	t->reply.stand_in = top->id;
	txn_fail(t, -EAGAIN);
}

char *stand_in_store_path(struct txn *t, const NsInode *dir)
{
	char *path = inode_path(t, dir);
	const NsInode *top = path ? stand_in_above(t, dir) : NULL;

	if (!top)
		return path;
	const char *around = inode_path(t, top->previous_is_inside ? top : inode_get(t, top->parent));

	t->reply.stand_in = top->id;
	return txn_printf(t, "%s" NS_PREVIOUS_PREFIX "%s%s", around, top->previous_is_inside ? "/" : "",
			  path + strlen(around));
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
			n->stands_in
				? "shown as it was before another cluster began to replace it; "
				  "a change in it, or larder pending --retry, puts that version back in the store"
				: "hidden, because another cluster has not finished its upload; "
				  "larder pending --retry shows it as it is");
		if (k->copy && path_is_within(k->copy, t->q->path))
			t->reply.conflicts[t->reply.n_conflicts++] = k;
	}
	scan_suspend(t, &s);
}
