/*
 * Directory entries. The entry of a directory ends in a slash, so that entries sort like S3 keys.
 */
#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "common/base/text.h"
#include "common/namespace/records/private.h"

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

/* All nodes add to the directories of a Cache volume, and none could keep a lease on them. So its files revoke none, and nodes
 * let those leases expire instead. */
static void save_directory(struct txn *t, const NsInode *dir, const NsInode *entry)
{
	NsCacheItem *item = entry->evictable ? txn_note(t, NS_ITEM(INODE), dir->id, "", false) : NULL;
	bool has_other_changes = item && item->changed;

	inode_save(t, dir);
	if (item)
		item->changed = has_other_changes;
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
	save_directory(t, dir, n);
	return dir;
}

void entry_add(struct txn *t, uint64_t dir, char *name, NsInode *n)
{
	n->parent = dir;
	n->name = name;
	n->is_kept = n->is_kept && text_after(name, NS_KEPT_PREFIX);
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

void items_note_name(struct txn *t, uint64_t dir, const char *name, const NsInode *found)
{
	if (!t->q->session)
		return;
	(void)txn_note(t, NS_ITEM(NAME), dir, name, false);
	if (found)
		(void)txn_note(t, NS_ITEM(INODE), found->id, "", false);
	if (t->totals->cache) /* the store that follows each miss would have to revoke the names elsewhere */
		return;
	if (!t->kv && (!found || (t->q->op == NS_OP(LOOKUP) && t->q->with_items && !S_ISDIR(found->mode))))
		(void)txn_note(t, NS_ITEM(NAMES), dir, "", false);
}

uint32_t *items_hash_names(struct txn *t, const NsInode *dir, size_t *ret_count)
{
	uint32_t *hashes = txn_alloc(t, dir->entries * sizeof *hashes);

	*ret_count = 0;
	for (struct scan s = entry_scan(t, dir->id); *ret_count < dir->entries && scan_next(t, &s);)
		hashes[(*ret_count)++] = crc32c(0, s.at.bytes + s.prefix_len,
						s.at.len - s.prefix_len - (s.at.bytes[s.at.len - 1] == '/'));
	return hashes;
}

/* The first entry of the directory @dir after the one at @after, or NULL. */
static char *entry_after(struct txn *t, const char *dir, const char *after, NsInode **ret)
{
	bool exists;
	struct scan s = entry_scan(t, inode_nearest(t, dir, &exists)->id);
	const char *name = after + strlen(dir);

	key_add(&s.at, name, strnlen(name, NS_NAME_MAX + 1));
	s.after = true;
	if (!exists || !scan_next(t, &s))
		return NULL;
	*ret = inode_get(t, get_le64(s.value.p));
	return txn_printf(t, "%s%s%s", dir, (*ret)->name, S_ISDIR((*ret)->mode) ? "/" : "");
}

char *entry_next_path(struct txn *t, const char *top, const char *path, NsInode **ret)
{
	char *next = path_ends_with(path, "/") ? entry_after(t, path, path, ret) : NULL;

	for (; !next && strlen(path) > strlen(top); path = path_parent(t, path))
		next = entry_after(t, path_parent(t, path), path, ret);
	return next;
}
