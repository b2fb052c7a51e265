/*
 * The transitions of a claimed change, by the outcome of its attempt.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/borrow.h"
#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

static void adopt_parked(struct txn *t, NsChange *c, NsObject *copy)
{
	NsInode *n = inode_find(t, c->inode);

	copy->path = c->path;
	copy->seen_ns = t->now;
	if (n && same_object(n->object, c->parks) && !parking_is_obsolete(t, n) &&
	    (!txn_has(t, NS_PARKING) || t->q->attributes->id == n->id)) {
		c->user = n->id;
		if (ns_is_borrowing(n))
			borrow_parked(t, n, copy);
		else
			n->object = copy;
		inode_save(t, n);
		versions_follow_object(t, n, c->parks, 0);
		base_follow_copy(t, n, c->parks);
	}
	change_wake(t, c->parks->path, t->now);
}

/* Unless the store has confirmed this attempt, the object can be from any attempt since the last one that it has confirmed. */
static int64_t date_of_found_object(struct txn *t, const NsChange *c)
{
	if (!c->sent_as_of_ns || t->q->outcome != NS_OUTCOME(DONE))
		return c->sent_as_of_ns;
	if (!c->claimed_version || attempt_base(t, c))
		return c->claimed_ns;
	return c->sealed && c->sealed->inode == c->claimed_version ? c->sealed->cut_ns : c->sent_as_of_ns;
}

void attempt_found_object(struct txn *t, NsChange *c)
{
	const NsInode *a = t->q->attributes;
	/* See marker_needs_deletion(). The file is as pending as before, but nothing waits for it any more. */
	bool made_way = txn_has(t, NS_INCOMPLETE_MARKERS) && c->action == NS_ACTION(DELETE) && c->unfinished;

	const NsInode *returned = c->lost && a->object ? change_target(t, c) : NULL;

	if (returned && returned->whole)
		blocking_note_return(t, c);
	/* If one request has hurried and claimed the deletion, a file that has taken its path since would count as urgent too. */
	bool is_spent = txn_has(t, NS_SPENT_URGENCY) && c->action == NS_ACTION(DELETE) && !c->removed &&
			t->q->outcome == NS_OUTCOME(DONE) && c->urgent_ns == c->claimed_ns;
	if (made_way || is_spent)
		c->urgent_ns = t->totals->flushed_ns;
	bool has_blobs = false;
	if (a->object && c->spills)
		has_blobs = spill_adopt(t, c, a);
	else if (a->object && c->parks)
		adopt_parked(t, c, a->object);
	else if (a->object)
		c->user = a->id;
	else
		change_note_removal(t, c->path);
	c->object = has_blobs ? NULL : a->object;
	c->settled_ns = t->now;
	c->stored_as_of_ns = date_of_found_object(t, c);
	c->sent_as_of_ns = 0;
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

void attempt_end(struct txn *t, NsChange *c)
{
	NsInode *target = change_next_target(t, c);
	Larder__Ns__Change__Action next = plan_action(t, c, target);
	bool directory_done = t->q->outcome == NS_OUTCOME(DONE) && c->touched_ns < c->claimed_ns &&
			      (next == NS_ACTION(MKDIR) || next == NS_ACTION(RMDIR));

	(void)txn_expect(t, c->claimed_ns, "an attempt ends without a claim");
	c->claimed_ns = 0;
	rewrite_update_order(t, c);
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
	bool may_pass =
		outcome == NS_OUTCOME(LOST) || (outcome == NS_OUTCOME(REFUSED) && t->q->error != ENODATA);
	if (may_pass && !cut_can_release(t, c))
		return false;
	cut_give_up_sealed(t, c);
	c->uncertain = true;
	return true;
}

void attempt_repeat_later(struct txn *t, NsChange *c)
{
	c->due_ns = t->now + policy_of(t)->settle_ns;
}

void attempt_found_replaceable(const struct txn *t, NsChange *c, NsObject *theirs)
{
	theirs->path = c->path;
	theirs->seen_ns = c->settled_ns = t->now;
	c->object = theirs;
	c->stored_as_of_ns = txn_has(t, NS_DATED_UPLOADS) ? 1 : 0; /* earlier than any round */
	c->replaceable = NULL;
	c->uncertain = false;
}

void attempt_found_unseen(const struct txn *t, NsChange *c, NsObject *theirs, const NsInode *copy)
{
	attempt_found_replaceable(t, c, theirs);
	c->user = copy->id;
}

void attempt_changed_nothing(NsChange *c)
{
	c->uncertain = c->action == NS_ACTION(PUT);
}

void attempt_failed_to_spill(struct txn *t, NsChange *c, bool refused)
{
	NsInode *n = refused && !t->q->refuses_all && txn_has(t, NS_RECLAIM) ? inode_find(t, c->inode) : NULL;

	failure_record(t, c, t->q->error, refused, t->q->message);
	if (refused || !change_is_passed_on(c))
		c->inode = 0;
	if (t->q->refuses_all && txn_has(t, NS_SHORT_REFUSALS))
		failure_note_store_test(t, c);
	if (!n)
		return;
	n->copy_refused = true;
	inode_save(t, n);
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

bool attempt_gave_up_parking(struct txn *t, NsChange *c)
{
	bool is_final = t->q->outcome == NS_OUTCOME(REFUSED) || t->q->outcome == NS_OUTCOME(STALE_SOURCE) ||
			t->q->outcome == NS_OUTCOME(CONFLICT);
	NsInode *n = is_final && c->action == NS_ACTION(PARK) && !c->spills ? inode_find(t, c->inode) : NULL;

	if (!n || !parking_suits_unlinked(t, n))
		return false;
	n->copy_refused = true;
	inode_save(t, n);
	change_wake(t, c->parks->path, t->now);
	return true;
}
