/*
 * For the store, a rewrite is a write to a temporary file, followed by a rename (docs/design/rewrites.md).
 *
 * The commit that truncates a finished file saves its content as the base. Until the file is finished again, the planner sees the
 * base in its place, and a rollback restores the base. Finishing the file replaces the base, and releases it.
 *
 * What can happen to a base:
 * - Its upload fails or is refused, or its holders are away: a failed change, which keeps its place. After a kill, the file is
 *   the base again.
 * - Its holders are gone: the same, and the usual rules for a loss apply after a kill. It is released once the file has been open
 *   for ten minutes, so that a log does not hold up its scope for good.
 * - Another client has replaced the object that it would be copied from: it is released, and the rewrite goes on.
 * - Another client has taken its target: a conflict copy, as for a closed file.
 * - Its file is deleted: it is released.
 * - A writer needs its staging space: it is uploaded at once, or spilled if it cannot be.
 */
#include <errno.h>

#include "common/namespace/borrow.h"
#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

static NsChange *change_of_name(struct txn *t, const NsInode *name)
{
	const char *path = inode_path(t, name);

	return path ? change_find(t, path) : NULL;
}

/* The planner sees a stream as it is, so its base serves only a rollback. */
static bool shows_base(const NsInode *n)
{
	return n && n->unfinished && !n->is_stream;
}

NsInode *base_pending(struct txn *t, const NsChange *c, const NsInode *n)
{
	NsInode *base = shows_base(n) ? base_find(t, n) : NULL;

	return base && !change_is_unmodified(c, base) ? base : NULL;
}

bool change_sends_base(struct txn *t, const NsChange *c)
{
	return t->totals->bases && !c->sealed && base_pending(t, c, change_target(t, c));
}

const NsObject *rewrite_earlier_object(struct txn *t, const NsInode *n)
{
	const NsInode *base = base_find(t, n);

	return base ? base->object : n->object;
}

int64_t rewrite_since_ns(struct txn *t, const NsChange *c, const NsInode *n)
{
	const NsBase *record = base_record(t, n);

	return record ? MAX(c->since_ns, record->since_ns) : c->since_ns;
}

/* ---- beginning and end ---- */

void rewrite_begin(struct txn *t, const NsInode *name, int64_t since_ns)
{
	const char *path = inode_path(t, name);
	const NsLease *lease = lease_find(t, name->lease);
	/* A link is no sync: a write can still fail, and the file then returns to the base that it has already. */
	bool is_only_linked = lease && lease->linked_unsynced;

	if (!path)
		return;
	if (t->q->stream || is_only_linked)
		change_prepare(t, path, name, MODIFY_REWRITE);
	else
		cut_expect_replacement(t, path);
	if (is_only_linked)
		return;
	base_release(t, name);
	base_create(t, name, name, since_ns);
}

/* The caller saves @c. */
static void leave_order(struct txn *t, NsChange *c, const NsInode *n)
{
	c->closed_ns = c->first_closed_ns = c->next_closed_ns = 0;
	c->only_synced = false;
	c->since_ns = rewrite_since_ns(t, c, n);
	c->bytes = n->size;
}

void rewrite_update_order(struct txn *t, NsChange *c)
{
	if (!txn_has(t, NS_BASES) || c->sealed || c->uncertain || c->removed)
		return;
	const NsInode *n = change_target(t, c);
	if (shows_base(n) && !base_pending(t, c, n) && plan_is_held(t, c, n))
		leave_order(t, c, n);
}

static void replace_base(struct txn *t, const NsInode *name)
{
	NsChange *c = base_record(t, name) ? change_of_name(t, name) : NULL;

	if (!c)
		return;
	if (base_pending(t, c, name)) {
		change_prepare(t, c->path, name, MODIFY_REWRITE);
		c = change_find(t, c->path);
	} else if (shows_base(name) && !c->sealed) {
		leave_order(t, c, name);
	}
	c->bytes = name->size;
	change_save(t, c);
}

