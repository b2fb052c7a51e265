/*
 * Fences the attempts to fill the directory of a new volume. Only the latest may change anything, and none once one has finished.
 */
#include <errno.h>

#include "common/namespace/records/records.h"
#include "common/namespace/sharing/sharing.h"

void ns_op_fill(struct txn *t)
{
	NsInode *dir = t->reply.inode = inode_get(t, t->q->inode);

	txn_require(t, S_ISDIR(dir->mode), -ENOTDIR);
	txn_require(t, t->q->attributes->filler, -EINVAL);
	if (dir->filler == NS_FILLED)
		return;
	dir->filler = t->q->attributes->filler;
	limits_keep(t, dir);
	inode_save(t, dir);
}

void fill_check(struct txn *t)
{
	if (!t->q->filler)
		return;
	const NsInode *dir = inode_find(t, t->q->filled_directory);
	txn_require(t, dir && dir->filler == t->q->filler, -NS_FENCED);
}
