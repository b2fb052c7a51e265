/*
 * Records what became of a claimed change.
 */
#include <errno.h>

#include "common/namespace/borrow.h"
#include "common/namespace/changes/changes.h"
#include "common/namespace/records/records.h"
#include "common/namespace/retired/retired.h"
#include "common/namespace/sharing/sharing.h"
#include "common/namespace/stored_xattrs.h"
#include "common/namespace/undo/undo.h"
#include "common/namespace/upload/private.h"

/* Whether the object that @uploaded describes has the mode, the owner, the time and the other metadata of @n. */
static bool has_attributes_of(const NsInode *n, const NsInode *uploaded)
{
	return ns_same_rights(n, uploaded) && (!n->has_mtime || n->mtime == uploaded->mtime) &&
	       n->metadata_ns == uploaded->metadata_ns;
}

static void leave_other_names(struct txn *t, NsInode *n)
{
	NsInode *rest = links_split(t, n);

	if (rest->lease)
		lease_abandon(t, rest, 0);
}

/* The store has an upload of inode a->id. If the file was written since, it still has every byte that the file took from its
 * former object, at the same offset, so it can stand in for that object. */
static void adopt_upload(struct txn *t, const NsChange *c, const NsInode *target, const NsInode *a)
{
	NsInode *n = inode_find(t, a->id);
	int64_t began_ns =
		t->q->outcome == NS_OUTCOME(DONE) && !c->claimed_version ? c->claimed_ns : c->since_ns;

	a->object->path = c->path;
	a->object->seen_ns = t->now;
	a->object->version = n && n->link_id ? a->version : 0;
	a->object->of_edit = txn_has(t, NS_UPLOAD_COSTS) && n && n->edited;
	a->object->unfinished_ns = txn_has(t, NS_FAILED_WRITES) && n && n->unfinished &&
						   n->unfinished_ns <= began_ns && !c->claimed_version
					   ? n->unfinished_ns
					   : 0;
	if (n && is_stored_link(n) && target && target->id == n->id) {
		n->object = a->object;
		n->rights_pending &= !has_attributes_of(n, a);
		inode_save(t, n);
	}
	if (!n || !S_ISREG(n->mode))
		return;
	base_follow_upload(t, c, n, a, target && target->id == n->id, began_ns);
	if (n->rights_pending && target && target->id == n->id && has_attributes_of(n, a)) {
		inode_note_rights_stored(t, n);
		inode_save(t, n);
	}
	if (ns_is_borrowing(n) && n->version != a->version && !same_object(n->object, c->object) &&
	    !borrow_is_unused(t, n))
		return; /* the upload may be of what it had before it borrowed */
	const NsObject *former = n->object;
	bool overwritten = same_object(former, c->object), is_here = target && target->id == n->id;
	if ((overwritten || is_here) && n->version == a->version && n->size == a->object->size)
		content_set_object(t, n, a->object);
	else if (!n->whole && (overwritten || (is_here && (!former || former->seen_ns < began_ns))))
		n->object = a->object;
	else if (overwritten &&
		 txn_has(t,
			 NS_FAILED_WRITES)) /* it had gone back to the object that this upload has replaced */
	{
		if (n->links > 1 && n->version != a->version) /* its other names keep the older content */
			leave_other_names(t, n);
		n->version = a->version;
		content_set_object(t, n, a->object);
	} else
		return;
	inode_save(t, n);
	versions_follow_object(t, n, former, began_ns);
	if (!c->claimed_version)
		lease_note_upload(t, n, began_ns);
	if (former)
		change_wake(t, former->path, t->now);
}

/* Other writers may have added to @n. What they wrote becomes a conflict copy. */
static void keep_readable_part(struct txn *t, const NsChange *c, const NsInode *n)
{
	struct extents e = content_written(t, n);
	size_t kept = 0;

	for (size_t i = 0; t->q->n_blobs && i < e.count; i++)
		if (e.items[i].blob.lease != t->q->blobs[0]->lease)
			e.items[kept++] = e.items[i];
	bool is_partly_readable = kept && kept < e.count;
	e.count = kept;
	if (is_partly_readable)
		conflict_add_copy(t, c->path, n->parent, content_clone(t, n, &e), NS_REASON(PARTLY_LOST));
	else
		conflict_count(t, c->path);
}

