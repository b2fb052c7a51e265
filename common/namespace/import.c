/*
 * Takes over what others changed in a directory of the store. The listing began at the request's time, so whatever Larder has
 * changed since then, or has yet to upload, takes precedence.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/internal.h"

static bool may_replace(struct txn *t, const NsInode *n)
{
	if (S_ISDIR(n->mode))
		return !n->entries && n->ctime <= t->q->time_ns && n->removed_ns <= t->q->time_ns;
	return n->object && n->object->seen_ns <= t->q->time_ns && !n->lease;
}

static void add(struct txn *t, const NsInode *dir, const NsInode *listed, char *path)
{
	NsInode *n = inode_new(t, listed->mode);

	n->atime = n->mtime = listed->mtime ? listed->mtime : dir->mtime;
	if (S_ISDIR(n->mode)) {
		n->listed_ns = 0;
		n->implicit = true;
	} else {
		txn_require(t, listed->object && strlen(listed->target) <= NS_PATH_MAX, -EINVAL);
		n->object = listed->object;
		n->object->path = path;
		n->object->seen_ns = t->now;
		n->target = listed->target;
		if (S_ISREG(n->mode))
			content_set_object(t, n, n->object);
		else
			n->size = strlen(n->target);
	}
	entry_add(t, dir->id, listed->name, n);
}

static void import_entry(struct txn *t, const NsInode *dir, const NsInode *listed)
{
	char *path = txn_printf(t, "%s%s", t->q->path, listed->name);
	NsInode *known = entry_find(t, dir->id, listed->name);

	if (strlen(path) >= NS_PATH_MAX || change_find(t, path) ||
	    change_exists_below(t, txn_printf(t, "%s/", path)) ||
	    (known && (!may_replace(t, known) || (S_ISDIR(known->mode) && S_ISDIR(listed->mode)))))
		return;
	/* A deletion, or the marker of an empty directory, reached the store during the listing. */
	if (dir->removed_ns > t->q->time_ns && (known ? S_ISDIR(known->mode) : listed->mode != 0))
		return;
	if (known) {
		(void)entry_remove(t, known);
		inode_destroy(t, known);
	}
	if (listed->mode)
		add(t, dir, listed, path);
}

void ns_op_import(struct txn *t)
{
	NsInode *dir = inode_get(t, t->q->inode);
	const char *path = inode_path(t, dir);

	txn_require(t, S_ISDIR(dir->mode) && path && strcmp(path, t->q->path) == 0, -ESTALE);
	reserve_check(t, path);
	for (size_t i = 0; i < t->q->n_entries; i++)
		import_entry(t, dir, t->q->entries[i]);
	dir = inode_get(t, dir->id);
	if (t->q->more || (!dir->listed_ns && dir->removed_ns > t->q->time_ns))
		return;
	dir->listed_ns = t->now;
	inode_save(t, dir);
}

void ns_op_expire(struct txn *t)
{
	t->totals->expired_ns = t->now;
}
