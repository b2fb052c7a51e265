/*
 * A reservation is a claimed change, so it is renewed and expires like an upload. See upload/reserve.c.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/changes/private.h"

void reserve_begin(struct txn *t, char *path, const NsInode *n)
{
	NsChange *c = change_find(t, path);

	txn_require(t, strlen(path) <= t->q->path_max, -ENAMETOOLONG);
	if (!c) {
		c = change_new(t, path, n);
		c->touched_ns = t->now;
		c->removed = !n;
	}
	txn_require(t, !large_rename_covering(t, path), -EINPROGRESS);
	cut_release(t, c);
	c->action = NS_ACTION(RESERVED);
	c->claimed_ns = c->next_since_ns = t->now;
	c->due_ns = t->now + NS_LEASE_NS;
	c->node = t->q->node;
	c->probe = t->totals->probed_store != t->q->store;
	change_save(t, c);
	t->reply.changes[t->reply.n_changes++] = c;
}

NsChange *reserve_end(struct txn *t, size_t index)
{
	txn_require(t, index < t->q->n_changes, -EINVAL);
	NsChange *c = change_find(t, t->q->changes[index]->path);
	txn_require(t, c && change_is_reserved(c) && c->claimed_ns == t->q->changes[index]->claimed_ns,
		    -ESTALE);
	change_drop(t, c->path);
	c->claimed_ns = 0;
	c->action = NS_ACTION(NOTHING);
	c->due_ns = t->now;
	return c;
}

/* The store may or may not have changed. What was pending before the reservation is pending again. */
void reserve_cancel(struct txn *t, NsChange *c, bool uncertain)
{
	const NsInode *target = change_target(t, c);
	bool was_pending =
		!path_ends_with(c->path, "/") &&
		(c->uncertain ||
		 (target ? !change_is_unmodified(c, target) || target->rights_pending : c->object != NULL));

	c->uncertain |= uncertain;
	if (was_pending)
		change_save(t, c);
	else if (uncertain)
		change_expire_listing(t, c->path);
	if (uncertain && path_ends_with(c->path, "/")) /* a rename may have moved everything below it */
		t->totals->expired_ns = t->now;
}

void reserve_expire(struct txn *t, NsChange *c)
{
	change_drop(t, c->path);
	c->claimed_ns = 0;
	c->action = NS_ACTION(NOTHING);
	reserve_cancel(t, c, true);
}
