/*
 * Hard links. The store has an object for each name, so each name has an inode record of its own and is uploaded like any file.
 * The records of one file share its id, attributes and lease, and every commit is applied to all of them.
 *
 * The file's id is that of its first record. Once that is gone, the table of links leads from the id to the others.
 */
#include <errno.h>

#include "common/namespace/records/private.h"

void links_remove(struct txn *t, NsInode *n)
{
	txn_delete(t, links_member_key(t, n->link_id, n->id));
	NsInode *other = links_member_after(t, n->link_id, 0);
	if (!other)
		return;
	n->lease = 0;
	other->links--;
	other->ctime = t->now;
	if (other->links == 1 && other->id == other->link_id) {
		txn_delete(t, links_member_key(t, other->id, other->id));
		other->link_id = other->links = 0;
	}
	inode_save(t, other);
}

bool links_have_one_version(struct txn *t, const NsInode *n)
{
	for (const NsInode *name = links_next(t, n, 0); name; name = links_next(t, n, name->id))
		if (!has_stored_version(name) || name->object->version != n->object->version)
			return false;
	return true;
}

/* The other names of @file become the file with the id of the first of them. */
static void renumber(struct txn *t, uint64_t file)
{
	uint64_t first = 0;

	for (NsInode *name; (name = links_member_after(t, file, 0));) {
		first = first ? first : name->id;
		txn_delete(t, links_member_key(t, file, name->id));
		txn_put_number(t, links_member_key(t, first, name->id), 1);
		name->link_id = first;
		inode_save_one(t, name);
		(void)txn_note(t, NS_ITEM(NAME), name->parent, name->name, true);
	}
}

static void begin_split(struct txn *t, const NsInode *n)
{
	const char *path = inode_path(t, n);

	conflict_count(t, path ? path : n->name);
	lease_delete(t, n->lease);
}

NsInode *links_split(struct txn *t, NsInode *n)
{
	const NsInode *first = links_member_after(t, n->link_id, 0);
	uint64_t other = (first->id == n->id ? links_member_after(t, n->link_id, n->id) : first)->id;

	begin_split(t, n);
	links_remove(t, n);
	if (n->id == n->link_id)
		renumber(t, n->link_id);
	n->link_id = n->links = 0;
	(void)txn_note(t, NS_ITEM(NAME), n->parent, n->name, true);
	return inode_get(t, other);
}

const uint64_t *links_dissolve(struct txn *t, const NsInode *n)
{
	uint64_t *ids = txn_alloc(t, n->links * sizeof *ids);

	begin_split(t, n);
	for (uint32_t i = 0; i < n->links; i++) {
		NsInode *name = links_member_after(t, n->link_id, i ? ids[i - 1] : 0);
		txn_require(t, name, -EIO);
		ids[i] = name->id;
		if (!i && !inode_find(t, n->link_id)) { /* open handles need the file's id */
			name->links = 1;
		} else {
			txn_delete(t, links_member_key(t, n->link_id, name->id));
			name->link_id = name->links = 0;
		}
		name->ctime = t->now;
		inode_save_one(t, name);
		(void)txn_note(t, NS_ITEM(NAME), name->parent, name->name, true);
	}
	return ids;
}

/* A link publishes an open file, unless a write fails before that is synced. */
static void finish_by_link(struct txn *t, NsInode *n)
{
	NsLease *lease = txn_has(t, NS_FAILED_WRITES) && n->unfinished ? lease_find(t, n->lease) : NULL;

	n->unfinished = false;
	if (!lease)
		return;
	txn_require(t, !lease->write_error, -EIO);
	lease->linked_unsynced = true;
	lease_save(t, lease);
}

NsInode *links_add(struct txn *t, NsInode *source)
{
	NsInode *n = inode_new(t, source->mode);
	uint64_t id = n->id;

	txn_require(t, source->links < NS_LINKS_MAX, -EMLINK);
	limits_keep(t, source);
	if (!source->link_id && source->object) /* an edited file's object has some older version */
		source->object->version = source->whole ? source->version : ~source->version;
	source->link_id = ns_file_id(source);
	source->links = MAX(source->links, 1u) + 1;
	source->ctime = t->now;
	finish_by_link(t, source);
	txn_put_number(t, links_member_key(t, source->link_id, source->id), 1);
	inode_save(t, source);
	txn_put_number(t, links_member_key(t, source->link_id, id), 1);
	*n = *source;
	n->id = id;
	n->object = is_stored_link(source) ? txn_new(t, NS_TYPE(object)) : NULL;
	n->whole = n->rights_pending = false;
	n->conflict_ns = 0;
	n->size = S_ISREG(n->mode) ? 0 : n->size;
	return n;
}