/* A write-through was never acknowledged and its data is gone, so the file goes back to its last upload. False if it had none. */
static bool roll_back(struct txn *t, const NsChange *c, NsInode *n)
{
	if (txn_has(t, NS_STREAMS))
		keep_readable_part(t, c, n);
	if (!has_stored_version(n)) {
		(void)inode_release(t, n, RELEASE_UNACKNOWLEDGED);
		change_yield(t, c);
		return false;
	}
	undo_edits(t, n);
	return true;
}

/* The backup has a file whose data was deleted afterwards, because it was uploaded or removed. */
static bool is_lost_by_restore(const struct txn *t, const NsChange *c)
{
	return t->q->outcome == NS_OUTCOME(REFUSED) && t->q->error == ENODATA && change_is_restored(t, c);
}

/* Whether no node has the data that was to be sent. */
static bool is_unreadable(const struct txn *t)
{
	return t->q->outcome == NS_OUTCOME(HOLDERS_GONE) ||
	       (t->q->outcome == NS_OUTCOME(REFUSED) && t->q->error == ENODATA);
}

/* That says nothing about the present content of @file. A base stays, so that a rollback meets the usual rules for a loss, but it
 * does not hold up a file that stays open for good. */
static void record_unreadable_version(struct txn *t, NsChange *c, const NsInode *file)
{
	if (!attempt_base(t, c)) {
		attempt_changed_nothing(c);
		return;
	}
	t->totals->restore_lost_files |= is_lost_by_restore(t, c);
	if (is_lost_by_restore(t, c) || plan_is_overdue(t, file))
		base_release(t, file);
	else
		failure_record(t, c, t->q->error, false, t->q->message);
}

/* False if the change has ended. */
static bool record_failure(struct txn *t, NsChange *c, NsInode *target)
{
	bool refused = t->q->outcome == NS_OUTCOME(REFUSED);

	/* A reader of a deleted file does not stop the deletion for good. */
	if (c->action == NS_ACTION(DETACH) && (refused || t->q->error == ESTALE)) {
		attempt_failed_to_detach(t, c);
	} else if (c->spills && c->action == NS_ACTION(PARK)) {
		attempt_failed_to_spill(t, c, refused);
	} else if (c->abandoned) {
		undo_refused(t, c, c->touched_ns);
		return false;
	} else if (c->action == NS_ACTION(PUT) && !c->sealed &&
		   (!target || target->id != c->inode || attempt_hand_back(t, c, target))) {
		attempt_changed_nothing(c);
	} else if (c->action == NS_ACTION(PUT) && txn_has(t, NS_BASES) && c->claimed_version && !c->sealed &&
		   is_unreadable(t)) {
		record_unreadable_version(t, c, target);
	} else if (c->action == NS_ACTION(PUT) && target && is_lost_by_restore(t, c)) {
		t->totals->restore_lost_files |= !target->conflict_ns;
		conflict_give_up(t, c, target);
		return false;
	} else {
		failure_record(t, c, t->q->error, refused, t->q->message);
		if (t->q->write_back)
			failure_note_store_test(t, c);
	}
	return true;
}

static void record_detach(struct txn *t, const NsChange *c)
{
	NsInode *n = inode_find(t, c->inode);

	if (c->action != NS_ACTION(DETACH) || !n || !same_object(n->object, c->object))
		return;
	content_detach(t, n, inode_get(t, t->q->inode));
	inode_save(t, n);
}

