/*
 * Makes hard links.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/changes/changes.h"
#include "common/namespace/records/records.h"
#include "common/namespace/tree/private.h"

static void link_staged(struct txn *t, NsInode *source, const struct place *to)
{
	const struct extents e = content_get(t, source);

	bool borrows = S_ISREG(source->mode) && !extents_are_staged(&e, source->size);

	txn_require(t, !borrows || borrow_is_possible(t, source), -EXDEV);
	failure_admit_write(t);
	rewrite_prepare_finish(t, source);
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
	if (same)
		rewrite_prepare_finish(t, source);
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

	/* The store has accepted the copy only where nothing else was, so this is an import of that copy, or outdated. */
	if (reserved && to.found && ns_is_plain_object(to.found) && txn_has(t, NS_LINK_RETRIES))
		(void)inode_release(t, to.found, RELEASE_STORED);
	else
		txn_require(t, !to.found, -EEXIST);
	txn_require(t, source && source->parent, -ENOENT);
	txn_require(t, !S_ISDIR(source->mode), -EPERM);
	stand_in_check(t, source);
	claim_note_probe(t);
	limits_admit(t);
	if (reserved)
		link_stored(t, source, &to, reserved);
	else
		link_staged(t, source, &to);
}
