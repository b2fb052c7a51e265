/*
 * Saves inode records, and keeps the records of a file's hard links alike.
 */
#include <string.h>

#include "common/namespace/borrow.h"
#include "common/namespace/records/private.h"

void inode_note_change(struct txn *t, const NsInode *n, bool deleted)
{
	delegation_check(t, n);
	NsCacheItem *item = txn_note(t, NS_ITEM(INODE), n->id, "", true);

	if (item) {
		item->file = ns_file_id(n);
		item->deleted = deleted;
	}
	if (n->link_id && (item = txn_note(t, NS_ITEM(INODE), n->link_id, "", true)))
		item->file = n->link_id;
}

void inode_save_one(struct txn *t, const NsInode *n)
{
	NsInode saved = *n;

	if (!ns_is_borrowing(n) || strcmp(n->borrowed_from, n->object->path) != 0)
		borrow_end(t, &saved);
	usage_update(t, n->id, n);
	uses_update(t, n);
	txn_put(t, key_id(t, TABLE_INODE, n->id), &saved.base);
	inode_note_change(t, n, false);
}

/* Gives the other names of @n its attributes and its lease. */
static void links_share(struct txn *t, const NsInode *n)
{
	for (NsInode *other = links_member_after(t, n->link_id, 0); other;
	     other = links_member_after(t, n->link_id, other->id)) {
		if (other->id == n->id)
			continue;
		/* Whatever else is shared changes together with ctime. */
		if (other->ctime == n->ctime && other->lease == n->lease &&
		    other->unfinished == n->unfinished && other->links == n->links)
			return;
		other->mode = n->mode;
		other->uid = n->uid;
		other->gid = n->gid;
		other->defaults = n->defaults;
		other->atime = n->atime;
		other->mtime = n->mtime;
		other->has_mtime = n->has_mtime;
		other->overridden = n->overridden;
		other->ctime = n->ctime;
		other->xattrs = n->xattrs;
		other->n_xattrs = n->n_xattrs;
		other->stores_xattrs = n->stores_xattrs;
		other->metadata_ns = n->metadata_ns;
		other->links = n->links;
		other->lease = n->lease;
		other->edited = n->edited;
		other->unfinished = n->unfinished;
		other->unfinished_ns = n->unfinished_ns;
		inode_save_one(t, other);
	}
}

void inode_save(struct txn *t, const NsInode *n)
{
	inode_save_one(t, n);
	if (n->links > 1)
		links_share(t, n);
}
