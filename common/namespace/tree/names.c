/*
 * Creates and removes names, and sets attributes.
 */
#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/namespace/changes/changes.h"
#include "common/namespace/mirror/mirror.h"
#include "common/namespace/records/records.h"
#include "common/namespace/sharing/sharing.h"
#include "common/namespace/tree/private.h"
#include "common/namespace/undo/undo.h"

/* Whether the mode of the directory @n keeps someone from reading. */
static bool is_private(const NsInode *n)
{
	return !(n->defaults & NS_ATTR(MODE)) && (n->mode & 0555) != 0555;
}

/* A record that arrives after a takeover leaves out what others have set since its holder saw @n. */
static uint32_t mask_to_set(const struct txn *t, const NsInode *n)
{
	const NsInode *seen = t->q->expected_source;

	if (!txn_has(t, NS_ADOPTIONS) || !t->delegation || is_delegated_request(t) || !seen)
		return t->q->mask;
	return t->q->mask &
	       ~(n->overridden | (n->mode != seen->mode ? NS_ATTR(MODE) : 0u) |
		 (n->uid != seen->uid ? NS_ATTR(UID) : 0u) | (n->gid != seen->gid ? NS_ATTR(GID) : 0u));
}

void ns_op_setattr(struct txn *t)
{
	if (txn_has(t, NS_SELF_COPY) && t->q->prefixes) {
		self_copy_record(t);
		return;
	}
	NsInode *n = t->reply.inode = links_get(t, t->q->inode);
	const NsInode before = *n;
	const NsLease *lease = txn_has(t, NS_STORED_ATTRIBUTES) ? lease_find(t, n->lease) : NULL;

	stand_in_check(t, n);
	if (t->q->expected)
		tree_check_expected(t, n);
	inode_set_attributes(t, n, mask_to_set(t, n));
	bool has_new_mtime = t->q->stores_mtime && n->mtime != before.mtime;

	if (has_new_mtime || !ns_same_rights(&before, n))
		tree_require_copyable(t, n);
	n->has_mtime |= has_new_mtime;
	/* The sender has stored the tags itself only if it found the file uploaded. */
	bool has_new_tags = txn_has(t, NS_STORED_XATTRS) && t->q->mask == NS_ATTR(HEADERS) &&
			    t->q->expected &&
			    (!t->q->expected->whole || n->rights_pending ||
			     !same_object(t->q->expected->object, n->object));
	n->metadata_ns = has_new_tags ? t->now : n->metadata_ns;
	if (lease && strcmp(lease->node, t->q->node) != 0)
		n->overridden |= t->q->mask & (ALL_DEFAULTS | NS_ATTR(ATIME));
	inode_save(t, n);
	if (txn_has(t, NS_REPLACED_MODES) && t->q->stores_rights && S_ISDIR(n->mode) && n->parent &&
	    is_private_directory(&before) && !is_private_directory(n))
		change_record(t, inode_path(t, n), &before, n);
	if (t->q->stores_rights && (has_new_mtime || has_new_tags || !ns_same_rights(&before, n)) &&
	    (!S_ISDIR(n->mode) || needs_marker(t, &before) || needs_marker(t, n)))
		change_record_rights(t, n);
	if (txn_has(t, NS_STORED_ATTRIBUTES) && t->q->stores_rights && n->id == NS_ROOT &&
	    !ns_same_rights(&before, n) && (t->totals->stores_root || is_private(&before) || is_private(n)))
		change_record_root_rights(t);
}

static void inherit_group(const NsInode *dir, NsInode *n)
{
	if (!(dir->mode & S_ISGID))
		return;
	n->gid = dir->gid;
	n->defaults = (n->defaults & ~NS_ATTR(GID)) | (dir->defaults & NS_ATTR(GID));
	n->mode |= S_ISDIR(n->mode) ? S_ISGID : 0;
}

bool tree_has_own_headers(const struct txn *t, const NsInode *dir)
{
	for (size_t i = 0; txn_has(t, NS_PREFIX_MARKERS) && dir->headers && i < dir->headers->n_other; i += 2)
		if (strncmp(dir->headers->other[i], "larder-", strlen("larder-")) == 0)
			return true;
	return false;
}

/* An S3 client puts the marker of a directory that exists. */
static void mark_directory(struct txn *t, NsInode *dir)
{
	txn_require(t, S_ISDIR(dir->mode), -ENOTDIR);
	if (t->q->exclusive)
		listing_need(t, dir);
	tree_check_expected(t, dir->implicit && dir->entries ? NULL : dir);
	inode_set_attributes(t, dir,
			     NS_ATTR(IMPLICIT) | (tree_has_own_headers(t, dir) ? 0u : NS_ATTR(HEADERS)));
	inode_save(t, t->reply.inode = dir);
	char *path = txn_has(t, NS_PREFIX_MARKERS) ? inode_path(t, dir) : NULL;
	const NsChange *c = path ? change_find(t, path) : NULL;
	if (c && c->deletes_marker)
		change_record(t, path, dir, dir);
}

