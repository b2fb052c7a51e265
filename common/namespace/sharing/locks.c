/*
 * The locks of flock(2) and fcntl(2), in one record for each file. The file itself need not exist any more: programs lock files
 * that another process has just deleted, and look afterwards.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/records/records.h"
#include "common/namespace/sharing/private.h"

#define LOCKS_MAX 4096u /* of one file */

/* The locks of the file @id, with room for two more. */
static NsLocks *load(struct txn *t, uint64_t id)
{
	const NsLocks *stored = txn_get(t, key_id(t, TABLE_LOCKS, id), NS_TYPE(locks));
	NsLocks *all = txn_new(t, NS_TYPE(locks));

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

static bool is_held(const NsLock *l)
{
	return l->type == NS_LOCK(SHARED) || l->type == NS_LOCK(EXCLUSIVE);
}

static bool overlap(const NsLock *a, const NsLock *b)
{
	return a->flock == b->flock && a->first <= b->last && b->first <= a->last;
}

static bool conflict(const NsLock *a, const NsLock *b)
{
	return is_held(a) && is_held(b) && a->owner != b->owner && overlap(a, b) &&
	       (a->type == NS_LOCK(EXCLUSIVE) || b->type == NS_LOCK(EXCLUSIVE));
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

		if (conflict(l, wanted) && !can_be_taken(t, l) &&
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

/* What the silent node has written under its lock must not arrive after the next holder has read the file. */
static void take_over(struct txn *t, NsLock *silent)
{
	const NsInode *n = links_find(t, t->q->inode);
	const NsLease *lease = n ? lease_find(t, n->lease) : NULL;

	silent->type = NS_LOCK(LOST);
	absence_forget_node(t, silent->node, t->q->inode);
	if (lease && strcmp(lease->node, silent->node) == 0 && strcmp(lease->node, t->q->node) != 0)
		lease_end(t, lease);
}

/* Takes the range of @wanted out of its owner's lock @l, or joins @l to @wanted if they touch and are alike. */
static void make_way(struct txn *t, NsLocks *all, NsLock *l, NsLock *wanted)
{
	if (l->type == wanted->type && l->first <= wanted->last + 1 && wanted->first <= l->last + 1) {
		wanted->first = MIN(wanted->first, l->first);
		wanted->last = MAX(wanted->last, l->last);
	}
	if (!overlap(l, wanted))
		return;
	if (l->first < wanted->first && l->last > wanted->last) {
		NsLock *rest = all->locks[all->n_locks++] = memcpy(txn_alloc(t, sizeof *l), l, sizeof *l);
		rest->first = wanted->last + 1;
	}
	if (l->first < wanted->first)
		l->last = wanted->first - 1;
	else if (l->last > wanted->last)
		l->first = wanted->last + 1;
	else
		l->type = NS_LOCK(UNLOCKED);
}

static void set_lock(struct txn *t, NsLocks *all, NsLock *wanted)
{
	txn_require(t, !is_held(wanted) || !has_lost(all, wanted->handle), -ESTALE);
	if (report_conflict(t, all, wanted)) {
		if (!wanted->flock)
			return;
		wanted->type =
			NS_LOCK(UNLOCKED); /* as in Linux, or two conversions would wait for each other */
	}
	for (size_t i = 0, count = all->n_locks; i < count; i++) {
		NsLock *l = all->locks[i];
		if (conflict(l, wanted))
			take_over(t, l);
		else if (is_held(l) && l->owner == wanted->owner && l->flock == wanted->flock)
			make_way(t, all, l, wanted);
	}
	all->locks[all->n_locks++] = wanted;
}

void ns_op_lock(struct txn *t)
{
	NsLock *wanted = requested(t);
	NsLocks *all = load(t, t->q->inode);
	size_t before = all->n_locks;

	for (size_t i = 0; t->q->closed && i < all->n_locks; i++)
		if (all->locks[i]->handle == wanted->handle)
			all->locks[i]->type = NS_LOCK(UNLOCKED);
	if (!t->q->closed)
		set_lock(t, all, wanted);
	store(t, t->q->inode, all);
	txn_require(t, all->n_locks <= MAX(before, LOCKS_MAX), -ENOLCK);
	for (size_t i = 0; i < all->n_locks; i++)
		t->reply.count += strcmp(all->locks[i]->node, t->q->node) == 0;
}

void ns_op_test_lock(struct txn *t)
{
	(void)report_conflict(t, load(t, t->q->inode), requested(t));
}

void locks_check_fence(struct txn *t, uint64_t id)
{
	const NsLocks *all = t->q->n_locks ? load(t, id) : NULL;

	for (size_t i = 0; all && i < t->q->n_locks; i++)
		txn_require(t, !has_lost(all, t->q->locks[i]->handle), -ENOLCK);
}

void locks_renew(struct txn *t)
{
	t->reply.locks = txn_alloc(t, t->q->n_locks * sizeof(NsLock *));
	for (size_t i = 0, next; i < t->q->n_locks; i = next) {
		uint64_t id = t->q->locks[i]->inode;
		NsLocks *all = load(t, id);
		for (next = i; next < t->q->n_locks && t->q->locks[next]->inode == id; next++) {
			NsLock *holder = t->q->locks[next];
			if (has_lost(all, holder->handle))
				t->reply.locks[t->reply.n_locks++] = holder;
			for (size_t k = 0; k < all->n_locks; k++)
				if (all->locks[k]->handle == holder->handle)
					all->locks[k]->renewed_ns = t->now;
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
	store(t, id, all);
}

struct scan locks_scan(const struct txn *t)
{
	return scan_table(t, TABLE_LOCKS);
}
