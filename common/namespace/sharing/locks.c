/*
 * The locks of flock(2) and fcntl(2), in one record for each file. The file itself need not exist any more: programs lock files
 * that another process has just deleted, and look afterwards. A node that locks a file often gets all of its locks delegated
 * (docs/design/leases.md#delegated-locks).
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/lock_ranges.h"
#include "common/namespace/records/records.h"
#include "common/namespace/sharing/private.h"

#define LOCKS_MAX 4096u /* of one file */

/* The locks of the file @id, with room for two more. */
static NsLocks *load(struct txn *t, uint64_t id)
{
	const NsLocks *stored = txn_get(t, key_id(t, TABLE_LOCKS, id), NS_TYPE(locks));
	NsLocks *all = txn_new(t, NS_TYPE(locks));

	all->delegate = stored ? stored->delegate : NULL;
	all->n_locks = stored ? stored->n_locks : 0;
	all->locks = txn_alloc(t, (all->n_locks + 2) * sizeof(NsLock *));
	for (size_t i = 0; stored && i < stored->n_locks; i++)
		all->locks[i] = stored->locks[i];
	return all;
}

bool locks_exist(struct txn *t, uint64_t id)
{
	return txn_get_bytes(t, key_id(t, TABLE_LOCKS, id)).len != 0;
}

/* Leaves out those that were unlocked. */
static void store(struct txn *t, uint64_t id, NsLocks *all)
{
	size_t kept = 0;

	for (size_t i = 0; i < all->n_locks; i++)
		if (all->locks[i]->type != NS_LOCK(UNLOCKED))
			all->locks[kept++] = all->locks[i];
	all->n_locks = kept;
	txn_put(t, key_id(t, TABLE_LOCKS, id), &all->base);
}

static NsLock *requested(struct txn *t)
{
	txn_require(t, t->q->n_locks == 1, -EINVAL);
	NsLock *l = t->q->locks[0];
	txn_require(t,
		    l->first <= l->last && l->last <= INT64_MAX && l->type >= NS_LOCK(UNLOCKED) &&
			    l->type < NS_LOCK(LOST),
		    -EINVAL);
	l->node = t->q->node;
	l->renewed_ns = t->now;
	return l;
}

/* After an outage of the masters every holder is silent, so the request says whether its node has reached them for long enough. */
static bool can_be_taken(const struct txn *t, const NsLock *l)
{
	return t->q->exclusive && t->now - l->renewed_ns >= NS_LEASE_NS;
}

/* F_GETLK gets the lowest range, as on a local file system. A logged request gets the oldest lock. */
static bool report_conflict(struct txn *t, NsLocks *all, const NsLock *wanted)
{
	NsLock *found = NULL;

	for (size_t i = 0; i < all->n_locks; i++) {
		NsLock *l = all->locks[i];

		if (ns_locks_conflict(l, wanted) && !can_be_taken(t, l) &&
		    (!found || (!t->kv && l->first < found->first)))
			found = l;
	}
	if (!found)
		return false;
	t->reply.locks = txn_alloc(t, sizeof(NsLock *));
	t->reply.locks[t->reply.n_locks++] = found;
	return true;
}

static bool has_lost(const NsLocks *all, uint64_t handle)
{
	for (size_t i = 0; i < all->n_locks; i++)
		if (all->locks[i]->type == NS_LOCK(LOST) && all->locks[i]->handle == handle)
			return true;
	return false;
}

/* What the silent node has written under its lock must not arrive after the next holder has read the file. So its logs, which may
 * have commits and a lease, come first. */
static void take_over(struct txn *t, NsLock *silent)
{
	const NsInode *n = links_find(t, t->q->inode);
	const NsLease *lease = n ? lease_find(t, n->lease) : NULL;

	delegation_check_content(t, n);
	silent->type = NS_LOCK(LOST);
	absence_forget_node(t, silent->node, t->q->inode);
	if (lease && strcmp(lease->node, silent->node) == 0 && strcmp(lease->node, t->q->node) != 0)
		lease_end(t, lease);
}

