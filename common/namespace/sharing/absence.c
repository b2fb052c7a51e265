/*
 * The open files of a node that is away, and what ends when it is gone (docs/design/upload-order.md).
 *
 * A lease that is taken from a silent node is only suspended. Its blobs stay, and the node's next commit decides what becomes
 * of them.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/changes/changes.h"
#include "common/namespace/records/records.h"
#include "common/namespace/sharing/private.h"
#include "common/namespace/undo/undo.h"

static NsSuspendedLease *find(struct txn *t, uint64_t id)
{
	return txn_has(t, NS_ABSENT_NODES)
		       ? txn_get(t, key_id(t, TABLE_SUSPENDED, id), NS_TYPE(suspended_lease))
		       : NULL;
}

const NsLease *absence_find(struct txn *t, uint64_t id)
{
	const NsSuspendedLease *s = find(t, id);

	return s ? s->lease : NULL;
}

static NsInode place_and_rights_of(const NsInode *n)
{
	return (NsInode){NS_INIT(inode), .parent = n->parent, .name = n->name,        .mode = n->mode,
			 .uid = n->uid,  .gid = n->gid,       .defaults = n->defaults};
}

void absence_grant_suspended(struct txn *t, const NsInode *n)
{
	NsInode file = place_and_rights_of(n);
	NsLease lease = {NS_INIT(lease), .id = t->q->lease, .inode = ns_file_id(n), .node = t->q->node,
			 .renewed_ns = t->now};
	const NsSuspendedLease s = {NS_INIT(suspended_lease), .lease = &lease, .file = &file};

	txn_require(t, S_ISREG(n->mode) && lease.id && !lease_find(t, lease.id) && !find(t, lease.id),
		    -EINVAL);
	txn_put(t, key_id(t, TABLE_SUSPENDED, lease.id), &s.base);
}

bool absence_suspend(struct txn *t, NsInode *n)
{
	NsInode file = place_and_rights_of(n);
	NsSuspendedLease s = {NS_INIT(suspended_lease), .lease = lease_find(t, n->lease), .file = &file};
	const char *path = n->unfinished ? inode_path(t, n) : NULL;
	const NsChange *c = path ? change_find(t, path) : NULL;

	if (!txn_has(t, NS_ABSENT_NODES) || !s.lease || !n->parent || n->evictable)
		return false;
	undo_require_recorded_names(t, n);
	if (c && plan_awaits_writer(t, c, n)) {
		const struct extents e = content_get(t, n);
		if (n->link_id || !extents_are_staged(&e, n->size) || !undo_keeps_file(t, n))
			return false;
		NsInode *saved = content_clone(t, n, &e);
		inode_save(t, saved);
		s.saved = saved->id;
		n->suspended_lease = n->lease;
		(void)undo_unfinished(t, n);
	} else if (t->q->op == NS_OP(ACQUIRE) || t->q->op == NS_OP(COMMIT)) {
		stream_split_tail(t, n, &s);
	}
	txn_put(t, key_id(t, TABLE_SUSPENDED, s.lease->id), &s.base);
	return true;
}

void absence_forget(struct txn *t, uint64_t id)
{
	const NsSuspendedLease *s = find(t, id);
	NsInode *n = s ? inode_find(t, s->lease->inode) : NULL;

	if (!s)
		return;
	if (n && n->suspended_lease == id) {
		n->suspended_lease = 0;
		inode_save(t, n);
	}
	if (s->saved)
		(void)inode_release(t, inode_get(t, s->saved), RELEASE_VERSION);
	txn_delete(t, key_id(t, TABLE_SUSPENDED, id));
	t->totals->garbage++;
}

static const NsLease *next_suspended(struct txn *t, struct scan *s)
{
	return scan_next(t, s) ? absence_find(t, key_number(&s->at, 0)) : NULL;
}

void absence_forget_node(struct txn *t, const char *node, uint64_t file)
{
	struct scan s = scan_table(t, TABLE_SUSPENDED);

	for (const NsLease *lease; (lease = next_suspended(t, &s));)
		if (strcmp(lease->node, node) == 0 && (!file || lease->inode == file))
			absence_forget(t, lease->id);
}

void absence_forget_before(struct txn *t, int64_t time_ns)
{
	struct scan s = scan_table(t, TABLE_SUSPENDED);

	for (const NsLease *lease; (lease = next_suspended(t, &s));)
		if (lease->renewed_ns < time_ns)
			absence_forget(t, lease->id);
}

static void grant_again(struct txn *t, const NsSuspendedLease *s, NsInode *n)
{
	if (!n->unfinished) /* a link may have left it a base, for the sake of the lease that ends here */
		file_finish(t, n);
	s->lease->renewed_ns = t->now;
	lease_delete(t, n->lease);
	lease_save(t, s->lease);
	n->lease = s->lease->id;
	n->suspended_lease = 0;
	inode_save(t, n);
	absence_forget(t, n->lease);
}

void absence_resume(struct txn *t, uint64_t id)
{
	const NsSuspendedLease *s = find(t, id);
	NsInode *n = s && strcmp(s->lease->node, t->q->node) == 0 ? inode_find(t, s->lease->inode) : NULL;
	const char *path = n && n->suspended_lease == id && !n->link_id ? inode_path(t, n) : NULL;

	if (!path || reserve_covers(t, path) || fence_covers(t, n->id))
		return;
	if (txn_has(t, NS_BASES))
		rewrite_begin(t, n, t->now);
	else
		change_prepare(t, path, n, MODIFY_REWRITE);
	content_restore(t, n, inode_get(t, s->saved));
	inode_begin_writing(t, n);
	grant_again(t, s, n);
	change_record_write(t, n, 0);
}

