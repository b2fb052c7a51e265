/*
 * Takes over what others changed in a directory of the store. The listing began at the request's time, so whatever Larder has
 * changed since then, or has yet to upload, takes precedence.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/changes/changes.h"
#include "common/namespace/mirror/mirror.h"
#include "common/namespace/records/records.h"
#include "common/namespace/stored_xattrs.h"

static bool may_replace(struct txn *t, const NsInode *n)
{
	if (n->is_kept) /* no listing of the store shows it */
		return false;
	if (S_ISDIR(n->mode))
		return !n->entries && n->ctime <= t->q->time_ns && n->removed_ns <= t->q->time_ns;
	return n->object && n->object->seen_ns <= t->q->time_ns && !n->lease;
}

/* A file that is evicted and imported again gets the same id, so that open handles and locks still refer to it. */
static void derive_id(struct txn *t, const NsInode *dir, NsInode *n, const char *name)
{
	uint64_t id = ns_derived_id(dir->id, name, n->object);

	if (n->object->validator.len > 1 && id > NS_UPLOADS && !links_find(t, id))
		n->id = id;
}

/* Gives @n those of the mode and owner in @stored that it has only by default. */
static void take_rights(NsInode *n, const NsInode *stored)
{
	uint32_t given = n->defaults & ~stored->defaults;

	if (given & NS_ATTR(MODE)) /* never setuid or setgid */
		n->mode = (n->mode & S_IFMT) | (stored->mode & (S_ISDIR(n->mode) ? 03777u : 0777u));
	if (given & NS_ATTR(UID))
		n->uid = stored->uid;
	if (given & NS_ATTR(GID))
		n->gid = stored->gid;
	n->defaults &= ~given;
}

/* As a DESCRIBE of the new file @n would, if the listing has shown its metadata. */
static void take_description(struct txn *t, NsInode *n, const NsInode *listed)
{
	if (!txn_has(t, NS_IMPORTED_ATTRIBUTES) || !listed->described || !n->rights_unknown)
		return;
	n->rights_unknown = false;
	n->rights_ns = t->q->time_ns;
	n->mode = S_IFREG;
	take_rights(n, listed);
	if (listed->has_mtime)
		n->atime = n->mtime = listed->mtime;
	n->has_mtime = listed->has_mtime;
}

static NsInode *add(struct txn *t, const NsInode *dir, const NsInode *listed, char *path)
{
	NsInode *n = inode_new(t, listed->mode);

	n->atime = n->mtime = listed->mtime ? listed->mtime : dir->mtime;
	if (S_ISDIR(n->mode)) {
		n->listed_ns = 0;
		if (txn_has(t, NS_METADATA_LIMITS)) {
			/* After removals, each subdirectory costs an importer a request. */
			n->removed_ns = dir->removed_ns;
			limits_note_import(t, n, path);
		}
		n->implicit = true;
		inode_await_rights(t, n);
	} else {
		txn_require(t, listed->object && strlen(listed->target) <= NS_PATH_MAX, -EINVAL);
		n->object = listed->object;
		n->object->path = path;
		n->object->seen_ns = t->now;
		n->target = listed->target;
		if (S_ISREG(n->mode) && txn_has(t, NS_METADATA_LIMITS)) {
			derive_id(t, dir, n, listed->name);
			limits_note_import(t, n, path);
			inode_await_rights(t, n);
			take_description(t, n, listed);
			winner_note_import(t, n, path);
		}
		if (S_ISREG(n->mode))
			content_set_object(t, n, n->object);
		else
			n->size = strlen(n->target);
	}
	entry_add(t, dir->id, listed->name, n);
	if (txn_has(t, NS_INCOMPLETE_MARKERS) && S_ISDIR(n->mode) && listed->hidden) {
		n->stands_in = txn_has(t, NS_PREVIOUS_COPIES) && listed->stands_in && !stand_in_above(t, dir);
		n->previous_is_inside = n->stands_in && listed->previous_is_inside;
		inode_hide(t, n, true);
	}
	return n;
}