/* A new file in a delegated directory must not replace an object whose deletion is pending. */
static uint32_t maker_of(struct txn *t, const struct place *p)
{
	if (!txn_has(t, NS_DELEGATIONS) || t->q->prefixes || !t->q->write_back)
		return 0;
	const char *parent = inode_path(t, p->dir);
	return parent && change_exists_below(t, txn_printf(t, "%s%s/", parent, p->name))
		       ? 0
		       : ns_maker(t->q->node);
}

void ns_op_create(struct txn *t)
{
	const NsInode *a = t->q->attributes;
	NsInode *n = t->reply.inode = inode_new(t, a->mode & S_IFMT);

	txn_require(t, n->mode && (t->q->inode || t->q->lease), -EINVAL);
	limits_admit(t);
	inode_set_attributes(t, n, (ALL_DEFAULTS & ~a->defaults) | NS_ATTR(HEADERS));
	n->device = a->device;
	if (S_ISLNK(n->mode)) {
		n->target = a->target;
		n->size = strlen(a->target);
	}
	if (S_ISREG(n->mode) || S_ISDIR(n->mode) ||
	    (S_ISLNK(n->mode) && t->q->stores_links && t->q->inode != NS_UPLOADS))
		failure_admit_write(t);
	if (t->q->lease) {
		lease_grant(t, n);
		inode_begin_writing(t, n);
		n->is_stream = txn_has(t, NS_CREATED_STREAMS) && t->q->stream;
	}
	if (!t->q->inode) {
		n->is_clone = txn_has(t, NS_CLONES) && a->is_clone && S_ISREG(n->mode);
		t->totals->files -= n->is_clone != 0;
		inode_save(t, n);
		return;
	}
	struct place p = tree_resolve(t, t->q->inode, t->q->path, t->q->prefixes);
	if (p.found && t->q->prefixes && S_ISDIR(n->mode)) {
		mark_directory(t, p.found);
		return;
	}
	txn_require(t, !p.found, -EEXIST);
	tree_check_expected(t, NULL);
	inherit_group(p.dir, n);
	n->maker = S_ISDIR(n->mode) ? maker_of(t, &p) : 0;
	n->rights_pending = needs_marker(t, n);
	entry_add(t, p.dir->id, p.name, n);
	if (S_ISDIR(n->mode))
		(void)txn_note(t, NS_ITEM(NAMES), n->id, "", false);
	change_record_create(t, t->reply.path = inode_path(t, n), n);
}

/* A regular file may be open, so it stays as an orphan until its writer, or else the caller, releases it. */
void tree_unlink(struct txn *t, NsInode *n, bool directory)
{
	txn_require(t, S_ISDIR(n->mode) == directory, directory ? -ENOTDIR : -EISDIR);
	if (directory) {
		kept_files_clear(t, n);
		txn_require(t, !n->entries, -ENOTEMPTY);
		listing_need(t, n);
	}
	change_record_unlink(t, n);
	if (!S_ISREG(n->mode) || n->links > 1) {
		(void)inode_release(t, n, RELEASE_REMOVED);
		return;
	}
	n->unlinked_ns = txn_has(t, NS_HOLDS) ? t->now : 0;
	const NsLease *lease = lease_find(t, n->lease);
	if (!lease || (!lease_is_live(t, n->lease) && strcmp(lease->node, t->q->node) != 0))
		lease_grant(t, n);
	inode_save(t, n);
	t->reply.lease = lease_find(t, n->lease);
}

/* A directory that became empty needs a marker in the store, unless it was only a prefix. A prefix vanishes from the store by
 * itself; a marker or a new key that someone else has put there brings it back at the next import. */
void tree_after_removal(struct txn *t, uint64_t id)
{
	for (NsInode *dir; (dir = inode_get(t, id))->parent && !dir->entries && dir->listed_ns;) {
		if (!t->q->prefixes || t->q->keeps_parent || !dir->implicit) {
			change_record(t, inode_path(t, dir), dir, dir);
			return;
		}
		id = dir->parent;
		delegation_note_removal(t, id, inode_path(t, dir));
		if (request_follows_markers(t))
			(void)inode_release(t, dir, RELEASE_REMOVED);
		else
			tree_unlink(t, dir, true);
	}
}

