/*
 * Keeps the mounts of a node from changing a ReadWriteOnce volume that another node has taken over.
 *
 * Volumes share the mounts of their node, so a fence names the node's boot and the volume's directory. It lasts until that node
 * unmounts the volume or gets it again.
 */
#include "common/namespace/records/records.h"
#include "common/namespace/sharing/sharing.h"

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
