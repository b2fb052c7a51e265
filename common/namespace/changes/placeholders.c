/*
 * Changes that stand for the files that only the logs of a delegation have yet.
 */
#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

/* It counts as a new file that was closed at the grant, so all that waits for earlier files waits for the delegation too. */
void change_add_placeholder(struct txn *t, const NsDelegation *d, const char *directory)
{
	NsChange *c = change_new(t, txn_printf(t, "%s.", directory), NULL);

	scope_assign(t, c, c->path, NULL);
	c->delegation = d->id;
	c->node = d->node;
	c->since_ns = c->touched_ns = d->granted_ns;
	c->closed_ns = c->first_closed_ns = d->granted_ns;
	c->due_ns = d->granted_ns + DELEGATION_OVERDUE_NS;
	change_save(t, c);
}

bool delegation_postpones(struct txn *t, NsChange *c)
{
	const NsInode *n = t->totals->delegations && !c->claimed_ns ? change_target(t, c) : NULL;
	if (t->totals->delegations && !c->claimed_ns && c->sealed && !delegation_covers(t, n))
		n = inode_find(t, c->sealed->origin);
	const NsDelegation *d =
		delegation_find_active(t, n && !S_ISDIR(n->mode) ? n->delegation : c->delegation);

	/* Without any log, the files that did arrive are uploaded or found to be lost, so that their scope advances. */
	if (!d || (!d->n_logs && !c->delegation))
		return false;
	int64_t expected_ns = change_is_urgent(c) ? c->urgent_ns : d->granted_ns + NS_DELEGATION_NS;
	if (change_is_urgent(c))
		delegation_recall(t, d->id);
	if (delegation_is_overdue(t, d) && c->delegation && !c->lost)
		failure_explain(t, c, NS_REASON(LOG_AWAY), d->node);
	c->failed_ns = c->lost ? t->now : c->failed_ns;
	c->node = delegation_is_overdue(t, d) ? t->q->node : c->node;
	c->due_ns =
		MAX(expected_ns, t->now + MIN(MAX((t->now - expected_ns) / 2, NS_SECOND / 10), NS_LEASE_NS));
	change_save(t, c);
	return true;
}

/* A new file at a path whose deletion is pending is an overwrite, which is ordered by the exact time of its close. */
void delegation_note_removal(struct txn *t, uint64_t dir, const char *path)
{
	NsInode *n = txn_has(t, NS_DELEGATIONS) && path ? inode_find(t, dir) : NULL;

	if (!n || !n->maker)
		return;
	struct scan below = change_scan(t, path);
	below.after = true;
	if (!(path_ends_with(path, "/") ? change_next(t, &below, path) : change_find(t, path)))
		return;
	n->maker = 0;
	inode_save(t, n);
}

void change_end_placeholder(struct txn *t, const NsChange *c)
{
	if (c->lost && t->q->op == NS_OP(RETURN) && !t->q->exclusive)
		blocking_note_return(t, c);
	change_drop(t, c->path);
	order_wake_next(t, scope_path(c));
}

void change_lose_placeholder(struct txn *t, NsChange *c)
{
	failure_explain(t, c, NS_REASON(LOG_LOST), ns_text(""));
	failure_publish(t, c);
	change_save(t, c);
}
