/*
 * Records what became of a claimed change.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/borrow.h"
#include "common/namespace/internal.h"

#define MESSAGE_BYTES 255

int text_prefix_len(const char *text, size_t max)
{
	size_t len = strnlen(text, max);

	while (len && ((uint8_t)text[len] & 0xc0) == 0x80)
		len--;
	return (int)len;
}

char *text_shortened(struct txn *t, const char *text)
{
	return txn_printf(t, "%.*s", text_prefix_len(text, MESSAGE_BYTES), text);
}

/* Whether the object that @uploaded describes has the mode, the owner and the time of @n. */
static bool has_attributes_of(const NsInode *n, const NsInode *uploaded)
{
	return ns_same_rights(n, uploaded) && (!n->has_mtime || n->mtime == uploaded->mtime);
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
	if (former)
		change_wake(t, former->path, t->now);
}

static void adopt_parked(struct txn *t, NsChange *c, NsObject *copy)
{
	NsInode *n = inode_find(t, c->inode);

	copy->path = c->path;
	copy->seen_ns = t->now;
	if (n && same_object(n->object, c->parks) &&
	    (!txn_has(t, NS_PARKING) || t->q->attributes->id == n->id)) {
		c->user = n->id;
		if (ns_is_borrowing(n))
			borrow_parked(t, n, copy);
		else
			n->object = copy;
		inode_save(t, n);
	}
	change_wake(t, c->parks->path, t->now);
}

static void adopt_spilled(struct txn *t, NsChange *c, const NsInode *uploaded)
{
	NsInode *n = inode_find(t, c->inode);
	NsObject *object = uploaded->object;

	object->path = c->path;
	object->seen_ns = t->now;
	object->spilled = true;
	c->since_ns = t->now; /* its writer goes on */
	if (!n || n->id != uploaded->id || n->whole || n->link_id || n->version != uploaded->version ||
	    n->size != object->size)
		return;
	if (n->object)
		change_wake(t, n->object->path, t->now);
	c->user = n->id;
	content_set_object(t, n, object);
	inode_save(t, n);
}

void attempt_found_object(struct txn *t, NsChange *c)
{
	const NsInode *a = t->q->attributes;
	/* See marker_needs_deletion(). The file is as pending as before, but nothing waits for it any more. */
	bool made_way = txn_has(t, NS_INCOMPLETE_MARKERS) && c->action == NS_ACTION(DELETE) && c->unfinished;

	if (made_way)
		c->urgent_ns = t->totals->flushed_ns;
	if (a->object && c->spills)
		adopt_spilled(t, c, a);
	else if (a->object && c->parks)
		adopt_parked(t, c, a->object);
	else if (a->object)
		c->user = a->id;
	else
		change_note_removal(t, c->path);
	c->object = a->object;
	c->settled_ns = t->now;
	c->uncertain = false;
	if (a->object && !t->q->write_back && !c->unfinished) /* WriteThrough records no close */
		marker_note_close(t, c);
	bool is_of_cut = c->sealed != NULL;
	if (a->object)
		cut_note_upload(t, c, a);
	if (is_of_cut || made_way)
		failure_clear(c);
	else if (t->q->outcome == NS_OUTCOME(DONE)) {
		if (c->action != NS_ACTION(PARK))
			c->since_ns = c->next_since_ns;
		failure_clear(c);
		order_note_upload(c);
	}
}

/* A write-through was never acknowledged and its data is gone, so the file goes back to its last upload. False if it had none. */
static bool roll_back(struct txn *t, const NsChange *c, NsInode *n)
{
	if (!has_stored_version(n)) {
		(void)inode_release(t, n, RELEASE_UNACKNOWLEDGED);
		change_yield(t, c);
		return false;
	}
	undo_edits(t, n);
	return true;
}

void attempt_failed_format1(struct txn *t, NsChange *c)
{
	c->error = t->q->error ? t->q->error : EIO;
	c->uncertain |= c->action != NS_ACTION(DETACH);
	c->due_ns = t->now + MIN(MAX((t->now - c->touched_ns) / 4, NS_SECOND), 30 * NS_SECOND);
	t->totals->last_error = text_shortened(t, t->q->message);
}

/* The backup has a file whose data was deleted afterwards, because it was uploaded or removed. */
static bool is_lost_by_restore(const struct txn *t, const NsChange *c)
{
	return t->q->outcome == NS_OUTCOME(REFUSED) && t->q->error == ENODATA && change_is_restored(t, c);
}

