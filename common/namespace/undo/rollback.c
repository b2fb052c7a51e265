/*
 * Rolls back a file whose writer ended without closing it, to its last closed version or to the store's object.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/borrow.h"
#include "common/namespace/changes/changes.h"
#include "common/namespace/records/records.h"
#include "common/namespace/undo/undo.h"

#define NO_VERSION UINT64_MAX

static NsChange *change_of(struct txn *t, const NsInode *n)
{
	const char *path = inode_path(t, n);

	return path ? change_find(t, path) : NULL;
}

/* Whether the object of @n has content that @n once had. A link borrows such an object; a copy may have used only a part. */
static bool has_earlier_object(const NsInode *n)
{
	return has_stored_version(n) || (ns_is_borrowing(n) && n->object->of_link);
}

static bool has_earlier_content(struct txn *t, const NsChange *c, const NsInode *n)
{
	return has_earlier_object(n) || change_last_closed(t, c, n);
}

/* Whether a file without earlier content has to go, so that it replaces no object and publishes no commit file. */
static bool must_be_removed(const NsChange *c)
{
	return (c->object || c->commit) && !c->claimed_ns;
}

bool undo_keeps_file(struct txn *t, const NsInode *n)
{
	return has_earlier_content(t, change_of(t, n), n);
}

/* Ends the rewrite of the name @n without finishing it. The caller gives it other content, and saves it. */
static void abort_rewrite(struct txn *t, NsInode *n)
{
	base_release(t, n);
	lease_delete(t, n->lease);
	n->lease = 0;
	n->unfinished = false;
}

static void return_to_version(struct txn *t, NsChange *c, NsInode *n, const NsInode *closed)
{
	content_restore(t, n, closed);
	abort_rewrite(t, n);
	if (n->object && n->object->spilled)
		change_wake(t, n->object->path, t->now);
	n->object = closed->object;
	if (closed->whole)
		content_set_object(t, n, closed->object);
	inode_save(t, n);
	change_return_to_version(t, c, n);
}

/* Makes the one name @n its object again, with @version. It ends the lease and saves @n. */
static void undo_to_object(struct txn *t, NsInode *n, uint64_t version)
{
	change_release_versions_at(t, inode_path(t, n)); /* they would replace that object */
	abort_rewrite(t, n);
	n->rights_pending = false;
	n->version = version;
	const char *path = ns_is_borrowing(n) ? inode_path(t, n) : NULL;
	if (path && strcmp(path, n->object->path) == 0)
		n->object->spilled = false; /* it has taken its lender's place */
	content_set_object(t, n, n->object);
	inode_save(t, n);
}

/* @version becomes the version of @n if it returns to its object. */
static void return_to_earlier_content(struct txn *t, NsChange *c, NsInode *n, uint64_t version)
{
	const NsInode *closed = change_last_closed(t, c, n);
	bool keeps_chmod = txn_has(t, NS_LINKED_ROLLBACK) && n->rights_pending;

	if (closed) {
		return_to_version(t, c, n, closed);
		return;
	}
	if (txn_has(t, NS_LINKED_ROLLBACK))
		undo_to_object(t, n, version);
	else
		undo_edits(t, n);
	if (keeps_chmod) {
		n->rights_pending = true;
		inode_save(t, n);
	}
	change_record(t, c->path, n, n);
}

/* The version that the name @n can return to by itself. Imported files have version 0. */
static uint64_t earlier_version(struct txn *t, const NsChange *c, const NsInode *n)
{
	const NsInode *closed = change_last_closed(t, c, n);

	return closed ? closed->version : has_earlier_object(n) ? n->object->version : NO_VERSION;
}

/* The most recent closed version that any name of @n has kept, or NULL. */
static const NsInode *latest_closed(struct txn *t, const NsInode *n)
{
	const NsInode *latest = NULL;
	int64_t latest_rank = 0;

	for (const NsInode *name = links_next(t, n, 0); name; name = links_next(t, n, name->id)) {
		const NsChange *c = change_of(t, name);
		const NsInode *closed = change_last_closed(t, c, name);
		if (!closed)
			continue;
		/* Bases have one version. A staged one suits every name. */
		int64_t rank = txn_has(t, NS_BASES) ? !closed->whole : kept_last_version(c)->closed_ns;
		if (!latest || rank > latest_rank) {
			latest = closed;
			latest_rank = rank;
		}
	}
	return latest;
}

/* Whether the name @n can return to @closed, which another name has kept. Its own last closed version may be newer. */
static bool can_adopt(struct txn *t, const NsChange *c, const NsInode *n, const NsInode *closed)
{
	if (!closed || (!c->closed_ns && has_earlier_content(t, c, n)))
		return false;
	const struct extents e = content_get(t, closed);
	return extents_are_staged(&e, closed->size) || same_object(n->object, closed->object);
}

