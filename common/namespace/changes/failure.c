/*
 * Changes that the store does not take: their retries, and a store that refuses every upload.
 */
#include <errno.h>

#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

#define REFUSED_RETRY_MIN_NS (30 * NS_SECOND)
#define REFUSED_RETRY_MAX_NS (1800 * NS_SECOND)
#define PROBE_MIN_NS         (2 * NS_SECOND)
#define PROBE_MAX_NS         (60 * NS_SECOND)
#define WOKEN_MAX            (16 * PAGE_RECORDS) /* the others come due within PROBE_MAX_NS */

static int64_t next_probe_ns(const struct txn *t)
{
	return t->now + MIN(MAX((t->now - t->totals->refusal_ns) / 4, PROBE_MIN_NS), PROBE_MAX_NS);
}

void failure_clear(NsChange *c)
{
	c->error = 0;
	c->refused = c->lost = false;
	c->failures = 0;
	c->message = ns_text("");
}

void failure_record(struct txn *t, NsChange *c, int error, bool refused, const char *message)
{
	int64_t pause_ns = refused ? MIN(REFUSED_RETRY_MIN_NS << MIN(c->refused ? c->failures : 0, 6u),
					 REFUSED_RETRY_MAX_NS)
				   : MIN(MAX((t->now - c->touched_ns) / 4, NS_SECOND), 30 * NS_SECOND);

	c->failures = c->refused == refused ? c->failures + 1 : 1;
	c->error = error ? error : EIO;
	c->refused = refused;
	c->failed_ns = t->now;
	c->uncertain = true;
	c->due_ns = t->now + pause_ns;
	t->totals->last_error = c->message = text_shortened(t, message);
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

void failure_note_store_test(struct txn *t, NsChange *c)
{
	if (!t->q->refuses_all) {
		if (c->refused && c->error != ENODATA && leads_to_upload(c))
			failure_note_store_accepts(t);
		return;
	}
	if (!t->totals->refusal)
		t->totals->refusal_ns = t->now;
	t->totals->refusal = c->error;
	t->totals->refusal_retry_ns = c->due_ns = next_probe_ns(t);
}

void failure_note_store_accepts(struct txn *t)
{
	struct scan s = change_scan_by_age(t);

	for (unsigned i = 0; t->totals->refusal && i < WOKEN_MAX && scan_next(t, &s); i++) {
		const NsChange *c = change_of_index(t, &s);
		if (c->refused)
			change_wake(t, c->path, t->now);
	}
	t->totals->refusal = 0;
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
		c->message = ns_text("not tried, because the store refuses all writes");
	}
	return totals->refusal_retry_ns - t->now;
}

void failure_admit_write(struct txn *t)
{
	txn_require(t, !t->totals->refusal || !t->q->write_back || is_delegated_request(t),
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
