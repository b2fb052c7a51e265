/*
 * A file whose holders are all gone, and the changes that have waited for it. Nothing is erased: the file's blobs stay
 * referenced, so it is uploaded after all if a holder returns.
 */
#include "common/namespace/changes/changes.h"
#include "common/namespace/paths.h"
#include "common/namespace/records/records.h"
#include "common/namespace/undo/undo.h"

/* The path shows the store's object again. A rewritten file keeps its inode for that, so that its readers go on. */
static void set_aside(struct txn *t, const NsChange *c, NsInode *n, NsReason why)
{
	marker_note_set_aside(t, c);
	if (!S_ISREG(n->mode) || !same_object(n->object, c->object)) {
		conflict_keep_both(t, c, n, why);
		return;
	}
	const struct extents written = content_written(t, n);
	if (written.count)
		conflict_add_copy(t, c->path, n->parent, content_clone(t, n, &written), why);
	undo_edits(t, n);
	change_yield(t, c);
}

/* The directories around the object come back with it. */
static void cancel_deletion(struct txn *t, const NsChange *c)
{
	marker_note_cancel(t, c);
	undo_deletion(t, c);
	if (change_find(t, c->path))
		return;
	for (const char *path = path_parent(t, c->path); *path; path = path_parent(t, path)) {
		const NsChange *dir = change_find(t, path);
		/* A logged removal has not been planned yet. */
		if (dir && (dir->action == NS_ACTION(RMDIR) || txn_has(t, NS_ADOPTIONS)) &&
		    !dir->claimed_ns && !change_target(t, dir))
			change_yield(t, dir);
	}
}

static bool can_cancel(const NsChange *c)
{
	return c->removed && !c->sealed && !c->claimed_ns && !c->uncertain;
}

/* Afterwards nothing would tell that they were deleted together with the @database. */
static void cancel_deletions_of_logs(struct txn *t, const NsChange *database)
{
	for (const char *const *suffix = database_log_suffixes; txn_has(t, NS_CREATED_STREAMS) && *suffix;
	     suffix++) {
		const NsChange *c = change_find(t, txn_printf(t, "%s%s", database->path, *suffix));
		if (c && can_cancel(c) && c->object && !c->forced && !change_target(t, c) &&
		    loss_period_covers(t, c))
			cancel_deletion(t, c);
	}
}

/* A job that resumes from the stored pointer needs the files behind it at once. Beyond a page, they return when they are due. */
static void cancel_waiting_deletions(struct txn *t)
{
	struct scan s = change_scan_by_age(t);

	for (unsigned i = 0; !t->totals->moves && i < PAGE_RECORDS && scan_next(t, &s); i++) {
		NsChange *c = change_of_index(t, &s);
		if (can_cancel(c) && c->action == NS_ACTION(DELETE) && *c->waits_for)
			(void)loss_ends_dependent(t, c);
	}
}

bool loss_awaits_writer(struct txn *t, const NsInode *n)
{
	return txn_has(t, NS_ADOPTIONS) && lease_is_live(t, n->lease) && !lease_find(t, n->lease)->sequence;
}

bool loss_record(struct txn *t, NsChange *c, NsInode *n)
{
	if (!c->lost && !n->conflict_ns && c->first_closed_ns) {
		loss_note_period(t, c);
		cancel_waiting_deletions(t);
	}
	/* An adopted file stays as it is, so that its records still apply if a log returns. */
	if (c->object && !change_reader(t, c, n) && !delegation_adopter(t, n) && !loss_awaits_writer(t, n) &&
	    !database_includes(t, c->path)) {
		set_aside(t, c, n, NS_REASON(CONTENT_LOST));
		return false;
	}
	change_lose(t, c, n);
	return true;
}

bool loss_ends_dependent(struct txn *t, NsChange *c)
{
	bool is_ordered =
		c->action == NS_ACTION(DELETE) || (c->action == NS_ACTION(PUT) && (c->commit || c->object));

	if (!txn_has(t, NS_ABSENT_NODES) || !is_ordered || (!c->closed_ns && !c->sealed) || c->forced ||
	    c->lost || c->synchronous)
		return false;
	const NsChange step = cut_next_step(c);
	if (!loss_period_covers(t, &step) || database_keeps_change(t, c))
		return false;
	NsInode *n = change_target(t, c);
	if (!c->sealed && c->object && borrow_first(t, c->path, c->object, n))
		return false;
	if (c->sealed) {
		change_release_versions(t, c);
	} else if (!n) {
		cancel_deletions_of_logs(t, c);
		cancel_deletion(t, c);
	} else if (n->conflict_ns || change_reader(t, c, n) || (n->edited && !c->commit)) {
		return false;
	} else if (base_pending(t, c, n)) {
		change_refuse_base(t, c, n, NS_REASON(REFERS_TO_LOST));
	} else if (loss_awaits_writer(t, n)) {
		change_wait(t, c, policy_of(t)->settle_ns);
	} else {
		set_aside(t, c, n, NS_REASON(REFERS_TO_LOST));
	}
	return true;
}
