/*
 * Turns what happens in the tree into changes: files that are created, written, closed, moved or unlinked.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"
#include "common/namespace/unseen.h"

/* Keeps what ordering and undoing need to know of a modification. */
static void note_modification(struct txn *t, NsChange *c, const NsInode *before, bool has_data, bool has_base)
{
	if (before && before->id && !has_data && change_is_unmodified(c, before)) {
		c->former = txn_alloc(t, sizeof *c->former);
		*c->former = *before;
		c->former->name = NULL;
		c->former->link_id = c->former->links = c->former->imported_bytes = 0;
	}
	if (!has_data && !path_ends_with(c->path, "/")) {
		order_note_removal(t, c);
	} else if (c->removed) {
		c->removed = false;
		c->closed_ns = 0;
	}
	if (has_data && t->q->op == NS_OP(CREATE))
		c->commit = policy_is_commit_file(t, c->path);
	c->abandoned = c->deletes_marker = false;
	c->not_before_ns = has_base ? c->not_before_ns : 0;
	if (t->q->urgent ||
	    ((c->refused || (txn_has(t, NS_UPLOAD_COSTS) && c->error == EFBIG)) && !has_data && c->bytes) ||
	    c->lost || c->blocked)
		failure_clear(c);
}

/* The node that has the data uploads it. */
static char *uploader_of(const struct txn *t)
{
	const NsBlob *b = txn_has(t, NS_PLACEMENT) && t->q->n_blobs ? t->q->blobs[0] : NULL;

	return b && b->n_holders ? b->holders[0] : t->q->node;
}

/* Whether the request gives the path of @after new content, or deletes a path. A file that is renamed away leaves its notice. */
static bool supersedes_undo(const struct txn *t, const NsInode *after)
{
	const Larder__Ns__Request__Op op = t->q->op;

	return op == NS_OP(REMOVE) ||
	       (after && (op == NS_OP(COMMIT) || op == NS_OP(CONCAT) || op == NS_OP(CREATE) ||
			  op == NS_OP(RENAME) || op == NS_OP(LINK)));
}

static void record(struct txn *t, char *path, const NsInode *before, const NsInode *after, int64_t since_ns)
{
	if (!path)
		return;
	size_t len = strlen(path);
	/* These requests must not fail, so it is left to the store to refuse the name. */
	bool is_background = t->rename_ns || (txn_has(t, NS_BACKGROUND_COPIES) &&
					      (t->q->op == NS_OP(CLAIM) || t->q->op == NS_OP(FINISH)));
	txn_require(t, before || is_background || len <= t->q->path_max, -ENAMETOOLONG);
	reserve_check(t, path);
	if (supersedes_undo(t, after))
		conflict_forget_undo(t, path);
	NsChange *c = change_find(t, path);
	if (!c)
		c = change_new(t, path, before);
	bool has_data = after && (S_ISREG(after->mode) || is_stored_link(after));
	if (!has_data && path[len - 1] != '/' && !c->object && !c->claimed_ns && !c->uncertain &&
	    !c->sealed) {
		change_drop(t, path);
		return;
	}
	const NsInode *base = base_pending(t, c, after);
	bool keeps_base =
		base && before; /* a write to a rewrite changes nothing that the store is to get next */
	if (txn_has(t, NS_UPLOAD_ORDER))
		note_modification(t, c, before, has_data, keeps_base);
	if (txn_has(t, NS_REPLACED_MODES) && before && S_ISDIR(before->mode) &&
	    is_private_directory(before)) {
		c->private_until_ns = t->now;
		c->cursor = ns_text("");
	}
	scope_assign(t, c, path, NULL);
	if (is_delegated_request(t))
		since_ns = t->delegation->granted_ns;
	if (!since_ns)
		since_ns = t->rename_ns;
	if (since_ns) {
		c->since_ns = MIN(c->since_ns, since_ns);
		c->next_since_ns = MIN(c->next_since_ns, since_ns);
	}
	c->touched_ns = t->now;
	c->bytes = has_data ? MAX(after->size, base ? base->size : 0) : 0;
	if (t->q->urgent) {
		c->urgent_ns = t->now;
		c->error = 0;
	}
	c->urgent_ns = MAX(c->urgent_ns, t->totals->flushed_ns);
	if (!c->claimed_ns && !c->refused && !((c->sealed || keeps_base) && c->error)) {
		c->node = change_is_passed_on(c) ? c->node : uploader_of(t);
		change_schedule(t, c, t->now + change_delay(t));
	}
	change_save(t, c);
}

