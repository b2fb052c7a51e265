/*
 * Write leases. An expired lease stays valid until another node wants the file, so it outlasts an outage of the masters.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/internal.h"

#define TURN_NS (NS_SECOND / 4) /* a file stays reserved for the next writer so long after it last asked */

NsLease *lease_find(struct txn *t, uint64_t id)
{
	return id ? txn_get(t, key_id(t, TABLE_LEASE, id), NS_TYPE(lease)) : NULL;
}

bool lease_is_live(struct txn *t, uint64_t id)
{
	const NsLease *lease = lease_find(t, id);

	return lease && t->now - lease->renewed_ns < NS_LEASE_NS;
}

void lease_grant(struct txn *t, NsInode *n)
{
	int64_t time_ns = MIN(shown_time(t), t->now);
	const NsLease lease = {
		NS_INIT(lease),         .id = t->q->lease,
		.inode = ns_file_id(n), .node = t->q->node,
		.renewed_ns = time_ns,  .flushed_ns = txn_has(t, NS_FLUSH_PROGRESS) ? time_ns : 0};

	txn_require(t, S_ISREG(n->mode) && lease.id && !lease_find(t, lease.id), -EINVAL);
	lease_delete(t, n->lease);
	lease_save(t, &lease);
	n->lease = lease.id;
	n->overridden = 0;
	n->suspended_lease = 0;
	n->few_copies &= t->q->path_max != 0; /* without a store, it concerns only the writer that was told */
	limits_keep(t, n);
}

void lease_note_write(struct txn *t, NsLease *lease)
{
	if (!txn_has(t, NS_FAILED_WRITES))
		return;
	lease->write_error = t->q->error == EOWNERDEAD || t->q->error == ECONNABORTED ? 0 : t->q->error;
	if (lease->write_error && lease->linked_unsynced) {
		NsInode *n = links_get(t, lease->inode);
		inode_begin_writing(t, n);
		inode_save(t, n);
	}
	lease->linked_unsynced &= !t->q->synced || t->q->error;
}

int lease_write_error(struct txn *t, const NsInode *n)
{
	const NsLease *lease = n && n->unfinished ? lease_find(t, n->lease) : NULL;

	return lease ? lease->write_error : 0;
}

void lease_finish_file(struct txn *t, NsInode *n)
{
	n->lease = 0;
	n->unfinished = false;
	inode_save(t, n);
	if (t->q->write_back)
		change_record_close(t, n);
	change_wake_file(t, n);
}

void lease_abandon(struct txn *t, NsInode *n, int error)
{
	if (!undo_unclosed(t, n, error))
		lease_finish_file(t, n);
}

void lease_end(struct txn *t, const NsLease *lease)
{
	NsInode *n = links_get(t, lease->inode);

	t->totals->garbage++;
	if (n->unlinked_ns) {
		lease_delete(t, lease->id);
		n->lease = 0;
		n->unfinished &= !t->q->closed;
		holds_retain(t, n, lease);
		return;
	}
	if (!n->parent) {
		(void)inode_release(t, n, RELEASE_UNUSED);
		return;
	}
	bool closed = t->q->closed || (t->q->op == NS_OP(RELEASE) && !sender_has(t, NS_UNFINISHED_FILES));
	if (!closed && undo_unclosed(t, n, lease->write_error))
		return;
	lease_delete(t, lease->id);
	lease_finish_file(t, n);
}

/* Whether the requesting node has to wait. The first that waits is next, or a busy writer would take the file back at once. */
bool lease_waits_for_turn(struct txn *t, const NsInode *n, const NsLease *held)
{
	const struct key k = key_id(t, TABLE_NEXT_WRITER, n->id);
	const NsLease *next = txn_get(t, k, NS_TYPE(lease));
	const NsLease own = {NS_INIT(lease), .node = t->q->node, .renewed_ns = t->now};
	bool is_next = !next || strcmp(next->node, t->q->node) == 0 || t->now - next->renewed_ns >= TURN_NS;

	if (held && strcmp(held->node, t->q->node) == 0)
		return false;
	if (!held || !lease_is_live(t, held->id)) {
		if (is_next)
			txn_delete(t, k);
		return !is_next;
	}
	if (is_next)
		txn_put(t, k, &own.base);
	(void)txn_note(t, NS_ITEM(RECALL), ns_file_id(n), held->node, false);
	return true;
}

