/*
 * Keeps the mounts of a node from changing a ReadWriteOnce volume that another node has taken over.
 *
 * Volumes share the mounts of their node, so a fence names the node's boot and the volume's directory. It lasts until that node
 * unmounts the volume or gets it again.
 */
#include <errno.h>

#include "common/namespace/internal.h"

static struct key fence_key(struct txn *t, const char *node, const char *attachment)
{
	struct key k = key_id(t, TABLE_FENCE, key_hash(node));

	key_add_number(&k, key_hash(attachment));
	return k;
}

void fence_raise(struct txn *t, const NsInode *attachment, uint64_t dir)
{
	const struct key k = fence_key(t, attachment->target, attachment->name);
	const NsInode fence = {NS_INIT(inode), .id = dir, .device = attachment->device};

	t->totals->fences += !txn_get_bytes(t, k).len;
	txn_put(t, k, &fence.base);
}

void ns_op_unfence(struct txn *t)
{
	const struct key k = fence_key(t, t->q->node, t->q->path);

	t->totals->fences -= txn_get_bytes(t, k).len != 0;
	txn_delete(t, k);
}

static uint64_t nearest(struct txn *t, uint64_t dir, const char *path)
{
	return dir == NS_ROOT ? inode_nearest(t, path, &(bool){false})->id : dir;
}

/* The file or directory that the request modifies, or 0. */
static uint64_t modified_inode(struct txn *t)
{
	const NsLease *lease;

	switch (t->q->op) {
	case NS_OP(COMMIT):
		lease = lease_find(t, t->q->lease);
		lease = lease ? lease : absence_find(t, t->q->lease);
		return lease ? lease->inode : 0;
	case NS_OP(LOCK):
		return t->q->n_locks && t->q->locks[0]->type != NS_LOCK(UNLOCKED) && !t->q->closed
			       ? t->q->inode
			       : 0;
	case NS_OP(RENAME):
	case NS_OP(LINK):
		return nearest(t, t->q->to_inode, t->q->to_path);
	case NS_OP(RESERVE):
		return t->q->to_inode ? t->q->to_inode : nearest(t, NS_ROOT, t->q->path);
	case NS_OP(CREATE):
	case NS_OP(SETATTR):
	case NS_OP(REMOVE):
	case NS_OP(ACQUIRE):
	case NS_OP(XATTR):
		return nearest(t, t->q->inode, t->q->path);
	default:
		return 0;
	}
}

bool fence_covers(struct txn *t, uint64_t id)
{
	for (struct scan s = scan_prefix(key_id(t, TABLE_FENCE, key_hash(t->q->node))); scan_next(t, &s);) {
		const NsInode *fence = txn_decode(t, NS_TYPE(inode), s.value);
		/* An older release has recorded no boot. */
		if ((!fence->device || fence->device == t->q->boot) && inode_is_within(t, id, fence->id))
			return true;
	}
	return false;
}

void fence_check(struct txn *t)
{
	txn_require(t, !t->totals->fences || !t->q->boot || !fence_covers(t, modified_inode(t)), -EROFS);
}
