/*
 * Prepares the records of a backup. The store may have changed since, and takes precedence.
 */
#include "common/namespace/changes/changes.h"
#include "common/namespace/records/records.h"
#include "common/namespace/sharing/sharing.h"
#include "common/namespace/undo/undo.h"
#include "common/namespace/upload/private.h"
#include "common/namespace/upload/upload.h"

/* Whatever else was pending may have been done and superseded since, and an object with the same bytes has the same validator. */
static bool is_worth_uploading(const NsChange *c, const NsInode *n)
{
	if (n && is_stored_link(n)) /* a new one replaces nothing */
		return !c->object && !*n->object->path;
	if (!n || !S_ISREG(n->mode) || n->whole)
		return false;
	if (n->lease && (c->object || n->object) && (n->unfinished || !n->edited))
		return false;
	return n->size ? n->must_keep : !n->lease && !c->object;
}

static void restore_change(struct txn *t, NsChange *c)
{
	NsInode *n = change_target(t, c);

	cut_release(t, c);
	if (conflict_drop_copy(t, n, true)) {
		change_yield(t, c);
		return;
	}
	if (is_worth_uploading(c, n) && !(n->object && n->object->spilled)) {
		change_resume_restored(t, c);
		return;
	}
	if (n && S_ISREG(n->mode) && same_object(n->object, c->object)) {
		undo_restored_edits(t, n);
	} else if (n && !S_ISDIR(n->mode)) {
		(void)inode_release(t, n, RELEASE_RESTORED);
	}
	undo_restore_former(t, c);
	change_yield(t, c);
}

void restore_changes(struct txn *t)
{
	struct scan s = scan_resume(t, change_scan(t, ""));

	for (unsigned i = 0; i < PAGE_RECORDS; i++) {
		if (!scan_next(t, &s))
			return;
		restore_change(t, txn_decode(t, NS_TYPE(change), s.value));
	}
	scan_suspend(t, &s);
}

/* A writer that is still running has made commits that the backup lacks. Its next one would leave a hole in the file. */
void restore_leases(struct txn *t)
{
	struct scan s = scan_resume(t, lease_scan(t));

	for (unsigned i = 0; i < PAGE_RECORDS; i++) {
		if (!scan_next(t, &s))
			return;
		const NsLease *lease = txn_decode(t, NS_TYPE(lease), s.value);
		NsInode *n = links_get(t, lease->inode);
		if (uses_cover(n)) /* its writer may not have finished it */
			n = eviction_remove_names(t, n);
		txn_delete(t, s.at);
		n->lease = 0;
		n->unfinished = false; /* restore_changes() has decided what becomes of its content */
		if (n->parent)
			inode_save(t, n);
		else
			(void)inode_release(t, n, RELEASE_RESTORED);
	}
	scan_suspend(t, &s);
}

void restore_totals(struct txn *t)
{
	t->totals->restored_ns = t->totals->expired_ns = t->now;
	t->totals->rights_expired_ns = txn_has(t, NS_STORED_ATTRIBUTES) ? t->now : 0;
	absence_forget_before(t, INT64_MAX);
}
