/*
 * Checks and records the paths that the rename of a directory touches.
 */
#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/namespace/changes/changes.h"
#include "common/namespace/mirror/mirror.h"
#include "common/namespace/records/records.h"
#include "common/namespace/tree/private.h"

#define RENAME_ENTRIES_MAX 25000u /* bounds the time of one log entry */

/* The request's time is that of its first attempt, so that listings do not expire again while others are refreshed. */
static bool needs_refresh(struct txn *t, const NsInode *dir)
{
	return sender_has(t, NS_NAME_IMPORTS) && !t->q->importing && !t->q->only_writer &&
	       listing_is_old(t, dir, t->q->time_ns ? t->q->time_ns : t->now);
}

void tree_need_for_rename(struct txn *t, const NsInode *dir)
{
	bool lacks_rights = dir->rights_unknown && t->q->stores_rights; /* its marker is written anew */

	if (dir->stands_in)
		stand_in_check(t, dir);
	if (!dir->listed_ns || lacks_rights || needs_refresh(t, dir))
		listing_request(t, dir);
}

/* Lists everything below @first, breadth first. If it is to be @complete, all of it must have been imported recently. */
static void list_subtree(struct txn *t, struct move *first, bool complete)
{
	struct move *last = first;
	uint64_t entries = 0;
	bool unlisted = false;

	for (const struct move *m = first; m; m = m->next) {
		if (!S_ISDIR(m->inode->mode))
			continue;
		if (m->inode->stands_in)
			stand_in_check(t, m->inode);
		entries += m->inode->entries;
		txn_require(t, m->from && m->to && entries <= RENAME_ENTRIES_MAX, -EXDEV);
		unlisted |= !m->inode->listed_ns;
		if (complete)
			tree_need_for_rename(t, m->inode);
		for (struct scan s = entry_scan(t, m->inode->id); scan_next(t, &s);) {
			last = last->next = txn_alloc(t, sizeof *last);
			last->inode = inode_get(t, get_le64(s.value.p));
			const char *slash = S_ISDIR(last->inode->mode) ? "/" : "";
			last->from = txn_printf(t, "%s%s%s", m->from, last->inode->name, slash);
			last->to = txn_printf(t, "%s%s%s", m->to, last->inode->name, slash);
		}
	}
	t->reply.import_name = NULL;
	t->reply.stale = t->reply.n_imports && !unlisted;
	txn_require(t, !t->reply.n_imports, -EAGAIN);
}

void tree_check_subtree(struct txn *t, NsInode *n, char *from, char *to)
{
	struct move first = {.inode = n, .from = from, .to = to};

	list_subtree(t, &first, false);
	for (const struct move *m = &first; m; m = m->next)
		txn_require(t, strlen(m->to) <= t->q->path_max, -ENAMETOOLONG);
}

void tree_follow_moves(struct txn *t, struct move *first)
{
	const NsObject *renamed = t->q->attributes->object;
	char *from = first->from, *to = first->to;

	list_subtree(t, first, false);
	for (const struct move *m = first; m; m = m->next) {
		NsObject *object = m->inode->object;
		if (object) {
			object->path = m->to;
			object->seen_ns = t->now;
			object->validator = m == first && renamed ? renamed->validator : object->validator;
		}
		m->inode->removed_ns = S_ISDIR(m->inode->mode) ? t->now : 0;
		m->inode->uncertain_ns = 0;
		inode_save(t, m->inode);
	}
	change_drop(t, to);
	change_note_removal(t, from);
}

void tree_record_moves(struct txn *t, char *from, char *to, NsInode *n)
{
	struct move first = {.inode = n, .from = from, .to = to};
	unsigned files = 0;

	list_subtree(t, &first, t->q->op != NS_OP(UNDO));
	for (const struct move *m = &first; m; m = m->next) {
		tree_require_copyable(t, m->inode);
		files += !S_ISDIR(m->inode->mode);
	}
	if (S_ISDIR(n->mode) && n == t->reply.inode)
		change_prepare_directory_move(t, to, files > 1);
	for (const struct move *m = &first; m; m = m->next) {
		change_prepare(t, m->from, m->inode, MODIFY_MOVE);
		change_record_rename(t, m->from, m->to, m->inode);
	}
}

void tree_require_copyable(struct txn *t, const NsInode *n)
{
	if (n->archived_ns && n->rights_unknown)
		listing_request(t, n);
	txn_require(t, !n->archived_ns, n->rights_unknown ? -EAGAIN : -EACCES);
}
