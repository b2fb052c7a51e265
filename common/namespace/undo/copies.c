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

/* From format 2 on, a leading dot makes Hadoop, Spark, Arrow and their kin skip the copy when they read a table. */
char *conflict_name(struct txn *t, const char *path, const NsInode *ours)
{
	const char *prefix = txn_has(t, NS_CONFLICT_RECORDS) ? "." : "";
	const char *suffix = txn_printf(t, ".conflict-%" PRIx64,
					(uint64_t)t->now / 1000 +
						(txn_has(t, NS_BACKGROUND_COPIES)
							 ? t->totals->conflicts + t->totals->quiet_conflicts
							 : 0));
	size_t dir_len = strlen(path) - strlen(ours->name);
	size_t room = t->q->path_max ? MIN(NS_NAME_MAX, t->q->path_max - MIN(dir_len, t->q->path_max))
				     : NS_NAME_MAX;

	room -= MIN(room, strlen(prefix) + strlen(suffix));
	return txn_printf(t, "%s%.*s%s", prefix, text_prefix_len(ours->name, room), ours->name, suffix);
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
