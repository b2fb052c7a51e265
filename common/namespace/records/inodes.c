/*
 * Reads inode records, and finds them by path.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/records/private.h"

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
	/* Older formats have not passed a chmod on to a file source, so its mode may be the wider one. */
	bool is_only_known_here = txn_has(t, NS_DIRECTORY_RIGHTS) && t->q->path_max == NS_PATH_MAX &&
				  !n->rights_ns && !(n->defaults & NS_ATTR(MODE));

	return txn_has(t, NS_STORED_ATTRIBUTES) && t->q->stores_rights && !t->delegation &&
	       !is_only_known_here && n->rights_ns < t->totals->rights_expired_ns &&
	       ns_follows_stored_rights(n) && (n->whole || S_ISDIR(n->mode));
}

NsInode *inode_find(struct txn *t, uint64_t id)
{
	NsInode *n = txn_get(t, key_id(t, TABLE_INODE, id), NS_TYPE(inode));

	if (t->observe_read)
		t->observe_read(t, id);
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
	n->evictable = t->q->evictable && !t->q->path_max && S_ISREG(mode);
	n->described = txn_has(t, NS_STORED_ATTRIBUTES);
	n->rights_ns = txn_has(t, NS_STORED_ATTRIBUTES) && t->q->stores_rights ? t->now : 0;
	n->defaults = ALL_DEFAULTS;
	n->atime = n->mtime = n->ctime = shown_time(t);
	if (S_ISDIR(mode))
		n->listed_ns = n->removed_ns = t->now;
	t->totals->files += S_ISREG(mode);
	return n;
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

struct scan inode_scan(const struct txn *t)
{
	return scan_table(t, TABLE_INODE);
}

struct scan entry_scan(const struct txn *t, uint64_t dir)
{
	return scan_prefix(key_id(t, TABLE_ENTRY, dir));
}

struct key links_member_key(struct txn *t, uint64_t file, uint64_t id)
{
	struct key k = key_id(t, TABLE_LINKS, file);

	key_add_number(&k, id);
	return k;
}

NsInode *links_member_after(struct txn *t, uint64_t file, uint64_t after)
{
	struct scan s = scan_prefix(key_id(t, TABLE_LINKS, file));

	s.at = links_member_key(t, file, after + 1);
	return scan_next(t, &s) ? inode_get(t, key_number(&s.at, 1)) : NULL;
}

NsInode *links_find(struct txn *t, uint64_t id)
{
	NsInode *n = inode_find(t, id);

	return n ? n : links_member_after(t, id, 0);
}

NsInode *links_get(struct txn *t, uint64_t id)
{
	NsInode *n = links_find(t, id);

	txn_require(t, n, -ESTALE);
	return n;
}

NsInode *links_next(struct txn *t, const NsInode *n, uint64_t after)
{
	if (n->links > 1)
		return links_member_after(t, n->link_id, after);
	return after ? NULL : memcpy(txn_alloc(t, sizeof *n), n, sizeof *n);
}

bool inode_is_within(struct txn *t, uint64_t id, uint64_t top)
{
	const NsInode *n = id ? links_find(t, id) : NULL;

	while (n && n->id != top && n->parent)
		n = inode_get(t, n->parent);
	return n && n->id == top;
}