static bool has_changes(struct txn *t, const char *path)
{
	const char *directory = txn_printf(t, "%s/", path);

	return change_find(t, path) || change_exists_below(t, directory) ||
	       marker_is_deleting_copy(t, directory);
}

/* Whether the directory @listed, which the tree lacks, may have been listed only because of keys that Larder is deleting or has
 * deleted since. A directory that a mount has removed or renamed stays hidden until the store has followed. */
static bool may_be_deleted_prefix(struct txn *t, const NsInode *listed, const char *path)
{
	if (!txn_has(t, NS_PREFIX_MARKERS) || !S_ISDIR(listed->mode) || change_find(t, path))
		return false;
	const NsChange *own = change_find(t, txn_printf(t, "%s/", path));
	return own ? own->deletes_marker
		   : has_changes(t, path) || listing_removed_ns(t, path) > t->q->time_ns;
}

/* Whether @listed is the object of the file @known, perhaps written again with the same bytes. */
static bool has_same_bytes(const struct txn *t, const NsInode *known, const NsInode *listed)
{
	return txn_has(t, NS_OBJECT_METADATA) && known->whole && S_ISREG(listed->mode) && listed->object &&
	       listed->object->written_ns && listed->object->size == known->object->size &&
	       ns_same_validator(known->object, listed->object);
}

/* The file keeps its inode, so open handles, locks and cached data stay valid. */
static void follow_rewrite(struct txn *t, NsInode *known, const NsInode *listed)
{
	if (!ns_is_rewritten(known->object, listed->object))
		return;
	known->object->written_ns = listed->object->written_ns;
	known->mtime = listed->mtime;
	known->ctime = t->now;
	if (txn_has(t, NS_STORED_ATTRIBUTES) && t->q->stores_rights && ns_follows_stored_rights(known)) {
		known->rights_unknown = true;
		known->rights_ns = known->rights_ns ? t->now : 0;
		(void)txn_note(t, NS_ITEM(NAME), known->parent, known->name, true); /* only a lookup asks */
	}
	inode_save(t, known);
}

/* Whether the object of @listed, for which the tree has no file, is or may be that of an upload which had got no answer. */
static bool hides_late_upload(struct txn *t, const NsInode *listed, char *path)
{
	if (!S_ISREG(listed->mode) || !listed->object)
		return false;
	if (unanswered_until_ns(t, path) > t->q->time_ns) { /* the importer has not looked at its tag */
		t->reply.stale = t->q->one_name;
		return true;
	}
	if (!unanswered_take(t, path, listed->upload_ns))
		return false;
	listed->object->path = path;
	listed->object->seen_ns = t->now;
	change_record_late_upload(t, listed->object);
	return true;
}

/* Returns whether the directory has gained or lost a name. */
static bool import_entry(struct txn *t, const NsInode *dir, NsInode *listed)
{
	char *path = txn_printf(t, "%s%s", t->q->path, listed->name);
	NsInode *known = entry_find(t, dir->id, listed->name);

	if (strlen(path) >= NS_PATH_MAX)
		return false;
	bool is_revealed = known && known->hidden && !listed->hidden && known->ctime <= t->q->time_ns;
	if (is_revealed)
		known = directory_reveal(t, known);
	if (!known && may_be_deleted_prefix(t, listed, path)) {
		if (t->q->has_other_keys) {
			(void)add(t, dir, listed, path);
			return true;
		}
		t->reply.omitted_directories[t->reply.n_omitted_directories++] = listed;
	}
	if (has_changes(t, path) ||
	    (known && (!may_replace(t, known) || (S_ISDIR(known->mode) && S_ISDIR(listed->mode)))))
		return is_revealed;
	if (known && has_same_bytes(t, known, listed)) {
		follow_rewrite(t, known, listed);
		return false;
	}
	/* A deletion, or the marker of an empty directory, reached the store during the listing. */
	bool was_removed = (t->q->one_name || dir->removed_ns > t->q->time_ns) &&
			   (!txn_has(t, NS_NAME_IMPORTS) || listing_removed_ns(t, path) > t->q->time_ns);
	if (was_removed && (known ? S_ISDIR(known->mode) : listed->mode != 0)) {
		t->reply.stale = t->q->one_name;
		return false;
	}
	if (!known && hides_late_upload(t, listed, path))
		return false;
	if (known && known->object && !listed->mode)
		marker_note_missing_file(t, path);
	else if (known && known->object && listed->object && txn_has(t, NS_PREVIOUS_COPIES) &&
		 !ns_same_validator(known->object, listed->object))
		marker_note_replaced_file(t, path);
	if (known && known->is_winner && S_ISREG(listed->mode))
		winner_expect(t, path);
	if (known)
		(void)inode_release(t, known, RELEASE_STORED);
	if (listed->mode)
		(void)add(t, dir, listed, path);
	return (known != NULL) != (listed->mode != 0);
}

