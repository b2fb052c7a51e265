/*
 * Inode records and directory entries. The entry of a directory ends in a slash, so that entries sort like S3 keys.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/borrow.h"
#include "common/namespace/internal.h"

#define YEAR_2000_NS (946684800 * NS_SECOND) /* zip rejects times before 1980 */

/* Whether @n came from the store, and format 2 may have taken a failed request to mean that its object has no mode. */
static bool has_doubtful_rights(const struct txn *t, const NsInode *n)
{
	return txn_has(t, NS_STORED_ATTRIBUTES) && t->q->stores_rights && !n->described &&
	       n->defaults & NS_ATTR(MODE) && n->parent && !n->headers && (n->whole || n->implicit);
}

/* Whether a sync or a restore came after the mode and owner of @n were last known to be those in the store. */
static bool has_expired_rights(const struct txn *t, const NsInode *n)
{
	return txn_has(t, NS_STORED_ATTRIBUTES) && t->q->stores_rights && !t->delegation &&
	       n->rights_ns < t->totals->rights_expired_ns && ns_follows_stored_rights(n) &&
	       (n->whole || S_ISDIR(n->mode));
}

void inode_note_rights_stored(const struct txn *t, NsInode *n)
{
	n->rights_pending = false;
	n->rights_ns = txn_has(t, NS_STORED_ATTRIBUTES) ? t->now : 0;
}

void inode_drop_header_rights(NsInode *n)
{
	NsHeaders *h = n->headers;
	size_t kept = 0;

	if (!h)
		return;
	for (size_t i = 0; i + 1 < h->n_metadata; i += 2) {
		uint32_t bit = 0;
		for (size_t k = 0; k < NS_RIGHTS; k++)
			bit |= strcmp(h->metadata[i], ns_right_names[k]) == 0 ? ns_right_bits[k] : 0;
		if (bit & ~n->defaults)
			continue;
		h->metadata[kept++] = h->metadata[i];
		h->metadata[kept++] = h->metadata[i + 1];
	}
	h->n_metadata = kept;
}

NsInode *inode_find(struct txn *t, uint64_t id)
{
	NsInode *n = txn_get(t, key_id(t, TABLE_INODE, id), NS_TYPE(inode));

	if (n && (has_doubtful_rights(t, n) || has_expired_rights(t, n) ||
		  (n->archived_ns && t->now - n->archived_ns > NS_LEASE_NS))) /* it may have been restored */
		n->rights_unknown = true;
	if (n || (id != NS_ROOT && id != NS_UPLOADS))
		return n;
	n = txn_new(t, NS_TYPE(inode));
	n->id = id;
	n->mode = S_IFDIR;
	n->defaults = ALL_DEFAULTS;
	n->atime = n->mtime = n->ctime = YEAR_2000_NS;
	n->rights_unknown = id == NS_ROOT && txn_has(t, NS_STORED_ATTRIBUTES);
	n->listed_ns = id == NS_UPLOADS ? LISTING_STALE : 0;
	return n;
}

NsInode *inode_get(struct txn *t, uint64_t id)
{
	NsInode *n = inode_find(t, id);

	txn_require(t, n, -ESTALE);
	return n;
}

NsInode *inode_new(struct txn *t, uint32_t mode)
{
	NsInode *n = txn_new(t, NS_TYPE(inode));

	txn_require(t, txn_has(t, NS_METADATA_LIMITS) || kv_bytes(t->view) < NAMESPACE_FORMAT_1_BYTES_MAX,
		    -ENOSPC);
	if (t->delegation && t->q->op == NS_OP(CREATE) && !t->reply.inode) {
		n->id = t->q->attributes->id;
		n->delegation = t->delegation->id;
		txn_require(t, n->id - t->delegation->first_inode < t->delegation->inodes, -EINVAL);
	} else {
		/* Starting from the clock keeps the ids that mounts know from being used again after a restore from a backup. */
		n->id = t->totals->last_inode =
			MAX(t->totals->last_inode, (uint64_t)t->now / 1000 + NS_UPLOADS) + 1;
	}
	n->mode = mode;
	n->described = txn_has(t, NS_STORED_ATTRIBUTES);
	n->rights_ns = txn_has(t, NS_STORED_ATTRIBUTES) && t->q->stores_rights ? t->now : 0;
	n->defaults = ALL_DEFAULTS;
	n->atime = n->mtime = n->ctime = shown_time(t);
	if (S_ISDIR(mode))
		n->listed_ns = n->removed_ns = t->now;
	t->totals->files += S_ISREG(mode);
	return n;
}

static void note_change(struct txn *t, const NsInode *n, bool deleted)
{
	delegation_check(t, n);
	NsCacheItem *item = txn_note(t, NS_ITEM(INODE), n->id, "", true);

	if (item) {
		item->file = ns_file_id(n);
		item->deleted = deleted;
	}
	if (n->link_id && (item = txn_note(t, NS_ITEM(INODE), n->link_id, "", true)))
		item->file = n->link_id;
}

void inode_save_one(struct txn *t, const NsInode *n)
{
	NsInode saved = *n;

	if (!ns_is_borrowing(n) || strcmp(n->borrowed_from, n->object->path) != 0)
		borrow_end(t, &saved);
	usage_update(t, n->id, n);
	txn_put(t, key_id(t, TABLE_INODE, n->id), &saved.base);
	note_change(t, n, false);
}

void inode_save(struct txn *t, const NsInode *n)
{
	inode_save_one(t, n);
	if (n->links > 1)
		links_share(t, n);
}

