/*
 * Lets the store move the object of a renamed file, where a copy and a deletion would leave the old bytes on the bill.
 *
 * A move deletes the old name, so it is allowed only if that deletion waits for nothing but the copy. Until its outcome is known,
 * the new path is locked like a reserved one: the file must still be there to take the only object with its bytes.
 */
#include <string.h>

#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

#define MOVED_BYTES_MIN (UINT64_C(1) << 20)

/* The files of a renamed directory are copied, so that it is whole under one of its names at every instant. */
static bool has_directory(struct txn *t, const char *path)
{
	const char *slash = strrchr(path, '/');
	const char *dir = txn_printf(t, "%.*s", slash ? (int)(slash + 1 - path) : 0, path);
	bool exists;

	(void)inode_nearest(t, dir, &exists);
	return exists && !change_find(t, dir);
}

void move_plan(struct txn *t, NsChange *c)
{
	const NsInode *n = t->q->can_move && c->action == NS_ACTION(PUT) ? change_target(t, c) : NULL;

	if (!n || !n->whole || n->lease || n->link_id || n->size < MOVED_BYTES_MIN || !has_stored_version(n))
		return;
	NsChange *old = change_find(t, n->object->path);
	if (!old || old->sealed || old->claimed_ns || old->uncertain || old->parks ||
	    old->not_before_ns > t->now || !same_object(old->object, n->object) || change_target(t, old) ||
	    borrow_first(t, old->path, old->object, NULL) || !has_directory(t, old->path))
		return;
	change_drop(t, c->path); /* as after the copy; the caller saves it again */
	if (!order_blocker(t, old))
		c->moves = n->object;
}

void move_finish(struct txn *t, NsChange *c)
{
	Larder__Ns__Request__Outcome outcome = t->q->outcome;
	bool has_arrived =
		(outcome == NS_OUTCOME(DONE) || outcome == NS_OUTCOME(FOUND)) && t->q->attributes->object;
	bool has_failed = outcome == NS_OUTCOME(CONFLICT) || outcome == NS_OUTCOME(STALE_SOURCE) ||
			  (outcome == NS_OUTCOME(REFUSED) && c->action == NS_ACTION(PUT));

	if (!c->moves || (!has_arrived && !has_failed))
		return;
	NsChange *old = change_find(t, c->moves->path);
	if (has_arrived && old && !old->claimed_ns) { /* the store may have copied it instead */
		old->uncertain = true;
		change_save(t, old);
	}
	c->moves = NULL;
	change_save(t, c);
}