/* Gives all names of @n the content that has @version. That is @closed, if one of them has kept it. */
static void return_together(struct txn *t, const NsInode *n, const NsInode *closed, uint64_t version)
{
	uint64_t *ids_with_version = txn_alloc(t, n->links * sizeof *ids_with_version);
	size_t count = 0;

	/* The names that have the version go last, because returning to a closed version deletes its record. */
	for (NsInode *name = links_next(t, n, 0); name; name = links_next(t, n, name->id)) {
		NsChange *c = change_of(t, name);
		if (!closed || earlier_version(t, c, name) == version) {
			ids_with_version[count++] = name->id;
			continue;
		}
		NsInode adopted = *closed;
		adopted.object = name->object;
		adopted.whole &= same_object(name->object, closed->object);
		return_to_version(t, c, name, &adopted);
	}
	for (size_t i = 0; i < count; i++) {
		NsInode *name = inode_get(t, ids_with_version[i]);
		return_to_earlier_content(t, change_of(t, name), name, version);
	}
}

/* If the names cannot all get the same content, they become separate files. */
static bool undo_linked(struct txn *t, NsInode *n)
{
	const NsInode *closed = latest_closed(t, n);
	uint64_t version = closed ? closed->version : earlier_version(t, change_of(t, n), n);
	bool can_undo = false, stay_linked = version != NO_VERSION;
	int error = lease_write_error(t, n);

	for (const NsInode *name = links_next(t, n, 0); name; name = links_next(t, n, name->id)) {
		const NsChange *c = change_of(t, name);
		if (!c) /* the store has the present content already */
			return false;
		can_undo |= has_earlier_content(t, c, name) || must_be_removed(c);
		stay_linked &= earlier_version(t, c, name) == version || can_adopt(t, c, name, closed);
	}
	if (!can_undo)
		return false;
	if (stay_linked) {
		return_together(t, n, closed, version);
	} else {
		const uint64_t *ids = links_dissolve(t, n);
		for (uint32_t i = 0; i < n->links; i++)
			lease_abandon(t, inode_get(t, ids[i]), error);
	}
	const NsInode *saved = inode_find(t, n->id);
	if (saved)
		*n = *saved;
	return true;
}

const char *undo_moving_path(struct txn *t, const NsInode *n)
{
	if (!n->unfinished || !t->totals->moves)
		return NULL;
	for (const NsInode *name = links_next(t, n, 0); name; name = links_next(t, n, name->id)) {
		const char *path = inode_path(t, name);
		if (path && large_rename_covering(t, path))
			return path;
	}
	return NULL;
}

void undo_require_recorded_names(struct txn *t, const NsInode *n)
{
	const char *path = undo_moving_path(t, n);

	if (path)
		reserve_check(t, path);
}

bool undo_unfinished(struct txn *t, NsInode *n)
{
	NsChange *c = n->unfinished && !n->is_stream ? change_of(t, n) : NULL;

	undo_require_recorded_names(t, n);
	if (!c)
		return false;
	if (txn_has(t, NS_LINKED_ROLLBACK) && n->links > 1)
		return undo_linked(t, n);
	if (has_earlier_content(t, c, n)) {
		return_to_earlier_content(t, c, n, (uint64_t)t->now);
		return true;
	}
	if (!must_be_removed(c))
		return false;
	(void)inode_release(t, n, RELEASE_UNACKNOWLEDGED);
	undo_deletion(t, c);
	return true;
}

/* A new inode without a name that shares the blobs of @n; NULL if @n has no data, or has some in an object. */
static NsInode *clone_staged(struct txn *t, const NsInode *n)
{
	const struct extents e = content_get(t, n);

	return e.count && extents_are_staged(&e, n->size) ? content_clone(t, n, &e) : NULL;
}

/* Whether no name of @n has an earlier version or an upload under way. */
static bool is_new_file(struct txn *t, const NsInode *n)
{
	for (const NsInode *name = links_next(t, n, 0); name; name = links_next(t, n, name->id)) {
		const NsChange *c = change_of(t, name);
		if (!c || has_earlier_content(t, c, name) || c->object || (c->commit && !n->link_id) ||
		    c->claimed_ns || c->uncertain)
			return false;
	}
	return true;
}

/* Turns each name of the new file @n into a conflict copy, or removes it if there is no data. */
static void set_fragment_aside(struct txn *t, NsInode *n)
{
	abort_rewrite(t, n);
	t->totals->garbage++;
	inode_save(t, n);
	for (NsInode *name = links_next(t, n, 0); name; name = links_next(t, n, name->id)) {
		const NsChange *c = change_of(t, name);
		if (content_get(t, name).count) {
			conflict_keep_both(t, c, name, NS_REASON(WRITE_FAILED));
			continue;
		}
		(void)inode_release(t, name, RELEASE_UNACKNOWLEDGED);
		undo_deletion(t, c);
	}
}

