/*
 * Removes the records that nobody needs any more, a bounded number at a time.
 */
#include <string.h>

#include "common/base/bytes.h"
#include "common/namespace/changes/changes.h"
#include "common/namespace/mirror/mirror.h"
#include "common/namespace/records/records.h"
#include "common/namespace/sharing/sharing.h"
#include "common/namespace/sweep.h"
#include "common/namespace/tree/tree.h"
#include "common/namespace/undo/undo.h"

#define IDLE_NS       (3600 * NS_SECOND)
#define ABANDONED_NS  (24 * IDLE_NS)
#define MULTIPART_NS  (7 * ABANDONED_NS) /* since the last part */
#define SWEEP_RECORDS (8 * PAGE_RECORDS)

typedef void sweep_fn(struct txn *t, const struct scan *s);

/* Visits a page of a table from *@position on, and leaves there where to go on. */
static void sweep_table(struct txn *t, struct scan s, uint64_t *position, sweep_fn *visit)
{
	key_add_number(&s.at, *position);
	for (unsigned i = 0; i < SWEEP_RECORDS && scan_next(t, &s); i++)
		visit(t, &s);
	*position = scan_next(t, &s) ? key_number(&s.at, 0) : 0;
}

static void sweep_client(struct txn *t, const struct scan *s)
{
	const NsClient *client = txn_decode(t, NS_TYPE(client), s->value);

	if (t->now - client->time_ns > IDLE_NS)
		txn_delete(t, s->at);
}

static void sweep_lease(struct txn *t, const struct scan *s)
{
	const NsLease *lease = txn_decode(t, NS_TYPE(lease), s->value);

	if (t->now - lease->renewed_ns <= ABANDONED_NS)
		return;
	NsInode *n = links_get(t, lease->inode);
	if (delegation_covers(t, n) || undo_moving_path(t, n))
		return;
	(void)absence_suspend(t, n);
	if (lease_find(t, lease->id))
		lease_end(t, lease);
}

static void sweep_locks(struct txn *t, const struct scan *s)
{
	locks_sweep(t, s, t->now - ABANDONED_NS);
}

/* A node that still uses its session records it again much sooner. */
static void sweep_sessions(struct txn *t)
{
	for (struct scan s = scan_table(t, TABLE_SESSION); scan_next(t, &s);)
		if (t->now - (int64_t)get_le64(s.value.p) > IDLE_NS)
			txn_delete(t, s.at);
}

/* Before format 6, there is no cursor for them. */
static void sweep_first_delegations(struct txn *t)
{
	struct scan s = delegation_scan_ended(t);

	for (unsigned i = 0; i < 64 * PAGE_RECORDS && scan_next(t, &s); i++)
		delegation_sweep(t, &s);
}

static void sweep_link(struct txn *t, const struct scan *s)
{
	NsInode *n = txn_decode(t, NS_TYPE(inode), s->value);
	const char *path = S_ISLNK(n->mode) && !n->object ? inode_path(t, n) : NULL;

	if (path && !reserve_covers(t, path))
		change_record_link(t, n);
}

/* Removes @n, which the store has, so that the next use imports it again. The holder of a delegation relies on its entries. */
static void forget(struct txn *t, NsInode *n)
{
	if (txn_has(t, NS_ADOPTIONS) && delegation_covers(t, inode_get(t, n->parent)))
		return;
	NsInode *dir = inode_release(t, n, RELEASE_STORED);

	dir->listed_ns = 0;
	dir->removed_ns = t->now;
	inode_save(t, dir);
}

/* Forgets an idle directory that was only read and whose entries have been evicted. */
static void sweep_directory(struct txn *t, const struct scan *s)
{
	NsInode *n = txn_decode(t, NS_TYPE(inode), s->value);

	if (!S_ISDIR(n->mode) || !n->imported_bytes || n->entries || !n->parent ||
	    t->now - MAX(n->ctime, MAX(n->listed_ns, n->cached_ns)) < IDLE_NS ||
	    !limits_has_too_many_directories(t))
		return;
	const char *path = inode_path(t, n);
	if (path && !change_exists_below(t, path) && !reserve_covers(t, path) && !locks_exist(t, n->id))
		forget(t, n);
}

/* An object store gives headers and tags back. HDFS and directories do not have them. */
static bool has_only_copy_of_headers(const struct txn *t, const NsHeaders *h)
{
	if (!txn_has(t, NS_STORED_XATTRS) || t->q->has_markers)
		return false;
	for (size_t i = 0; i < h->n_other; i += 2)
		if (h->other[i][0] != ':' || strcmp(h->other[i], ":tags") == 0)
			return true;
	return false;
}

/* Also forgets an uploaded file of an idle directory, unless importing it again would lose its permissions or S3 metadata. */
static void sweep_inode(struct txn *t, const struct scan *s)
{
	NsInode *n = txn_decode(t, NS_TYPE(inode), s->value);
	bool plain = n->defaults == ALL_DEFAULTS || (n->mode & 07555) == 0444;

	if (S_ISDIR(n->mode))
		sweep_directory(t, s);
	if (!n->whole || n->lease || !n->parent || !plain || n->link_id || n->n_xattrs || n->is_winner ||
	    n->is_kept ||
	    (n->headers && (n->headers->n_metadata || has_only_copy_of_headers(t, n->headers))) ||
	    t->now - n->ctime < IDLE_NS || t->now - inode_get(t, n->parent)->listed_ns < IDLE_NS ||
	    change_find(t, n->object->path))
		return;
	const char *path = inode_path(t, n);
	if (path && !change_find(t, path) && !locks_exist(t, n->id) && !borrow_first(t, path, NULL, NULL))
		forget(t, n);
}