void rewrite_prepare_finish(struct txn *t, const NsInode *n)
{
	if (!txn_has(t, NS_BASES) || !n->unfinished)
		return;
	for (const NsInode *name = NULL; (name = links_next(t, n, name ? name->id : 0));) {
		replace_base(t, name);
		/* The rename of its directory may have given it a time of close. The writer's own close still has to count. */
		NsChange *c = change_of_name(t, name);
		if (c && c->closed_ns >= c->touched_ns) {
			c->touched_ns = t->now;
			change_save(t, c);
		}
	}
}

void file_finish(struct txn *t, NsInode *n)
{
	rewrite_prepare_finish(t, n);
	for (const NsInode *name = NULL; t->totals->bases && (name = links_next(t, n, name ? name->id : 0));)
		base_release(t, name);
	n->unfinished = false;
}

void restore_bases(struct txn *t)
{
	struct scan s = base_scan(t);

	for (unsigned i = 0; i < PAGE_RECORDS && scan_next(t, &s); i++)
		base_release(t, inode_get(t, key_number(&s.at, 0)));
	t->reply.more = t->totals->bases != 0;
}

/* ---- objects ---- */

void base_follow_copy(struct txn *t, const NsInode *n, const NsObject *original)
{
	NsInode *base = base_find(t, n);

	if (!base || !same_object(base->object, original))
		return;
	base->object = n->object;
	inode_save(t, base);
}

void base_follow_upload(struct txn *t, const NsChange *c, NsInode *n, const NsInode *uploaded, bool is_here,
			int64_t began_ns)
{
	NsInode *base = base_find(t, n);

	if (!base)
		return;
	const NsObject *former = base->object;
	bool is_overwritten = same_object(former, c->object);
	bool is_base = base->version == uploaded->version && base->size == uploaded->object->size;
	/* The base was written after the upload began. Like a file, it can then do without an object that it had before. */
	bool is_later = !base->whole && former && !former->spilled && former->seen_ns < began_ns;

	if (!is_overwritten && !(is_here && (is_base || is_later)))
		return;
	/* Any other upload is of an earlier state. It has the bytes that an edit took from the object. If the file had gone back to
	 * that object instead, only the upload is left of it. */
	if (is_base || base->whole) {
		base->version = uploaded->version;
		base_set_object(t, base, uploaded->object);
	} else {
		base->object = uploaded->object;
	}
	inode_save(t, base);
	if (former)
		change_wake(t, former->path, t->now);
	/* The file kept that object only for its base. */
	if ((is_overwritten || is_base) && !n->whole && same_object(n->object, former)) {
		n->object = uploaded->object;
		inode_save(t, n);
	}
}

/* ---- a base that cannot be stored ---- */

NsInode *attempt_base(struct txn *t, const NsChange *c)
{
	NsInode *base = c->claimed_version && t->totals->bases ? base_find(t, inode_find(t, c->inode)) : NULL;

	return base && base->id == c->claimed_version ? base : NULL;
}

void rewrite_forget_object(struct txn *t, NsChange *c, NsInode *n, const NsObject *replaced)
{
	const NsInode *base = base_find(t, n);
	NsChange *source = strcmp(replaced->path, c->path) != 0 ? change_find(t, replaced->path) : NULL;

	if (base && same_object(base->object, replaced))
		base_release(t, n);
	if (ns_is_borrowing(n) && same_object(n->object, replaced)) {
		borrow_end(t, n);
		inode_save_one(t, n);
	}
	if (source && source->user == n->id && same_object(source->object, replaced)) {
		source->user = 0;
		change_save(t, source);
	}
	change_wake(t, source ? source->path : NULL, t->now);
	if (c->parks)
		c->inode = 0;
}

void change_refuse_base(struct txn *t, NsChange *c, const NsInode *n, NsReason why)
{
	if (plan_is_overdue(t, n)) {
		base_release(t, n);
		c->due_ns = t->now;
	} else {
		failure_refuse(t, c, ENODATA, why);
		c->due_ns = t->now + NS_LEASE_NS;
	}
	change_save(t, c);
}

void change_discard_base(struct txn *t, const NsChange *c, const NsInode *n)
{
	NsChange rest = *c;

	rest.since_ns = rewrite_since_ns(t, c, n);
	rest.due_ns = t->now;
	failure_clear(&rest);
	base_release(t, n);
	change_save(t, &rest);
}
