/*
 * Changes that the store does not take: their retries, and a store that refuses every upload.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

#define WOKEN_MAX (16 * PAGE_RECORDS) /* the others come due with the next probe */

static int64_t next_probe_ns(struct txn *t)
{
	return t->now + backoff_clamp(policy_of(t)->between_probes, (t->now - t->totals->refusal_ns) / 4);
}

void failure_clear(NsChange *c)
{
	c->error = 0;
	c->refused = c->refused_once = c->lost = c->blocked = false;
	c->returns_to = ns_text("");
	c->reason = NS_REASON(NO_REASON);
	c->failures = 0;
	c->message = ns_text("");
}

/* Attempts alternate between the first node and others, since it may be the only one with the data or with credentials. */
static void pass_on(const struct txn *t, NsChange *c)
{
	bool returns = change_is_passed_on(c) && strcmp(c->returns_to, t->q->node) != 0;

	if (t->q->op != NS_OP(FINISH) || (!returns && !*t->q->next_node))
		return;
	c->node = returns ? c->returns_to : t->q->next_node;
	c->returns_to = returns ? ns_text("") : t->q->node;
}

bool failure_awaits_confirmation(struct txn *t, NsChange *c)
{
	if (t->q->outcome != NS_OUTCOME(REFUSED) || !*t->q->next_node || c->refused || c->refused_once)
		return false;
	c->refused_once = true;
	if (*c->marks) /* a refused marker is given up only if it cannot be in the store */
		c->claimed_ns = 0;
	change_expire_claim(t, c);
	pass_on(t, c);
	change_save(t, c);
	return true;
}

void failure_record(struct txn *t, NsChange *c, int error, bool refused, const char *message)
{
	const NsBackoff *backoff = refused ? policy_of(t)->after_refusal : policy_of(t)->after_failure;
	int64_t pause_ns =
		backoff_clamp(backoff, refused ? backoff->min_ns << MIN(c->refused ? c->failures : 0, 6u)
					       : (t->now - c->touched_ns) / 4);

	c->failures = c->refused == refused ? c->failures + 1 : 1;
	c->error = error ? error : EIO;
	c->refused = refused;
	c->failed_ns = t->now;
	c->uncertain = true;
	c->due_ns = t->now + pause_ns;
	if (!refused && !change_is_passed_on(c)) /* the first node does not confirm the refusal */
		c->refused_once = false;
	pass_on(t, c);
	c->message = text_shortened(t, message);
	c->reason = txn_has(t, NS_DELETIONS_NEVER_FIRST) && t->q->write_back && error == ENOSPC && refused
			    ? NS_REASON(STORE_FULL)
			    : NS_REASON(NO_REASON);
	failure_publish(t, c);
}

static bool uploads(const NsChange *c)
{
	return c->action == NS_ACTION(PUT) || c->action == NS_ACTION(MKDIR) || c->action == NS_ACTION(PARK) ||
	       c->action == NS_ACTION(MARK);
}

/* An upload, or the check that precedes its retry. A node sends a test object when the store refuses one of these. */
static bool leads_to_upload(const NsChange *c)
{
	return uploads(c) || (c->action == NS_ACTION(CHECK) && !c->removed);
}

/* Turns a refusal that was part of an outage into an ordinary failure, so that callers who wait for @c do not fail just as the
 * outage ends. Returns whether @c has changed. */
static bool forget_refusal_of_outage(const struct txn *t, NsChange *c)
{
	if (!failure_is_outage(t, c))
		return false;
	c->refused = c->refused_once = false;
	c->error = EIO;
	return true;
}

/* The store has refused @c, and then accepted the test object. */
static void note_accepted_test(struct txn *t, NsChange *c)
{
	/* A refusal of all uploads may have ended between the two requests, so @c is retried with the others. */
	if (t->totals->refusal && txn_has(t, NS_SHORT_REFUSALS)) {
		(void)forget_refusal_of_outage(t, c);
		c->due_ns = t->now;
	}
	failure_note_store_accepts(t);
}