static void keep_as_conflict(struct txn *t, const NsSuspendedLease *s, const struct extents *top)
{
	const struct extents bottom = s->saved ? content_get(t, inode_get(t, s->saved)) : (struct extents){0};
	struct extents e = {txn_alloc(t, (bottom.count + 2 * top->count) * sizeof *e.items), 0};
	const NsInode *dir = inode_find(t, s->file->parent);
	bool has_writes = t->q->sequence > s->lease->sequence;

	if (!dir) { /* it was deleted with its directory */
		absence_forget(t, s->lease->id);
		return;
	}
	s->file->size = has_writes ? t->q->attributes->size : inode_get(t, s->saved)->size;
	s->file->version = t->q->lease + t->q->sequence;
	s->file->mtime = t->now;
	s->file->must_keep = true;
	extents_overlay(&e, &bottom, has_writes ? MIN(t->q->keep_bytes, s->file->size) : s->file->size, top);
	const char *dir_path = inode_path(t, dir);
	conflict_add_copy(t, txn_printf(t, "%s%s", dir_path ? dir_path : "", s->file->name), dir->id,
			  content_clone(t, s->file, &e), NS_REASON(CHANGED_WHILE_AWAY));
	absence_forget(t, s->lease->id);
}

static void move_to_end(struct txn *t, struct extents *top, uint64_t end)
{
	NsRequest *q = memcpy(txn_alloc(t, sizeof *q), t->q, sizeof *q);
	uint64_t shift = end - q->keep_bytes; /* it wraps around if the file has shrunk */

	struct extents added = {txn_alloc(t, top->count * sizeof *top->items), 0};

	if (q->keep_bytes < q->attributes->size)
		extents_append_range(&added, top, q->keep_bytes,
				     q->attributes->size); /* the rest only stages old bytes again */
	*top = added;
	for (size_t i = 0; i < top->count; i++)
		top->items[i].offset += shift;
	q->attributes->size += shift;
	q->keep_bytes = end;
	t->q = q;
}

/* Whether the writes of the returning node still have a place in @n. */
static bool can_continue(const struct txn *t, const NsSuspendedLease *s, const NsInode *n, bool has_writes)
{
	if (s->has_tail)
		return !n->link_id && !s->lease->unsynced->has_overwrites && (!has_writes || t->q->appends);
	return !s->saved &&
	       (!has_writes || t->q->appends || (t->q->expected && t->q->expected->version == n->version));
}

bool absence_resume_commit(struct txn *t, struct extents *top)
{
	if (!sender_has(t, NS_ABSENT_NODES) || lease_find(t, t->q->lease))
		return true;
	absence_resume(t, t->q->lease);
	t->reply.stale = true;
	const NsSuspendedLease *s = find(t, t->q->lease);
	if (!s)
		return true;
	NsInode *n = links_find(t, s->lease->inode);
	bool has_writes = t->q->sequence > s->lease->sequence;
	bool fits = n && can_continue(t, s, n, has_writes);
	txn_require(t, extents_are_valid(top, t->q->attributes->size), -EINVAL);
	txn_require(t, fits || has_writes || s->saved, -ESTALE);
	if (!fits) {
		keep_as_conflict(t, s, top);
		t->reply.reverted = true;
		return false;
	}
	if (lease_waits_for_turn(t, n, lease_find(t, n->lease))) {
		t->reply.error = EINPROGRESS; /* without failing, which would forget who is next */
		return false;
	}
	txn_require(t, !n->lease || absence_suspend(t, n), -ESTALE);
	if (s->has_tail)
		stream_append_tail(t, n, s);
	else /* others may have synced data after its own */
		s->lease->unsynced = NULL;
	grant_again(t, s, n);
	if (has_writes && t->q->appends)
		move_to_end(t, top, n->size);
	return true;
}

/* A file cannot be rolled back during the rename of its directory. The request cannot wait for that either, because its sender may
 * have to finish the rename. So such a lease is marked as abandoned, and the sweep ends it after the rename. */
static void end_lease_of_gone_node(struct txn *t, NsLease *lease)
{
	const NsInode *n = links_get(t, lease->inode);

	if (delegation_covers(t, n))
		return;
	if (!undo_moving_path(t, n)) {
		lease_end(t, lease);
		return;
	}
	lease->renewed_ns = 1;
	lease_save(t, lease);
}

void ns_op_gone(struct txn *t)
{
	struct scan s = scan_resume(t, lease_scan(t));

	for (unsigned i = 0; i < PAGE_RECORDS; i++) {
		if (!scan_next(t, &s)) {
			for (size_t k = 0; k < t->q->n_gone; k++)
				absence_forget_node(t, t->q->gone[k], 0);
			failure_retry_after_removal(t);
			return;
		}
		NsLease *lease = txn_decode(t, NS_TYPE(lease), s.value);
		if (names_contain(t->q->gone, t->q->n_gone, lease->node))
			end_lease_of_gone_node(t, lease);
	}
	scan_suspend(t, &s);
}

NsLease *absence_find_own(struct txn *t, uint64_t file)
{
	NsLease *latest = NULL;

	for (struct scan at = scan_table(t, TABLE_SUSPENDED); scan_next(t, &at);) {
		const NsSuspendedLease *s = txn_decode(t, NS_TYPE(suspended_lease), at.value);
		if (s->saved && s->lease->inode == file && s->lease->boot == t->q->boot &&
		    strcmp(s->lease->node, t->q->node) == 0 &&
		    (!latest || s->lease->renewed_ns > latest->renewed_ns))
			latest = s->lease;
	}
	return latest;
}
