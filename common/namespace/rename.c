/*
 * Renames of files and directories, which become a change for each path that they touch.
 */
#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/namespace/internal.h"

#define RENAME_ENTRIES_MAX 25000u /* bounds the time of one log entry */

struct move {
	NsInode *inode;
	char *from, *to;
	struct move *next;
};

/* The request's time is that of its first attempt, so that listings do not expire again while others are refreshed. */
static bool needs_refresh(struct txn *t, const NsInode *dir)
{
	return sender_has(t, NS_NAME_IMPORTS) && !t->q->importing && !t->q->only_writer &&
	       listing_is_old(t, dir, t->q->time_ns ? t->q->time_ns : t->now);
}

void tree_need_for_rename(struct txn *t, const NsInode *dir)
{
	bool lacks_rights = dir->rights_unknown && t->q->stores_rights; /* its marker is written anew */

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

/* The store has made the rename itself, and the request has the new validator of a single file. */
static void follow_moves(struct txn *t, struct move *first)
{
	const NsObject *renamed = t->q->attributes->object;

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
	change_drop(t, first->to);
	change_note_removal(t, first->from);
}

void change_record_rename(struct txn *t, char *from, char *to, NsInode *n)
{
	change_record_move(t, from, to, n);
	if (!S_ISDIR(n->mode))
		return;
	n->rights_pending = needs_marker(t, n);
	n->removed_ns = t->now;
	n->maker = 0;
	inode_save(t, n);
	marker_note_removal(t, from, n, to);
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

/* Whoever waits for the upload of an overwritten object now waits for its successor. */
void change_inherit_age(struct txn *t, const NsChange *superseded)
{
	NsChange *c = superseded ? change_find(t, superseded->path) : NULL;

	if (!c)
		return;
	c->since_ns = MIN(c->since_ns, superseded->since_ns);
	if (c->closed_ns && !c->removed && superseded->first_closed_ns)
		c->first_closed_ns = MIN(c->first_closed_ns, superseded->first_closed_ns);
	change_save(t, c);
	change_wake(t, c->path, c->due_ns);
}

struct rename tree_check_rename(struct txn *t)
{
	const NsRequest *q = t->q;
	const struct place to = tree_resolve(t, q->to_inode, q->to_path, q->prefixes);
	NsInode *n = *q->path ? tree_resolve(t, q->inode, q->path, false).found : inode_get(t, q->inode);

	txn_require(t, n && !n->unlinked_ns, -ENOENT);
	txn_require(t, n->parent || S_ISREG(n->mode), -EINVAL);
	tree_check_expected(t, to.found);
	if (S_ISDIR(n->mode))
		delegation_check_below(t, n);
	if (to.found && ns_file_id(to.found) == ns_file_id(n))
		return (struct rename){n, to};
	for (uint64_t id = to.dir->id; id && S_ISDIR(n->mode); id = inode_get(t, id)->parent)
		txn_require(t, id != n->id, -EINVAL);
	txn_require(t, !to.found || S_ISDIR(to.found->mode) == S_ISDIR(n->mode),
		    S_ISDIR(n->mode) ? -ENOTDIR : -EISDIR);
	return (struct rename){n, to};
}

/* Gives @n the free name @to, and puts both paths into the reply. */
static struct move move_entry(struct txn *t, NsInode *n, const struct place *to)
{
	t->reply.path = inode_path(t, n);
	if (n->parent)
		(void)entry_remove(t, n);
	inode_set_attributes(t, n, t->q->mask);
	n->moves += S_ISDIR(n->mode);
	n->unfinished = false;
	entry_add(t, to->dir->id, to->name, n);
	t->reply.to_path = inode_path(t, n);
	return (struct move){.inode = n, .from = t->reply.path, .to = t->reply.to_path};
}

bool tree_move_back(struct txn *t, NsInode *n, const char *path)
{
	char *name = txn_printf(t, "%.*s", (int)(strlen(path) - path_ends_with(path, "/")), path);
	char *slash = strrchr(name, '/');
	bool exact;
	const struct place to = {
		.dir = inode_nearest(t, txn_printf(t, "%.*s", slash ? (int)(slash + 1 - name) : 0, name),
				     &exact),
		.name = slash ? slash + 1 : name};
	uint64_t from_dir = n->parent;

	if (!exact || entry_find(t, to.dir->id, to.name))
		return false;
	for (uint64_t id = to.dir->id; id; id = inode_get(t, id)->parent)
		if (id == n->id)
			return false;
	struct move m = move_entry(t, n, &to);
	tree_record_moves(t, m.from, m.to, m.inode);
	change_wake(t, inode_path(t, inode_get(t, to.dir->id)), t->now);
	tree_after_removal(t, from_dir);
	return true;
}

void ns_op_rename(struct txn *t)
{
	bool in_store = txn_has(t, NS_RESERVATIONS) && t->q->n_changes;
	const char *reserved_from = in_store ? reserve_end(t, 0)->path : NULL;
	const char *reserved_to = in_store ? reserve_end(t, 1)->path : NULL;
	const struct rename r = tree_check_rename(t);
	uint64_t from_dir = r.inode->parent;

	t->reply.inode = r.inode;
	if (r.to.found && ns_file_id(r.to.found) == ns_file_id(r.inode))
		return;
	const char *replaced = r.to.found ? inode_path(t, r.to.found) : NULL;
	change_prepare(t, replaced, r.to.found, MODIFY_UNLINK);
	const NsChange *superseded = replaced ? change_find(t, replaced) : NULL;
	if (r.to.found)
		tree_unlink(t, r.to.found, S_ISDIR(r.inode->mode));
	struct move m = move_entry(t, r.inode, &r.to);
	if (in_store) {
		txn_require(t,
			    m.from && m.to && strcmp(m.from, reserved_from) == 0 &&
				    strcmp(m.to, reserved_to) == 0,
			    -ESTALE);
		follow_moves(t, &m);
	} else if (txn_has(t, NS_LARGE_RENAMES) && t->q->more && S_ISDIR(r.inode->mode)) {
		large_rename_begin(t, m.from, m.to, m.inode);
	} else if (m.from || m.to) {
		tree_record_moves(t, m.from, m.to, m.inode);
	}
	change_inherit_age(t, superseded);
	change_note_unlinked(t, m.to, r.to.found);
	change_note_replaceable(t, m.to, r.inode);
	change_note_sync(t, r.inode);
	change_hurry_other_names(t, r.inode);
	delegation_note_removal(t, from_dir, m.from);
	if (from_dir)
		tree_after_removal(t, from_dir);
}
