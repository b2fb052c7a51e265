/*
 * Starts a flush, or the uploads that make room for a writer.
 */
#include <errno.h>

#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

static bool has_kept_version(const NsChange *c)
{
	return c->kept && c->kept->inode;
}

/* A kept version counts although it is not sealed yet, because the same flush seals it or gives it up. */
static bool can_upload(struct txn *t, const NsChange *c)
{
	return !c->error &&
	       (c->claimed_ns || has_kept_version(c) || !plan_awaits_writer(c, change_next_target(t, c)));
}

/* A writer lacks room. Gives up the versions of @c that no upload is going to free, and returns whether one will. */
static bool versions_make_room(struct txn *t, NsChange *c)
{
	if (!c->sealed && !has_kept_version(c))
		return false;
	if (!c->sealed)
		cut_hurry(t, c);
	if (c->sealed && can_upload(t, plan_last_awaited(t, c)))
		return true;
	cut_release(t, c);
	change_save(t, c);
	return false;
}

void ns_op_flush(struct txn *t)
{
	struct scan s = scan_resume(t, change_scan_by_age(t));
	int64_t until = t->q->time_ns ? t->q->time_ns : t->now;

	if (!t->q->closed_only)
		t->totals->flushed_ns = MAX(t->totals->flushed_ns, MIN(until, t->now));
	if (!t->q->closed_only && !t->q->cursor.len)
		t->totals->refusal_retry_ns = 0;
	for (unsigned i = 0; i < PAGE_RECORDS; i++) {
		if (!scan_next(t, &s) || (int64_t)key_number(&s.at, 0) > until)
			return;
		NsChange *c = change_of_index(t, &s);
		const NsInode *n = t->q->closed_only ? change_target(t, c) : NULL;
		t->reply.count += t->q->closed_only && versions_make_room(t, c);
		/* It is not hurried, but it makes room once the store is back. */
		t->reply.count += txn_has(t, NS_UPLOAD_COSTS) && n && !n->lease && c->error &&
				  c->error != EFBIG && !c->refused;
		if ((t->q->closed_only && (!n || n->lease || c->error)) ||
		    (txn_has(t, NS_FLUSH_PROGRESS) && !path_is_within(c->path, t->q->path)))
			continue;
		c->urgent_ns = t->now;
		c->requested |= txn_has(t, NS_UPLOAD_COSTS) && !t->q->closed_only;
		if (!c->claimed_ns)
			c->due_ns = MIN(c->due_ns, t->now);
		change_save(t, c);
		t->reply.count += !txn_has(t, NS_UPLOAD_COSTS) || !t->q->closed_only ||
				  !plan_last_awaited(t, c)->refused;
	}
	scan_suspend(t, &s);
}