/* Removes an idle, empty directory of a Cache volume. Pods may have mounted that of a claim, or one directly in it. */
static void sweep_empty_directory(struct txn *t, const struct scan *s)
{
	NsInode *n = txn_decode(t, NS_TYPE(inode), s->value);

	if (S_ISDIR(n->mode) && !n->entries && n->parent && n->parent != NS_ROOT && n->parent != NS_UPLOADS &&
	    t->now - n->ctime >= IDLE_NS && !n->is_scope && !n->headers && !n->filler &&
	    !inode_get(t, n->parent)->is_scope && !locks_exist(t, n->id))
		(void)inode_release(t, n, RELEASE_REMOVED);
}

/* Any directory may be the subPath of a pod, or the working directory of a program. So it stays until its room is needed. */
static void sweep_directory_of_tenant(struct txn *t, const struct scan *s)
{
	const NsInode *n = txn_decode(t, NS_TYPE(inode), s->value);
	const NsAccount *a = S_ISDIR(n->mode) && !n->entries ? usage_account(t, n) : NULL;

	if (a && a->files_max && a->files > a->files_max / 4 * 3)
		sweep_empty_directory(t, s);
}

/* Their names sort by age. */
static void sweep_multipart_uploads(struct txn *t)
{
	struct scan s = entry_scan(t, NS_UPLOADS);

	for (unsigned records = 0; records < SWEEP_RECORDS && scan_next(t, &s); records++) {
		NsInode *upload = inode_get(t, get_le64(s.value.p));
		if (t->now - upload->mtime <= MULTIPART_NS)
			continue;
		records += (unsigned)upload->entries;
		multipart_destroy(t, upload);
	}
}

static bool group_is_nearly_full(const struct txn *t)
{
	uint64_t limit =
		txn_has(t, NS_METADATA_LIMITS) ? namespace_limit(t->view) : NAMESPACE_FORMAT_1_BYTES_MAX;

	return kv_bytes(t->view) > limit / 4 * 3;
}

/* A node that has the dataset open sweeps it within two periods. The cursor of the links stays set if the store cannot hold
 * any, so it counts only until a sweep has ended. The index by holder needs no wakeup, since holders keep the dataset open. */
bool sweep_is_overdue(const struct txn *t)
{
	const NsTotals *totals = t->totals;

	return t->now - totals->swept_ns > 2 * NS_SWEEP_NS &&
	       ((totals->sweep_link && !totals->swept_ns) ||
		((totals->files || totals->imported_bytes) && group_is_nearly_full(t)));
}

static void sweep_tables(struct txn *t)
{
	sweep_multipart_uploads(t);
	sweep_table(t, scan_table(t, TABLE_CLIENT), &t->totals->sweep_client, sweep_client);
	sweep_table(t, lease_scan(t), &t->totals->sweep_lease, sweep_lease);
	sweep_table(t, locks_scan(t), &t->totals->sweep_lock, sweep_locks);
	sweep_table(t, holds_scan(t), &t->totals->sweep_hold, holds_sweep);
	if (t->totals->unlinked) /* finds readers that have died with such a file open */
		holds_start_survey(t);
	sweep_sessions(t);
	if (!txn_has(t, NS_ADOPTIONS))
		sweep_first_delegations(t);
	conflicts_sweep(t);
	kept_files_sweep(t);
	if (t->totals->unanswered)
		sweep_table(t, unanswered_scan(t), &t->totals->sweep_unanswered, unanswered_sweep);
	winners_sweep(t);
	blobs_sweep_contacts(t);
	absence_forget_before(t, t->now - MULTIPART_NS);
	limits_evict(t);
	bool is_full = group_is_nearly_full(t) ||
		       t->totals->metadata_bytes > t->totals->imported_bytes + limits_of_dataset(t) / 4 * 3;
	if (t->q->path_max && !moves_forbid_eviction(t) && (is_full || limits_has_too_many_directories(t))) {
		sweep_table(t, inode_scan(t), &t->totals->sweep_inode,
			    is_full ? sweep_inode : sweep_directory);
		t->reply.more = t->totals->sweep_inode != 0;
	}
	if (t->q->evictable && t->totals->cache) {
		sweep_table(t, inode_scan(t), &t->totals->sweep_inode,
			    is_full || !txn_has(t, NS_IDLE_DIRECTORIES) ? sweep_empty_directory
									: sweep_directory_of_tenant);
		t->reply.more = is_full && t->totals->sweep_inode;
	}
	if (t->totals->sweep_link && t->q->stores_links) {
		sweep_table(t, inode_scan(t), &t->totals->sweep_link, sweep_link);
		t->reply.more |= t->totals->sweep_link != 0;
	}
	t->reply.more |= blobs_sweep_index(t);
}

/* Each busy node ends a delegation every few seconds, so every sweep ends with a pass over all of those. */
void ns_op_sweep(struct txn *t)
{
	if (!t->totals->sweep_delegation)
		sweep_tables(t);
	if (!t->reply.more && txn_has(t, NS_ADOPTIONS)) {
		sweep_table(t, delegation_scan_ended(t), &t->totals->sweep_delegation, delegation_sweep);
		t->reply.more = t->totals->sweep_delegation != 0;
	}
	if (!t->reply.more)
		t->totals->swept_ns = t->now;
}