void ns_op_import(struct txn *t)
{
	NsInode *dir = inode_get(t, t->q->inode);
	const char *path = stand_in_store_path(t, dir);

	txn_require(t, S_ISDIR(dir->mode) && path && strcmp(path, t->q->path) == 0, -ESTALE);
	delegation_check_listing(t, dir);
	reserve_check(t, path);
	t->reply.omitted_directories = txn_alloc(t, (t->q->n_entries + 1) * sizeof(NsInode *));
	bool has_other_names = false, was_listed = dir->listed_ns != 0;
	for (size_t i = 0; i < t->q->n_entries; i++)
		has_other_names |= import_entry(t, dir, t->q->entries[i]);
	if (txn_has(t, NS_METADATA_LIMITS) && t->q->n_entries) {
		limits_note_listing(t, dir->id);
		limits_evict(t);
	}
	dir = inode_get(t, dir->id);
	/* Programs such as Python list a directory again when its time changes. A new ctime would keep it from being removed. */
	if (txn_has(t, NS_IMPORTED_ATTRIBUTES) && has_other_names && was_listed) {
		dir->mtime = t->now;
		inode_save(t, dir);
	}
	if (txn_has(t, NS_LISTING_RENEWAL) &&
	    MAX(dir->changed_ns, t->totals->expired_ns) > t->q->time_ns) { /* it expired on its way */
		dir->changed_ns = t->now;
		inode_save(t, dir);
	}
	if (t->q->more || t->q->one_name || (!dir->listed_ns && dir->removed_ns > t->q->time_ns))
		return;
	dir->listed_ns = t->now;
	inode_save(t, dir);
}

void ns_op_deleted(struct txn *t)
{
	const NsInode *dir = inode_get(t, t->q->inode);
	const char *dir_path = inode_path(t, dir);

	txn_require(t, S_ISDIR(dir->mode) && dir_path, -ESTALE);
	t->reply.entries = txn_alloc(t, (t->q->n_entries + 1) * sizeof(NsInode *));
	for (size_t i = 0; i < t->q->n_entries; i++) {
		NsInode *listed = t->q->entries[i];
		const char *path = txn_printf(t, "%s%s", dir_path, listed->name);
		if (t->q->finds_unanswered) {
			if (S_ISREG(listed->mode) && unanswered_until_ns(t, path))
				t->reply.entries[t->reply.n_entries++] = listed;
			continue;
		}
		const NsInode *known = entry_find(t, dir->id, listed->name);
		bool is_deleted = !known && has_changes(t, path);
		if (is_deleted || (known ? S_ISDIR(known->mode) != S_ISDIR(listed->mode)
					 : listing_removed_ns(t, path) > t->q->time_ns))
			t->reply.entries[t->reply.n_entries++] = listed;
		listed->mode = is_deleted && !may_be_deleted_prefix(t, listed, path) ? 0 : listed->mode;
	}
}

/* Takes what someone else has changed in the store. A value that the object lacks stays, as it may be known only here. */
static void follow_rights(NsInode *n, const NsInode *stored)
{
	uint32_t given = ~n->defaults & ~stored->defaults;
	const NsInode before = *n;

	if (given & NS_ATTR(MODE))
		n->mode = (n->mode & S_IFMT) | (stored->mode & 07777);
	if (given & NS_ATTR(UID))
		n->uid = stored->uid;
	if (given & NS_ATTR(GID))
		n->gid = stored->gid;
	if (ns_same_rights(&before, n))
		return;
	n->mode &= S_IFMT | (S_ISDIR(n->mode) ? 03777u : 0777u);
	inode_drop_header_rights(n);
}