static void set_lock(struct txn *t, NsLocks *all, NsLock *wanted)
{
	txn_require(t, !ns_lock_is_held(wanted) || !has_lost(all, wanted->handle), -ESTALE);
	if (report_conflict(t, all, wanted)) {
		if (!wanted->flock)
			return;
		wanted->type =
			NS_LOCK(UNLOCKED); /* as in Linux, or two conversions would wait for each other */
	}
	for (size_t i = 0, count = all->n_locks; i < count; i++) {
		NsLock *l = all->locks[i], rest;
		if (ns_locks_conflict(l, wanted))
			take_over(t, l);
		else if (ns_lock_make_way(l, wanted, &rest))
			all->locks[all->n_locks++] = memcpy(txn_alloc(t, sizeof rest), &rest, sizeof rest);
	}
	all->locks[all->n_locks++] = wanted;
}

static bool is_own(const struct txn *t, const NsLock *l)
{
	return l && strcmp(l->node, t->q->node) == 0;
}

static void count_own(struct txn *t, const NsLocks *all)
{
	for (size_t i = 0; i < all->n_locks; i++)
		t->reply.count += is_own(t, all->locks[i]);
}

/* ---- delegated locks ---- */

/* Adds the delegate of the file @id to the reply, which has room. */
static void report_delegate(struct txn *t, uint64_t id, const NsLock *delegate)
{
	NsLock *shown = memcpy(txn_alloc(t, sizeof *shown), delegate, sizeof *shown);

	shown->type = NS_LOCK(DELEGATED);
	shown->inode = id;
	t->reply.locks[t->reply.n_locks++] = shown;
}

/* It is unknown which locks a silent delegate holds, so it loses all. */
static void take_from_delegate(struct txn *t, NsLocks *all)
{
	take_over(t, all->delegate);
	for (size_t i = 0; i < all->n_locks; i++)
		all->locks[i]->type = NS_LOCK(LOST);
}

/* Whether the delegate has to return the locks before @wanted can be decided. The reply then names it. Its own node asks only
 * if it has lost track of the delegation. */
static bool awaits_delegate(struct txn *t, NsLocks *all, const NsLock *wanted)
{
	const NsLock *delegate = all->delegate;

	if (!is_own(t, delegate)) {
		if (!delegate || delegate->type == NS_LOCK(LOST) || !ns_lock_is_held(wanted))
			return false;
		if (can_be_taken(t, delegate)) {
			if (t->kv)
				take_from_delegate(t, all);
			return false;
		}
		NsCacheItem *recall = txn_note(t, NS_ITEM(RECALL_LOCKS), t->q->inode, delegate->node, false);
		if (recall)
			recall->file = delegate->handle;
	}
	t->reply.locks = txn_alloc(t, sizeof(NsLock *));
	report_delegate(t, t->q->inode, delegate);
	return true;
}

/* A lock of a handle that the node does not know, as after a reboot, could expire only here. */
static bool can_be_delegated(const struct txn *t, const NsLock *l)
{
	for (size_t i = 0; i < t->q->n_locks; i++)
		if (t->q->locks[i]->handle == l->handle)
			return is_own(t, l) && ns_lock_is_held(l);
	return false;
}

void ns_op_delegate_locks(struct txn *t)
{
	NsLocks *all = load(t, t->q->inode);

	txn_require(t, t->q->lease != 0, -EINVAL);
	txn_require(t, all->n_locks <= t->q->count, -EBUSY);
	txn_require(t,
		    !all->delegate ||
			    (all->delegate->handle == t->q->lease && all->delegate->type != NS_LOCK(LOST)),
		    -EBUSY);
	for (size_t i = 0; i < all->n_locks; i++)
		txn_require(t, can_be_delegated(t, all->locks[i]), -EBUSY);
	all->delegate = txn_new(t, NS_TYPE(lock));
	all->delegate->type = NS_LOCK(DELEGATED);
	all->delegate->handle = t->q->lease;
	all->delegate->node = t->q->node;
	all->delegate->renewed_ns = t->now;
	store(t, t->q->inode, all);
	t->reply.locks = all->locks;
	t->reply.n_locks = all->n_locks;
}

