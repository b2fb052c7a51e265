/*
 * What a kill sets aside: one unlisted file beside each path, named by a hash of that path's name (docs/design/rewrites.md).
 */
#include <inttypes.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/namespace/changes/changes.h"
#include "common/namespace/undo/undo.h"

static bool may_exist(const struct txn *t)
{
	return txn_has(t, NS_KEPT_COPIES) && (t->totals->quiet_conflicts || t->totals->open_conflicts);
}

static char *prefix_for(struct txn *t, const char *name)
{
	return txn_printf(t, NS_KEPT_PREFIX "%016" PRIx64 "-", key_hash(name));
}

static struct scan scan_names(struct txn *t, uint64_t dir, const char *prefix)
{
	struct key k = entry_scan(t, dir).at;

	key_add(&k, prefix, strlen(prefix));
	return scan_prefix(k);
}

static NsInode *next_kept(struct txn *t, struct scan *s)
{
	while (scan_next(t, s)) {
		NsInode *n = inode_get(t, get_le64(s->value.p));

		if (n->is_kept)
			return n;
	}
	return nullptr;
}

NsInode *kept_file_find(struct txn *t, uint64_t dir, const char *name)
{
	if (!may_exist(t))
		return nullptr;
	struct scan s = scan_names(t, dir, prefix_for(t, name));

	return next_kept(t, &s);
}

/* The time keeps it apart from the object of an earlier cluster, which no listing shows. It ends the name, so that a pattern such
 * as *.csv does not match. */
char *kept_file_name(struct txn *t, const char *path)
{
	const char *name = path + strlen(path_parent(t, path)), *prefix = prefix_for(t, name);
	const char *suffix = txn_printf(t, "-%" PRIx64, (uint64_t)t->now / 1000);
	size_t room = MIN(NS_NAME_MAX, t->q->path_max - MIN((size_t)(name - path), t->q->path_max));
	size_t fixed = strlen(prefix) + strlen(suffix);

	return room < fixed
		       ? nullptr
		       : txn_printf(t, "%s%.*s%s", prefix, text_prefix_len(name, room - fixed), name, suffix);
}

void kept_file_remove(struct txn *t, NsInode *n)
{
	if (!n)
		return;
	change_prepare_removal(t, inode_path(t, n), n);
	change_record_unlink(t, n);
	(void)inode_release(t, n, RELEASE_KEPT);
}

bool kept_file_outranks(struct txn *t, const NsInode *older, NsReason why)
{
	const NsConflict *k = older ? conflict_of(t, older) : nullptr;

	return k && k->reason == NS_REASON(REPLACED_BY_KILLED) && why == NS_REASON(WRITER_KILLED);
}

void kept_file_add(struct txn *t, char *path, uint64_t dir, NsInode *copy, NsReason why)
{
	NsInode *older = kept_file_find(t, dir, path + strlen(path_parent(t, path)));
	char *name = kept_file_name(t, path);

	if (!name || kept_file_outranks(t, older, why)) {
		(void)inode_release(t, copy, RELEASE_VERSION);
		return;
	}
	kept_file_remove(t, older);
	copy->is_kept = true;
	copy->conflict_ns = t->now;
	entry_add(t, dir, name, copy);
	conflict_open(t, copy->id, path, why);
	change_record_move(t, nullptr, inode_path(t, copy), copy);
}

void kept_files_clear(struct txn *t, NsInode *dir)
{
	struct scan s = scan_names(t, dir->id, NS_KEPT_PREFIX), counted = s;
	uint64_t count = 0;

	while (may_exist(t) && count < dir->entries && next_kept(t, &counted))
		count++;
	if (!count || count < dir->entries)
		return;
	while (count--)
		kept_file_remove(t, next_kept(t, &s));
	*dir = *inode_get(t, dir->id);
}

void kept_files_sweep(struct txn *t)
{
	struct scan s = conflict_scan(t);
	unsigned removed = 0;

	for (unsigned i = 0;
	     may_exist(t) && i < 16 * PAGE_RECORDS && removed < PAGE_RECORDS && scan_next(t, &s); i++) {
		NsInode *n = inode_find(t, key_number(&s.at, 0));

		if (!n || !n->is_kept || t->now - n->conflict_ns <= NS_KEPT_NS ||
		    delegation_covers(t, inode_get(t, n->parent)) || reserve_covers(t, inode_path(t, n)))
			continue;
		kept_file_remove(t, n);
		removed++;
	}
}