void ns_op_acquire(struct txn *t)
{
	NsInode *n = t->reply.inode = links_get(t, t->q->inode);
	NsLease *held = lease_find(t, n->lease);

	locks_check_fence(t, t->q->inode);
	if (txn_has(t, NS_SHARED_FILES) && (n->parent || n->unlinked_ns) &&
	    lease_waits_for_turn(t, n, held)) {
		t->reply.lease = held;
		t->reply.error = EBUSY; /* without failing, which would forget who is next */
		return;
	}
	if (held && strcmp(held->node, t->q->node) != 0 && lease_is_live(t, held->id))
		txn_fail(t, n->parent ? -EBUSY : -ESTALE);
	failure_admit_write(t);
	/* The new writer would otherwise finish what a vanished one has left half written. */
	if (held && strcmp(held->node, t->q->node) != 0 && !absence_suspend(t, n) && undo_unfinished(t, n) &&
	    !(n = t->reply.inode = links_find(t, t->q->inode))) {
		t->reply.error = ESTALE; /* without failing, which would take the undoing back */
		return;
	}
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

/* Nobody wants the result of an upload whose file is gone. */
static bool is_obsolete(struct txn *t, const NsChange *c)
{
	const NsInode *n = c->action == NS_ACTION(PUT) ? inode_find(t, c->inode) : NULL;

	return c->action == NS_ACTION(PUT) && !c->sealed && (!n || (!n->parent && c->removed));
}

void change_renew_claim(struct txn *t, NsChange *claim)
{
	NsChange *c = change_find(t, claim->path);
	bool holds = c && c->claimed_ns && c->claimed_ns == claim->claimed_ns;

	if (holds && (c->sealed || c->kept))
		cut_update(t, c);
	if (txn_has(t, NS_REFUSALS) && (!holds || is_obsolete(t, c)))
		t->reply.changes[t->reply.n_changes++] = claim;
	if (!holds)
		return;
	if (txn_has(t, NS_REFUSALS) && claim->moving_ns)
		c->moving_ns = t->now;
	c->due_ns = t->now + NS_LEASE_NS;
	if (txn_has(t, NS_ABSENT_NODES))
		claim->due_ns = c->due_ns;
	change_save(t, c);
}

void ns_op_renew(struct txn *t)
{
	t->reply.changes = txn_alloc(t, t->q->n_changes * sizeof(NsChange *));
	for (size_t i = 0; i < t->q->n_leases; i++) {
		NsLease *lease = lease_find(t, t->q->leases[i]);
		if (!lease) {
			absence_resume(t, t->q->leases[i]);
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

	t->reply.leases = txn_alloc(t, PAGE_RECORDS * sizeof(NsLease *));
	for (unsigned i = 0; i < PAGE_RECORDS; i++) {
		if (!scan_next(t, &s))
			return;
		NsLease *lease = txn_decode(t, NS_TYPE(lease), s.value);
		if (strcmp(lease->node, t->q->node) == 0)
			t->reply.leases[t->reply.n_leases++] = lease;
	}
	scan_suspend(t, &s);
}

struct scan lease_scan(const struct txn *t)
{
	return scan_table(t, TABLE_LEASE);
}

void lease_save(struct txn *t, const NsLease *lease)
{
	txn_put(t, key_id(t, TABLE_LEASE, lease->id), &lease->base);
}

void lease_delete(struct txn *t, uint64_t id)
{
	txn_delete(t, key_id(t, TABLE_LEASE, id));
}