static void set_aside(struct txn *t, char *path, uint64_t dir, NsInode *copy, NsReason why)
{
	(txn_has(t, NS_KEPT_COPIES) ? kept_file_add : conflict_add_copy)(t, path, dir, copy, why);
}

static bool undo_failed_write(struct txn *t, NsInode *n, int error)
{
	char *path = txn_has(t, NS_FAILED_WRITES) && n->unfinished ? inode_path(t, n) : NULL;
	bool was_killed = error == EOWNERDEAD;
	uint64_t dir = n->parent;

	/* What a killed job has logged to a new file is stored, as on a local disk. */
	if (path && !was_killed && is_new_file(t, n)) {
		set_fragment_aside(t, n);
		return true;
	}
	NsInode *copy = path && was_killed ? clone_staged(t, n) : NULL;
	bool is_undone = undo_unfinished(t, n);

	if (copy && is_undone)
		set_aside(t, path, dir, copy, NS_REASON(WRITER_KILLED));
	else if (copy)
		(void)inode_release(t, copy, RELEASE_VERSION);
	if (is_undone && was_killed && path && txn_has(t, NS_KILL_REPORTS))
		conflict_note_undo(t, path);
	return is_undone;
}

/* Whether undoing @n would only return to a shorter part of the same writer's output. */
static bool is_uploaded_log(struct txn *t, const NsInode *n)
{
	if (!n->unfinished)
		return false;
	for (const NsInode *name = links_next(t, n, 0); name; name = links_next(t, n, name->id)) {
		const NsChange *c = has_stored_version(name) ? change_of(t, name) : NULL;
		if (c && object_is_beginning_of(name->object, name) && !change_last_closed(t, c, name))
			return true;
	}
	return false;
}

static bool belongs_to_commit(struct txn *t, const char *path)
{
	for (const char *slash = path; (slash = strchr(slash, '/')); slash++)
		if (policy_is_commit_directory(t, path, (size_t)(slash - path)))
			return true;
	return policy_is_commit_file(t, path) || (txn_has(t, NS_KEPT_COPIES) && marker_above(t, path));
}

/* Keeps a copy of what an undo of @n would return to. False if that needs an object which may be changing. */
static bool set_earlier_version_aside(struct txn *t, const NsChange *c, const NsInode *n)
{
	const NsInode *base = base_find(t, n);
	NsObject *object = base ? base->object : has_earlier_object(n) ? n->object : c->object;
	NsInode earlier = base ? *base : *n;

	if (!base)
		earlier.size = object ? object->size : 0;
	if (!earlier.size || (base && n->killed_version && base->version == n->killed_version) ||
	    (n->killed_version && kept_file_find(t, n->parent, n->name)))
		return true;
	const struct extents e =
		base ? content_get(t, base) : (struct extents){&(struct extent){.length = earlier.size}, 1};
	bool borrows = !extents_are_staged(&e, earlier.size);

	if (borrows && (!object || object->spilled || object_is_in_flux(t, object->path)))
		return false;
	if (txn_has(t, NS_KEPT_COPIES) && !kept_file_name(t, c->path))
		return false;
	earlier.name = n->name;
	NsInode *copy = content_clone(t, &earlier, &e);
	if (borrows)
		borrow_begin(t, copy, object);
	set_aside(t, c->path, n->parent, copy, NS_REASON(REPLACED_BY_KILLED));
	return true;
}

bool undo_spares_written(struct txn *t, NsInode *n)
{
	bool may_stay = t->q->keeps_written && t->q->error == EOWNERDEAD && n->unfinished && !n->is_stream &&
			(txn_has(t, NS_KEPT_COPIES) || (n->size && n->links <= 1));
	const NsChange *c = may_stay ? change_of(t, n) : NULL;

	if (!c || belongs_to_commit(t, c->path) || is_uploaded_log(t, n))
		return false;
	undo_require_recorded_names(t, n);
	if (!set_earlier_version_aside(t, c, n))
		return false;
	n->killed_version = n->version;
	return true;
}

bool undo_unclosed(struct txn *t, NsInode *n, int error)
{
	bool has_failed_write = error && error != EOWNERDEAD && error != ECONNABORTED;

	if (!has_failed_write && is_uploaded_log(t, n))
		return false;
	return error ? undo_failed_write(t, n, error) : undo_unfinished(t, n);
}

void lease_finish_file(struct txn *t, NsInode *n)
{
	file_finish(t, n);
	n->lease = 0;
	inode_save(t, n);
	if (t->q->write_back)
		change_record_close(t, n);
	change_wake_file(t, n);
}

void lease_abandon(struct txn *t, NsInode *n, int error)
{
	if (!undo_unclosed(t, n, error))
		lease_finish_file(t, n);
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
