/*
 * Tells listings that a change has made them outdated.
 */
#include <string.h>

#include "common/namespace/changes/changes.h"
#include "common/namespace/records/records.h"

static NsInode *directory_of(struct txn *t, const char *path)
{
	bool exact;
	NsInode *n = inode_nearest(t, path, &exact);

	return exact ? inode_get(t, n->parent) : n;
}

void change_note_removal(struct txn *t, const char *path)
{
	NsInode *dir = directory_of(t, path);

	dir->removed_ns = t->now;
	inode_save(t, dir);
	listing_note_removal(t, path);
	/* The store may have lost the prefixes too that the tree no longer has. */
	const char *known = txn_has(t, NS_NAME_IMPORTS) ? inode_path(t, dir) : NULL;
	for (const char *slash = known ? path + strlen(known) : ""; (slash = strchr(slash, '/')); slash++)
		listing_note_removal(t, txn_printf(t, "%.*s", (int)(slash - path), path));
}

/* Nodes do not check an immutable file when its directory's listing expires, so the file itself has to tell them. */
static void expire_file(struct txn *t, const char *path)
{
	bool exact;
	NsInode *n = inode_nearest(t, path, &exact);

	if (!exact || !S_ISREG(n->mode))
		return;
	n->uncertain_ns = t->now;
	inode_save_one(t, n);
}

void change_expire_listing(struct txn *t, const char *path)
{
	NsInode *dir = directory_of(t, path);

	if (txn_has(t, NS_NAME_IMPORTS))
		expire_file(t, path);
	dir->listed_ns = MIN(dir->listed_ns, LISTING_STALE);
	inode_save(t, dir);
	const char *name = path;
	for (const NsInode *above = dir; above->parent; above = inode_get(t, above->parent))
		name += strlen(above->name) + 1;
	(void)txn_note(t, NS_ITEM(NAME), dir->id, txn_printf(t, "%.*s", (int)strcspn(name, "/"), name), true);
	(void)txn_note(t, NS_ITEM(NAMES), dir->id, "", true);
}

void change_yield(struct txn *t, const NsChange *c)
{
	change_expire_listing(t, c->path);
	change_drop(t, c->path);
}
