/*
 * EVICT: records which files of a Cache volume were used, and unlinks those that are lost, expired or least recently used.
 * Only a file that was created as evictable gets past eviction_remove_names().
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/changes/changes.h"
#include "common/namespace/records/records.h"
#include "common/namespace/sharing/private.h"

#define DISK_BLOCK_BYTES 4096u /* a blob takes whole blocks, and one more for its header */

/* What is still to be freed. */
struct shortage {
	uint64_t bytes, local_bytes, files;
	const char *tenant; /* whose files are to go; NULL: anybody's */
};

static uint64_t less(uint64_t a, uint64_t b)
{
	return a - MIN(a, b);
}

/* It is being written, or another node may be about to open it for its lock. */
static bool must_keep_name(struct txn *t, const NsInode *n)
{
	return lease_is_live(t, n->lease) || locks_exist(t, ns_file_id(n));
}

static bool is_lock_file(struct txn *t, const NsInode *n)
{
	return !n->size && locks_exist(t, ns_file_id(n));
}

NsInode *eviction_remove_names(struct txn *t, const NsInode *n)
{
	uint64_t file = ns_file_id(n);
	NsInode *last;

	txn_require(t, txn_expect(t, uses_cover(n), "a file that is not evictable is evicted"), -EIO);
	while ((last = links_get(t, file))->links > 1)
		(void)inode_release(t, last, RELEASE_REMOVED);
	(void)entry_remove(t, last);
	return last;
}

/* The file stays usable where it is open, but a writer cannot go on. Updates *@n. */
static void unlink_file(struct txn *t, NsInode *n, uint64_t *counter)
{
	++*counter;
	t->reply.count++;
	t->reply.pending = true;
	*n = *eviction_remove_names(t, n);
	t->totals->garbage += n->lease != 0;
	lease_delete(t, n->lease);
	n->lease = 0;
	unlinked_add(t, n);
	holds_start_survey(t);
}

bool eviction_drop_lost(struct txn *t, NsInode *n)
{
	if (!uses_cover(n) || is_lock_file(t, n))
		return false;
	unlink_file(t, n, &uses_totals(t)->lost_files);
	return true;
}

/* False at the end of the order, and with a cursor in the reply once the request has done its share. A request that continues
 * a search has the time of its start, so that it does not return to the files that the search has moved to the end. */
static bool next_file(struct txn *t, struct scan *s, unsigned *seen, NsInode **ret)
{
	int64_t began_ns = t->q->time_ns ? MIN(t->q->time_ns, t->now) : t->now;

	if (++*seen > PAGE_RECORDS || t->reply.count >= NS_EVICTED_MAX) {
		scan_suspend(t, s);
		return false;
	}
	if (!scan_next(t, s) || (int64_t)key_number(&s->at, 1) >= began_ns)
		return false;
	*ret = inode_get(t, key_number(&s->at, 2));
	return true;
}

/* ---- losses ---- */

static void drop_lost(struct txn *t, const char *node)
{
	struct scan s = uses_scan(t, node);
	unsigned seen = 0;

	for (NsInode *n; next_file(t, &s, &seen, &n);)
		unlink_file(t, n, &uses_totals(t)->lost_files);
}

static void drop_damaged(struct txn *t, const NsInode *damaged)
{
	NsInode *n = links_find(t, damaged->id);

	if (n && n->version == damaged->version)
		(void)eviction_drop_lost(t, n);
}

/* ---- expiry ---- */

/* False if some are left. */
static bool expire(struct txn *t, int64_t ttl_ns)
{
	int64_t until_ns = ttl_ns > 0 ? t->now - ttl_ns : 0;
	struct scan s = uses_scan(t, NULL);
	unsigned seen = 0;

	for (NsInode *n; next_file(t, &s, &seen, &n) && (int64_t)key_number(&s.at, 1) <= until_ns;) {
		if (must_keep_name(t, n) || holds_exist(t, n))
			uses_touch(t, n, t->now);
		else
			unlink_file(t, n, &uses_totals(t)->expired_files);
	}
	t->reply.cursor.len = 0;
	return !t->reply.more;
}

/* ---- making room ---- */

static uint64_t bytes_on_sender(struct txn *t, const NsInode *n)
{
	const struct extents e = content_get(t, n);
	struct blob_id *ids = txn_alloc(t, (e.count + 1) * sizeof *ids);
	uint64_t blocks = 0;

	for (size_t i = extents_blobs(&e, ids); i--;) {
		const NsBlob *b = blob_find(t, ids[i]);

		if (b && names_contain(b->holders, b->n_holders, t->q->node))
			blocks += 1 + (b->size + DISK_BLOCK_BYTES - 1) / DISK_BLOCK_BYTES;
	}
	return blocks * DISK_BLOCK_BYTES;
}