/* False if the change was dropped. */
static bool apply_outcome(struct txn *t, NsChange *c, NsInode *target)
{
	const NsInode *a = t->q->attributes;
	Larder__Ns__Request__Outcome outcome = t->q->outcome;
	bool current = txn_has(t, NS_REFUSALS);
	bool is_gone = txn_has(t, NS_ABSENT_NODES) && outcome == NS_OUTCOME(HOLDERS_GONE);
	bool is_of_target =
		c->action == NS_ACTION(PUT) && target && target->id == a->id && target->version == a->version;
	bool lost = is_gone || (!txn_has(t, NS_ABSENT_NODES) && outcome == NS_OUTCOME(LOST)) ||
		    (current && outcome == NS_OUTCOME(REFUSED) && t->q->error == ENODATA);

	if (outcome == NS_OUTCOME(CONFLICT) && !current) {
		conflict_keep_both(t, c, target, NS_REASON(FOREIGN_OBJECT));
		return false;
	}
	/* If someone else has deleted an object that we have not modified, it stays deleted. */
	if (outcome == NS_OUTCOME(CONFLICT) ||
	    (current && outcome == NS_OUTCOME(FOUND) && !a->object && change_is_unmodified(c, target)))
		return conflict_at_target(t, c, target);
	if (outcome == NS_OUTCOME(STALE_SOURCE) && current)
		return conflict_at_source(t, c);
	if (lost && is_of_target && !target->must_keep && !t->q->write_back)
		return loss_awaits_writer(t, target) ? record_failure(t, c, target) : roll_back(t, c, target);
	if (is_gone && is_of_target)
		return loss_record(t, c, target);
	bool knows_store = outcome == NS_OUTCOME(DONE) || outcome == NS_OUTCOME(FOUND);
	if (knows_store && a->object && !c->parks)
		adopt_upload(t, c, target, a);
	if (knows_store)
		attempt_found_object(t, c);
	else if (outcome == NS_OUTCOME(DETACHED))
		record_detach(t, c);
	else if (outcome == NS_OUTCOME(UNCHANGED))
		attempt_changed_nothing(c);
	else if (current)
		return record_failure(t, c, target);
	else
		attempt_failed_format1(t, c);
	return true;
}

static void report_unstored_attributes(struct txn *t, const NsChange *c)
{
	bool is_stored = t->q->outcome == NS_OUTCOME(DONE) &&
			 (c->action == NS_ACTION(PUT) || c->action == NS_ACTION(MKDIR) ||
			  c->action == NS_ACTION(MARK));
	const NsInode *n = is_stored && txn_has(t, NS_STORED_XATTRS) && t->q->stores_rights
				   ? inode_find(t, c->inode)
				   : NULL;

	if (n && t->q->lacks_metadata)
		conflict_note_attributes(t, c->path, NS_REASON(METADATA_DROPPED));
	else if (n && n->n_xattrs && !(n->stores_xattrs && stored_xattrs_fit(n)))
		conflict_note_attributes(t, c->path, NS_REASON(XATTRS_UNSTORED));
}

/* A CHECK follows each attempt that got no answer. */
static void note_answers(struct txn *t, const NsChange *c)
{
	Larder__Ns__Request__Outcome outcome = t->q->outcome;
	const NsInode *a = t->q->attributes;
	bool knows_store = outcome == NS_OUTCOME(DONE) || outcome == NS_OUTCOME(FOUND);

	if (knows_store)
		unanswered_note_replacement(t, c->path, a->upload_ns);
	if (knows_store && !c->parks)
		unanswered_note_repeats(t, c->path, t->q->time_ns, a->upload_ns);
	if (knows_store && a->object)
		unanswered_note_answer(t, c->path, a->upload_ns);
	else if (c->action == NS_ACTION(CHECK) && !c->parks && !*c->marks &&
		 (outcome == NS_OUTCOME(UNCHANGED) || outcome == NS_OUTCOME(FOUND)))
		unanswered_note(t, c->path, c->settled_ns);
}

void ns_op_finish(struct txn *t)
{
	NsChange *c = attempt_of_request(t);
	char *scope = c->sealed ? c->sealed->scope : scope_path(c);

	joint_note_result(t, c);
	if (failure_awaits_confirmation(t, c))
		return;
	report_unstored_attributes(t, c);
	note_answers(t, c);
	if (*c->marks)
		marker_finish(t, c);
	else if (attempt_gave_up_version(t, c) || attempt_gave_up_parking(t, c) ||
		 apply_outcome(t, c, change_target(t, c)))
		attempt_end(t, c);
	attempt_wake_successors(t, c, scope);
}
