/*
 * Hands the pending changes that are due, and have nothing to wait for, to a node.
 *
 * Hazards between the namespace and the store:
 * - A renamed file still reads from the object: the path waits until that file has moved. In a cycle, or if others would wait for
 *   the close of that file, the object is first copied to a temporary name.
 * - An unlinked file is still open: its object is copied aside, into blobs if it has up to 1 MiB or the store refuses the copy,
 *   and they take at most half of the free staging space.
 * - Someone else changed the object: the condition fails, and our file gets another name. That includes WriteThrough mounts,
 *   because many programs ignore an error from close.
 * - The reply to an upload was lost: objects carry a tag with dataset, path hash, last restore, inode, version and start time.
 *   The next attempt first checks whether the object has that tag.
 * - An upload arrives after its timeout, when its file is deleted: for an hour, the masters remember when the unanswered attempts
 *   of a path began. An importer reads the tag of a new object there. If it is of such an attempt, the object is hidden and
 *   deleted, once: a version that is restored keeps its tag. Each repeated request of an upload has its own tag, and those
 *   that have not written the object count too, once that is gone.
 * - That upload replaced the object that extents refer to: it has the same bytes at those offsets, and becomes the file's object.
 * - A file is deleted while the store works on its upload: RENEW says that the claim is obsolete but still held. The node stops
 *   sending, and awaits the answer until the source's timeout.
 * - The claiming node dies or stalls: claims expire after 30 seconds, and any node takes over work that is 10 seconds overdue.
 * - A listing races with an upload or delete: an import carries the namespace's clock from before the listing, and skips what is
 *   pending or newer.
 * - Someone overwrites an S3 object with the same bytes: the ETag stays, so an import compares the store's times in whole
 *   seconds, and gives the file the newer one. For Larder's own upload, the time is the Date of the response plus a second.
 * - A backup is restored: only uploads of acknowledged data stay pending. A deletion cannot, since a newer object with the same
 *   bytes has the same ETag. An open waits up to 30 seconds while Larder checks whether such an upload was finished after the
 *   backup.
 */
#include <errno.h>

#include "common/namespace/changes/changes.h"
#include "common/namespace/records/records.h"
#include "common/namespace/retired/retired.h"
#include "common/namespace/sharing/sharing.h"
#include "common/namespace/undo/undo.h"
#include "common/namespace/upload/upload.h"

#define CLAIMS_MAX 64u

/* A commit file from a backup would announce files that were lost. */
static bool ends_as_incomplete(struct txn *t, NsChange *c)
{
	if (c->action != NS_ACTION(PUT) || !cut_next_step(c).commit || !t->totals->restore_lost_files ||
	    !change_is_restored(t, c))
		return false;
	if (c->sealed) {
		change_release_versions(t, c);
		return true;
	}
	NsInode *n = change_target(t, c);
	if (base_pending(t, c, n))
		change_refuse_base(t, c, n, NS_REASON(RESTORED_COMMIT));
	else if (n->size)
		conflict_keep_both(t, c, n, NS_REASON(RESTORED_COMMIT));
	else
		conflict_give_up(t, c, n);
	return true;
}

static bool gives_up_on_writer(struct txn *t, NsChange *c)
{
	NsInode *n = change_note_missing_writer(t, c);

	return n && (txn_has(t, NS_ABSENT_NODES) ? absence_suspend : undo_unfinished)(t, n);
}

/* The partial copy of an edit is not uploaded with its gaps. The next request goes on with it. */
static bool splits_ranges(struct txn *t, const NsChange *c)
{
	if (!t->totals->open_conflicts || !txn_has(t, NS_WHOLE_COPIES) || c->claimed_ns || c->sealed ||
	    !conflict_split_ranges(t, change_target(t, c)))
		return false;
	NsChange *rest = change_find(t, c->path);

	if (rest)
		change_wait(t, rest, 1);
	return true;
}

static bool prepare(struct txn *t, NsChange *c)
{
	if (delegation_postpones(t, c))
		return false;
	if (change_is_reserved(c)) {
		reserve_expire(t, c);
		return false;
	}
	if (change_leads_move(c)) {
		(void)large_rename_step(t, c);
		return false;
	}
	if (splits_ranges(t, c))
		return false;
	cut_update(t, c);
	if (!c->claimed_ns && gives_up_on_writer(t, c))
		return false;
	change_expire_claim(t, c);
	if (change_block(t, c))
		return false;
	int64_t wait_ns = txn_has(t, NS_UPLOAD_ORDER) ? plan_change(t, c) : plan_change_format1(t, c);
	if (c->action == NS_ACTION(NOTHING)) {
		change_end_without_action(t, c);
		return false;
	}
	if ((!wait_ns && ends_as_incomplete(t, c)) ||
	    ((!wait_ns || *c->waits_for) && loss_ends_dependent(t, c)))
		return false;
	if (wait_ns)
		change_wait(t, c, wait_ns);
	return !wait_ns;
}

static void consider(struct txn *t, NsChange *c)
{
	if (joint_continue(t, c) || !prepare(t, c) || joint_claim(t, c, prepare))
		return;
	int64_t wait_ns = failure_delay(t, c);

	if (wait_ns)
		change_wait(t, c, wait_ns);
	else
		change_claim(t, c);
}

void ns_op_claim(struct txn *t)
{
	struct scan s;

	txn_require(t, t->q->count <= CLAIMS_MAX && t->q->path_max, -EINVAL);
	txn_require(t, !txn_has(t, NS_UPLOAD_ORDER) || sender_has(t, NS_UPLOAD_ORDER),
		    -EOPNOTSUPP); /* it would mistake the new actions */
	if (t->q->restarted)
		change_expire_own_claims(t);
	t->reply.changes = txn_alloc(t, t->q->count * sizeof(NsChange *));
	t->reply.contents = txn_alloc(t, t->q->count * sizeof(NsReply *));
	for (unsigned i = 0;; i++) {
		t->reply.due_ns = change_next_due(t, &s);
		if (!t->reply.due_ns || t->reply.due_ns > t->now || t->reply.n_changes == t->q->count ||
		    i == PAGE_RECORDS)
			return;
		consider(t, change_of_index(t, &s));
	}
}