static void describe(struct txn *t, NsInode *n, const NsInode *stored)
{
	/* A change to the entries of a directory sets both of its times. */
	bool is_unmodified = n->imported_bytes && (!S_ISDIR(n->mode) || n->mtime != n->ctime);

	n->rights_unknown = false;
	n->described = txn_has(t, NS_STORED_ATTRIBUTES);
	n->archived_ns = txn_has(t, NS_STORED_ATTRIBUTES) && stored->archived_ns ? t->now : 0;
	if (*stored->target && n->imported_bytes && S_ISREG(n->mode)) {
		const NsInode link = {NS_INIT(inode),    .mode = S_IFLNK,     .name = n->name,
				      .mtime = n->mtime, .object = n->object, .target = stored->target};
		const NsInode *dir = inode_release(t, n, RELEASE_STORED);

		n = add(t, dir, &link, n->object->path);
		if (!txn_has(t, NS_STORED_ATTRIBUTES))
			return;
	}
	if (txn_has(t, NS_STORED_ATTRIBUTES) && is_unmodified && (stored->mtime || stored->has_mtime)) {
		n->atime = n->mtime = stored->mtime;
		n->has_mtime = stored->has_mtime;
	}
	if (txn_has(t, NS_STORED_ATTRIBUTES) && ns_follows_stored_rights(n))
		follow_rights(n, stored);
	if (txn_has(t, NS_STORED_XATTRS) && stored->stores_xattrs && !n->rights_pending && n->links <= 1 &&
	    (!n->n_xattrs || (n->stores_xattrs && stored_xattrs_fit(n))) && stored_xattrs_fit(stored)) {
		n->xattrs = stored->xattrs;
		n->n_xattrs = stored->n_xattrs;
		n->stores_xattrs = true;
	}
	n->rights_ns = txn_has(t, NS_STORED_ATTRIBUTES) ? MAX(n->rights_ns, t->q->time_ns) : 0;
	take_rights(n, stored);
	t->totals->stores_root |=
		n->id == NS_ROOT && txn_has(t, NS_STORED_ATTRIBUTES) && !(stored->defaults & NS_ATTR(MODE));
	inode_save(t, n);
}

void ns_op_describe(struct txn *t)
{
	for (size_t i = 0; i < t->q->n_entries; i++) {
		NsInode *n = inode_find(t, t->q->entries[i]->id);
		/* The store was asked before a later upload or rewrite of it. */
		bool is_outdated = n && txn_has(t, NS_STORED_ATTRIBUTES) && t->q->time_ns &&
				   n->rights_ns > t->q->time_ns;
		if (n && n->rights_unknown && !is_outdated)
			describe(t, n, t->q->entries[i]);
	}
}

/* A directory that is only a prefix goes with its last key, which the listing above it then shows. */
static void expire_path(struct txn *t, const char *path)
{
	for (bool goes_up = true; goes_up && path && *path;) {
		bool is_known;

		change_expire_listing(t, path);
		NsInode *n = inode_nearest(t, path, &is_known), *dir = is_known ? inode_get(t, n->parent) : n;
		dir->changed_ns = t->now;
		inode_save(t, dir);
		goes_up = dir->implicit && (is_known || !dir->listed_ns);
		path = inode_path(t, dir);
	}
}

void ns_op_expire(struct txn *t)
{
	if (!txn_has(t, NS_LISTING_RENEWAL) || !t->q->n_entries)
		t->totals->expired_ns = t->now;
	if (txn_has(t, NS_STORED_ATTRIBUTES) && t->q->mask)
		t->totals->rights_expired_ns = t->now;
	for (size_t i = 0; txn_has(t, NS_LISTING_RENEWAL) && i < t->q->n_entries; i++)
		expire_path(t, t->q->entries[i]->name);
}
