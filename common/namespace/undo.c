/*
 * Ends changes without the store's help, by making the tree show again what the store has: after a refusal, on an administrator's
 * request, and after a restore. None of this causes a write to the store, except that a partly copied directory is cleaned up.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/borrow.h"
#include "common/namespace/internal.h"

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

void change_note_unlinked(struct txn *t, const char *path, const NsInode *n)
{
	NsChange *c = path && n && n->unlinked_ns ? change_find(t, path) : NULL;

	if (!c)
		return;
	c->unlinked = n->id;
	c->unlinked_ns = t->now;
	change_save(t, c);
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

	if (is_unmodified) /* its bytes may have been copied into blobs for its readers */
		content_set_object(t, n, c->object);
	unlinked_remove(t, n);
	put_back(t, &p, n);
	if (is_unmodified) {
		change_yield(t, c);
		return;
	}
	change_become_upload(t, c, n);
}

void change_release_versions_at(struct txn *t, const char *path)
{
	const NsChange *c = path ? change_find(t, path) : NULL;

	if (c && (c->sealed || c->kept))
		change_release_versions(t, c);
}

void undo_to_object(struct txn *t, NsInode *n, uint64_t version)
{
	change_release_versions_at(t, inode_path(t, n)); /* they would replace that object */
	lease_delete(t, n->lease);
	n->lease = 0;
	n->unfinished = n->rights_pending = false;
	n->version = version;
	const char *path = ns_is_borrowing(n) ? inode_path(t, n) : NULL;
	if (path && strcmp(path, n->object->path) == 0)
		n->object->spilled = false; /* it has taken its lender's place */
	content_set_object(t, n, n->object);
	inode_save(t, n);
}

/* Returns one of the other names if @n has to leave them; else NULL. */
static NsInode *split_for_undo(struct txn *t, NsInode *n)
{
	return n->links > 1 && !links_have_one_version(t, n) ? links_split(t, n) : NULL;
}

static void undo_all_names(struct txn *t, NsInode *n)
{
	undo_to_object(t, n, (uint64_t)t->now);
	for (NsInode *name = links_next(t, n, 0); name; name = links_next(t, n, name->id)) {
		if (name->id == n->id)
			continue;
		undo_to_object(t, name, (uint64_t)t->now);
		change_wake(t, inode_path(t, name), t->now);
	}
}

void undo_edits(struct txn *t, NsInode *n)
{
	int error = lease_write_error(t, n);
	NsInode *rest = split_for_undo(t, n);

	if (txn_has(t, NS_LINKED_ROLLBACK) && rest && rest->lease)
		lease_abandon(t, rest, error);
	undo_all_names(t, n);
}

/* The source of a rename gets its file back, unless another file has taken its name. */
static void discard_target(struct txn *t, NsInode *n)
{
	const NsChange *source = n->object && !ns_is_borrowing(n) ? change_find(t, n->object->path) : NULL;

	txn_require(t, !n->entries, -ENOTEMPTY);
	txn_require(t, !source || (!source->claimed_ns && !change_target(t, source)), -EXDEV);
	(void)inode_release(t, n, RELEASE_DISCARDED);
	if (source)
		undo_deletion(t, source);
}

static void discard(struct txn *t, const NsChange *c)
{
	NsInode *n = change_target(t, c);

	if (n && S_ISREG(n->mode) && same_object(n->object, c->object)) {
		undo_edits(t, n);
		change_yield(t, c);
		return;
	}
	if (n)
		discard_target(t, n);
	undo_deletion(t, c);
}

static NsChange *change_named(struct txn *t)
{
	NsChange *c = change_find(t, t->q->path);

	if (!c)
		c = change_find(t, txn_printf(t, "%s/", t->q->path));
	txn_require(t, c, -ENOENT);
	return c;
}

void ns_op_discard(struct txn *t)
{
	NsChange *c = change_named(t);
	const NsInode *target = change_target(t, c), *user = change_other_user(t, c, target);

	txn_require(t, !c->claimed_ns, -EBUSY);
	txn_require(t, target || !user || !user->parent, -EXDEV);
	txn_require(t, !large_rename_covering(t, c->path), -EINPROGRESS);
	if (c->delegation) {
		delegation_abandon(t, c->delegation);
		return;
	}
	if (*c->marks) {
		marker_discard(t, c);
		return;
	}
	discard(t, change_prepare_discard(t, c));
}

void ns_op_retry(struct txn *t)
{
	bool exists = false;
	NsInode *dir = t->totals->hidden ? inode_nearest(t, txn_printf(t, "%s/", t->q->path), &exists) : NULL;

	if (exists && dir->hidden) {
		marker_reveal(t, dir);
		return;
	}
	if (marker_publish(t, txn_printf(t, "%s/", t->q->path)))
		return;
	NsChange *c = change_named(t);
	NsInode *n = change_target(t, c);

	if (n && n->unfinished && !lease_is_live(t, n->lease)) {
		n->unfinished = false;
		inode_save(t, n);
	}
	change_retry(t, c, t->q->exclusive);
}

