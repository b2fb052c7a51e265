/*
 * The one place that destroys files and their versions. Nodes delete a blob on the word of the namespace, so each reason has its
 * evidence checked here.
 */
#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

static bool has_staged_data(struct txn *t, const NsInode *n)
{
	return S_ISREG(n->mode) && !n->whole && content_written(t, n).count;
}

static bool has_evidence(struct txn *t, const NsInode *n, enum release_reason reason)
{
	switch (reason) {
	case RELEASE_REMOVED:
		return !n->entries && (!S_ISREG(n->mode) || n->links > 1);
	case RELEASE_UNUSED:
		return !n->parent;
	case RELEASE_VERSION:
		return !n->parent && !n->lease && !n->unlinked_ns;
	case RELEASE_STORED:
		return !n->entries && !n->lease && !(n->must_keep && has_staged_data(t, n));
	case RELEASE_UNACKNOWLEDGED:
		return n->unfinished || !n->must_keep || !has_staged_data(t, n);
	case RELEASE_DATA_GONE:
		return n->links > 1 || t->totals->restored_ns || !has_staged_data(t, n);
	case RELEASE_DISCARDED:
		return t->q->op == NS_OP(DISCARD) || (t->q->op == NS_OP(UNDO) && !n->must_keep);
	case RELEASE_RESTORED:
		return t->own_step != NULL;
	case RELEASE_MULTIPART:
		return inode_is_within(t, n->parent, NS_UPLOADS);
	case RELEASE_KEPT:
		return n->is_kept;
	case RELEASE_SPLIT:
		return !n->lease && conflict_of(t, n);
	}
	return false;
}

static NsInode *destroy(struct txn *t, NsInode *n, enum release_reason reason)
{
	bool goes_with_directory = reason == RELEASE_MULTIPART && n->parent != NS_UPLOADS;

	if (!txn_expect(t, has_evidence(t, n, reason), "an inode is released without evidence"))
		txn_require(t, !txn_has(t, NS_RELEASE_EVIDENCE), -EIO);
	NsInode *dir = n->parent && !goes_with_directory ? entry_remove(t, n) : NULL;
	inode_clear(t, n);
	if (n->object)
		change_wake(t, n->object->path, t->now + change_delay(t));
	inode_delete(t, n);
	return dir;
}

void base_release(struct txn *t, const NsInode *n)
{
	NsInode *base = base_find(t, n);

	if (!base)
		return;
	base_forget(t, n);
	base->object = NULL; /* the file answers for it */
	(void)destroy(t, base, RELEASE_VERSION);
}

NsInode *inode_release(struct txn *t, NsInode *n, enum release_reason reason)
{
	base_release(t, n);
	return destroy(t, n, reason);
}