void multipart_destroy(struct txn *t, NsInode *upload)
{
	for (struct scan s = entry_scan(t, upload->id); scan_next(t, &s);) {
		(void)inode_release(t, inode_get(t, get_le64(s.value.p)), RELEASE_MULTIPART);
		txn_delete(t, s.at);
	}
	(void)inode_release(t, upload, RELEASE_MULTIPART);
}

/* Whether the tree lacks @path or a directory above it. */
static bool is_missing(struct txn *t, const char *path)
{
	const NsInode *n = inode_get(t, NS_ROOT);

	for (char *rest = txn_printf(t, "%s", path); rest;) {
		const char *name = strsep(&rest, "/");
		inode_check_name(t, name);
		n = n ? tree_resolve(t, n->id, name, false).found : NULL;
	}
	return !n;
}

void ns_op_remove(struct txn *t)
{
	/* The directory may have been dropped with its last key, while the store still has its marker. */
	if (request_follows_markers(t) && t->q->directory && t->q->inode == NS_ROOT && t->q->path_max &&
	    !t->q->expected && is_missing(t, t->q->path)) {
		change_record(t, t->reply.path = txn_printf(t, "%s/", t->q->path), NULL, NULL);
		change_record_marker_deletion(t, t->reply.path);
		return;
	}
	if (t->q->replaceable && !tree_find_key(t, t->q->path)) {
		reserve_check(t, t->q->path);
		change_note_replaceable(t, t->reply.path = t->q->path, NULL);
		return;
	}
	struct place p = tree_resolve(t, t->q->inode, t->q->path, false);

	txn_require(t, p.found, -ENOENT);
	tree_check_expected(t, p.found);
	if (p.dir->id == NS_UPLOADS) {
		if (txn_has(t, NS_FENCES) && t->q->to_inode)
			fence_raise(t, p.found, t->q->to_inode);
		multipart_destroy(t, p.found);
		return;
	}
	if (t->q->prefixes && t->q->directory && p.found->entries) { /* only its marker goes */
		p.found->implicit = true;
		p.found->headers = tree_has_own_headers(t, p.found) ? p.found->headers : NULL;
		inode_save(t, p.found);
		if (request_follows_markers(t))
			change_record(t, t->reply.path = inode_path(t, p.found), p.found, p.found);
		change_record_marker_deletion(t, t->reply.path);
		return;
	}
	/* A deletion below it was canceled since its holder saw it empty. Those files need its mode. */
	txn_require(t,
		    !is_delegated_request(t) || p.found->listed_ns != LISTING_STALE ||
			    !delegation_is_overdue(t, t->delegation),
		    -ENOTEMPTY);
	tree_need_for_removal(t, &p);
	t->reply.path = inode_path(t, p.found);
	change_prepare_removal(t, t->reply.path, p.found);
	tree_unlink(t, p.found, t->q->directory);
	if (t->q->directory)
		change_record_marker_deletion(t, t->reply.path);
	change_note_unlinked(t, t->reply.path, p.found);
	change_note_replaceable(t, t->reply.path, NULL);
	if (t->q->directory && is_delegated_request(t) && t->reply.path)
		change_end_removed_placeholder(t, t->reply.path);
	kept_file_remove(t, kept_file_find(t, p.dir->id, p.name));
	delegation_note_removal(t, p.dir->id, t->reply.path);
	tree_after_removal(t, p.dir->id);
}

static bool shows(const NsInode *n, const NsObject *object)
{
	return n && n->whole && strcmp(n->object->path, object->path) == 0 &&
	       ns_same_validator(n->object, object);
}

void tree_set_key(struct txn *t, char *path, NsInode *n, NsObject *object)
{
	NsInode *old = tree_find_key(t, path);
	uint64_t dir = old ? old->parent : 0;

	txn_require(t, !n || (object && !n->parent && S_ISREG(n->mode)), -EINVAL);
	if (object) {
		object->path = path;
		object->seen_ns = t->now;
	}
	/* What was merely seen in the store takes no file from its writer. */
	if (t->q->outcome == NS_OUTCOME(FOUND) && old && (old->lease || (object && shows(old, object))))
		return;
	if (old)
		tree_unlink(t, old, false);
	if (!object) {
		if (!dir)
			return;
		kept_file_remove(t, kept_file_find(t, dir, old->name));
		tree_after_removal(t, dir);
		return;
	}
	struct place p = tree_resolve(t, NS_ROOT, path, true);
	if (!n)
		n = inode_new(t, S_IFREG);
	if (txn_has(t, NS_STORED_ATTRIBUTES) && t->q->outcome == NS_OUTCOME(FOUND))
		inode_await_rights(t, n);
	inode_set_attributes(t, n, t->q->mask);
	content_set_object(t, n, object);
	file_finish(t, n);
	entry_add(t, p.dir->id, p.name, t->reply.inode = n);
}
