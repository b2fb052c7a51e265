/*
 * What happens to a change when someone else has changed the store: their object stays, and so does our data.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/borrow.h"
#include "common/namespace/changes/changes.h"
#include "common/namespace/mirror/mirror.h"
#include "common/namespace/records/records.h"
#include "common/namespace/sharing/sharing.h"
#include "common/namespace/undo/undo.h"
#include "common/namespace/upload/private.h"

/* A rename that nobody has been told of yet fails instead, and its caller undoes it. If there is none, the next attempt ends it. */
static bool fails_rename(struct txn *t, NsChange *c, const NsInode *ours, int error, NsReason why)
{
	if (!c->synchronous || c->refused || !ours->whole || ours->conflict_ns ||
	    strcmp(ours->object->path, c->path) == 0)
		return false;
	failure_refuse(t, c, error, why);
	return true;
}

/* Whether @ours comes from a backup and has no data left, as after an upload that followed the backup. */
static bool is_superseded_since_backup(const struct txn *t, const NsChange *c, const NsInode *ours)
{
	const NsInode *a = t->q->attributes;
	bool has_no_data = t->q->error == EALREADY || t->q->error == ENODATA;

	return txn_has(t, NS_RESTORE_CHECKS) && ours && S_ISREG(ours->mode) && change_is_restored(t, c) &&
	       (ours->size ? has_no_data && a->id == ours->id && a->version == ours->version
			   : ours->ctime <= t->totals->restored_ns);
}

/* Imports @object, which may be NULL, at once: a listing that is under way has skipped it, and would leave the name missing. */
static void replace_with_object(struct txn *t, NsInode *ours, char *path, NsObject *object)
{
	char *name = ours->name;
	uint64_t dir = inode_release(t, ours, RELEASE_DATA_GONE)->id;

	if (!object)
		return;
	NsInode *n = inode_new(t, S_IFREG | (t->q->stores_rights ? 0 : ours->mode & 0111));
	object->path = path;
	object->seen_ns = t->now;
	n->atime = n->mtime = object->written_ns ? object->written_ns : ours->mtime;
	inode_await_rights(t, n);
	limits_note_import(t, n, path);
	content_set_object(t, n, object);
	entry_add(t, dir, name, n);
}

/* Nothing shows whether @theirs is older than the PUT of @ours, so it gets a conflict name, as by a rename. */
static void move_unseen_aside(struct txn *t, NsChange *c, const NsInode *ours, NsObject *theirs)
{
	NsInode *n = inode_new(t, S_IFREG);

	attempt_found_unseen(t, c, theirs, n);
	n->name = ours->name;
	n->atime = n->mtime = theirs->written_ns ? theirs->written_ns : ours->mtime;
	inode_await_rights(t, n);
	content_set_object(t, n, theirs);
	conflict_add_copy(t, c->path, ours->parent, n, NS_REASON(WINNER_REPLACED));
}

static bool is_copy_of_theirs(struct txn *t, const NsInode *n)
{
	const NsConflict *k = n && n->object ? conflict_of(t, n) : NULL;

	return k && k->reason == NS_REASON(WINNER_REPLACED) && strcmp(n->object->path, k->path) == 0;
}

bool conflict_drop_copy(struct txn *t, NsInode *n, bool is_restore)
{
	if (!is_copy_of_theirs(t, n))
		return false;
	NsChange *source = change_find(t, n->object->path);

	if (source && same_object(source->object, n->object))
		change_forget_object(t, source);
	(void)inode_release(t, n, is_restore ? RELEASE_RESTORED : RELEASE_DISCARDED);
	return true;
}

bool conflict_at_target(struct txn *t, NsChange *c, NsInode *ours)
{
	const NsReason why = NS_REASON(FOREIGN_OBJECT);
	NsObject *theirs = t->q->attributes->object;

	if (theirs && ((c->replaceable && ns_same_validator(theirs, c->replaceable)) ||
		       (!c->object && unanswered_take(t, c->path, t->q->attributes->upload_ns)))) {
		attempt_found_replaceable(t, c, theirs);
		return true;
	}
	if (txn_has(t, NS_KEPT_WINNERS) && theirs && ours && c->replaceable &&
	    c->replaceable->version == ours->id && !has_stored_version(ours) &&
	    !S_ISDIR(t->q->attributes->mode)) {
		move_unseen_aside(t, c, ours, theirs);
		return true;
	}
	if (is_superseded_since_backup(t, c, ours)) {
		if (t->q->error != EALREADY) /* nothing shows that its data ever reached the store */
			conflict_count(t, c->path);
		replace_with_object(t, ours, c->path, theirs);
		change_yield(t, c);
		return false;
	}
	const NsInode *base = base_pending(t, c, ours);

	if (theirs)
		winner_expect(t, c->path);
	if (change_is_unmodified(c, ours) || (!ours && !c->object))
		change_yield(t, c);
	else if (ours && fails_rename(t, c, base ? base : ours, EEXIST, NS_REASON(RENAME_TARGET_TAKEN)))
		return true;
	else if (ours && S_ISREG(ours->mode) && !ours->size && change_is_restored(t, c))
		conflict_give_up(t, c, ours);
	else
		conflict_keep_both(t, c, ours, why);
	return false;
}

