/*
 * The records of delegations, and the check that keeps other nodes out of what they cover.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/records/records.h"

#define REPORTED_MAX     16u
#define RETURNED_KEPT_NS (3600 * NS_SECOND)

NsDelegation *delegation_find_active(struct txn *t, uint64_t id)
{
	return id && t->totals->delegations ? txn_get(t, key_id(t, TABLE_DELEGATION, id), NS_TYPE(delegation))
					    : NULL;
}

NsDelegation *delegation_find(struct txn *t, uint64_t id)
{
	NsDelegation *d = delegation_find_active(t, id);

	return d ? d : txn_get(t, key_id(t, TABLE_ENDED_DELEGATION, id), NS_TYPE(delegation));
}

void delegation_save(struct txn *t, const NsDelegation *d)
{
	txn_put(t,
		key_id(t, d->state == NS_DELEGATION(ACTIVE) ? TABLE_DELEGATION : TABLE_ENDED_DELEGATION,
		       d->id),
		&d->base);
}

void delegation_add_to_reply(struct txn *t, NsDelegation *d)
{
	if (!t->reply.n_delegations)
		t->reply.delegations = txn_alloc(t, REPORTED_MAX * sizeof(NsDelegation *));
	t->reply.delegations[t->reply.n_delegations++] = d;
}

bool delegation_is_overdue(const struct txn *t, const NsDelegation *d)
{
	return t->now - d->granted_ns >= DELEGATION_OVERDUE_NS;
}

char *grant_placeholder_path(struct txn *t, const struct scan *s)
{
	return txn_printf(t, "%.*s.", (int)s->value.len, (const char *)s->value.p);
}

bool delegation_covers(struct txn *t, const NsInode *n)
{
	return n && delegation_find_active(t, n->delegation);
}

NsDelegation *delegation_of_older_file(struct txn *t, const NsInode *n)
{
	NsDelegation *d = n && !S_ISDIR(n->mode) ? delegation_find_active(t, n->delegation) : NULL;

	return d && d->adoptions && n->id - d->first_inode >= d->inodes ? d : NULL;
}

static struct key grant_key(const struct txn *t, uint64_t id, uint64_t inode)
{
	struct key k = key_id(t, TABLE_GRANT, id);

	key_add_number(&k, inode);
	return k;
}

NsDelegation *delegation_adopter(struct txn *t, const NsInode *n)
{
	NsDelegation *d = delegation_of_older_file(t, n);

	return d && txn_get_bytes(t, grant_key(t, d->id, n->id)).len ? d : NULL;
}

void delegation_recall(struct txn *t, uint64_t id)
{
	const NsDelegation *d = delegation_find_active(t, id);

	if (d)
		(void)txn_note(t, NS_ITEM(RETURN), id, d->node, false);
}

/* These serve all jobs, so they wait for no holder. They leave delegated files alone, and add only conflict names. */
static bool is_background(const NsRequest *q)
{
	return q->op == NS_OP(CLAIM) || q->op == NS_OP(FINISH) || q->op == NS_OP(HOLD) ||
	       q->op == NS_OP(SWEEP) || q->op == NS_OP(GONE) || q->op == NS_OP(FLUSH) ||
	       q->op == NS_OP(RENEW) || q->op == NS_OP(EXPIRE) || q->op == NS_OP(RETURN);
}

/* Recalls and returns the delegation that the request has to wait for because of @n, if there is one. */
static NsDelegation *recall_covering(struct txn *t, const NsInode *n)
{
	const NsRequest *q = t->q;
	/* An import has checked its own directory. Before format 6, it may also evict older files from others. */
	bool is_exempt = n->delegation == q->delegation || is_delegated_request(t) || is_background(q) ||
			 (q->ignores_delegations && !t->kv) ||
			 (q->op == NS_OP(IMPORT) && (n->id != q->inode || t->reply.lost));
	NsDelegation *d = is_exempt ? NULL : delegation_find_active(t, n->delegation);

	/* The upload of an earlier version under a former name can move the data, which the holder's copy does not follow. */
	if (q->op == NS_OP(FINISH) && delegation_of_older_file(t, n))
		delegation_recall(t, n->delegation);
	if (d)
		delegation_recall(t, d->id);
	return d;
}

void delegation_check(struct txn *t, const NsInode *n)
{
	NsDelegation *d = recall_covering(t, n);

	if (!d)
		return;
	delegation_add_to_reply(t, d);
	txn_fail(t, d->n_logs ? -EINPROGRESS : -EIO);
}

/* A stored file can be read again once all logs are gone, although they may have had its removal. */
static bool has_outlived_logs(struct txn *t, const NsInode *n)
{
	const NsDelegation *d = delegation_of_older_file(t, n);

	return d && !d->n_logs && !delegation_adopter(t, n);
}

void delegation_check_content(struct txn *t, const NsInode *n)
{
	if (delegation_of_older_file(t, n) && !has_outlived_logs(t, n))
		delegation_check(t, n);
}

void delegation_check_found(struct txn *t, const NsInode *n)
{
	const NsDelegation *d = S_ISDIR(n->mode) ? delegation_find_active(t, n->delegation) : NULL;

	/* Every path below the directory leads through it. Its attributes lack only files that are still open. */
	if (d && d->synchronous && n->delegation != t->q->delegation)
		delegation_recall(t, d->id);
	else if (d ? !delegation_is_overdue(t, d) : !has_outlived_logs(t, n))
		delegation_check(t, n);
}