static void replace_own_locks(struct txn *t, NsLocks *all)
{
	NsLock **merged = txn_alloc(t, (all->n_locks + t->q->n_locks) * sizeof(NsLock *));
	size_t count = 0;

	txn_require(t, t->q->n_locks <= LOCKS_MAX, -EINVAL);
	for (size_t i = 0; i < all->n_locks; i++)
		if (!is_own(t, all->locks[i]))
			merged[count++] = all->locks[i];
	for (size_t i = 0; i < t->q->n_locks; i++) {
		NsLock *l = merged[count++] = t->q->locks[i];

		txn_require(t, ns_lock_is_held(l) && l->first <= l->last && l->last <= INT64_MAX, -EINVAL);
		l->node = t->q->node;
		l->renewed_ns = all->delegate->renewed_ns;
		if (all->delegate->type == NS_LOCK(LOST))
			l->type = NS_LOCK(LOST);
	}
	all->locks = merged;
	all->n_locks = count;
}

void ns_op_return_locks(struct txn *t)
{
	NsLocks *all = load(t, t->q->inode);

	if (is_own(t, all->delegate) && all->delegate->handle == t->q->lease) {
		if (t->q->closed)
			replace_own_locks(t, all);
		all->delegate = NULL;
		store(t, t->q->inode, all);
	}
	t->reply.locks = txn_alloc(t, all->n_locks * sizeof(NsLock *));
	for (size_t i = 0; i < all->n_locks; i++)
		if (is_own(t, all->locks[i]) && all->locks[i]->type == NS_LOCK(LOST))
			t->reply.locks[t->reply.n_locks++] = all->locks[i];
	count_own(t, all);
}

/* ---- single locks ---- */

void ns_op_lock(struct txn *t)
{
	NsLock *wanted = requested(t);
	NsLocks *all = load(t, t->q->inode);
	size_t before = all->n_locks;

	if (awaits_delegate(t, all, wanted))
		return;
	for (size_t i = 0; t->q->closed && i < all->n_locks; i++)
		if (all->locks[i]->handle == wanted->handle)
			all->locks[i]->type = NS_LOCK(UNLOCKED);
	if (!t->q->closed)
		set_lock(t, all, wanted);
	store(t, t->q->inode, all);
	txn_require(t, all->n_locks <= MAX(before, LOCKS_MAX), -ENOLCK);
	count_own(t, all);
}

void ns_op_test_lock(struct txn *t)
{
	const NsLock *wanted = requested(t);
	NsLocks *all = load(t, t->q->inode);

	if (!awaits_delegate(t, all, wanted))
		(void)report_conflict(t, all, wanted);
}

void locks_check_fence(struct txn *t, uint64_t id)
{
	const NsLocks *all = t->q->n_locks ? load(t, id) : NULL;

	txn_require(t, !all || !is_own(t, all->delegate) || all->delegate->type != NS_LOCK(LOST), -ENOLCK);
	for (size_t i = 0; all && i < t->q->n_locks; i++)
		txn_require(t, !has_lost(all, t->q->locks[i]->handle), -ENOLCK);
}

void locks_renew(struct txn *t)
{
	t->reply.locks = txn_alloc(t, 2 * t->q->n_locks * sizeof(NsLock *));
	for (size_t i = 0, next; i < t->q->n_locks; i = next) {
		uint64_t id = t->q->locks[i]->inode;
		NsLocks *all = load(t, id);
		for (next = i; next < t->q->n_locks && t->q->locks[next]->inode == id; next++) {
			NsLock *holder = t->q->locks[next];
			/* Only its table tells what a delegate has lost. */
			if (!is_own(t, all->delegate) && has_lost(all, holder->handle))
				t->reply.locks[t->reply.n_locks++] = holder;
			for (size_t k = 0; k < all->n_locks; k++)
				if (all->locks[k]->handle == holder->handle)
					all->locks[k]->renewed_ns = t->now;
		}
		if (is_own(t, all->delegate)) {
			all->delegate->renewed_ns = t->now;
			report_delegate(t, id, all->delegate);
		}
		store(t, id, all);
	}
}

void locks_sweep(struct txn *t, const struct scan *s, int64_t before_ns)
{
	uint64_t id = key_number(&s->at, 0);
	NsLocks *all = load(t, id);

	for (size_t i = 0; i < all->n_locks; i++)
		if (all->locks[i]->renewed_ns < before_ns)
			all->locks[i]->type = NS_LOCK(UNLOCKED);
	if (all->delegate && all->delegate->renewed_ns < before_ns)
		all->delegate = NULL;
	store(t, id, all);
}

struct scan locks_scan(const struct txn *t)
{
	return scan_table(t, TABLE_LOCKS);
}