static void keep_written_ranges(struct txn *t, NsInode *n)
{
	const struct extents e = content_written(t, n);
	content_set(t, n, &e, n->size);
	n->object = NULL;
	inode_save(t, n);
}

/* Lets @n borrow from another of its names. They are tried in the order of their ids, so this ends if all were replaced.
 * Puts @c off while that name is busy. */
static bool borrow_from_next_name(struct txn *t, NsChange *c, NsInode *n)
{
	const NsInode *lender = NULL;

	for (const NsInode *name = NULL; n->whole && (name = links_next(t, n, name ? name->id : 0));) {
		if (!has_stored_version(name))
			continue;
		if (same_object(name->object, n->object))
			lender = NULL;
		else if (!lender && name->version == n->version && name->whole)
			lender = name;
	}
	if (!lender)
		return false;
	if (!borrow_is_possible(t, lender)) {
		attempt_repeat_later(t, c);
		return true;
	}
	borrow_begin(t, n, lender->object);
	inode_save(t, n);
	return true;
}

/* Whether the attempt @c has read an object for an earlier version of @n, and not for its present content. */
static bool is_for_earlier_version(struct txn *t, const NsChange *c, const NsInode *n)
{
	if (!n || !txn_has(t, NS_BASES))
		return false;
	const struct extents e = content_get(t, n);
	return c->claimed_version || (c->parks && n->unfinished && extents_are_staged(&e, n->size));
}

/* The rewrite of @n goes on. If it is killed, the file meets the conflict like any other. */
static void conflict_of_earlier_version(struct txn *t, NsChange *c, NsInode *n)
{
	const NsObject *replaced = t->q->attributes->object;
	const NsChange *source =
		replaced && strcmp(replaced->path, c->path) != 0 ? change_find(t, replaced->path) : NULL;

	/* An upload of ours that is not recorded yet may be what has replaced the object. */
	if (!replaced || !n->unfinished || (source && (source->claimed_ns || source->uncertain)))
		attempt_repeat_later(t, c);
	else
		rewrite_forget_object(t, c, n, replaced);
}

/* What has replaced @loser may have been imported already. */
static void note_winner_over(struct txn *t, const NsObject *loser)
{
	bool exists = false;
	NsInode *n = loser && txn_has(t, NS_KEPT_WINNERS) ? inode_nearest(t, loser->path, &exists) : NULL;

	if (exists && n->whole && n->imported_bytes && !ns_same_validator(n->object, loser)) {
		winner_set(t, n, true);
		inode_save(t, n);
	} else if (loser) {
		winner_expect(t, loser->path);
	}
}

/* The edit @n has lost its original, unless the sender has brought those bytes from an earlier version in the store. */
static NsReason detach_edit(struct txn *t, NsInode *n)
{
	const NsInode *original =
		txn_has(t, NS_WHOLE_COPIES) && t->q->inode ? inode_find(t, t->q->inode) : NULL;

	if (!original) {
		keep_written_ranges(t, n);
		return NS_REASON(CHANGED_DURING_EDIT);
	}
	content_detach(t, n, original);
	inode_save(t, n);
	return NS_REASON(FOREIGN_OBJECT);
}

bool conflict_at_source(struct txn *t, NsChange *c)
{
	NsInode *n = inode_find(t, c->inode);

	if (is_for_earlier_version(t, c, n)) {
		conflict_of_earlier_version(t, c, n);
		return true;
	}
	const NsChange *source = n && n->object ? change_find(t, n->object->path) : NULL;
	const char *path = n ? inode_path(t, n) : NULL;
	bool is_own = path && strcmp(path, c->path) == 0;
	NsChange *own = is_own ? c : path ? change_find(t, path) : NULL;

	/* An upload of ours that is not recorded yet may be what has replaced the object. */
	if (!own || !same_object(n->object, t->q->attributes->object) || (!is_own && own->claimed_ns) ||
	    (source && strcmp(source->path, c->path) != 0 && (source->claimed_ns || source->uncertain))) {
		attempt_repeat_later(t, c);
		return true;
	}
	note_winner_over(t, n->object);
	if (is_own && fails_rename(t, c, n, ESTALE, NS_REASON(RENAME_SOURCE_CHANGED)))
		return true;
	if (ns_is_borrowing(n) && borrow_from_next_name(t, c, n))
		return true;
	const struct extents e = content_get(t, n);
	bool is_unedited_copy = ns_is_borrowed_copy(n) && e.count == 1 && !e.items->blob.lease;
	if (n->whole || is_unedited_copy || n->links > 1) { /* its other names have the data */
		bool was_renamed =
			txn_has(t, NS_BORROWING) && !own->synchronous && strcmp(n->object->path, path) != 0;
		(ns_is_borrowing(n) || was_renamed ? conflict_give_up_with_notice : conflict_give_up)(t, own,
												      n);
		return !is_own;
	}
	const NsReason why = detach_edit(t, n);
	bool was_copy = conflict_update(t, n, why);

	if (!was_copy)
		conflict_keep_both(t, own, n, why);
	(void)conflict_split_ranges(t, n);
	return was_copy || !is_own;
}