void delegation_check_listing(struct txn *t, const NsInode *dir)
{
	const NsDelegation *d = delegation_find_active(t, dir->delegation);

	t->reply.lost = d && !d->n_logs && d->adoptions && (dir->maker != ns_maker(d->node) || dir->implicit);
	if (!t->reply.lost)
		delegation_check(t, dir);
}

/* A file whose logs are away must not keep its directory from being listed. It cannot be looked up or opened. */
bool delegation_recall_listed(struct txn *t, const NsInode *n)
{
	const NsDelegation *d = delegation_adopter(t, n);

	return d && !delegation_is_overdue(t, d) && recall_covering(t, n);
}

void delegation_check_below(struct txn *t, const NsInode *dir)
{
	const NsInode *first = NULL;

	for (struct scan s = scan_table(t, TABLE_GRANT);
	     t->totals->delegations && (!first || txn_has(t, NS_ADOPTIONS)) && scan_next(t, &s);) {
		uint64_t id = key_number(&s.at, 1);
		const NsInode *n = inode_is_within(t, id, dir->id) ? inode_get(t, id) : NULL;

		if (n && recall_covering(t, n) && !first)
			first = n;
	}
	if (first)
		delegation_check(t, first);
}

bool delegation_keeps_blobs(struct txn *t, uint64_t lease)
{
	const NsDelegation *d =
		txn_has(t, NS_DELEGATIONS) ? delegation_find(t, lease & NS_DELEGATION_BITS) : NULL;

	return d && d->state != NS_DELEGATION(RETURNED) &&
	       (d->state != NS_DELEGATION(TAKEN_OVER) || strcmp(d->node, t->q->node) == 0);
}

static void add_paths(struct txn *t, NsDelegation *d)
{
	d->paths = txn_alloc(t, LISTED_MAX * sizeof *d->paths);
	for (struct scan s = grant_scan(t, d->id); d->n_paths < LISTED_MAX && scan_next(t, &s);)
		if (!d->adoptions || inode_find(t, key_number(&s.at, 1)))
			d->paths[d->n_paths++] = grant_placeholder_path(t, &s);
}

void delegations_note_oldest(struct txn *t)
{
	if (t->now - t->totals->delegated_ns < DELEGATION_OVERDUE_NS - NS_DELEGATION_NS)
		return;
	t->totals->delegated_ns = t->now;
	for (struct scan s = delegation_scan(t); scan_next(t, &s);) {
		const NsDelegation *d = txn_decode(t, NS_TYPE(delegation), s.value);

		t->totals->delegated_ns = MIN(t->totals->delegated_ns, d->granted_ns);
	}
}

/* Every worker polls, and every worker may have a delegation. Of the count, it matters only whether it is 0. */
static bool may_have_to_report(const struct txn *t)
{
	return t->totals->delegations && !t->q->delegation &&
	       (!t->reply.count || t->now - t->totals->delegated_ns >= DELEGATION_OVERDUE_NS);
}

/* A drain waits for the logs of its node as it does for blobs. Lost delegations are reported only with their directories. */
void delegations_report(struct txn *t)
{
	NsDelegation *d = t->q->delegation ? delegation_find(t, t->q->delegation) : NULL;

	if (d)
		delegation_add_to_reply(t, d);
	for (struct scan s = delegation_scan(t); may_have_to_report(t) && scan_next(t, &s);) {
		d = txn_decode(t, NS_TYPE(delegation), s.value);
		t->reply.count += names_contain(d->logs, d->n_logs, t->q->node);
		if (!delegation_is_overdue(t, d) || t->reply.n_delegations == REPORTED_MAX ||
		    (!d->n_logs && !t->q->directory))
			continue;
		if (t->q->directory)
			add_paths(t, d);
		delegation_add_to_reply(t, d);
	}
}

void delegation_sweep(struct txn *t, const struct scan *s)
{
	const NsDelegation *d = txn_decode(t, NS_TYPE(delegation), s->value);

	if (t->now - d->granted_ns >
	    (d->state == NS_DELEGATION(RETURNED) ? RETURNED_KEPT_NS : NS_UNRETURNED_KEPT_NS))
		txn_delete(t, s->at);
}

struct scan delegation_scan(const struct txn *t)
{
	return scan_table(t, TABLE_DELEGATION);
}

struct scan delegation_scan_ended(const struct txn *t)
{
	return scan_table(t, TABLE_ENDED_DELEGATION);
}

struct scan grant_scan(const struct txn *t, uint64_t id)
{
	return scan_prefix(key_id(t, TABLE_GRANT, id));
}

NsInode *grant_file(struct txn *t, const struct scan *s)
{
	NsInode *n = inode_find(t, key_number(&s->at, 1));

	return n && S_ISREG(n->mode) ? n : NULL;
}

void grant_add(struct txn *t, uint64_t id, uint64_t inode, const char *path)
{
	txn_put_bytes(t, grant_key(t, id, inode), (struct slice){path, strlen(path)});
}

void delegation_deactivate(struct txn *t, uint64_t id)
{
	txn_delete(t, key_id(t, TABLE_DELEGATION, id));
	t->totals->delegations--;
}