void change_record(struct txn *t, char *path, const NsInode *before, const NsInode *after)
{
	record(t, path, before, after, 0);
}

void change_record_write(struct txn *t, const NsInode *n, int64_t since_ns)
{
	record(t, inode_path(t, n), n, n, since_ns);
}

/* A pending upload takes them along, and is not put off for that. */
void change_record_rights(struct txn *t, const NsInode *n)
{
	for (NsInode *name = NULL; (name = links_next(t, n, name ? name->id : 0));) {
		bool has_object = S_ISREG(n->mode) || S_ISDIR(n->mode) ||
				  (txn_has(t, NS_STORED_ATTRIBUTES) && is_stored_link(n));
		char *path = name->parent && has_object ? inode_path(t, name) : NULL;
		if (!path)
			continue;
		name->rights_pending = true;
		inode_save_one(t, name);
		if (S_ISDIR(n->mode) || !change_find(t, path))
			record(t, path, name, name, 0);
	}
}

void change_record_link(struct txn *t, NsInode *n)
{
	char *path = inode_path(t, n);

	if (!path || strlen(path) > t->q->path_max)
		return;
	n->object = txn_new(t, NS_TYPE(object));
	inode_save(t, n);
	change_record_move(t, NULL, path, n);
}

static void record_close(struct txn *t, const char *path, const NsInode *n, const NsChange *moved)
{
	NsChange *c = path && txn_has(t, NS_UPLOAD_ORDER) ? change_find(t, path) : NULL;

	if (!c || c->removed)
		return;
	scope_assign(t, c, path, moved);
	order_note_close(t, c, n, moved ? moved->first_closed_ns : 0);
	/* The writer's own close is still to come, and has to count even if it brings no data. */
	c->only_synced = n->unfinished && txn_has(t, NS_VERSIONS_FOLLOW_RENAMES) && !txn_has(t, NS_BASES);
	change_save(t, c);
	marker_note_close(t, c);
}

void change_record_close(struct txn *t, const NsInode *n)
{
	for (const NsInode *name = NULL; (name = links_next(t, n, name ? name->id : 0));) {
		const char *path = inode_path(t, name);
		const NsChange *c = path && txn_has(t, NS_UPLOAD_ORDER) ? change_find(t, path) : NULL;
		if (!c || (c->closed_ns >= c->touched_ns && !c->only_synced))
			continue;
		if (c->closed_ns)
			change_prepare(t, path, name, MODIFY_CLOSE);
		record_close(t, path, name, NULL);
	}
}

static void record_directory_move(struct txn *t, char *from, const char *to, const NsChange *old)
{
	NsChange *c = to && txn_has(t, NS_UPLOAD_ORDER) ? change_find(t, to) : NULL;

	if (!c)
		return;
	c->like = old && *old->like ? old->like : from;
	change_save(t, c);
}

/* Whether the unfinished @n brings an earlier version to the path @to, which gives it a place in the order there. */
static bool brings_version(struct txn *t, const char *to, const NsInode *n, const NsVersion *kept)
{
	if (txn_has(t, NS_BASES))
		return !n->is_stream && base_record(t, n);
	return kept || kept_is_outdated_at(t, to, n);
}

/* Whoever waits for a file must also wait for it under its new name, so the change keeps its age. */
void change_record_move(struct txn *t, char *from, char *to, const NsInode *n)
{
	const NsChange *old = from ? change_find(t, from) : NULL;
	NsVersion *kept = to && !txn_has(t, NS_BASES) ? kept_copy_for_move(t, old, n) : NULL;

	record(t, from, n, NULL, 0);
	record(t, to, NULL, n, old ? old->since_ns : 0);
	if (S_ISDIR(n->mode))
		record_directory_move(t, from, to, old);
	else if (!n->unfinished || (old && old->closed_ns) || brings_version(t, to, n, kept))
		record_close(t, to, n, old);
	if (kept)
		kept_adopt(t, change_find(t, to), kept);
}

