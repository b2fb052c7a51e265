/*
 * Write leases. An expired lease stays valid until another node wants the file, so it outlasts an outage of the masters.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/changes/changes.h"
#include "common/namespace/records/records.h"
#include "common/namespace/sharing/private.h"
#include "common/namespace/undo/undo.h"

/* Whether @n is as the holder of a delegation had it when it gave itself the lease. */
static bool is_as_recorded(struct txn *t, const NsInode *n, const NsLease *held)
{
	return t->q->expected && t->q->expected->version == n->version &&
	       (!held || strcmp(held->node, t->q->node) == 0) &&
	       (n->delegation == t->q->delegation || !delegation_covers(t, n));
}

void ns_op_acquire(struct txn *t)
{
	NsInode *n = t->reply.inode = links_get(t, t->q->inode);
	NsLease *held = lease_find(t, n->lease);

	if (t->delegation && !is_as_recorded(t, n, held)) {
		txn_require(t, t->delegation->state == NS_DELEGATION(TAKEN_OVER), -ESTALE);
		absence_grant_suspended(t, n);
		return;
	}
	if (delegation_adopter(t, n))
		delegation_check(t, n);
	locks_check_fence(t, t->q->inode);
	if (!is_delegated_request(t))
		stand_in_check(t, n);
	if (txn_has(t, NS_SHARED_FILES) && !t->delegation && (n->parent || n->unlinked_ns) &&
	    lease_waits_for_turn(t, n, held)) {
		t->reply.lease = held;
		t->reply.error = EBUSY; /* without failing, which would forget who is next */
		return;
	}
	if (held && strcmp(held->node, t->q->node) != 0 && lease_is_live(t, held->id))
		txn_fail(t, n->parent ? -EBUSY : -ESTALE);
	failure_admit_write(t);
	/* The new writer would otherwise finish what a vanished one has left half written. */
	if (held && (strcmp(held->node, t->q->node) != 0 || held->boot != t->q->boot) &&
	    eviction_drop_lost(t, n)) {
		t->reply.error = ESTALE; /* without failing, which would take that back */
		return;
	}
	if (held && strcmp(held->node, t->q->node) != 0 && !absence_suspend(t, n) && undo_unfinished(t, n) &&
	    !(n = t->reply.inode = links_find(t, t->q->inode))) {
		t->reply.error = ESTALE; /* without failing, which would take the undoing back */
		return;
	}
	if (!n->unfinished) /* a link may have left it a base, for the sake of the lease that ends here */
		file_finish(t, n);
	n->edited = true;
	lease_grant(t, n);
	inode_save(t, n);
}

void ns_op_release(struct txn *t)
{
	NsLease *lease = lease_find(t, t->q->lease);
	const NsInode *open = lease && t->q->still_open ? links_get(t, lease->inode) : NULL;

	if (open && !open->parent && !open->unlinked_ns) /* only the lease keeps it alive */
		t->reply.lease = lease;
	else if (lease)
		lease_end(t, lease);
	else
		absence_forget(t, t->q->lease);
}

/* No writer outlives the reboot of its node, so what it had begun is undone before a reader there sees it. */
static void resume_or_end(struct txn *t, uint64_t id)
{
	absence_resume(t, id);
	const NsLease *lease = txn_has(t, NS_KILL_REPORTS) ? lease_find(t, id) : NULL;

	if (lease && lease->boot && t->q->boot && lease->boot != t->q->boot)
		lease_end(t, lease);
}

void ns_op_renew(struct txn *t)
{
	t->reply.changes = txn_alloc(t, t->q->n_changes * sizeof(NsChange *));
	for (size_t i = 0; i < t->q->n_leases; i++) {
		NsLease *lease = lease_find(t, t->q->leases[i]);
		if (!lease) {
			resume_or_end(t, t->q->leases[i]);
			continue;
		}
		lease->renewed_ns = t->now;
		if (t->q->error)
			lease_note_write(t, lease);
		if (txn_has(t, NS_FLUSH_PROGRESS))
			lease->flushed_ns = MAX(lease->flushed_ns, t->q->time_ns);
		lease_save(t, lease);
	}
	for (size_t i = 0; i < t->q->n_changes; i++)
		change_renew_claim(t, t->q->changes[i]);
	locks_renew(t);
}

void ns_op_leases(struct txn *t)
{
	struct scan s = scan_resume(t, lease_scan(t));

	if (t->q->inode && txn_has(t, NS_STREAMS)) {
		t->reply.lease = absence_find_own(t, t->q->inode);
		return;
	}
	t->reply.leases = txn_alloc(t, PAGE_RECORDS * sizeof(NsLease *));
	for (unsigned i = 0; i < PAGE_RECORDS; i++) {
		if (!scan_next(t, &s))
			return;
		NsLease *lease = txn_decode(t, NS_TYPE(lease), s.value);
		if (t->q->evictable && t->q->n_gone ? !names_contain(t->q->gone, t->q->n_gone, lease->node)
						    : strcmp(lease->node, t->q->node) == 0)
			t->reply.leases[t->reply.n_leases++] = lease;
	}
	scan_suspend(t, &s);
}
