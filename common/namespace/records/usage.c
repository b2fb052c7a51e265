/*
 * The sum of the file sizes below a directory and their number, for the limits of a claim and of its tenant.
 *
 * MEASURE counts a tree once, in pages, and leaves a Usage record for each of its directories. From then on, each change of an
 * inode record updates those above it. A record covers a subdirectory only if that one's record is complete.
 */
#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/namespace/records/private.h"

/* Both wrap around for a subtraction. */
struct amount {
	uint64_t bytes, files;
};

static NsUsage *usage_find(struct txn *t, uint64_t dir)
{
	NsUsage *u = txn_get(t, key_id(t, TABLE_USAGE, dir), NS_TYPE(usage));

	return u && u->counts_files == txn_has(t, NS_ACCOUNTS) ? u : NULL;
}

static void usage_save(struct txn *t, uint64_t dir, NsUsage *u)
{
	u->counts_files = txn_has(t, NS_ACCOUNTS);
	txn_put(t, key_id(t, TABLE_USAGE, dir), &u->base);
}

static void leave_account(struct txn *t, const NsUsage *u)
{
	if (u && *u->tenant)
		account_add(t, u->tenant, -u->bytes, -u->files);
}

static void usage_delete(struct txn *t, uint64_t dir)
{
	leave_account(t, usage_find(t, dir));
	txn_delete(t, key_id(t, TABLE_USAGE, dir));
}

/* Without what lies below it. An imported entry can be evicted, so it is no burden. */
static struct amount own_amount(const struct txn *t, const NsInode *n)
{
	return (struct amount){S_ISREG(n->mode) ? n->size : 0, txn_has(t, NS_ACCOUNTS) && !n->imported_bytes};
}

/* False if @n is a directory that is not counted yet. */
static bool amount_of(struct txn *t, const NsInode *n, struct amount *ret)
{
	const NsUsage *u = S_ISDIR(n->mode) ? usage_find(t, n->id) : NULL;

	*ret = own_amount(t, n);
	ret->bytes += u ? u->bytes : 0;
	ret->files += u ? u->files : 0;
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

static void add_above(struct txn *t, const NsInode *n, struct amount more)
{
	for (NsUsage *u; (more.bytes || more.files) && (u = covering(t, n)); n = inode_get(t, n->parent)) {
		u->bytes += more.bytes;
		u->files += more.files;
		usage_save(t, n->parent, u);
		if (*u->tenant)
			account_add(t, u->tenant, more.bytes, more.files);
	}
}

/* If a tree arrives that was never counted, the next MEASURE counts it, and the entries of the directories above it. */
static void count_entry(struct txn *t, const NsInode *n, uint64_t sign)
{
	struct amount all;

	if (amount_of(t, n, &all)) {
		add_above(t, n, (struct amount){sign * all.bytes, sign * all.files});
		return;
	}
	for (; covering(t, n); n = inode_get(t, n->parent))
		usage_delete(t, n->parent);
}

void usage_update(struct txn *t, uint64_t id, const NsInode *after)
{
	if (!t->totals->has_usage)
		return;
	const NsInode *before = inode_find(t, id);

	if (before && after && before->parent == after->parent &&
	    (!after->parent || strcmp(before->name, after->name) == 0)) {
		const struct amount old = own_amount(t, before), now = own_amount(t, after);

		add_above(t, after, (struct amount){now.bytes - old.bytes, now.files - old.files});
		return;
	}
	if (before)
		count_entry(t, before, UINT64_MAX);
	else if (after && S_ISDIR(after->mode) && covering(t, after))
		usage_save(t, id, &(NsUsage){NS_INIT(usage), .complete = true});
	if (after)
		count_entry(t, after, 1);
	else
		usage_delete(t, id);
}

const NsAccount *usage_account(struct txn *t, const NsInode *dir)
{
	const NsUsage *u = t->totals->has_usage ? usage_find(t, dir->id) : NULL;

	for (; u && !*u->tenant && dir->parent; dir = inode_get(t, dir->parent))
		u = usage_find(t, dir->parent);
	return u && *u->tenant ? account_get(t, u->tenant) : NULL;
}

uint64_t usage_files_left(struct txn *t, const NsInode *dir)
{
	const NsAccount *a = usage_account(t, dir);

	return a && a->files_max ? a->files_max - MIN(a->files_max, a->files) : UINT64_MAX;
}

/* Counts up to *@budget more entries of @dir. Returns a subdirectory that has to be counted first, or NULL. */
static const NsInode *count_page(struct txn *t, uint64_t dir, unsigned *budget)
{
	struct scan s = entry_scan(t, dir);
	NsUsage *u = usage_find(t, dir);
	const NsInode *uncounted = NULL;
	struct amount all;

	if (!u)
		u = txn_new(t, NS_TYPE(usage));
	key_add(&s.at, u->last, strlen(u->last));
	s.after = true;
	for (; *budget && !(u->complete = !scan_next(t, &s)); --*budget) {
		const NsInode *n = inode_get(t, get_le64(s.value.p));
		if (!amount_of(t, n, &all)) {
			uncounted = n;
			break;
		}
		u->bytes += all.bytes;
		u->files += all.files;
		u->last = entry_name(t, n);
	}
	u->last = u->complete ? NULL : u->last;
	usage_save(t, dir, u);
	return uncounted;
}

/* @dir is counted. Puts the account into the reply. */
static void join_account(struct txn *t, uint64_t dir, char *tenant)
{
	NsUsage *u = usage_find(t, dir);

	if (strcmp(u->tenant, tenant) != 0) {
		leave_account(t, u);
		u->tenant = tenant;
		usage_save(t, dir, u);
		account_add(t, tenant, u->bytes, u->files);
	}
	t->reply.accounts = txn_alloc(t, sizeof(NsAccount *));
	t->reply.accounts[t->reply.n_accounts++] = account_get(t, tenant);
}

void ns_op_measure(struct txn *t)
{
	const NsInode *top = t->reply.inode = inode_get(t, t->q->inode), *dir = top;
	char *tenant = txn_has(t, NS_ACCOUNTS) ? ns_header_of(top, NS_HEADER_TENANT) : NULL;
	unsigned budget = PAGE_RECORDS;
	struct amount all;

	txn_require(t, S_ISDIR(top->mode), -ENOTDIR);
	t->totals->has_usage = true;
	while ((t->reply.more = !amount_of(t, top, &all)) && budget) {
		const NsInode *below = count_page(t, dir->id, &budget);
		dir = below ? below : dir->id == top->id ? top : inode_get(t, dir->parent);
	}
	t->reply.count = all.bytes;
	if (!t->reply.more && tenant && *tenant)
		join_account(t, top->id, tenant);
}
