/*
 * Conflict copies: our data under another name.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "common/namespace/borrow.h"
#include "common/namespace/changes/changes.h"
#include "common/namespace/records/records.h"
#include "common/namespace/undo/undo.h"

#define RANGES_MAX 32u /* of an edit, that one request makes copies of their own */

/* From format 2 on, a leading dot makes Hadoop, Spark, Arrow and their kin skip the copy when they read a table. */
static char *name_with_ending(struct txn *t, const char *path, const NsInode *ours, const char *ending)
{
	const char *prefix = txn_has(t, NS_CONFLICT_RECORDS) ? "." : "";
	const char *suffix = txn_printf(t, ".conflict-%" PRIx64 "%s",
					(uint64_t)t->now / 1000 +
						(txn_has(t, NS_BACKGROUND_COPIES)
							 ? t->totals->conflicts + t->totals->quiet_conflicts
							 : 0),
					ending);
	size_t dir_len = strlen(path) - strlen(ours->name);
	size_t room = t->q->path_max ? MIN(NS_NAME_MAX, t->q->path_max - MIN(dir_len, t->q->path_max))
				     : NS_NAME_MAX;

	room -= MIN(room, strlen(prefix) + strlen(suffix));
	return txn_printf(t, "%s%.*s%s", prefix, text_prefix_len(ours->name, room), ours->name, suffix);
}

char *conflict_name(struct txn *t, const char *path, const NsInode *ours)
{
	return name_with_ending(t, path, ours, "");
}

static void name_as_copy(struct txn *t, char *path, uint64_t dir, NsInode *copy, NsReason why)
{
	char *name = conflict_name(t, path, copy);

	txn_require(t, !entry_find(t, dir, name), -EEXIST);
	copy->conflict_ns = t->now;
	entry_add(t, dir, name, copy);
	if (txn_has(t, NS_CONFLICT_RECORDS))
		conflict_open(t, copy->id, path, why);
}

void conflict_add_copy(struct txn *t, char *path, uint64_t dir, NsInode *copy, NsReason why)
{
	if (!ns_reason_is_quiet(why) || !txn_has(t, NS_QUIET_CONFLICTS))
		conflict_count(t, path);
	name_as_copy(t, path, dir, copy, why);
	change_record_move(t, NULL, inode_path(t, copy), copy);
}

void conflict_keep_both(struct txn *t, const NsChange *c, NsInode *ours, NsReason why)
{
	conflict_count(t, c->path);
	if (ours && !S_ISDIR(ours->mode)) {
		name_as_copy(t, c->path, entry_remove(t, ours)->id, ours, why);
		change_record_move(t, c->path, inode_path(t, ours), ours);
	}
	change_yield(t, c);
}

void conflict_give_up(struct txn *t, const NsChange *c, NsInode *ours)
{
	if (!ours->conflict_ns)
		conflict_count(t, c->path);
	(void)inode_release(t, ours, RELEASE_DATA_GONE);
	undo_deletion(t, c);
}

/* A rename, link or copy was acknowledged, so a flush has to fail for its loss. Format 3 makes an empty copy for that. */
void conflict_give_up_with_notice(struct txn *t, const NsChange *c, NsInode *n)
{
	NsReason why = ns_is_borrowing(n) ? NS_REASON(COPY_VANISHED) : NS_REASON(RENAME_VANISHED);
	NsInode empty = *n;

	empty.size = 0;
	empty.headers = NULL;
	conflict_give_up(t, c, n);
	if (txn_has(t, NS_QUIET_CONFLICTS)) {
		conflict_add_notice(t, c->path, why, ns_text(""));
		return;
	}
	NsInode *copy = content_clone(t, &empty, &(struct extents){0});
	name_as_copy(t, c->path, empty.parent, copy, why);
	change_record_move(t, NULL, inode_path(t, copy), copy);
}

