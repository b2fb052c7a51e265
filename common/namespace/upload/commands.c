/*
 * Retries or discards a change for a user, and undoes one that the store has refused. Undoing causes no write to the store, except
 * that a partly copied directory is cleaned up.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/borrow.h"
#include "common/namespace/changes/changes.h"
#include "common/namespace/records/records.h"
#include "common/namespace/tree/tree.h"
#include "common/namespace/undo/undo.h"
#include "common/namespace/upload/private.h"
#include "common/namespace/upload/upload.h"

/* The source of a rename gets its file back, unless another file has taken its name. */
static void discard_target(struct txn *t, NsInode *n)
{
	const NsChange *source = n->object && !ns_is_borrowing(n) ? change_find(t, n->object->path) : NULL;

	txn_require(t, !n->entries, -ENOTEMPTY);
	txn_require(t, !source || (!source->claimed_ns && !change_target(t, source)), -EXDEV);
	(void)inode_release(t, n, RELEASE_DISCARDED);
	if (source)
		undo_deletion(t, source);
}

static void discard(struct txn *t, const NsChange *c)
{
	NsInode *n = change_target(t, c);

	if (conflict_drop_copy(t, n, false)) {
		change_yield(t, c);
		return;
	}
	if (n && S_ISREG(n->mode) && same_object(n->object, c->object)) {
		undo_edits(t, n);
		change_yield(t, c);
		return;
	}
	if (n)
		discard_target(t, n);
	undo_deletion(t, c);
}

static NsChange *change_named(struct txn *t)
{
	NsChange *c = change_find(t, t->q->path);

	if (!c)
		c = change_find(t, txn_printf(t, "%s/", t->q->path));
	txn_require(t, c, -ENOENT);
	return c;
}

/* A PUT that has met an unseen object waits for its copy, which would otherwise count as a rename of that object. */
static void discard_copy_of_theirs(struct txn *t, NsInode *user)
{
	const char *path = user && user->conflict_ns ? inode_path(t, user) : NULL;
	const NsChange *c = path ? change_find(t, path) : NULL;

	if (!c || !conflict_drop_copy(t, user, false))
		return;
	txn_require(t, !c->claimed_ns, -EBUSY);
	change_yield(t, change_prepare_discard(t, c));
}

void ns_op_discard(struct txn *t)
{
	NsChange *c = change_named(t);
	NsInode *target = change_target(t, c), *user = change_other_user(t, c, target);

	txn_require(t, !(txn_has(t, NS_CANCELED_DELETIONS) && t->q->directory && (target || c->delegation)),
		    -ECANCELED);
	txn_require(t, !c->claimed_ns, -EBUSY);
	txn_require(t, target || !user || !user->parent, -EXDEV);
	txn_require(t, !large_rename_covering(t, c->path), -EINPROGRESS);
	if (c->delegation) {
		delegation_abandon(t, c->delegation);
		return;
	}
	if (*c->marks) {
		marker_discard(t, c);
		return;
	}
	discard_copy_of_theirs(t, user);
	discard(t, change_prepare_discard(t, c));
}

void ns_op_retry(struct txn *t)
{
	bool exists = false;
	NsInode *dir = t->totals->hidden ? inode_nearest(t, txn_printf(t, "%s/", t->q->path), &exists) : NULL;

	if (exists && dir->stands_in && !t->q->exclusive) {
		(void)marker_restore_previous(t, dir);
		return;
	}
	if (exists && dir->hidden) {
		marker_reveal(t, dir);
		return;
	}
	if (t->q->exclusive && marker_forgo_previous(t, txn_printf(t, "%s/", t->q->path)))
		return;
	if (marker_publish(t, txn_printf(t, "%s/", t->q->path)))
		return;
	NsChange *c = change_named(t);
	NsInode *n = change_target(t, c);

	if (n && n->unfinished && !lease_is_live(t, n->lease)) {
		file_finish(t, n);
		inode_save(t, n);
		c = change_find(t, c->path);
	}
	change_retry(t, c, t->q->exclusive);
}

void ns_op_end_stand_in(struct txn *t)
{
	const NsInode *n = links_find(t, t->q->inode);
	NsInode *top = n ? stand_in_above(t, n) : NULL;

	if (top && t->q->marker_is_gone)
		(void)directory_reveal(t, top);
	else if (top)
		t->reply.path = marker_restore_previous(t, top);
}

/* The deletions of one request, at or below @path. One that is under way is given up if it fails. */
static void undo_deletions(struct txn *t, const char *path)
{
	struct scan s = change_scan(t, path);

	for (NsChange *c; (c = change_next(t, &s, path));) {
		if (!path_is_within(c->path, path) || c->touched_ns != t->q->time_ns || *c->marks ||
		    *c->moves_to || change_target(t, c))
			continue;
		if (change_abandon(t, c))
			undo_refused(t, c, t->q->time_ns);
	}
}

static void undo_rename(struct txn *t, NsInode *n)
{
	const NsChange *at_target = change_find(t, t->q->to_path);

	if (!tree_move_back(t, n, t->q->path))
		return;
	if (n->object)
		change_wake(t, plan_parking_path(t, n->object), t->now);
	if (S_ISDIR(n->mode) || !at_target || at_target->claimed_ns)
		return;
	const NsChange *c = change_find(t, t->q->to_path);
	undo_refused(t, c ? c : at_target, t->q->time_ns);
	change_expire_listing(t, t->q->path);
}

void ns_op_undo(struct txn *t)
{
	NsInode *n = t->q->inode ? links_find(t, t->q->inode) : NULL;
	const char *path = n ? inode_path(t, n) : NULL;
	const NsChange *c = path ? change_find(t, path) : NULL;

	if (!*t->q->to_path) {
		txn_require(t, *t->q->path, -EINVAL);
		undo_deletions(t, t->q->path);
	} else if (!path || strcmp(path, t->q->to_path) != 0) {
		return; /* a later operation has built on it */
	} else if (*t->q->path) {
		undo_rename(t, n);
	} else if (c && base_pending(t, c, n)) { /* another writer has begun a rewrite, which goes on */
		if (!c->claimed_ns && !base_find(t, n)->must_keep)
			change_discard_base(t, c, n);
	} else if (c && !c->claimed_ns && !n->must_keep && !n->entries) {
		discard(t, c);
	}
}
