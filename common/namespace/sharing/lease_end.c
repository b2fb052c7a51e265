/*
 * Ends a write lease, and releases an unlinked file once no node has it open.
 */
#include <errno.h>

#include "common/namespace/changes/changes.h"
#include "common/namespace/records/records.h"
#include "common/namespace/sharing/sharing.h"
#include "common/namespace/undo/undo.h"

/* Whether the list of the request is still complete for @n. */
static bool knows_openers(struct txn *t, const NsInode *n)
{
	const NsOpeners *openers = t->q->openers;

	if (!txn_has(t, NS_NAMED_SURVEYS) || t->q->op != NS_OP(RELEASE) || !openers ||
	    openers->n_nodes > NS_OPENERS_MAX)
		return false;
	/* No other node can open a stored file between its grant and this record, unless the logs were lost. */
	if (txn_has(t, NS_ADOPTIONS) && is_delegated_request(t) && n->delegation == t->delegation->id)
		return !delegation_is_overdue(t, t->delegation);
	/* The unlink may have been undone and repeated since the list was made. */
	return openers->unlinked_ns == n->unlinked_ns;
}

/* The lease of the unlinked file @n has ended. Destroys it, or saves it until no node has it open. */
static void holds_retain(struct txn *t, NsInode *n, const NsLease *ended)
{
	/* Only the RELEASE of a lease that came with the unlink is sure to have been sent after the file's last open. */
	bool sender_has_closed =
		t->q->op == NS_OP(RELEASE) && !t->q->still_open && ended->renewed_ns == n->unlinked_ns;
	bool names_readers = knows_openers(t, n);
	bool may_be_open = names_readers ? holds_start_named_survey(t, n, t->q->openers, !sender_has_closed)
					 : holds_have_other_readers(t) && !is_made_by_delegation(t, n);

	if (sender_has_closed && !may_be_open && !holds_exist(t, n)) {
		(void)inode_release(t, n, RELEASE_UNUSED);
		return;
	}
	unlinked_add(t, n);
	if (!names_readers || !may_be_open)
		holds_start_survey(t);
}

static void destroy_unused(struct txn *t)
{
	struct scan s = scan_resume(t, unlinked_scan(t));

	for (unsigned i = 0; i < PAGE_RECORDS; i++) {
		if (!scan_next(t, &s))
			return;
		NsInode *n = inode_get(t, key_number(&s.at, 0));

		if (!n->lease && n->unlinked_ns <= t->totals->surveyed_ns && !holds_exist(t, n))
			(void)inode_release(t, n, RELEASE_UNUSED);
	}
	scan_suspend(t, &s);
}

void ns_op_hold(struct txn *t)
{
	const NsHoldReport *report = t->q->holds;

	txn_require(t, report && report->n_opened + report->n_closed <= NS_REPORTED_MAX, -EINVAL);
	if (report->kind != NS_REPORT(NONE))
		holds_apply_report(t, report);
	int64_t surveyed_ns = t->totals->surveyed_ns;

	holds_advance_survey(t, report);
	/* The report that ends a survey, or any after it, finds what was closed meanwhile. */
	if (!txn_has(t, NS_LAZY_RELEASES) || t->q->cursor.len || t->totals->surveyed_ns != surveyed_ns ||
	    surveyed_ns >= ns_last_survey_ns(t->totals))
		destroy_unused(t);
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
	if (!closed && (eviction_drop_lost(t, n) || undo_unclosed(t, n, lease->write_error)))
		return;
	lease_delete(t, lease->id);
	if (uses_is_older(t, n, NS_SECOND)) /* it was in use since its last commit too */
		uses_touch(t, n, t->now);
	lease_finish_file(t, n);
	if (t->q->op == NS_OP(RELEASE) && !t->q->still_open)
		(void)conflict_split_ranges(t, n);
}
