/*
 * Starts a flush, or the uploads that make room for a writer.
 */
#include <errno.h>

#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

#define SAMPLED_BLOBS 16u

static bool has_kept_version(const NsChange *c)
{
	return c->kept && c->kept->inode;
}

/* A kept version counts although it is not sealed yet, because the same flush seals it or gives it up. */
static bool can_upload(struct txn *t, const NsChange *c)
{
	return !c->error &&
	       (c->claimed_ns || has_kept_version(c) || !plan_awaits_writer(t, c, change_next_target(t, c)));
}

static const NsInode *content_of(struct txn *t, const NsVersion *v)
{
	return v && v->inode ? inode_find(t, v->inode) : NULL;
}

static bool spill_version(struct txn *t, const NsChange *c, const NsInode *n)
{
	if (!n || !S_ISREG(n->mode) || !spill_is_worthwhile(t, n))
		return false;
	(void)spill_blobs(t, n, c->path);
	return true;
}

/* A writer lacks room. Returns whether the versions of @c will make some. Those that no upload is going to free are spilled;
 * older formats give them up. */
static bool versions_make_room(struct txn *t, NsChange *c, const NsInode *file)
{
	const NsInode *base = base_find(t, file);
	const NsInode *earlier = base && !base->whole ? base : content_of(t, c->kept);
	bool sends_base = earlier && change_sends_base(t, c);

	if (!c->sealed && !earlier)
		return false;
	if (sends_base && !c->error)
		change_hurry(t, c, t->now);
	if (!c->sealed && has_kept_version(c))
		kept_hurry_cut(t, c);
	if ((c->sealed || sends_base) && can_upload(t, plan_last_awaited(t, c)))
		return true;
	if (txn_has(t, NS_BLOB_SPILLS)) {
		bool spills_sealed = spill_version(t, c, content_of(t, c->sealed));
		return spill_version(t, c, base ? earlier : content_of(t, c->kept)) || spills_sealed;
	}
	cut_release(t, c);
	change_save(t, c);
	return false;
}

static bool is_refused_for_good(const struct txn *t, const NsChange *c)
{
	return c->refused && !failure_is_outage(t, c);
}

/* The blobs of a file stay together until a holder is full, so it looks at the last ones and at a sample of the others. */
static bool sender_holds(struct txn *t, const struct extents *e)
{
	size_t step = e->count / SAMPLED_BLOBS + 1;

	for (size_t back = 0; back < e->count; back += back < SAMPLED_BLOBS ? 1 : step) {
		const NsBlob *b = blob_find(t, e->items[e->count - 1 - back].blob);
		if (b && names_contain(b->holders, b->n_holders, t->q->node))
			return true;
	}
	return false;
}

/* Whether the space of the open file @n is going to be freed for the sender. Asks its writer to spill it if that is needed. */
static bool open_file_makes_room(struct txn *t, NsChange *c, const NsInode *n)
{
	const struct extents e = content_written(t, n);

	if (!e.count || is_refused_for_good(t, c) || !(t->q->lacks_quota || sender_holds(t, &e)))
		return false;
	if ((c->claimed_ns || c->error) && !change_sends_base(t, c))
		return true;
	if (!lease_is_live(t, n->lease) || !spill_is_worthwhile(t, n))
		return false;
	c->spill_wanted = true;
	change_save(t, c);
	t->totals->spill_wanted_ns = t->now;
	return true;
}

void ns_op_flush(struct txn *t)
{
	struct scan s = scan_resume(t, change_scan_by_age(t));
	int64_t until = t->q->time_ns ? t->q->time_ns : t->now;

	if (!t->q->closed_only)
		t->totals->flushed_ns = MAX(t->totals->flushed_ns, MIN(until, t->now));
	if (!t->q->closed_only && !t->q->cursor.len)
		t->totals->refusal_retry_ns = 0;
	if (t->q->closed_only && txn_has(t, NS_ROOM_WANTED))
		t->totals->room_wanted_ns = t->now;
	/* The blobs of a spill that has just ended may not be deleted yet. */
	t->reply.count = t->q->reclaims && t->now - t->totals->spilled_ns < policy_of(t)->replan_ns;
	for (unsigned i = 0; i < PAGE_RECORDS; i++) {
		if (!scan_next(t, &s) || (int64_t)key_number(&s.at, 0) > until)
			return;
		NsChange *c = change_of_index(t, &s);
		const NsInode *n = t->q->closed_only ? change_target(t, c) : NULL;
		if (t->q->reclaims)
			t->reply.count +=
				n && n->lease ? open_file_makes_room(t, c, n) : c->spills && c->inode;
		else
			t->reply.count += t->q->closed_only && versions_make_room(t, c, n);
		/* It is not hurried, but it makes room once the store is back. */
		t->reply.count += txn_has(t, NS_UPLOAD_COSTS) && n && !n->lease && c->error &&
				  c->error != EFBIG && !is_refused_for_good(t, c);
		if ((t->q->closed_only && (!n || n->lease || c->error)) ||
		    (txn_has(t, NS_FLUSH_PROGRESS) && !path_is_within(c->path, t->q->path)))
			continue;
		c->urgent_ns = t->now;
		c->requested |= txn_has(t, NS_UPLOAD_COSTS) && !t->q->closed_only;
		if (!c->claimed_ns)
			c->due_ns = MIN(c->due_ns, t->now);
		change_save(t, c);
		t->reply.count += !txn_has(t, NS_UPLOAD_COSTS) || !t->q->closed_only ||
				  !is_refused_for_good(t, plan_last_awaited(t, c));
	}
	scan_suspend(t, &s);
}