void attempt_failed_to_detach(struct txn *t, NsChange *c)
{
	NsInode *borrower = txn_has(t, NS_BORROWING) && c->inode != c->user ? inode_find(t, c->inode) : NULL;

	if (borrower) {
		borrow_end(t, borrower);
		inode_save_one(t, borrower);
	} else if (!txn_has(t, NS_BORROWING) || c->inode == c->user) {
		c->user = 0;
	}
}

/* The writer's node was away during the attempt, and has written since. */
bool attempt_hand_back(struct txn *t, NsChange *c, const NsInode *target)
{
	const NsLease *lease = txn_has(t, NS_ABSENT_NODES) && target && c->touched_ns > c->claimed_ns
				       ? lease_find(t, target->lease)
				       : NULL;

	if (!lease || strcmp(lease->node, t->q->node) == 0)
		return false;
	c->node = lease->node;
	return true;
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
		conflict_keep_both(t, c, target, "");
		return false;
	}
	/* If someone else has deleted an object that we have not modified, it stays deleted. */
	if (outcome == NS_OUTCOME(CONFLICT) ||
	    (current && outcome == NS_OUTCOME(FOUND) && !a->object && change_is_unmodified(c, target)))
		return conflict_at_target(t, c, target);
	if (outcome == NS_OUTCOME(STALE_SOURCE) && current)
		return conflict_at_source(t, c);
	if (lost && is_of_target && !target->must_keep && !t->q->write_back)
		return roll_back(t, c, target);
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

void attempt_end(struct txn *t, NsChange *c)
{
	NsInode *target = change_next_target(t, c);
	Larder__Ns__Change__Action next = plan_action(t, c, target);
	bool directory_done = t->q->outcome == NS_OUTCOME(DONE) && c->touched_ns < c->claimed_ns &&
			      (next == NS_ACTION(MKDIR) || next == NS_ACTION(RMDIR));

	(void)txn_expect(t, c->claimed_ns, "an attempt ends without a claim");
	c->claimed_ns = 0;
	if (directory_done && target && target->rights_pending) {
		inode_note_rights_stored(t, target);
		inode_save(t, target);
	}
	if (next == NS_ACTION(NOTHING) || directory_done)
		change_drop(t, c->path);
	else
		change_save(t, c);
}

/* A sealed version gets no second chance, and leaves no conflict copy. */
bool attempt_gave_up_version(struct txn *t, NsChange *c)
{
	Larder__Ns__Request__Outcome outcome = t->q->outcome;

	if (!c->sealed || outcome <= NS_OUTCOME(FOUND) || outcome == NS_OUTCOME(FAILED) ||
	    outcome == NS_OUTCOME(DETACHED))
		return false;
	cut_release(t, c);
	c->uncertain = true;
	return true;
}

void ns_op_finish(struct txn *t)
{
	NsChange *c = attempt_of_request(t);
	char *scope = c->sealed ? c->sealed->scope : scope_path(c);

	if (*c->marks)
		marker_finish(t, c);
	else if (attempt_gave_up_version(t, c) || apply_outcome(t, c, change_target(t, c)))
		attempt_end(t, c);
	attempt_wake_successors(t, c, scope);
}

void attempt_repeat_later(const struct txn *t, NsChange *c)
{
	c->due_ns = t->now + NS_SECOND;
}

void attempt_found_replaceable(const struct txn *t, NsChange *c, NsObject *theirs)
{
	theirs->path = c->path;
	theirs->seen_ns = c->settled_ns = t->now;
	c->object = theirs;
	c->replaceable = NULL;
	c->uncertain = false;
}

void attempt_changed_nothing(NsChange *c)
{
	c->uncertain = c->action == NS_ACTION(PUT);
}

void attempt_failed_to_spill(struct txn *t, NsChange *c, bool refused)
{
	failure_record(t, c, t->q->error, refused, t->q->message);
	c->inode = 0;
}

NsChange *attempt_of_request(struct txn *t)
{
	txn_require(t, t->q->n_changes == 1 && t->q->path_max, -EINVAL);
	NsChange *c = change_find(t, t->q->changes[0]->path);
	txn_require(t, c && c->claimed_ns && c->claimed_ns == t->q->changes[0]->claimed_ns, -ESTALE);
	c->due_ns = t->now;
	claim_note_probe(t);
	move_finish(t, c);
	if (c->action == NS_ACTION(PUT) && t->q->outcome == NS_OUTCOME(DONE))
		failure_note_store_accepts(t);
	return c;
}

void attempt_wake_successors(struct txn *t, const NsChange *c, char *scope)
{
	if (t->q->attributes->object && t->q->outcome == NS_OUTCOME(DONE))
		marker_note_upload(t, c->path);
	cut_advance(t, scope);
	if (txn_has(t, NS_UPLOAD_ORDER))
		order_wake_next(t, scope);
}