void failure_note_store_test(struct txn *t, NsChange *c)
{
	if (!t->q->refuses_all) {
		if (c->refused && c->error != ENODATA && leads_to_upload(c))
			note_accepted_test(t, c);
		return;
	}
	if (!t->totals->refusal)
		t->totals->refusal_ns = t->now;
	if (t->totals->store_has_accepted && !t->totals->outage_until_ns)
		t->totals->outage_until_ns = t->now + policy_of(t)->outage_ns;
	t->totals->refusal = c->error;
	t->totals->refusal_retry_ns = c->due_ns = next_probe_ns(t);
}

bool failure_is_outage(const struct txn *t, const NsChange *c)
{
	return ns_refusal_is_outage(t->totals, t->now) && c->error == t->totals->refusal;
}

void failure_note_store_accepts(struct txn *t)
{
	struct scan s = change_scan_by_age(t);

	for (unsigned i = 0; t->totals->refusal && i < WOKEN_MAX && scan_next(t, &s); i++) {
		NsChange *c = change_of_index(t, &s);
		if (!c->refused)
			continue;
		/* A running attempt cannot be woken, and may have been refused just before the end. */
		bool resets_backoff = c->claimed_ns && txn_has(t, NS_SHORT_REFUSALS);
		if (resets_backoff)
			c->failures = 0;
		if (forget_refusal_of_outage(t, c) || resets_backoff)
			change_save(t, c);
		change_wake(t, c->path, t->now);
	}
	t->totals->refusal = 0;
	t->totals->outage_until_ns = 0;
	t->totals->store_has_accepted = txn_has(t, NS_SHORT_REFUSALS);
}

int64_t failure_delay(struct txn *t, NsChange *c)
{
	NsTotals *totals = t->totals;

	if (!totals->refusal || !t->q->write_back || !leads_to_upload(c))
		return 0;
	if (t->now >= totals->refusal_retry_ns) {
		if (uploads(c))
			totals->refusal_retry_ns = next_probe_ns(t);
		return 0;
	}
	if (!c->error) {
		c->error = totals->refusal;
		c->refused = true;
		failure_explain(t, c, NS_REASON(STORE_REFUSES_ALL), ns_text(""));
	}
	return totals->refusal_retry_ns - t->now;
}

void failure_admit_write(struct txn *t)
{
	txn_require(t,
		    !t->totals->refusal || !t->q->write_back || is_delegated_request(t) ||
			    ns_refusal_is_outage(t->totals, t->now),
		    -t->totals->refusal);
}

/* The oldest uploads that have failed may have waited for those nodes. The others find out at their next attempt. */
void failure_retry_after_removal(struct txn *t)
{
	struct scan s = change_scan_by_age(t);

	for (unsigned i = 0; i < PAGE_RECORDS && scan_next(t, &s); i++) {
		NsChange *c = change_of_index(t, &s);
		if (!names_contain(t->q->gone, t->q->n_gone, c->node) &&
		    (!c->error || c->refused || c->claimed_ns))
			continue;
		c->node = t->q->node;
		c->due_ns = c->claimed_ns ? c->due_ns : t->now;
		change_save(t, c);
	}
}

void failure_explain(struct txn *t, NsChange *c, NsReason reason, char *detail)
{
	const struct stored_reason stored = reason_to_store(t, reason, c->path, detail);

	c->reason = stored.code;
	c->message = stored.message;
}

void failure_publish(struct txn *t, const NsChange *c)
{
	t->totals->last_error = c->message;
	t->totals->last_reason = c->reason;
	t->totals->last_error_path = c->reason ? text_shortened(t, c->path) : NULL;
}

void failure_refuse(struct txn *t, NsChange *c, int error, NsReason reason)
{
	const struct stored_reason stored = reason_to_store(t, reason, c->path, ns_text(""));

	failure_record(t, c, error, true, stored.message);
	c->reason = stored.code;
	failure_publish(t, c);
}
