/*
 * Which change a node is to plan next. Each node has a queue for each scope.
 */
#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

#define SCOPE_SHARE     4u   /* a scope gets no claim while it has so many for each free one of the node */
#define EMPTY_FILES_MAX 256u /* that one poll skips */

/* The queues of a node differ in their last three bytes, by scope. */
static struct scan change_scan_own_queues(struct txn *t)
{
	struct key k = key_id(t, TABLE_QUEUE, key_hash(t->q->node));

	k.len -= 3;
	return scan_prefix(k);
}

/* How many claims the requesting node has in the scope with these @bits. */
static size_t claims_in_scope(const struct txn *t, uint64_t bits)
{
	size_t count = 0;

	for (size_t i = 0; i < t->q->n_running; i++)
		count += t->q->running[i] == bits;
	for (size_t i = 0; i < t->reply.n_changes; i++)
		count += ns_scope_bits(t->reply.changes[i]) == bits;
	return count;
}

/* Whether a scope with so many claims leaves too few for the others. The reply's `more` then has the node ask again when one
 * ends. */
static bool has_its_share(struct txn *t, size_t claims)
{
	bool has = txn_has(t, NS_SCOPES) && t->q->op == NS_OP(CLAIM) && claims &&
		   claims >= SCOPE_SHARE * (t->q->count - t->reply.n_changes);

	t->reply.more |= has;
	return has;
}

static void skip_queue(struct txn *t, struct scan *s)
{
	s->at = key_id(t, TABLE_QUEUE, key_number(&s->at, 0));
	key_add_number(&s->at, UINT64_MAX);
}

/* Of the scopes that have something due, the one with the fewest claims is next. */
static int64_t next_own_due(struct txn *t, struct scan *ret)
{
	int64_t due = 0;
	size_t fewest = 0;

	for (struct scan s = change_scan_own_queues(t); scan_next(t, &s); skip_queue(t, &s)) {
		int64_t first = (int64_t)key_number(&s.at, 1);
		size_t claims = claims_in_scope(t, key_number(&s.at, 0) ^ key_hash(t->q->node));
		bool is_better = !due || (MAX(first, due) <= t->now && claims != fewest ? claims < fewest
											: first < due);
		if (has_its_share(t, claims) || !is_better)
			continue;
		due = first;
		fewest = claims;
		*ret = s;
	}
	return due;
}

/* The sender's own changes come first. */
int64_t change_next_due(struct txn *t, struct scan *ret)
{
	struct scan others = scan_table(t, TABLE_QUEUE);
	int64_t due = next_own_due(t, ret);

	if (has_its_share(t, t->q->n_running + t->reply.n_changes))
		return due;
	for (; (!due || due > t->now) && scan_next(t, &others); skip_queue(t, &others)) {
		int64_t overdue = (int64_t)key_number(&others.at, 1) + policy_of(t)->takeover_ns;
		if (!due || overdue < due) {
			due = overdue;
			*ret = others;
		}
	}
	return due;
}

/* A lock file stays open and empty for as long as its program runs. It holds no work, unless a flush waits for it. */
static bool is_open_and_empty(struct txn *t, const NsChange *c)
{
	/* A query may run without knowing the format. */
	const NsInode *n = !t->format || txn_has(t, NS_IDLE_FILES) ? change_target(t, c) : NULL;

	return n && n->lease && !n->size && !c->urgent_ns && c->since_ns > t->totals->flushed_ns;
}

/* The time of the oldest work that the store lacks; 0: none. */
static int64_t oldest_work_ns(struct txn *t)
{
	struct scan s = change_scan_by_age(t);

	for (unsigned skipped = 0; scan_next(t, &s); skipped++)
		if (skipped == EMPTY_FILES_MAX || !is_open_and_empty(t, change_of_index(t, &s)))
			return (int64_t)key_number(&s.at, 0);
	return 0;
}

void ns_op_poll(struct txn *t)
{
	struct scan s;

	if (t->totals->changes) { /* even a search that finds nothing visits each level of the database */
		t->reply.oldest_ns = oldest_work_ns(t);
		t->reply.due_ns = change_next_due(t, &s);
		s = change_scan_own_queues(t);
		t->reply.pending = txn_has(t, NS_OWN_CHANGES) && scan_next(t, &s);
	}
	t->reply.count = blobs_held_by(t, t->q->node);
	t->reply.coldest_ns = uses_coldest_ns(t);
	delegations_report(t);
	if (t->q->n_accounts)
		ns_op_set_accounts(t);
}

/* The claims of a worker that died need not expire first. */
void change_expire_own_claims(struct txn *t)
{
	struct scan s = change_scan_own_queues(t);

	for (unsigned i = 0; i < 16 * PAGE_RECORDS && scan_next(t, &s);) {
		if ((int64_t)key_number(&s.at, 1) <= t->now) {
			s.at = key_id(t, TABLE_QUEUE, key_number(&s.at, 0));
			key_add_number(&s.at, (uint64_t)t->now + 1);
			continue;
		}
		NsChange *c = change_of_index(t, &s);
		i++;
		if (!c->claimed_ns)
			continue;
		c->due_ns = t->now;
		change_save(t, c);
	}
}
