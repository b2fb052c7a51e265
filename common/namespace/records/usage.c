/*
 * The sum of the file sizes below a directory, for the size limit of a claim.
 *
 * MEASURE counts a tree once, in pages, and leaves a Usage record for each of its directories. From then on, each change of an
 * inode record updates those above it. A record covers a subdirectory only if that one's record is complete.
 */
#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/namespace/records/private.h"

static NsUsage *usage_find(struct txn *t, uint64_t dir)
{
	return txn_get(t, key_id(t, TABLE_USAGE, dir), NS_TYPE(usage));
}

static void usage_save(struct txn *t, uint64_t dir, const NsUsage *u)
{
	txn_put(t, key_id(t, TABLE_USAGE, dir), &u->base);
}

/* False if @n is a directory that is not counted yet. */
static bool bytes_of(struct txn *t, const NsInode *n, uint64_t *ret)
{
	const NsUsage *u = S_ISDIR(n->mode) ? usage_find(t, n->id) : NULL;

	*ret = u ? u->bytes : S_ISREG(n->mode) ? n->size : 0;
	return !S_ISDIR(n->mode) || (u && u->complete);
}

static char *entry_name(struct txn *t, const NsInode *n)
{
	return txn_printf(t, "%s%s", n->name, S_ISDIR(n->mode) ? "/" : "");
}

/* The record of the directory of @n, if it covers @n. Accepts NULL. */
static NsUsage *covering(struct txn *t, const NsInode *n)
{
	NsUsage *u = n && n->parent ? usage_find(t, n->parent) : NULL;

	return u && (u->complete || strcmp(entry_name(t, n), u->last) <= 0) ? u : NULL;
}

/* @bytes wraps around for a subtraction. */
static void add_above(struct txn *t, const NsInode *n, uint64_t bytes)
{
	for (NsUsage *u; bytes && (u = covering(t, n)); n = inode_get(t, n->parent)) {
		u->bytes += bytes;
		usage_save(t, n->parent, u);
	}
}

/* If a tree arrives that was never counted, the next MEASURE counts it, and the entries of the directories above it. */
static void count_entry(struct txn *t, const NsInode *n, uint64_t sign)
{
	uint64_t bytes;

	if (bytes_of(t, n, &bytes)) {
		add_above(t, n, sign * bytes);
		return;
	}
	for (; covering(t, n); n = inode_get(t, n->parent))
		txn_delete(t, key_id(t, TABLE_USAGE, n->parent));
}

void usage_update(struct txn *t, uint64_t id, const NsInode *after)
{
	if (!t->totals->has_usage)
		return;
	const NsInode *before = inode_find(t, id);

	if (before && after && before->parent == after->parent &&
	    (!after->parent || strcmp(before->name, after->name) == 0)) {
		add_above(t, after, S_ISREG(after->mode) ? after->size - before->size : 0);
		return;
	}
	if (before)
		count_entry(t, before, UINT64_MAX);
	else if (after && S_ISDIR(after->mode) && covering(t, after))
		usage_save(t, id, &(NsUsage){NS_INIT(usage), .complete = true});
	if (after)
		count_entry(t, after, 1);
	else
		txn_delete(t, key_id(t, TABLE_USAGE, id));
}

/* Counts up to *@budget more entries of @dir. Returns a subdirectory that has to be counted first, or NULL. */
static const NsInode *count_page(struct txn *t, uint64_t dir, unsigned *budget)
{
	struct scan s = entry_scan(t, dir);
	NsUsage *u = usage_find(t, dir);
	const NsInode *uncounted = NULL;
	uint64_t bytes;

	if (!u)
		u = txn_new(t, NS_TYPE(usage));
	key_add(&s.at, u->last, strlen(u->last));
	s.after = true;
	for (; *budget && !(u->complete = !scan_next(t, &s)); --*budget) {
		const NsInode *n = inode_get(t, get_le64(s.value.p));
		if (!bytes_of(t, n, &bytes)) {
			uncounted = n;
			break;
		}
		u->bytes += bytes;
		u->last = entry_name(t, n);
	}
	u->last = u->complete ? NULL : u->last;
	usage_save(t, dir, u);
	return uncounted;
}

void ns_op_measure(struct txn *t)
{
	const NsInode *top = t->reply.inode = inode_get(t, t->q->inode), *dir = top;
	unsigned budget = PAGE_RECORDS;

	txn_require(t, S_ISDIR(top->mode), -ENOTDIR);
	t->totals->has_usage = true;
	while ((t->reply.more = !bytes_of(t, top, &t->reply.count)) && budget) {
		const NsInode *below = count_page(t, dir->id, &budget);
		dir = below ? below : dir->id == top->id ? top : inode_get(t, dir->parent);
	}
}
