/*
 * Operations that the store has to decide, or does better by itself. A node reserves the paths, changes the store, and then records
 * the result. Nobody sees such a change before the store has it, and a refused one leaves nothing to undo.
 */
#include <errno.h>

#include "common/namespace/changes/changes.h"
#include "common/namespace/records/records.h"
#include "common/namespace/tree/tree.h"
#include "common/namespace/upload/upload.h"

static void await(struct txn *t, NsChange *c, int64_t since_ns)
{
	change_hurry(t, c, since_ns);
	progress_report(t, c, since_ns);
}

/* An unconditional operation supersedes what is pending at its path. A conditional one needs the store to have that first. */
static bool must_wait_for(struct txn *t, const NsChange *own)
{
	const NsInode *user = change_other_user(t, own, change_target(t, own));

	return own->claimed_ns || own->moves || own->sealed || t->q->exclusive || (user && user->parent);
}

static void reserve_key(struct txn *t, int64_t since_ns)
{
	char *path = t->q->path;
	NsInode *n = tree_find_key(t, path);
	NsChange *c = change_find(t, path);
	NsChange waiter = {NS_INIT(change), .path = path, .touched_ns = since_ns, .urgent_ns = since_ns};

	if (!c || !must_wait_for(t, c))
		c = plan_change_in_the_way(t, path);
	if (!c)
		c = borrow_pending(t, path, n);
	if (!c)
		c = marker_before(t, path);
	if (!c)
		c = plan_private_directory_above(t, &waiter);
	bool is_ordered = t->q->commit || (t->q->write_back && (n || policy_is_commit_file(t, path)));
	if (is_ordered && !t->q->time_ns)
		delegations_check_commit(t, path);
	if (!c && is_ordered && (c = order_commit_blocker(t, path, since_ns))) {
		scope_assign(t, &waiter, path, NULL);
		order_hurry(t, &waiter);
		c = change_find(t, c->path);
	}
	if (c) {
		await(t, c, since_ns);
		return;
	}
	t->reply.changes = txn_alloc(t, sizeof(NsChange *));
	reserve_begin(t, path, t->reply.inode = n);
}

static NsChange *first_change_within(struct txn *t, const char *path)
{
	struct scan s = change_scan(t, path);

	return path_ends_with(path, "/") ? change_next(t, &s, path) : change_find(t, path);
}

/* -EXDEV if the rename should be recorded as changes instead. */
static void reserve_rename(struct txn *t, int64_t since_ns)
{
	const struct rename r = tree_check_rename(t);
	bool directory = S_ISDIR(r.inode->mode);
	char *from = inode_path(t, r.inode), *dir = inode_path(t, r.to.dir);

	txn_require(t,
		    from && dir &&
			    (!r.to.found || (ns_file_id(r.to.found) != ns_file_id(r.inode) && !directory)),
		    -EXDEV);
	txn_require(t, directory || (r.inode->whole && !r.inode->lease), -EXDEV);
	/* The store would drop the replaced file at once, although another node may be reading it. */
	txn_require(t, !r.to.found || !holds_have_other_readers(t), -EXDEV);
	char *to = txn_printf(t, "%s%s%s", dir, r.to.name, directory ? "/" : "");
	txn_require(t, !borrow_pending(t, from, NULL) && !borrow_pending(t, to, NULL), -EXDEV);
	NsChange *c = first_change_within(t, from);
	txn_require(t, !c || (!t->q->write_back && !change_awaits_close(t, c)), -EXDEV);
	if (!c && !(c = first_change_within(t, to)))
		c = plan_change_in_the_way(t, to);
	if (!c)
		c = plan_private_directory_above(
			t, &(NsChange){NS_INIT(change), .path = to, .touched_ns = since_ns});
	/* A write-back waits only for a new directory above the target, which waits for nothing else. */
	txn_require(t,
		    !c || !t->q->write_back || (path_ends_with(c->path, "/") && path_is_within(dir, c->path)),
		    -EXDEV);
	txn_require(t,
		    (!r.to.found && !policy_is_commit_file(t, to)) ||
			    !order_commit_blocker(t, txn_printf(t, "%s%s", dir, r.to.name), t->now),
		    -EXDEV);
	/* A cut or a marker may rely on the old name. */
	txn_require(t,
		    !cut_has_versions_in(t, from) && !(directory && marker_exists_within(t, from)) &&
			    !marker_before(t, to),
		    -EXDEV);
	if (c) {
		await(t, c, since_ns);
		return;
	}
	tree_check_subtree(t, r.inode, from, to);
	t->reply.inode = r.to.found;
	t->reply.changes = txn_alloc(t, 2 * sizeof(NsChange *));
	reserve_begin(t, from, r.inode);
	reserve_begin(t, to, r.to.found);
}

void ns_op_reserve(struct txn *t)
{
	txn_require(t, t->q->path_max && *t->q->path, -EINVAL);
	(*t->q->to_path ? reserve_rename : reserve_key)(t, t->q->time_ns ? t->q->time_ns : t->now);
}

void ns_op_settle(struct txn *t)
{
	Larder__Ns__Request__Outcome outcome = t->q->outcome;

	claim_note_probe(t);
	if (outcome != NS_OUTCOME(DONE) && outcome != NS_OUTCOME(FOUND)) {
		for (size_t i = 0; i < t->q->n_changes; i++)
			reserve_cancel(t, reserve_end(t, i), outcome != NS_OUTCOME(UNCHANGED));
		if (*t->q->path)
			winner_expect(t, t->q->path);
		return;
	}
	txn_require(t, t->q->n_changes == 1, -EINVAL);
	char *path = reserve_end(t, 0)->path;
	if (txn_has(t, NS_SELF_COPY) && outcome == NS_OUTCOME(DONE) && t->q->expected) {
		self_copy_settle(t, path);
		return;
	}
	tree_set_key(t, path, t->q->inode ? inode_get(t, t->q->inode) : NULL, t->q->attributes->object);
	change_drop(t, path);
	if (outcome == NS_OUTCOME(DONE))
		conflict_forget_undo(t, path);
	if (!t->q->attributes->object)
		change_note_removal(t, path);
	if (outcome == NS_OUTCOME(FOUND))
		change_expire_listing(t, path);
	else if (t->q->attributes->object)
		marker_note_close(t, &(NsChange){.path = path, .commit = policy_is_commit_file(t, path)});
}
