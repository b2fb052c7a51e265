/*
 * Renames of files and directories, which become a change for each path that they touch.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/changes/changes.h"
#include "common/namespace/records/records.h"
#include "common/namespace/tree/private.h"
#include "common/namespace/undo/undo.h"

static bool is_claim(const struct txn *t, const NsInode *n)
{
	return n && S_ISDIR(n->mode) && (n->is_scope || tree_has_own_headers(t, n));
}

/* The temporary file that a record publishes. The record names only its directory, which may have another path after a takeover.
 * Its caller is then still waiting, and repeats the request with the whole key. */
static const NsInode *file_of_logged_put(struct txn *t)
{
	txn_require(t, is_delegated_request(t) || t->totals->directory_moved_ns < t->delegation->granted_ns,
		    -ECANCELED);
	return inode_get(t, t->q->inode);
}

/* An S3 client sees only files and directories. */
static void check_source_key(struct txn *t)
{
	const NsInode *e = t->q->expected_source;
	const NsInode *n = txn_has(t, NS_ADOPTIONS) && t->delegation && !*t->q->path
				   ? file_of_logged_put(t)
				   : tree_resolve(t, t->q->inode, t->q->path, false).found;

	txn_require(t, n && (e->mode ? (n->mode & S_IFMT) == e->mode : S_ISREG(n->mode) || S_ISDIR(n->mode)),
		    -ENOENT);
	txn_require(t, !e->id || (n->id == e->id && n->version == e->version), -ECANCELED);
	txn_require(t, !is_claim(t, n), -EBADR);
	/* A rename finishes a file, and an S3 client is not its writer. */
	txn_require(t, t->delegation || !n->unfinished || !base_record(t, n), -ETXTBSY);
}

struct rename tree_check_rename(struct txn *t)
{
	const NsRequest *q = t->q;

	if (q->expected_source)
		check_source_key(t);
	const struct place to = tree_resolve(t, q->to_inode, q->to_path, q->prefixes);
	NsInode *n = *q->path ? tree_resolve(t, q->inode, q->path, false).found : inode_get(t, q->inode);

	txn_require(t, n && !n->unlinked_ns, -ENOENT);
	txn_require(t, n->parent || S_ISREG(n->mode), -EINVAL);
	tree_check_expected(t, to.found);
	txn_require(t, !q->expected_source || !is_claim(t, to.found), -EBADR);
	txn_require(t,
		    !q->expected_source || !to.found || to.found->id == n->id ||
			    ns_file_id(to.found) != ns_file_id(n),
		    -EMLINK);
	if (S_ISDIR(n->mode))
		delegation_check_below(t, n);
	if (S_ISDIR(n->mode) && n->parent != to.dir->id)
		tree_need_for_removal(t, &(struct place){inode_get(t, n->parent), n->name, n});
	if (to.found && ns_file_id(to.found) == ns_file_id(n))
		return (struct rename){n, to};
	for (uint64_t id = to.dir->id; id && S_ISDIR(n->mode); id = inode_get(t, id)->parent)
		txn_require(t, id != n->id, -EINVAL);
	txn_require(t, !to.found || S_ISDIR(to.found->mode) == S_ISDIR(n->mode),
		    S_ISDIR(n->mode) ? -ENOTDIR : -EISDIR);
	return (struct rename){n, to};
}

/* Moves what a kill has set aside for @name in @from_dir beside the file that @m has renamed. */
static void move_kept_file(struct txn *t, uint64_t from_dir, const char *name, const struct move *m)
{
	NsInode *n = from_dir && m->to && S_ISREG(m->inode->mode) ? kept_file_find(t, from_dir, name) : NULL;
	const NsConflict *k = n ? conflict_of(t, n) : NULL;
	char *new_name = k ? kept_file_name(t, m->to) : NULL;

	if (!new_name)
		return;
	char *from = inode_path(t, n);
	NsInode *older = kept_file_find(t, m->inode->parent, m->inode->name);

	if (kept_file_outranks(t, older, k->reason)) {
		kept_file_remove(t, n);
		return;
	}
	kept_file_remove(t, older);
	(void)entry_remove(t, n);
	entry_add(t, m->inode->parent, new_name, n);
	conflict_open(t, n->id, m->to, k->reason);
	change_prepare(t, from, n, MODIFY_MOVE);
	change_record_rename(t, from, inode_path(t, n), n);
}

/* Gives @n the free name @to, and puts both paths into the reply. */
static struct move move_entry(struct txn *t, NsInode *n, const struct place *to)
{
	t->reply.path = inode_path(t, n);
	if (t->q->op != NS_OP(UNDO) ||
	    !txn_has(t, NS_BASES)) /* the rewrite may have begun after that rename */
		file_finish(t, n);
	if (n->parent)
		(void)entry_remove(t, n);
	inode_set_attributes(t, n, t->q->mask);
	n->moves += S_ISDIR(n->mode);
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
	const char *former_name = n->name;
	struct move m = move_entry(t, n, &to);
	tree_record_moves(t, m.from, m.to, m.inode);
	move_kept_file(t, from_dir, former_name, &m);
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
	const char *former_name = r.inode->name;

	t->reply.inode = r.inode;
	if (r.to.found && ns_file_id(r.to.found) == ns_file_id(r.inode))
		return;
	const char *replaced = r.to.found ? inode_path(t, r.to.found) : NULL;
	change_prepare(t, replaced, r.to.found, MODIFY_UNLINK);
	const NsChange *superseded = replaced ? change_find(t, replaced) : NULL;
	if (r.to.found)
		tree_unlink(t, r.to.found, S_ISDIR(r.inode->mode));
	if (txn_has(t, NS_KEPT_WINNERS) && t->q->seen_inode && r.inode->whole &&
	    r.inode->id != t->q->seen_inode)
		winner_set(t, r.inode, true);
	struct move m = move_entry(t, r.inode, &r.to);
	if (m.to && S_ISDIR(r.inode->mode) && !in_store) /* for its marker and its commit files */
		delegations_check_commit(t, m.to);
	if (in_store) {
		txn_require(t,
			    m.from && m.to && strcmp(m.from, reserved_from) == 0 &&
				    strcmp(m.to, reserved_to) == 0,
			    -ESTALE);
		tree_follow_moves(t, &m);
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
	move_kept_file(t, from_dir, former_name, &m);
	delegation_note_removal(t, from_dir, m.from);
	if (from_dir)
		tree_after_removal(t, from_dir);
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