static void count_as_freed(struct txn *t, struct shortage *s, const NsInode *n)
{
	s->bytes = less(s->bytes, n->size - n->hole_bytes);
	s->local_bytes = s->local_bytes ? less(s->local_bytes, bytes_on_sender(t, n)) : 0;
	s->files = less(s->files, 1);
}

static bool is_short(struct shortage s)
{
	return s.bytes || s.local_bytes || s.files;
}

/* So that several nodes which see the same shortage evict for it only once. */
static void count_leaving_files(struct txn *t, struct shortage *s)
{
	struct scan unlinked = unlinked_scan(t);

	for (unsigned counted = 0; is_short(*s) && scan_next(t, &unlinked);) {
		const NsInode *n = inode_get(t, key_number(&unlinked.at, 0));

		if (n->lease || (n->unlinked_ns <= t->totals->surveyed_ns && holds_exist(t, n)))
			continue;
		const struct shortage before = *s;

		count_as_freed(t, s, n);
		t->reply.pending |= memcmp(&before, s, sizeof before) != 0;
		if (++counted >= 4 * PAGE_RECORDS) { /* the sender asks again after the survey */
			*s = (struct shortage){0};
			t->reply.pending = true;
		}
	}
}

/* The tenant keeps a sixteenth of its limit on files free. `pending` says that it has room now. */
static struct shortage find_shortage_of_tenant(struct txn *t, uint64_t dir)
{
	const NsAccount *a = usage_account(t, dir == NS_ROOT ? inode_nearest(t, t->q->path, &(bool){false})
							     : inode_get(t, dir));

	if (!a || !a->files_max)
		return (struct shortage){0};
	t->reply.pending = a->files < a->files_max;
	return (struct shortage){.files = less(a->files + a->files_max / 16 + 1, a->files_max),
				 .tenant = a->tenant};
}

static bool belongs_to(struct txn *t, const NsInode *n, const char *tenant)
{
	const NsAccount *a = usage_account(t, inode_get(t, n->parent));

	return a && strcmp(a->tenant, tenant) == 0;
}

static struct shortage find_shortage(struct txn *t, const NsEviction *e)
{
	const NsTotals *totals = t->totals;
	uint64_t metadata_bytes = e->metadata_max ? less(totals->metadata_bytes, e->metadata_max) : 0;
	struct shortage s = {.bytes = e->has_staged_max ? less(totals->staged_bytes, e->staged_max) : 0,
			     .local_bytes = e->local_bytes,
			     .files = (metadata_bytes + NAMESPACE_FILE_BYTES - 1) / NAMESPACE_FILE_BYTES};

	if (e->directory && !e->local_bytes)
		return find_shortage_of_tenant(t, e->directory);
	if (e->directory) /* its size falls with the unlink */
		return (struct shortage){.bytes = e->local_bytes};
	count_leaving_files(t, &s);
	return s;
}

/* Only the search below a directory needs a cursor. Elsewhere, each file that was looked at leaves the front of the order. */
static void make_room(struct txn *t, const NsEviction *e)
{
	struct shortage lack = find_shortage(t, e);
	bool is_local = !lack.bytes && !lack.files; /* else the next request does the rest */
	struct scan s = uses_scan(t, is_local ? t->q->node : NULL);
	Larder__Ns__CacheTotals *totals = uses_totals(t);
	unsigned seen = 0;

	if (e->directory)
		s = scan_resume(t, s);
	for (NsInode *n;
	     (is_local ? lack.local_bytes : lack.bytes || lack.files) && next_file(t, &s, &seen, &n);) {
		if (lack.tenant ? !belongs_to(t, n, lack.tenant)
				: e->directory && !inode_is_within(t, n->parent, e->directory))
			continue;
		if (must_keep_name(t, n)) {
			uses_touch(t, n, t->now);
			continue;
		}
		count_as_freed(t, &lack, n);
		totals->evicted_bytes += n->size - n->hole_bytes;
		totals->evicted_age_ns = t->now - (int64_t)key_number(&s.at, 1);
		unlink_file(t, n, &totals->evicted_files);
	}
}

void ns_op_evict(struct txn *t)
{
	const NsEviction *e = t->q->eviction;

	txn_require(t, txn_has(t, NS_EVICTION) && e && t->q->evictable && !t->q->path_max, -EINVAL);
	txn_require(t, e->n_opened <= NS_REPORTED_MAX && e->n_damaged <= NS_EVICTED_MAX, -E2BIG);
	uses_totals(t)->opens += e->opens;
	for (size_t i = 0; i < e->n_opened; i++) {
		const NsInode *n = links_find(t, e->opened[i]);

		if (n && uses_cover(n)) /* not now, or this request could evict none of them */
			uses_touch(t, n, t->now - 1);
	}
	for (size_t i = 0; i < e->n_damaged; i++)
		drop_damaged(t, e->damaged[i]);
	if (*e->lost_node)
		drop_lost(t, e->lost_node);
	else if (e->directory || (!e->n_damaged && expire(t, e->ttl_ns)))
		make_room(t, e);
}
