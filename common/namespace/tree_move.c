/*
 * Renames a directory that is too large for one log entry. PREPARE_MOVE has all of it imported, the RENAME changes the tree at
 * once, and MOVE records the changes page by page. Until the last page, nothing below either name can be modified.
 */
#include <errno.h>

#include "common/base/bytes.h"
#include "common/namespace/internal.h"

/* The first entry of the directory @dir after the one at @after, or NULL. */
static char *entry_after(struct txn *t, const char *dir, const char *after, NsInode **ret)
{
	bool exists;
	struct scan s = entry_scan(t, inode_nearest(t, dir, &exists)->id);
	const char *name = after + strlen(dir);

	key_add(&s.at, name, strnlen(name, NS_NAME_MAX + 1));
	s.after = true;
	if (!exists || !scan_next(t, &s))
		return NULL;
	*ret = inode_get(t, get_le64(s.value.p));
	return txn_printf(t, "%s%s%s", dir, (*ret)->name, S_ISDIR((*ret)->mode) ? "/" : "");
}

char *entry_next_path(struct txn *t, const char *top, const char *path, NsInode **ret)
{
	char *next = path_ends_with(path, "/") ? entry_after(t, path, path, ret) : NULL;

	for (; !next && strlen(path) > strlen(top); path = path_parent(t, path))
		next = entry_after(t, path_parent(t, path), path, ret);
	return next;
}

bool moves_forbid_eviction(const struct txn *t)
{
	return t->totals->moves || (t->totals->prepared_ns && t->now - t->totals->prepared_ns < HOLD_NS);
}

void ns_op_prepare_move(struct txn *t)
{
	const struct rename r = tree_check_rename(t);
	char *top = inode_path(t, r.inode), *to_dir = inode_path(t, r.to.dir);
	bool exists;

	txn_require(t, top && to_dir && S_ISDIR(r.inode->mode), -EXDEV);
	t->totals->prepared_ns = t->now;
	t->reply.path = top;
	t->reply.more = true;
	if (!path_is_within(t->q->message, top))
		return;
	char *path = t->q->message;
	NsInode *n = inode_nearest(t, path, &exists);
	for (unsigned i = 0; path && i < PAGE_RECORDS; i++, path = entry_next_path(t, top, path, &n)) {
		txn_require(t,
			    strlen(to_dir) + strlen(r.to.name) + 1 + strlen(path) - strlen(top) <=
				    t->q->path_max,
			    -ENAMETOOLONG);
		if (S_ISDIR(n->mode))
			tree_need_for_rename(t, n);
		txn_require(t, i || !t->reply.n_imports, -EAGAIN);
		if (t->reply.n_imports)
			break;
	}
	t->reply.path = path;
	t->reply.more = path != NULL;
}

NsChange *large_rename_covering(struct txn *t, const char *path)
{
	if (!t->totals->moves)
		return NULL;
	for (path = path_ends_with(path, "/") ? path : txn_printf(t, "%s/", path); *path;
	     path = path_parent(t, path)) {
		NsChange *c = change_find(t, path);
		if (c && *c->moves_to)
			return c;
	}
	return NULL;
}

NsChange *change_or_large_rename(struct txn *t, const char *path)
{
	NsChange *c = change_find(t, path);

	return c ? c : large_rename_covering(t, path);
}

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
