/*
 * The list of conflicts. Most have a copy, and end when that is renamed or deleted. A notice has none.
 */
#include <string.h>

#include "common/namespace/paths.h"
#include "common/namespace/records/private.h"

void conflict_count(struct txn *t, const char *path)
{
	t->totals->conflicts++;
	t->totals->last_conflict = text_shortened(t, path);
}

static uint64_t *counter_of(const struct txn *t, const NsConflict *k)
{
	return ns_conflict_fails_flush(k, INT64_MAX) ? &t->totals->open_conflicts
						     : &t->totals->quiet_conflicts;
}

static NsConflict *find(struct txn *t, uint64_t inode)
{
	return txn_get(t, key_id(t, TABLE_CONFLICT, inode), NS_TYPE(conflict));
}

NsConflict *conflict_of(struct txn *t, const NsInode *n)
{
	return n->conflict_ns ? find(t, n->id) : NULL;
}

/* A NULL @k deletes. */
static void store(struct txn *t, uint64_t inode, const NsConflict *k)
{
	const NsConflict *before = find(t, inode);

	if (before)
		--*counter_of(t, before);
	if (k) {
		++*counter_of(t, k);
		txn_put(t, key_id(t, TABLE_CONFLICT, inode), &k->base);
	} else if (before) {
		txn_delete(t, key_id(t, TABLE_CONFLICT, inode));
	}
}

static void store_with_reason(struct txn *t, NsConflict *k, NsReason why, char *detail)
{
	const struct stored_reason stored = reason_to_store(t, why, "", detail);

	k->reason = stored.code;
	k->message = stored.message;
	store(t, k->inode, k);
}

void conflict_open(struct txn *t, uint64_t inode, char *path, NsReason why)
{
	NsConflict record = {NS_INIT(conflict), .inode = inode, .path = path, .time_ns = t->now};

	store_with_reason(t, &record, why, ns_text(""));
}

void conflict_add_notice(struct txn *t, char *path, NsReason why, char *detail)
{
	/* It has a number that no inode gets. */
	NsConflict record = {NS_INIT(conflict), .inode = ++t->totals->last_inode, .path = path,
			     .time_ns = t->now};

	store_with_reason(t, &record, why, detail);
}

static uint64_t undo_id(const char *path)
{
	return key_hash(path) | UINT64_C(1) << 63;
}

void conflict_note_undo(struct txn *t, char *path)
{
	NsConflict record = {NS_INIT(conflict), .inode = undo_id(path), .path = path, .time_ns = t->now};

	conflict_count(t, path);
	store_with_reason(t, &record, NS_REASON(REWRITE_UNDONE), ns_text(""));
}

void conflict_forget_undo(struct txn *t, const char *path)
{
	if (txn_has(t, NS_KILL_REPORTS) && (t->totals->open_conflicts || t->totals->quiet_conflicts))
		store(t, undo_id(path), NULL);
}

void conflict_note_attributes(struct txn *t, char *path, NsReason why)
{
	if (!path)
		return;
	NsConflict record = {
		NS_INIT(conflict),
		.inode = undo_id(
			txn_printf(t, "/%u/%s", why, ns_reason_is_quiet(why) ? path_parent(t, path) : path)),
		.path = path, .time_ns = t->now, .reported_ns = ns_reason_is_quiet(why) ? t->now : 0};

	store_with_reason(t, &record, why, ns_text(""));
}

bool conflict_update(struct txn *t, const NsInode *copy, NsReason why)
{
	NsConflict *k = find(t, copy->id);

	if (k)
		store_with_reason(t, k, why, ns_text(""));
	return k != NULL;
}

void conflict_close(struct txn *t, const NsInode *copy)
{
	if (copy->conflict_ns)
		store(t, copy->id, NULL);
}

struct scan conflict_scan(const struct txn *t)
{
	return scan_table(t, TABLE_CONFLICT);
}

void conflicts_sweep(struct txn *t)
{
	struct scan s = scan_table(t, TABLE_CONFLICT);

	for (unsigned i = 0; t->totals->quiet_conflicts && i < 16 * PAGE_RECORDS && scan_next(t, &s); i++) {
		const NsConflict *k = txn_decode(t, NS_TYPE(conflict), s.value);
		if (k->reported_ns && t->now - k->reported_ns > NS_KEPT_NS)
			store(t, k->inode, NULL);
	}
}

void ns_op_acknowledge(struct txn *t)
{
	struct scan s = scan_resume(t, scan_table(t, TABLE_CONFLICT));

	for (unsigned i = 0; i < PAGE_RECORDS; i++) {
		if (!scan_next(t, &s))
			return;
		NsConflict *k = txn_decode(t, NS_TYPE(conflict), s.value);
		bool is_meant = t->q->exclusive ? strcmp(k->path, t->q->path) == 0
						: path_is_within(k->path, t->q->path) &&
							  !ns_conflict_was_reported(k, t->q->path) &&
							  k->time_ns <= t->q->time_ns;
		if (!ns_conflict_is_notice(k) || !is_meant)
			continue;
		k->reported_ns = t->now;
		k->reported_depths |= txn_has(t, NS_NOTICE_DEPTHS) ? ns_depth_bit(t->q->path) : 0;
		store(t, k->inode, t->q->exclusive ? NULL : k);
		t->reply.count++;
	}
	scan_suspend(t, &s);
}

void ns_op_conflicts(struct txn *t)
{
	struct scan s = scan_resume(t, scan_table(t, TABLE_CONFLICT));

	if (t->q->directory) {
		inode_list_hidden(t);
		return;
	}

	t->reply.conflicts = txn_alloc(t, LISTED_MAX * sizeof(NsConflict *));
	for (unsigned i = 0; i < PAGE_RECORDS && t->reply.n_conflicts < LISTED_MAX; i++) {
		if (!scan_next(t, &s))
			return;
		NsConflict *k = txn_decode(t, NS_TYPE(conflict), s.value);
		const NsInode *copy = ns_conflict_is_notice(k) ? NULL : inode_get(t, k->inode);
		k->copy = copy ? inode_path(t, copy) : NULL;
		k->bytes = copy ? copy->size : 0;
		if (k->copy && copy->is_kept) /* it has followed the renames of its directory */
			k->path = txn_printf(t, "%s%s", path_parent(t, k->copy),
					     k->path + strlen(path_parent(t, k->path)));
		if (path_is_within(k->path, t->q->path) || (k->copy && path_is_within(k->copy, t->q->path)))
			t->reply.conflicts[t->reply.n_conflicts++] = k;
	}
	scan_suspend(t, &s);
}
