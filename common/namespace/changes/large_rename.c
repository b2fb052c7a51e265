/*
 * Renames a directory that is too large for one log entry. PREPARE_MOVE has all of it imported, the RENAME changes the tree at
 * once, and MOVE records the changes page by page. Until the last page, nothing below either name can be modified.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

/* Waits for the operations below @top that change the store directly, and for other large renames. */
static void require_no_reservation(struct txn *t, const char *top)
{
	struct scan s = change_scan(t, top);
	const NsChange *c;

	for (unsigned i = 0; (t->totals->reservations || t->totals->moves) && (c = change_next(t, &s, top));
	     i++)
		txn_require(t, !change_is_reserved(c) && !c->moves && !*c->moves_to && i < 16 * PAGE_RECORDS,
			    -EINPROGRESS);
}

/* Sets or clears the move in the change at @path. The new name is ordered like a file, in place of those that have no change
 * yet. */
static void set_move(struct txn *t, const char *path, char *from, char *to)
{
	NsChange *c = change_find(t, path);

	txn_require(t, c && !c->claimed_ns, -EINPROGRESS);
	c->moves_from = from;
	c->moves_to = c->moved = to;
	c->closed_ns = c->first_closed_ns = *to ? t->now : 0;
	c->synchronous = !t->q->write_back;
	c->due_ns = t->now;
	change_save(t, c);
}

void large_rename_begin(struct txn *t, char *from, char *to, NsInode *n)
{
	txn_require(t, from && to && moves_forbid_eviction(t), -EXDEV);
	require_no_reservation(t, from);
	change_prepare_directory_move(t, to, true);
	marker_note_drop(t, &(NsChange){.path = txn_printf(t, "%s.", from)});
	change_record_rename(t, from, to, n);
	cut_dissolve(t, scope_path(change_find(t, from)));
	set_move(t, from, from, to);
	set_move(t, to, from, to);
	t->totals->moves++;
}

bool large_rename_step(struct txn *t, const NsChange *c)
{
	char *path = c->moved;
	NsInode *n = NULL;

	t->rename_ns = c->closed_ns;
	for (unsigned i = 0; i < PAGE_RECORDS && (path = entry_next_path(t, c->path, path, &n)); i++)
		change_record_rename(t, txn_printf(t, "%s%s", c->moves_from, path + strlen(c->path)), path,
				     n);
	t->rename_ns = 0;
	if (!path) {
		set_move(t, c->moves_from, ns_text(""), ns_text(""));
		set_move(t, c->path, ns_text(""), ns_text(""));
		t->totals->moves--;
		return false;
	}
	NsChange rest = *c;
	rest.moved = path;
	rest.node = t->q->node;
	rest.due_ns = t->now + (t->q->op == NS_OP(MOVE) ? NS_LEASE_NS : 1);
	change_save(t, &rest);
	return true;
}

void ns_op_move(struct txn *t)
{
	const NsChange *c = change_find(t, t->q->path);

	t->reply.more = c && t->q->path_max && change_leads_move(c) && large_rename_step(t, c);
}

/* What follows can then treat such a rename like any other. */
void restore_moves(struct txn *t)
{
	struct scan s = scan_resume(t, change_scan(t, ""));

	for (unsigned i = 0; i < PAGE_RECORDS; i++) {
		const struct scan before = s;
		if (!t->totals->moves || !scan_next(t, &s))
			return;
		const NsChange *c = txn_decode(t, NS_TYPE(change), s.value);
		if (change_leads_move(c) && large_rename_step(t, c)) {
			s = before;
			break;
		}
	}
	scan_suspend(t, &s);
}
