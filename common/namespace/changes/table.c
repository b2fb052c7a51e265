/*
 * Finds the paths at which the store differs from the tree.
 *
 * A path without a change holds nothing in the store, or the object of the file at that path.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

/* After a spill, only the last closed version of a file may still refer to its former object. */
static NsInode *user_by_version(struct txn *t, const NsChange *c, const NsInode *target)
{
	NsInode *n = txn_has(t, NS_VERSIONS_FOLLOW_RENAMES) && c->user && (!target || target->id != c->user)
			     ? inode_find(t, c->user)
			     : NULL;
	const char *path = n && n->unfinished ? inode_path(t, n) : NULL;
	const NsInode *closed =
		path && strcmp(path, c->path) != 0 ? change_last_closed(t, change_find(t, path), n) : NULL;

	return closed && same_object(closed->object, c->object) ? n : NULL;
}

NsInode *change_reader(struct txn *t, const NsChange *c, const NsInode *target)
{
	NsInode *user = change_other_user(t, c, target);

	user = user ? user : user_by_version(t, c, target);

	return user || !c->object ? user : borrow_first(t, c->path, c->object, target);
}

NsChange *change_find(struct txn *t, const char *path)
{
	return txn_get(t, key_with_path(key_table(t, TABLE_CHANGE), path), NS_TYPE(change));
}

NsChange *change_of_index(struct txn *t, const struct scan *s)
{
	struct key k = key_table(t, TABLE_CHANGE);
	size_t at = k.len + (s->at.bytes[k.len - 1] == TABLE_AGE ? 8u : 16u);

	key_add(&k, s->at.bytes + at, s->at.len - at);
	NsChange *c = txn_get(t, k, NS_TYPE(change));
	txn_require(t, c, -EIO);
	return c;
}

struct scan change_scan(struct txn *t, const char *prefix)
{
	return scan_paths(t, TABLE_CHANGE, prefix);
}

NsChange *change_next(struct txn *t, struct scan *s, const char *prefix)
{
	while (scan_next(t, s)) {
		NsChange *c = txn_decode(t, NS_TYPE(change), s->value);
		if (strncmp(c->path, prefix, strlen(prefix)) == 0)
			return c;
	}
	return NULL;
}

bool change_exists_below(struct txn *t, const char *prefix)
{
	struct scan s = change_scan(t, prefix);

	return change_next(t, &s, prefix) != NULL;
}

NsChange *change_new(struct txn *t, char *path, const NsInode *before)
{
	NsChange *c = txn_new(t, NS_TYPE(change));

	c->path = path;
	c->since_ns = c->settled_ns = t->now;
	if (before && before->object && strcmp(before->object->path, path) == 0) {
		c->object = before->object;
		c->user = before->id;
		c->settled_ns = c->object->seen_ns;
	}
	return c;
}

struct scan change_scan_by_age(const struct txn *t)
{
	return scan_table(t, TABLE_AGE);
}

NsInode *change_target(struct txn *t, const NsChange *c)
{
	bool exact;

	if (c->deletes_marker || *c->marks)
		return NULL;
	NsInode *n = inode_nearest(t, c->path, &exact);
	return exact && (S_ISREG(n->mode) || S_ISDIR(n->mode) || is_stored_link(n)) ? n : NULL;
}

bool change_awaits_close(struct txn *t, const NsChange *c)
{
	const NsInode *target = change_target(t, c);

	return target && target->lease;
}

NsInode *change_other_user(struct txn *t, const NsChange *c, const NsInode *target)
{
	NsInode *user = c->user && (!target || target->id != c->user) ? inode_find(t, c->user) : NULL;

	return user && S_ISREG(user->mode) && same_object(user->object, c->object) ? user : NULL;
}

NsInode *cut_content(struct txn *t, const NsVersion *v)
{
	NsInode *n = v && v->inode ? inode_find(t, v->inode) : NULL;

	if (n)
		n->id = v->origin;
	return n;
}

NsChange cut_next_step(const NsChange *c)
{
	NsChange step = *c;

	if (!c->sealed)
		return step;
	step.closed_ns = c->sealed->closed_ns;
	step.first_closed_ns = c->sealed->first_closed_ns;
	step.commit = c->sealed->commit;
	step.bytes = c->sealed->bytes;
	step.scopes = &c->sealed->scope;
	step.n_scopes = 1;
	step.removed = step.synchronous = step.lost = false;
	step.sealed = NULL;
	return step;
}

NsChange *delegation_placeholder_above(struct txn *t, const char *path)
{
	NsChange *oldest = t->totals->delegations && txn_has(t, NS_ADOPTIONS)
				   ? change_find(t, txn_printf(t, "%s/.", path))
				   : NULL;

	for (const char *slash = path; t->totals->delegations && (slash = strchr(slash, '/')); slash++) {
		NsChange *c = change_find(t, txn_printf(t, "%.*s/.", (int)(slash - path), path));
		if (c && (!oldest || c->since_ns < oldest->since_ns))
			oldest = c;
	}
	return oldest;
}

static bool is_reserved(struct txn *t, const char *path, size_t len, const char *end)
{
	const NsChange *c = change_find(t, txn_printf(t, "%.*s%s", (int)len, path, end));

	return c && (change_is_reserved(c) || c->moves);
}

bool reserve_covers(struct txn *t, const char *path)
{
	for (const char *at = path; t->totals->reservations && *at; at += *at == '/') {
		at += strcspn(at, "/");
		if (is_reserved(t, path, (size_t)(at - path), "") ||
		    is_reserved(t, path, (size_t)(at - path), "/"))
			return true;
	}
	return large_rename_covering(t, path) != NULL;
}

void reserve_check(struct txn *t, const char *path)
{
	txn_require(t,
		    t->q->op == NS_OP(FINISH) || t->rename_ns || is_delegated_request(t) ||
			    t->q->op == NS_OP(CLAIM) || !reserve_covers(t, path),
		    -EINPROGRESS);
}

bool moves_forbid_eviction(struct txn *t)
{
	return t->totals->moves ||
	       (t->totals->prepared_ns && t->now - t->totals->prepared_ns < policy_of(t)->hold_ns);
}

NsChange *large_rename_covering(struct txn *t, const char *path)
{
	if (!t->totals->moves)
		return NULL;
	for (path = path_ends_with(path, "/") ? path : txn_printf(t, "%s/", path); *path;
	     path = path_parent(t, path)) {
		NsChange *c = change_find(t, path);
		if (c && *c->moves_to)
			return c;
	}
	return NULL;
}

NsChange *change_or_large_rename(struct txn *t, const char *path)
{
	NsChange *c = change_find(t, path);

	return c ? c : large_rename_covering(t, path);
}

const NsInode *change_last_closed(struct txn *t, const NsChange *c, const NsInode *n)
{
	return txn_has(t, NS_BASES) ? base_find(t, n) : kept_last_closed(t, c, n);
}