void inode_begin_writing(const struct txn *t, NsInode *n)
{
	n->unfinished = txn_has(t, NS_UNFINISHED_FILES);
	n->unfinished_ns = n->unfinished ? t->now : 0;
}

void inode_clear(struct txn *t, NsInode *n)
{
	if (n->hidden)
		inode_hide(t, n, false);
	note_change(t, n, true);
	borrow_end(t, n);
	unlinked_remove(t, n);
	limits_keep(t, n);
	if (n->link_id)
		links_remove(t, n);
	if (n->cached_ns) {
		struct key k = key_id(t, TABLE_CACHED, (uint64_t)n->cached_ns);
		key_add_number(&k, n->id);
		txn_delete(t, k);
	}
	if (S_ISREG(n->mode)) {
		txn_delete(t, key_id(t, TABLE_NEXT_WRITER, n->id));
		content_set(t, n, &(struct extents){0}, 0);
		t->totals->files--;
		lease_delete(t, n->lease);
	}
}

void inode_delete(struct txn *t, const NsInode *n)
{
	usage_update(t, n->id, NULL);
	txn_delete(t, key_id(t, TABLE_INODE, n->id));
}

char *inode_path(struct txn *t, const NsInode *n)
{
	char path[NS_PATH_MAX + 1];
	size_t at = NS_PATH_MAX;

	if (!t->q->path_max)
		return NULL;
	path[at] = '\0';
	for (; n->parent; n = inode_get(t, n->parent)) {
		size_t len = strlen(n->name);
		txn_require(t, len + S_ISDIR(n->mode) <= at, -ENAMETOOLONG);
		if (S_ISDIR(n->mode))
			path[--at] = '/';
		at -= len;
		memcpy(path + at, n->name, len);
	}
	return n->id == NS_ROOT ? txn_printf(t, "%s", path + at) : NULL;
}

NsInode *inode_nearest(struct txn *t, const char *path, bool *ret_exact)
{
	uint64_t id = NS_ROOT;

	while (*path) {
		size_t len = strcspn(path, "/");
		struct key k = key_id(t, TABLE_ENTRY, id);
		txn_require(t, len <= NS_NAME_MAX, -ENAMETOOLONG);
		len += path[len] == '/';
		key_add(&k, path, len);
		uint64_t child = txn_get_number(t, k);
		if (!child)
			break;
		id = child;
		path += len;
	}
	*ret_exact = !*path;
	return inode_get(t, id);
}

void inode_check_name(struct txn *t, const char *name)
{
	txn_require(t, strlen(name) <= NS_NAME_MAX, -ENAMETOOLONG);
	txn_require(t, *name && strcmp(name, ".") != 0 && strcmp(name, "..") != 0 && !strchr(name, '/'),
		    -EINVAL);
}

static struct key entry_key(struct txn *t, uint64_t dir, const char *name, bool is_directory)
{
	struct key k = key_id(t, TABLE_ENTRY, dir);

	inode_check_name(t, name);
	key_add(&k, name, strlen(name));
	key_add(&k, "/", is_directory);
	return k;
}

uint64_t entry_id(struct txn *t, uint64_t dir, const char *name)
{
	uint64_t id = txn_get_number(t, entry_key(t, dir, name, false));

	return id ? id : txn_get_number(t, entry_key(t, dir, name, true));
}

NsInode *entry_find(struct txn *t, uint64_t dir, const char *name)
{
	uint64_t id = entry_id(t, dir, name);

	return id ? inode_get(t, id) : NULL;
}

static NsInode *count_entry(struct txn *t, const NsInode *n, int64_t delta)
{
	NsInode *dir = inode_get(t, n->parent);

	(void)txn_note(t, NS_ITEM(NAME), dir->id, n->name, true);
	(void)txn_note(t, NS_ITEM(NAMES), dir->id, "", true);
	dir->entries += (uint64_t)delta;
	dir->subdirectories += S_ISDIR(n->mode) ? (uint64_t)delta : 0;
	if (t->q->op != NS_OP(IMPORT) && t->q->op != NS_OP(SWEEP) && t->q->op != NS_OP(DESCRIBE))
		dir->mtime = dir->ctime = shown_time(t);
	inode_save(t, dir);
	return dir;
}

void entry_add(struct txn *t, uint64_t dir, char *name, NsInode *n)
{
	n->parent = dir;
	n->name = name;
	n->ctime = shown_time(t);
	txn_put_number(t, entry_key(t, dir, name, S_ISDIR(n->mode)), n->id);
	inode_save(t, n);
	(void)count_entry(t, n, 1);
}

NsInode *entry_remove(struct txn *t, NsInode *n)
{
	NsInode *dir = count_entry(t, n, -1);

	if (S_ISDIR(n->mode)) {
		if (t->now - t->totals->directory_moved_ns >= NS_MOVES_APART_NS)
			t->totals->moves_began_ns = t->now;
		t->totals->directory_moved_ns = t->now;
	}
	conflict_close(t, n);
	limits_keep(t, n);
	txn_delete(t, entry_key(t, n->parent, n->name, S_ISDIR(n->mode)));
	n->parent = 0;
	n->ctime = t->now;
	return dir;
}

struct scan inode_scan(const struct txn *t)
{
	return scan_table(t, TABLE_INODE);
}

struct scan entry_scan(const struct txn *t, uint64_t dir)
{
	return scan_prefix(key_id(t, TABLE_ENTRY, dir));
}
