/*
 * The records of write leases, and which node is to write a file next.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/records/records.h"

#define TURN_NS (NS_SECOND / 4) /* a file stays reserved for the next writer so long after it last asked */

NsLease *lease_find(struct txn *t, uint64_t id)
{
	return id ? txn_get(t, key_id(t, TABLE_LEASE, id), NS_TYPE(lease)) : NULL;
}

bool lease_is_live(struct txn *t, uint64_t id)
{
	const NsLease *lease = lease_find(t, id);

	return lease && t->now - lease->renewed_ns < NS_LEASE_NS;
}

void lease_grant(struct txn *t, NsInode *n)
{
	/* A lease that comes with an unlink is recognized by having its time. */
	int64_t time_ns = n->unlinked_ns == t->now ? t->now : MIN(shown_time(t), t->now);
	const NsLease lease = {NS_INIT(lease),
			       .id = t->q->lease,
			       .inode = ns_file_id(n),
			       .node = t->q->node,
			       .renewed_ns = time_ns,
			       .flushed_ns = txn_has(t, NS_FLUSH_PROGRESS) ? time_ns : 0,
			       .boot = n->evictable ? t->q->boot : 0};

	txn_require(t, S_ISREG(n->mode) && lease.id && !lease_find(t, lease.id), -EINVAL);
	lease_delete(t, n->lease);
	lease_save(t, &lease);
	n->lease = lease.id;
	n->overridden = 0;
	n->suspended_lease = 0;
	n->few_copies &= t->q->path_max != 0; /* without a store, it concerns only the writer that was told */
	limits_keep(t, n);
}

/* A stream with a gap is treated like any incomplete file. */
static void end_stream(struct txn *t, const NsInode *n)
{
	for (NsInode *name = n->is_stream ? links_next(t, n, 0) : NULL; name;
	     name = links_next(t, n, name->id)) {
		name->is_stream = false;
		inode_save_one(t, name);
	}
}

void lease_note_write(struct txn *t, NsLease *lease)
{
	if (!txn_has(t, NS_FAILED_WRITES))
		return;
	lease->write_error = t->q->error == EOWNERDEAD || t->q->error == ECONNABORTED ? 0 : t->q->error;
	if (lease->write_error && lease->linked_unsynced) {
		NsInode *n = links_get(t, lease->inode);
		inode_begin_writing(t, n);
		inode_save(t, n);
	}
	if (lease->write_error && txn_has(t, NS_STREAMS))
		end_stream(t, links_get(t, lease->inode));
	lease->linked_unsynced &= !t->q->synced || t->q->error;
}

int lease_write_error(struct txn *t, const NsInode *n)
{
	const NsLease *lease = n && n->unfinished ? lease_find(t, n->lease) : NULL;

	return lease ? lease->write_error : 0;
}

bool lease_is_wanted(struct txn *t, const NsInode *n)
{
	const NsLease *next = txn_get(t, key_id(t, TABLE_NEXT_WRITER, n->id), NS_TYPE(lease));

	return next && t->now - next->renewed_ns < TURN_NS;
}

/* Whether the requesting node has to wait. The first that waits is next, or a busy writer would take the file back at once. */
bool lease_waits_for_turn(struct txn *t, const NsInode *n, const NsLease *held)
{
	const struct key k = key_id(t, TABLE_NEXT_WRITER, n->id);
	const NsLease *next = txn_get(t, k, NS_TYPE(lease));
	const NsLease own = {NS_INIT(lease), .node = t->q->node, .renewed_ns = t->now};
	bool is_next = !next || strcmp(next->node, t->q->node) == 0 || t->now - next->renewed_ns >= TURN_NS;

	if (held && strcmp(held->node, t->q->node) == 0)
		return false;
	if (!held || !lease_is_live(t, held->id)) {
		if (is_next)
			txn_delete(t, k);
		return !is_next;
	}
	if (is_next)
		txn_put(t, k, &own.base);
	(void)txn_note(t, NS_ITEM(RECALL), ns_file_id(n), held->node, false);
	return true;
}

struct scan lease_scan(const struct txn *t)
{
	return scan_table(t, TABLE_LEASE);
}

void lease_save(struct txn *t, const NsLease *lease)
{
	txn_put(t, key_id(t, TABLE_LEASE, lease->id), &lease->base);
}

void lease_delete(struct txn *t, uint64_t id)
{
	txn_delete(t, key_id(t, TABLE_LEASE, id));
}

void lease_note_upload(struct txn *t, const NsInode *n, int64_t began_ns)
{
	NsLease *lease = n->is_stream ? lease_find(t, n->lease) : NULL;

	if (!lease || !lease->unsynced || began_ns < lease->unsynced->since_ns)
		return;
	lease->unsynced->base_is_object = true;
	lease_save(t, lease);
}
