/*
 * The planning of format 1, which orders only four marker names. Replicas of a data group at that format must compute exactly what
 * the masters of the previous release do, so nothing here may change.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"
#include "common/namespace/retired/retired.h"

#define RENAME_CHAIN_MAX 32u /* as when logs are rotated; a longer chain is treated as a cycle */

/* Readers of the store take these names to mean that their directory is complete. */
static bool is_commit_marker(const NsInode *n)
{
	return strcmp(n->name, "_SUCCESS") == 0 || strcmp(n->name, ".metadata") == 0 ||
	       strcmp(n->name, "_metadata") == 0 || strcmp(n->name, "commit_success.txt") == 0;
}

static bool marker_waits(struct txn *t, const NsChange *marker, const NsInode *target)
{
	const char *dir =
		txn_printf(t, "%.*s", (int)(strlen(marker->path) - strlen(target->name)), marker->path);
	struct scan s = change_scan(t, dir);
	unsigned seen = 0;

	for (const NsChange *c; (c = change_next(t, &s, dir));) {
		const NsInode *n = c->since_ns <= marker->touched_ns ? change_target(t, c) : NULL;
		if (n && S_ISREG(n->mode) && !is_commit_marker(n) && !change_is_held(t, c, n))
			return true;
		if (++seen == 64 * PAGE_RECORDS)
			break;
	}
	return false;
}

/* File systems cannot hold "a" beside "a/b", and remove only empty directories. */
static bool waits_for_others(struct txn *t, const NsChange *c, const NsInode *target)
{
	if (!target) {
		struct scan s = change_scan(t, c->path);
		return path_ends_with(c->path, "/") && change_next(t, &s, c->path) != NULL &&
		       change_next(t, &s, c->path);
	}
	for (const char *slash = c->path; (slash = strchr(slash, '/')); slash++)
		if (change_find(t, txn_printf(t, "%.*s", (int)(slash - c->path), c->path)))
			return true;
	return !S_ISDIR(target->mode) && (change_exists_below(t, txn_printf(t, "%s/", c->path)) ||
					  (is_commit_marker(target) && marker_waits(t, c, target)));
}

/* Whether @user will let go of the object of @c by itself. If not, waiting could be a cycle, as after a swap of two names. */
static bool user_will_move(struct txn *t, const NsChange *c, const NsInode *user)
{
	for (unsigned i = 0; i < RENAME_CHAIN_MAX; i++) {
		const char *path = inode_path(t, user);
		const NsChange *own = path ? change_find(t, path) : NULL;
		if (!own)
			return t->now - user->ctime < policy_of(t)->settle_ns;
		if (own->claimed_ns || t->now - c->touched_ns < policy_of(t)->settle_ns)
			return true;
		if (strcmp(path, c->path) == 0 || change_is_held(t, own, user) ||
		    waits_for_others(t, own, user))
			return false;
		user = change_other_user(t, own, user);
		if (!user || !user->parent)
			return true;
	}
	return false;
}

int64_t plan_change_format1(struct txn *t, NsChange *c)
{
	const NsInode *target = change_target(t, c);
	int64_t retry_ns = MIN(MAX((t->now - c->touched_ns) / 8, NS_SECOND / 50), 5 * NS_SECOND);

	c->action = change_action(c, target);
	c->inode = target ? target->id : 0;
	if (c->action == NS_ACTION(NOTHING) || c->action == NS_ACTION(CHECK))
		return 0;
	if (change_is_held(t, c, target))
		return NS_LEASE_NS;
	const NsInode *user = change_other_user(t, c, target);
	if (!user)
		return waits_for_others(t, c, target) ? retry_ns : 0;
	c->action = NS_ACTION(DETACH);
	c->inode = user->id;
	return user_will_move(t, c, user) ? retry_ns : 0;
}

void attempt_failed_format1(struct txn *t, NsChange *c)
{
	c->error = t->q->error ? t->q->error : EIO;
	c->uncertain |= c->action != NS_ACTION(DETACH);
	c->due_ns = t->now + MIN(MAX((t->now - c->touched_ns) / 4, NS_SECOND), 30 * NS_SECOND);
	t->totals->last_error = text_shortened(t, t->q->message);
}