void ns_op_keep_winner(struct txn *t)
{
	NsInode *n = links_get(t, t->q->inode);
	char *path = inode_path(t, n);

	if (!n->is_winner)
		return;
	winner_set(t, n, false);
	inode_save(t, n);
	if (!path || !n->whole || !has_stored_version(n))
		return;
	txn_require(t, borrow_is_possible(t, n), -EBUSY);
	const struct extents e = content_get(t, n);
	NsInode *copy = content_clone(t, n, &e);

	borrow_begin(t, copy, n->object);
	conflict_add_copy(t, path, n->parent, copy, NS_REASON(WINNER_REPLACED));
}

void ns_op_read_winner(struct txn *t)
{
	NsInode *n = links_get(t, t->q->inode);

	winner_set(t, n, false);
	inode_save(t, n);
}

/* The end of the run of adjacent extents that begins at @first. */
static size_t end_of_run(const struct extents *e, size_t first)
{
	size_t i = first + 1;

	while (i < e->count && e->items[i].offset == extent_end(&e->items[i - 1]))
		i++;
	return i;
}

/* Gives the nameless @part the extents @run from offset 0 on, and a name in @dir that says where they were. */
static void name_as_range(struct txn *t, const NsConflict *k, const NsInode *dir, NsInode *part,
			  struct extents run)
{
	const char *slash = strrchr(k->path, '/');
	uint64_t offset = run.items->offset;

	for (size_t i = 0; i < run.count; i++)
		run.items[i].offset -= offset;
	content_set(t, part, &run, extent_end(&run.items[run.count - 1]));
	part->version = (uint64_t)t->now;
	part->name = ns_text(slash ? slash + 1 : k->path);
	char *name = name_with_ending(t, txn_printf(t, "%s%s", inode_path(t, dir), part->name), part,
				      txn_printf(t, ".partial-at-%" PRIu64, offset));

	txn_require(t, !entry_find(t, dir->id, name), -EEXIST);
	part->conflict_ns = t->now;
	entry_add(t, dir->id, name, part);
	conflict_open(t, part->id, k->path, NS_REASON(PARTIAL_EDIT));
}

/* Puts a new file in the place of the copy @n. Whoever still has that open gets ESTALE, and never meets bytes at other offsets. */
static NsInode *renew_copy(struct txn *t, const NsConflict *k, NsInode *n, const struct extents *e)
{
	NsInode *copy = content_clone(t, n, e);

	copy->conflict_ns = n->conflict_ns;
	copy->xattrs = n->xattrs;
	copy->n_xattrs = n->n_xattrs;
	copy->stores_xattrs = n->stores_xattrs;
	entry_add(t, inode_release(t, n, RELEASE_SPLIT)->id, copy->name, copy);
	conflict_open(t, copy->id, k->path, k->reason);
	return copy;
}

bool conflict_split_ranges(struct txn *t, NsInode *n)
{
	const NsConflict *k = n && txn_has(t, NS_WHOLE_COPIES) ? conflict_of(t, n) : NULL;

	if (!k || k->reason != NS_REASON(CHANGED_DURING_EDIT) || n->lease || n->object || n->link_id)
		return false;
	struct extents e = content_get(t, n);
	char *from = inode_path(t, n);
	size_t runs = 0;

	for (size_t i = 0; i < e.count; i = end_of_run(&e, i))
		runs++;
	if (!from || !runs)
		return false;
	n = renew_copy(t, k, n, &e);
	size_t kept = end_of_run(&e, 0);
	for (size_t left = runs; left > RANGES_MAX; left--)
		kept = end_of_run(&e, kept);
	for (size_t i = kept, end; i < e.count; i = end) {
		NsInode empty = *n;

		empty.size = 0;
		end = end_of_run(&e, i);
		NsInode *part = content_clone(t, &empty, &(struct extents){0});
		name_as_range(t, k, inode_get(t, n->parent), part, (struct extents){e.items + i, end - i});
		change_record_move(t, NULL, inode_path(t, part), part);
	}
	e.count = kept;
	if (runs > RANGES_MAX) {
		content_set(t, n, &e, extent_end(&e.items[kept - 1]));
		n->version = (uint64_t)t->now;
		inode_save(t, n);
		return true;
	}
	name_as_range(t, k, entry_remove(t, n), n, e);
	change_record_move(t, from, inode_path(t, n), n);
	return true;
}
