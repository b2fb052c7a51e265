/*
 * The periods in which changes may have waited for a file that was lost.
 */
#include <errno.h>

#include "common/namespace/changes/private.h"

#define LOSS_TIMES_MAX 32u /* of a scope; then the two oldest periods become one */

static void add_period(struct txn *t, char *scope, int64_t from_ns, int64_t until_ns)
{
	NsScope *s = scope_get(t, scope);
	int64_t *times = txn_alloc(t, (s->n_losses + 2) * sizeof *times);
	size_t count = 0;

	for (size_t i = 0; i + 1 < s->n_losses; i += 2) {
		if (s->losses[i] <= until_ns && from_ns <= s->losses[i + 1]) {
			from_ns = MIN(from_ns, s->losses[i]);
			until_ns = MAX(until_ns, s->losses[i + 1]);
		} else {
			times[count++] = s->losses[i];
			times[count++] = s->losses[i + 1];
		}
	}
	times[count++] = from_ns;
	times[count++] = until_ns;
	size_t merged = count > LOSS_TIMES_MAX ? 2 : 0;
	times[merged] = MIN(times[0], times[merged]);
	times[merged + 1] = MAX(times[1], times[merged + 1]);
	s->losses = times + merged;
	s->n_losses = count - merged;
	scope_save(t, s);
}

bool loss_period_covers(struct txn *t, const NsChange *c)
{
	for (const struct reach *r = scopes_reached_by(t, c); r; r = r->next) {
		const NsScope *s = scope_get(t, r->scope);
		for (size_t i = 0; i + 1 < s->n_losses; i += 2)
			if (s->losses[i] <= MIN(order_time(t, c), r->until_ns) &&
			    change_made_ns(c) <= s->losses[i + 1])
				return true;
	}
	return false;
}

void change_lose(struct txn *t, NsChange *c, const NsInode *n)
{
	failure_refuse(t, c, ENODATA, NS_REASON(DATA_LOST));
	c->lost = true;
	if (n->conflict_ns) /* no commit file refers to it */
		c->first_closed_ns = 0;
}

/* A job that has lost a node ends soon afterwards. What is written later comes from a job that does not miss the file. */
static int64_t end_of_rollback(struct txn *t, const NsChange *c)
{
	const NsBlob *lost = t->q->n_blobs ? t->q->blobs[0] : NULL;

	if (!txn_has(t, NS_BLOCKED_CHANGES))
		return INT64_MAX;
	int64_t silent_ns = lost ? blob_last_contact(t, (struct blob_id){lost->lease, lost->sequence}) : 0;
	return MAX(silent_ns, c->closed_ns) + policy_of(t)->rollback_ns;
}

void loss_note_period(struct txn *t, const NsChange *c)
{
	int64_t gone_ns = MAX(t->now - MAX(t->q->time_ns, 0), c->closed_ns);

	for (size_t i = 0; i < MAX(c->n_scopes, (size_t)1); i++) {
		char *scope = i ? c->scopes[i] : scope_path(c);
		add_period(t, scope, c->first_closed_ns, MIN(gone_ns, end_of_rollback(t, c)));
		if (txn_has(t, NS_BLOCKED_CHANGES))
			blocking_begin(t, scope, c->first_closed_ns, gone_ns);
	}
	cut_dissolve(t, scope_path(c));
	marker_note_loss(t, c);
}
