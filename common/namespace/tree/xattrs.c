/*
 * Extended attributes. They are part of the inode record, so whoever has cached that has them too.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/changes/changes.h"
#include "common/namespace/records/records.h"
#include "common/namespace/stored_xattrs.h"
#include "common/namespace/tree/private.h"

#define XATTR_OVERHEAD_BYTES 8u /* so that many empty ones count too */

static size_t bytes_of(const NsXattr *x)
{
	return strlen(x->name) + x->value.len + XATTR_OVERHEAD_BYTES;
}

/* Special files and attributes that are too large stay at the masters. */
static bool can_be_stored(struct txn *t, const NsInode *n)
{
	if (!txn_has(t, NS_STORED_XATTRS) || !t->q->stores_rights || !(S_ISREG(n->mode) || S_ISDIR(n->mode)))
		return false;
	/* The object of the root is replaced as a whole, and may have a private mode. */
	bool fits = stored_xattrs_fit(n) && !(n->id == NS_ROOT && n->rights_unknown);
	const NsHeaders *beside = t->q->attributes->headers ? t->q->attributes->headers : n->headers;

	txn_require(t, !(t->q->count & NS_XATTR_STORABLE) || (fits && stored_xattrs_fit_beside(n, beside)),
		    -EOPNOTSUPP);
	if (!fits && n->n_xattrs)
		conflict_note_attributes(t, n->id == NS_ROOT ? ns_text(NS_ROOT_RIGHTS) : inode_path(t, n),
					 NS_REASON(XATTRS_UNSTORED));
	return fits;
}

void ns_op_xattr(struct txn *t)
{
	txn_require(t, t->q->attributes->n_xattrs == 1, -EINVAL);
	NsInode *n = t->reply.inode = links_get(t, t->q->inode);
	NsXattr *wanted = t->q->attributes->xattrs[0],
		**kept = txn_alloc(t, (n->n_xattrs + 1) * sizeof(NsXattr *));
	size_t count = 0, bytes = bytes_of(wanted);

	for (size_t i = 0; i < n->n_xattrs; i++) {
		if (strcmp(n->xattrs[i]->name, wanted->name) == 0)
			continue;
		kept[count++] = n->xattrs[i];
		bytes += bytes_of(n->xattrs[i]);
	}
	bool existed = count < n->n_xattrs;
	txn_require(t, existed || !(t->q->closed || t->q->count & NS_XATTR_REPLACE), -ENODATA);
	txn_require(t, !existed || !(t->q->count & NS_XATTR_CREATE), -EEXIST);
	if (!t->q->closed) {
		txn_require(t, bytes <= NS_XATTR_BYTES, -ENOSPC);
		limits_admit(t);
		kept[count++] = wanted;
	}
	stand_in_check(t, n);
	n->xattrs = kept;
	n->n_xattrs = count;
	n->ctime = t->now;
	bool stores = can_be_stored(t, n);
	if (stores) {
		tree_require_copyable(t, n);
		n->stores_xattrs = true;
		n->metadata_ns = t->now;
	}
	limits_keep(t, n);
	inode_save(t, n);
	if (stores && n->id == NS_ROOT)
		change_record_root_rights(t);
	else if (stores)
		change_record_rights(t, n);
}
