/*
 * Saves and drops changes, with their indexes, counters and earlier versions.
 */
#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

static uint64_t queue_of(const NsChange *c)
{
	return key_hash(c->node) ^ ns_scope_bits(c);
}

/* Adds @c to the indexes and totals, or with a @sign of -1 takes it out. Entries that its @other version has too are left alone.
 * Each may be NULL. */
static void index_change(struct txn *t, const NsChange *c, const NsChange *other, int64_t sign)
{
	if (!c)
		return;
	if (change_status(c).state == CHANGE_RETAINED) { /* it is no pending write */
		t->totals->retained += (uint64_t)sign;
		return;
	}
	if (other && change_status(other).state == CHANGE_RETAINED)
		other = NULL;
	if (!other || other->due_ns != c->due_ns || queue_of(other) != queue_of(c)) {
		struct key queue = key_id(t, TABLE_QUEUE, queue_of(c));
		key_add_number(&queue, (uint64_t)c->due_ns);
		txn_put_number(t, key_with_path(queue, c->path), sign > 0);
	}
	if (!other || other->since_ns != c->since_ns)
		txn_put_number(t, key_with_path(key_id(t, TABLE_AGE, (uint64_t)c->since_ns), c->path),
			       sign > 0);
	t->totals->changes += (uint64_t)sign;
	t->totals->change_bytes += (uint64_t)sign * (c->bytes + (c->sealed ? c->sealed->bytes : 0));
	t->totals->failing += c->error ? (uint64_t)sign : 0;
	t->totals->reservations += change_is_reserved(c) || c->moves ? (uint64_t)sign : 0;
	order_index(t, c, other, sign > 0);
}

static bool has_version(const NsChange *c, const NsVersion *v)
{
	return c && ((c->sealed && c->sealed->inode == v->inode) || (c->kept && c->kept->inode == v->inode));
}

/* Destroys the versions of @before that @after lacks. Each may be NULL. */
static void cut_collect(struct txn *t, const NsChange *before, const NsChange *after)
{
	if (before && before->kept && !has_version(after, before->kept))
		version_release(t, before->kept);
	if (!before || !before->sealed || has_version(after, before->sealed))
		return;
	if (cut_holds(t, before))
		cut_dissolve(t, before->sealed->scope);
	version_release(t, before->sealed);
}

/* @after is NULL if the change at @path ends. */
static void replace_change(struct txn *t, const char *path, const NsChange *after)
{
	const NsChange *before = change_find(t, path);

	index_change(t, before, txn_has(t, NS_INDEX_DELTAS) ? after : NULL, -1);
	index_change(t, after, txn_has(t, NS_INDEX_DELTAS) ? before : NULL, 1);
	scopes_count(t, before, after);
	cut_collect(t, before, after);
	const NsVersion claimed = {NS_INIT(version),
				   .inode = before && before->joint ? before->joint->content : 0};

	if (claimed.inode && !(after && after->joint && after->joint->content == claimed.inode))
		version_release(t, &claimed);
}

void change_save(struct txn *t, const NsChange *c)
{
	NsChange unclaimed;

	if (c->joint && c->joint->claimed_ns != c->claimed_ns) {
		unclaimed = *c;
		unclaimed.joint = nullptr;
		c = &unclaimed;
	}
	const char *defect = change_defect(c);

	(void)txn_expect(t, !defect, defect);
	replace_change(t, c->path, c);
	if (c->delegation && change_is_urgent(c))
		delegation_recall(t, c->delegation);
	txn_put(t, key_with_path(key_table(t, TABLE_CHANGE), c->path), &c->base);
	if (c->due_ns < (t->reply.due_ns ? t->reply.due_ns : CHANGE_NEVER_DUE))
		t->reply.due_ns = c->due_ns;
}

void change_drop(struct txn *t, const char *path)
{
	replace_change(t, path, NULL);
	txn_delete(t, key_with_path(key_table(t, TABLE_CHANGE), path));
}

/* A file is often renamed or deleted right after it was closed, which is free before the upload. */
int64_t change_delay(struct txn *t)
{
	if (is_delegated_request(t))
		return MAX(t->delegation->granted_ns + NS_DELEGATION_NS - t->now, policy_of(t)->settle_ns);
	return t->q->urgent ? 0 : policy_of(t)->settle_ns;
}

/* Each modification postpones the upload, but not forever. */
void change_schedule(struct txn *t, NsChange *c, int64_t due_ns)
{
	c->due_ns = change_is_urgent(c) || c->sealed || t->now - c->since_ns >= policy_of(t)->hold_ns
			    ? t->now
			    : due_ns;
}

void change_wake(struct txn *t, const char *path, int64_t due_ns)
{
	NsChange *c = path ? change_find(t, path) : NULL;

	if (!c || c->claimed_ns)
		return;
	change_schedule(t, c, due_ns);
	change_save(t, c);
}

void change_wake_file(struct txn *t, const NsInode *n)
{
	for (const NsInode *name = NULL; (name = links_next(t, n, name ? name->id : 0));)
		change_wake(t, inode_path(t, name), t->now + change_delay(t));
}

void change_hurry(struct txn *t, NsChange *c, int64_t asked_ns)
{
	bool retries = c->error && c->failed_ns < asked_ns && c->urgent_ns < asked_ns;

	if (change_is_urgent(c) && !retries)
		return;
	c->urgent_ns = c->error ? MAX(c->since_ns, asked_ns) : t->now;
	if (!c->claimed_ns && (!c->error || retries))
		c->due_ns = MIN(c->due_ns, t->now);
	change_save(t, c);
}

void change_hurry_other_names(struct txn *t, const NsInode *n)
{
	if (!txn_has(t, NS_LINKED_ROLLBACK) || !t->q->urgent || n->links < 2)
		return;
	for (const NsInode *name = links_next(t, n, 0); name; name = links_next(t, n, name->id)) {
		const char *path = name->id != n->id ? inode_path(t, name) : NULL;
		NsChange *c = path ? change_find(t, path) : NULL;
		if (c)
			change_hurry(t, c, t->now);
	}
}

void change_note_sync(struct txn *t, const NsInode *n)
{
	const char *path = n->few_copies ? inode_path(t, n) : NULL;
	NsChange *c = path ? change_find(t, path) : NULL;

	if (!c)
		return;
	/* An urgent upload that is under way lacks these writes, and would leave the next one without urgency. */
	if (txn_has(t, NS_ADOPTIONS) && c->claimed_ns && !c->error)
		c->urgent_ns = 0;
	change_hurry(t, c, t->now);
}

void version_release(struct txn *t, const NsVersion *v)
{
	NsInode *clone = inode_find(t, v->inode);

	if (!clone)
		return;
	clone->object = NULL;
	(void)inode_release(t, clone, RELEASE_VERSION);
}

void versions_follow_object(struct txn *t, const NsInode *n, const NsObject *former, int64_t time_ns)
{
	const char *path = former && txn_has(t, NS_VERSIONS_FOLLOW_RENAMES) ? inode_path(t, n) : NULL;
	const NsChange *c = path ? change_find(t, path) : NULL;

	for (int i = 0; c && i < 2; i++) {
		const NsVersion *v = i ? c->sealed : c->kept;
		NsInode *clone = v && v->origin == n->id && (v == c->kept || v->closed_ns > time_ns)
					 ? inode_find(t, v->inode)
					 : NULL;
		if (!clone || !same_object(clone->object, former))
			continue;
		clone->object = n->object;
		inode_save(t, clone);
	}
}