/* ---- refusals ---- */

/* The deletions of one request, at or below @path. One that is under way is given up if it fails. */
static void undo_deletions(struct txn *t, const char *path)
{
	struct scan s = change_scan(t, path);

	for (NsChange *c; (c = change_next(t, &s, path));) {
		if (!path_is_within(c->path, path) || c->touched_ns != t->q->time_ns || *c->marks ||
		    *c->moves_to || change_target(t, c))
			continue;
		if (change_abandon(t, c))
			undo_refused(t, c, t->q->time_ns);
	}
}

static void undo_rename(struct txn *t, NsInode *n)
{
	const NsChange *at_target = change_find(t, t->q->to_path);

	if (!tree_move_back(t, n, t->q->path))
		return;
	if (n->object)
		change_wake(t, plan_parking_path(t, n->object), t->now);
	if (S_ISDIR(n->mode) || !at_target || at_target->claimed_ns)
		return;
	const NsChange *c = change_find(t, t->q->to_path);
	undo_refused(t, c ? c : at_target, t->q->time_ns);
	change_expire_listing(t, t->q->path);
}

void ns_op_undo(struct txn *t)
{
	NsInode *n = t->q->inode ? links_find(t, t->q->inode) : NULL;
	const char *path = n ? inode_path(t, n) : NULL;
	const NsChange *c = path ? change_find(t, path) : NULL;

	if (!*t->q->to_path) {
		txn_require(t, *t->q->path, -EINVAL);
		undo_deletions(t, t->q->path);
	} else if (!path || strcmp(path, t->q->to_path) != 0) {
		return; /* a later operation has built on it */
	} else if (*t->q->path) {
		undo_rename(t, n);
	} else if (c && !c->claimed_ns && !n->must_keep && !n->entries) {
		discard(t, c);
	}
}

/* ---- after a restore ---- */

/* Whatever else was pending may have been done and superseded since, and an object with the same bytes has the same validator. */
static bool is_worth_uploading(const NsChange *c, const NsInode *n)
{
	if (n && is_stored_link(n)) /* a new one replaces nothing */
		return !c->object && !*n->object->path;
	if (!n || !S_ISREG(n->mode) || n->whole)
		return false;
	if (n->lease && (c->object || n->object) && (n->unfinished || !n->edited))
		return false;
	return n->size ? n->must_keep : !n->lease && !c->object;
}

/* After a split, the other names keep the lease until restore_leases(), because is_worth_uploading() depends on it. */
void undo_restored_edits(struct txn *t, NsInode *n)
{
	NsLease *lease = txn_has(t, NS_LINKED_ROLLBACK) ? lease_find(t, n->lease) : NULL;
	const NsInode *rest = split_for_undo(t, n);

	if (rest && lease) {
		lease->inode = ns_file_id(rest);
		lease_save(t, lease);
	}
	undo_all_names(t, n);
}

static void restore_change(struct txn *t, NsChange *c)
{
	NsInode *n = change_target(t, c);

	cut_release(t, c);
	if (is_worth_uploading(c, n) && !(n->object && n->object->spilled)) {
		change_resume_restored(t, c);
		return;
	}
	if (n && S_ISREG(n->mode) && same_object(n->object, c->object)) {
		undo_restored_edits(t, n);
	} else if (n && !S_ISDIR(n->mode)) {
		(void)inode_release(t, n, RELEASE_RESTORED);
	}
	undo_restore_former(t, c);
	change_yield(t, c);
}

void restore_changes(struct txn *t)
{
	struct scan s = scan_resume(t, change_scan(t, ""));

	for (unsigned i = 0; i < PAGE_RECORDS; i++) {
		if (!scan_next(t, &s))
			return;
		restore_change(t, txn_decode(t, NS_TYPE(change), s.value));
	}
	scan_suspend(t, &s);
}

/* A writer that is still running has made commits that the backup lacks. Its next one would leave a hole in the file. */
void restore_leases(struct txn *t)
{
	struct scan s = scan_resume(t, lease_scan(t));

	for (unsigned i = 0; i < PAGE_RECORDS; i++) {
		if (!scan_next(t, &s))
			return;
		const NsLease *lease = txn_decode(t, NS_TYPE(lease), s.value);
		NsInode *n = links_get(t, lease->inode);
		txn_delete(t, s.at);
		n->lease = 0;
		n->unfinished = false;
		if (n->parent)
			inode_save(t, n);
		else
			(void)inode_release(t, n, RELEASE_RESTORED);
	}
	scan_suspend(t, &s);
}

void restore_totals(struct txn *t)
{
	t->totals->restored_ns = t->totals->expired_ns = t->now;
	t->totals->rights_expired_ns = txn_has(t, NS_STORED_ATTRIBUTES) ? t->now : 0;
	absence_forget_before(t, INT64_MAX);
}
