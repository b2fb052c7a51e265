/*
 * Hard links. The store has an object for each name, so each name has an inode record of its own and is uploaded like any file.
 * The records of one file share its id, attributes and lease, and every commit is applied to all of them.
 *
 * The file's id is that of its first record. Once that is gone, the table of links leads from the id to the others.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/internal.h"

static struct key member_key(struct txn *t, uint64_t file, uint64_t id)
{
	struct key k = key_id(t, TABLE_LINKS, file);

	key_add_number(&k, id);
	return k;
}

static NsInode *member_after(struct txn *t, uint64_t file, uint64_t after)
{
	struct scan s = scan_prefix(key_id(t, TABLE_LINKS, file));

	s.at = member_key(t, file, after + 1);
	return scan_next(t, &s) ? inode_get(t, key_number(&s.at, 1)) : NULL;
}

NsInode *links_find(struct txn *t, uint64_t id)
{
	NsInode *n = inode_find(t, id);

	return n ? n : member_after(t, id, 0);
}

NsInode *links_get(struct txn *t, uint64_t id)
{
	NsInode *n = links_find(t, id);

	txn_require(t, n, -ESTALE);
	return n;
}

NsInode *links_next(struct txn *t, const NsInode *n, uint64_t after)
{
	if (n->links > 1)
		return member_after(t, n->link_id, after);
	return after ? NULL : memcpy(txn_alloc(t, sizeof *n), n, sizeof *n);
}

void links_share(struct txn *t, const NsInode *n)
{
	for (NsInode *other = member_after(t, n->link_id, 0); other;
	     other = member_after(t, n->link_id, other->id)) {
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
		other->links = n->links;
		other->lease = n->lease;
		other->edited = n->edited;
		other->unfinished = n->unfinished;
		other->unfinished_ns = n->unfinished_ns;
		inode_save_one(t, other);
	}
}

void links_remove(struct txn *t, NsInode *n)
{
	txn_delete(t, member_key(t, n->link_id, n->id));
	NsInode *other = member_after(t, n->link_id, 0);
	if (!other)
		return;
	n->lease = 0;
	other->links--;
	other->ctime = t->now;
	if (other->links == 1 && other->id == other->link_id) {
		txn_delete(t, member_key(t, other->id, other->id));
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

	for (NsInode *name; (name = member_after(t, file, 0));) {
		first = first ? first : name->id;
		txn_delete(t, member_key(t, file, name->id));
		txn_put_number(t, member_key(t, first, name->id), 1);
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
	const NsInode *first = member_after(t, n->link_id, 0);
	uint64_t other = (first->id == n->id ? member_after(t, n->link_id, n->id) : first)->id;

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
		NsInode *name = member_after(t, n->link_id, i ? ids[i - 1] : 0);
		txn_require(t, name, -EIO);
		ids[i] = name->id;
		if (!i && !inode_find(t, n->link_id)) { /* open handles need the file's id */
			name->links = 1;
		} else {
			txn_delete(t, member_key(t, n->link_id, name->id));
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
	txn_put_number(t, member_key(t, source->link_id, source->id), 1);
	inode_save(t, source);
	txn_put_number(t, member_key(t, source->link_id, id), 1);
	*n = *source;
	n->id = id;
	n->object = is_stored_link(source) ? txn_new(t, NS_TYPE(object)) : NULL;
	n->whole = n->rights_pending = false;
	n->conflict_ns = 0;
	n->size = S_ISREG(n->mode) ? 0 : n->size;
	return n;
}

static void link_staged(struct txn *t, NsInode *source, const struct place *to)
{
	const struct extents e = content_get(t, source);

	bool borrows = S_ISREG(source->mode) && !extents_are_staged(&e, source->size);

	txn_require(t, !borrows || borrow_is_possible(t, source), -EXDEV);
	failure_admit_write(t);
	NsInode *n = t->reply.inode = links_add(t, source);
	if (borrows) {
		n->whole = true;
		borrow_begin(t, n, source->object);
		content_set_object(t, n, n->object);
	} else if (S_ISREG(n->mode)) {
		content_set(t, n, &e, source->size);
	}
	entry_add(t, to->dir->id, to->name, n);
	t->reply.to_path = inode_path(t, n);
	change_record_move(t, NULL, t->reply.to_path, n);
}

/* The store has a copy at @path already. If the file was written meanwhile, that copy stays a file of its own. */
static void link_stored(struct txn *t, NsInode *source, const struct place *to, char *path)
{
	NsObject *object = t->q->attributes->object;

	txn_require(t, object && t->q->expected && S_ISREG(source->mode), -EINVAL);
	bool same = source->version == t->q->expected->version && source->size == object->size &&
		    !lease_write_error(t, source);
	NsInode *n = t->reply.inode = same ? links_add(t, source) : inode_new(t, S_IFREG);
	if (!same)
		conflict_count(t, path);
	object->path = path;
	object->seen_ns = t->now;
	content_set_object(t, n, object);
	entry_add(t, to->dir->id, to->name, n);
	t->reply.to_path = inode_path(t, n);
	txn_require(t, t->reply.to_path && strcmp(t->reply.to_path, path) == 0, -ESTALE);
}

void ns_op_link(struct txn *t)
{
	char *reserved = t->q->n_changes ? reserve_end(t, 0)->path : NULL;
	const struct place to = tree_resolve(t, t->q->to_inode, t->q->to_path, false);
	NsInode *source = links_find(t, t->q->inode);

	txn_require(t, !to.found, -EEXIST);
	txn_require(t, source && source->parent, -ENOENT);
	txn_require(t, !S_ISDIR(source->mode), -EPERM);
	claim_note_probe(t);
	limits_admit(t);
	if (reserved)
		link_stored(t, source, &to, reserved);
	else
		link_staged(t, source, &to);
}
