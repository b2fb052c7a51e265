/*
 * Makes a path show the store's object again, after its deletion or replacement was given up.
 */
#include <string.h>

#include "common/namespace/changes/changes.h"
#include "common/namespace/records/records.h"
#include "common/namespace/undo/undo.h"

/* Where @path would be. The directory is NULL if it is gone, or if the name is taken. */
static struct place free_place(struct txn *t, const char *path)
{
	const char *slash = strrchr(path, '/');
	char *name = ns_text(slash ? slash + 1 : path);
	bool exact;
	NsInode *dir = inode_nearest(t, txn_printf(t, "%.*s", (int)(name - path), path), &exact);

	return (struct place){.dir = exact && !entry_find(t, dir->id, name) ? dir : NULL, .name = name};
}

static void put_back(struct txn *t, const struct place *p, NsInode *n)
{
	entry_add(t, p->dir->id, p->name, n);
	change_wake(t, inode_path(t, p->dir), t->now); /* an empty directory would have needed a marker */
}

static bool knows_former(const NsChange *c)
{
	return c->former && same_object(c->former->object, c->object);
}

void undo_restore_former(struct txn *t, const NsChange *c)
{
	const struct place p = knows_former(c) ? free_place(t, c->path) : (struct place){0};

	if (!p.dir)
		return;
	NsInode n = *c->former;
	n.id = inode_new(t, n.mode)->id;
	n.lease = 0;
	n.conflict_ns = 0;
	if (S_ISREG(n.mode)) {
		n.size = 0;
		content_set_object(t, &n, c->object);
	}
	put_back(t, &p, &n);
}

void undo_deletion(struct txn *t, const NsChange *c)
{
	const NsInode *user = change_other_user(t, c, NULL);

	if (!c->spills && (!user || !user->parent)) {
		undo_restore_former(t, c);
		change_yield(t, c);
		return;
	}
	/* A temporary object, or that of a renamed file, which still has to copy it. */
	change_become_deletion(t, c);
}

/* The file that the request of @time_ns has unlinked from the path of @c, if it can return. */
static NsInode *unlinked_by(struct txn *t, const NsChange *c, int64_t time_ns)
{
	NsInode *n = c->unlinked && c->unlinked_ns == time_ns ? inode_find(t, c->unlinked) : NULL;

	return n && n->unlinked_ns && (n->lease || !n->unfinished) ? n : NULL;
}

void undo_refused(struct txn *t, const NsChange *c, int64_t time_ns)
{
	NsInode *n = unlinked_by(t, c, time_ns);
	const struct place p = n ? free_place(t, c->path) : (struct place){0};
	if (!p.dir) {
		undo_deletion(t, c);
		return;
	}
	bool is_unmodified = knows_former(c) && c->former->id == n->id && c->former->version == n->version;

	if (n->object && !same_object(n->object, c->object) && txn_has(t, NS_PARKING_FOR_OPEN_FILES))
		change_wake(t, n->object->path, t->now);
	if (is_unmodified) /* its bytes may have been copied for its readers */
		content_set_object(t, n, c->object);
	unlinked_remove(t, n);
	put_back(t, &p, n);
	if (is_unmodified) {
		change_yield(t, c);
		return;
	}
	change_become_upload(t, c, n);
}
