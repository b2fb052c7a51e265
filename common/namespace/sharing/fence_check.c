/*
 * Finds the file that a mutation modifies, and refuses it behind a fence.
 */
#include <errno.h>

#include "common/namespace/records/records.h"
#include "common/namespace/sharing/private.h"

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

void fence_check(struct txn *t)
{
	txn_require(t, !t->totals->fences || !t->q->boot || !fence_covers(t, modified_inode(t)), -EROFS);
}
