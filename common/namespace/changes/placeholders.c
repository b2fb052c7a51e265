/*
 * Changes that stand for the files that only the logs of a delegation have yet.
 */
#include <string.h>

#include "common/namespace/changes/private.h"
#include "common/namespace/grants.h"
#include "common/namespace/records/records.h"

/* Its change stays pending during the delegation, which keeps imports away from it and makes flushes wait. An upload that is due
 * goes first, or one delegation after the other would put it off for ever. */
bool change_allows_adoption(struct txn *t, const NsInode *n)
{
	const char *path = inode_path(t, n);
	const NsChange *c = path ? change_find(t, path) : NULL;

	if (!c)
		return !t->q->path_max;
	return change_is_held(t, c, n) && !c->claimed_ns && !c->uncertain && !c->error && !c->awaits_cut &&
	       !c->spill_wanted && c->since_ns > t->totals->restored_ns &&
	       (!n->object || same_object(n->object, c->object)) && !c->commit &&
	       !policy_is_commit_file(t, path);
}

/* It counts as a new file that was closed at the grant, so all that waits for earlier files waits for the delegation too. */
void change_add_placeholder(struct txn *t, const NsDelegation *d, const NsInode *granted, const char *path)
{
	NsChange *c = change_new(t, txn_printf(t, "%s.", path), NULL);

	scope_assign(t, c, S_ISDIR(granted->mode) ? c->path : inode_path(t, granted), NULL);
	c->delegation = d->id;
	c->node = d->node;
	c->since_ns = c->touched_ns = d->granted_ns;
	c->closed_ns = c->first_closed_ns = d->granted_ns;
	c->due_ns = d->granted_ns + DELEGATION_OVERDUE_NS;
	change_save(t, c);
}

/* Whether a grant of @d is ordered in one of the scopes @reached. */
static bool has_grant_in(struct txn *t, const NsDelegation *d, const struct reach *reached)
{
	for (struct scan s = grant_scan(t, d->id); scan_next(t, &s);) {
		const NsChange *c = change_find(t, grant_placeholder_path(t, &s));

		for (const struct reach *r = reached; c && r; r = r->next)
			if (strcmp(r->scope, scope_path(c)) == 0)
				return true;
	}
	return false;
}

/* An overwrite and a commit file each wait for the other if that was closed first, and a record does not tell when its close was.
 * The records of an overdue delegation are known to be older than the request. */
void delegations_check_commit(struct txn *t, char *path)
{
	NsChange waiter = {NS_INIT(change), .path = path, .commit = true};
	const struct reach *reached = NULL;
	NsInode awaited = {NS_INIT(inode)}; /* the holder may have removed the granted one */

	if (!t->totals->delegations || t->delegation || t->rename_ns)
		return;
	for (struct scan s = delegation_scan(t); scan_next(t, &s);) {
		const NsDelegation *d = txn_decode(t, NS_TYPE(delegation), s.value);

		if (!d->adoptions || delegation_is_overdue(t, d))
			continue;
		if (!reached) {
			scope_assign(t, &waiter, path, NULL);
			reached = scopes_reached_by(t, &waiter);
		}
		if (!has_grant_in(t, d, reached))
			continue;
		delegation_recall(t, d->id);
		awaited.delegation = d->id;
	}
	if (awaited.delegation)
		delegation_check(t, &awaited);
}

/* The change of the adopted file that the placeholder @c stands for, or NULL. */
static NsChange *change_of_adopted(struct txn *t, const NsChange *c)
{
	NsChange *own = txn_has(t, NS_ADOPTIONS)
				? change_find(t, txn_printf(t, "%.*s", (int)(strlen(c->path) - strlen("/.")),
							    c->path))
				: NULL;

	return own && change_target(t, own) ? own : NULL;
}

/* The file whose delegation may hold @c back, or NULL. */
static const NsInode *file_of_change(struct txn *t, const NsChange *c)
{
	const NsInode *n = change_target(t, c);

	if (!c->sealed || delegation_covers(t, n))
		return n;
	n = inode_find(t, c->sealed->origin);
	return delegation_adopter(t, n) ? NULL : n; /* that version is older than the grant */
}

/* The delegation whose record has begun @c, which then dates from its grant; else 0. */
static uint64_t origin_of_change(struct txn *t, const NsChange *c)
{
	for (const char *dir = c->path; txn_has(t, NS_ADOPTIONS) && *(dir = path_parent(t, dir));) {
		const NsChange *placeholder = change_find(t, txn_printf(t, "%s.", dir));

		if (placeholder && placeholder->since_ns == c->since_ns)
			return placeholder->delegation;
	}
	return 0;
}

/* A logged deletion waits too: undoing it would bring back a name that the holder may have used again. */
bool delegation_postpones(struct txn *t, NsChange *c)
{
	bool may_wait = t->totals->delegations && !c->claimed_ns;
	const NsInode *n = may_wait ? file_of_change(t, c) : NULL;
	uint64_t id = n && !S_ISDIR(n->mode) ? n->delegation : c->delegation;
	const NsDelegation *d =
		delegation_find_active(t, may_wait && !n && !id ? origin_of_change(t, c) : id);

	/* Without any log, the files that did arrive are uploaded or found to be lost, so that their scope advances. */
	if (!d || (!d->n_logs && !c->delegation && !delegation_adopter(t, n)))
		return false;
	int64_t expected_ns = change_is_urgent(c) ? c->urgent_ns : d->granted_ns + NS_DELEGATION_NS;
	if (change_is_urgent(c))
		delegation_recall(t, d->id);
	if (delegation_is_overdue(t, d) && c->delegation && !c->lost)
		failure_explain(t, c,
				change_of_adopted(t, c) ? NS_REASON(FILE_LOG_AWAY) : NS_REASON(LOG_AWAY),
				d->node);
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
	const NsDelegation *d = c->lost ? delegation_find(t, c->delegation) : NULL;
	bool stays_lost = d && ns_takes_prefix(t->format, d) && d->has_refusal;

	if (c->lost && t->q->op == NS_OP(RETURN) && !t->q->exclusive && !stays_lost)
		blocking_note_return(t, c);
	change_drop(t, c->path);
	order_wake_next(t, scope_path(c));
	const NsChange *file = change_of_adopted(t, c);

	if (file)
		change_wake(t, file->path, MAX(t->now, file->touched_ns + policy_of(t)->settle_ns));
}

/* No further record concerns that directory. A lost one has a period to end, which takes the RETURN. */
void change_end_removed_placeholder(struct txn *t, const char *dir)
{
	const NsChange *c = change_find(t, txn_printf(t, "%s.", dir));

	if (c && !c->lost)
		change_end_placeholder(t, c);
}

void change_lose_placeholder(struct txn *t, NsChange *c)
{
	bool is_of_file = !c->delegation || change_of_adopted(t, c);

	failure_explain(t, c, is_of_file ? NS_REASON(FILE_LOG_LOST) : NS_REASON(LOG_LOST), ns_text(""));
	failure_publish(t, c);
	change_save(t, c);
}