void change_record_create(struct txn *t, char *path, NsInode *n)
{
	change_record(t, path, NULL, n);
	if (S_ISDIR(n->mode))
		marker_note_mkdir(t, path);
	if (S_ISLNK(n->mode) && t->q->stores_links)
		change_record_link(t, n);
	if (S_ISREG(n->mode) && !n->lease && t->q->write_back)
		change_record_close(t, n);
}

void change_record_unlink(struct txn *t, NsInode *n)
{
	char *path = inode_path(t, n);

	change_record(t, path, n, NULL);
	base_release(t, n);
	(void)entry_remove(t, n);
	if (S_ISDIR(n->mode))
		marker_note_removal(t, path, n, NULL);
}

void change_prepare_removal(struct txn *t, const char *path, const NsInode *n)
{
	change_prepare(t, path, n, MODIFY_UNLINK);
	order_note_drop(t, path);
}

void change_record_rename(struct txn *t, char *from, char *to, NsInode *n)
{
	change_record_move(t, from, to, n);
	if (!S_ISDIR(n->mode))
		return;
	n->rights_pending = needs_marker(t, n);
	n->removed_ns = t->now;
	n->maker = 0;
	inode_save(t, n);
	marker_note_removal(t, from, n, to);
}

/* Whoever waits for the upload of an overwritten object now waits for its successor. */
void change_inherit_age(struct txn *t, const NsChange *superseded)
{
	NsChange *c = superseded ? change_find(t, superseded->path) : NULL;

	if (!c)
		return;
	c->since_ns = MIN(c->since_ns, superseded->since_ns);
	if (c->closed_ns && !c->removed && superseded->first_closed_ns)
		c->first_closed_ns = MIN(c->first_closed_ns, superseded->first_closed_ns);
	change_save(t, c);
	change_wake(t, c->path, c->due_ns);
}

void change_record_late_upload(struct txn *t, NsObject *object)
{
	record(t, object->path, &(NsInode){NS_INIT(inode), .object = object}, NULL, 0);
}

void change_record_marker_deletion(struct txn *t, const char *path)
{
	NsChange *c = request_follows_markers(t) && path ? change_find(t, path) : NULL;

	if (!c)
		return;
	c->deletes_marker = true;
	change_save(t, c);
}

void change_note_replaceable(struct txn *t, char *path, const NsInode *n)
{
	NsChange *c = path ? change_find(t, path) : NULL;

	if (!path || !t->q->replaceable ||
	    (c && c->object && ns_same_validator(c->object, t->q->replaceable)))
		return;
	if (!c)
		c = change_new(t, path, NULL);
	bool is_unseen = txn_has(t, NS_KEPT_WINNERS) && ns_is_unseen(t->q->replaceable);

	if (is_unseen && c->replaceable) /* an object that an earlier request has seen still needs no copy */
		c->replaceable->version = t->q->replaceable->version;
	else
		c->replaceable = t->q->replaceable;
	c->uncertain |= !is_unseen;
	c->node = *c->node ? c->node : t->q->node;
	change_save(t, c);
	if (!n)
		change_record(t, path, NULL, NULL);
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

void change_record_first_sync(struct txn *t, const NsInode *n, bool is_new_version)
{
	for (const NsInode *name = NULL; (name = links_next(t, n, name ? name->id : 0));) {
		const char *path = inode_path(t, name);
		NsChange *c = path ? change_find(t, path) : NULL;
		/* An earlier sync does not count if the file was still empty, as after a shell's redirection. */
		if (!c || (!is_new_version && (c->closed_ns || c->sealed || has_stored_version(name))))
			continue;
		if (c->closed_ns) {
			change_prepare(t, path, name, MODIFY_CLOSE);
			c = change_find(t, path);
		}
		order_note_close(t, c, name, 0);
		c->only_synced = true;
		change_save(t, c);
	}
}
