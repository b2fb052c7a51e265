/*
 * The steps that other parts may take a change through. See docs/design/namespace.md for the states.
 */
#include "common/namespace/changes/private.h"

void change_release_versions(struct txn *t, const NsChange *c)
{
	NsChange rest = *c;

	cut_release(t, &rest);
	change_save(t, &rest);
}

void change_return_to_version(struct txn *t, NsChange *c, const NsInode *n)
{
	(void)txn_expect(t, !n->unfinished, "a file stays unfinished after its rollback");
	c->kept = NULL;
	change_save(t, c);
	change_record(t, c->path, n, n);
}

void change_become_deletion(struct txn *t, const NsChange *c)
{
	NsChange rest = *c;

	order_note_removal(t, &rest);
	failure_clear(&rest);
	rest.bytes = 0;
	rest.claimed_ns = 0;
	rest.due_ns = t->now;
	change_save(t, &rest);
}

void change_become_upload(struct txn *t, const NsChange *c, const NsInode *n)
{
	NsChange rest = *c;

	(void)txn_expect(t, n->parent, "a file without a name is to be uploaded");
	failure_clear(&rest);
	rest.claimed_ns = 0;
	rest.uncertain = true;
	change_save(t, &rest);
	change_record(t, c->path, n, n);
}

void change_retry(struct txn *t, NsChange *c, bool forces)
{
	c->unblocked |= c->blocked;
	if (c->blocked)
		failure_clear(c);
	c->forced |= forces;
	c->requested = txn_has(t, NS_UPLOAD_COSTS);
	t->totals->refusal_retry_ns = 0;
	c->urgent_ns = t->now;
	c->due_ns = c->claimed_ns ? c->due_ns : t->now;
	change_save(t, c);
}

bool change_abandon(struct txn *t, NsChange *c)
{
	c->abandoned = true;
	if (c->claimed_ns)
		change_save(t, c);
	return !c->claimed_ns;
}

void change_resume_restored(struct txn *t, NsChange *c)
{
	(void)txn_expect(t, !c->sealed, "a version from a backup is to be uploaded");
	failure_clear(c);
	c->claimed_ns = 0;
	c->replaceable = NULL;
	c->uncertain = true;
	c->due_ns = c->urgent_ns = t->now; /* an open may have to wait for the outcome */
	change_save(t, c);
}

void change_forget_object(struct txn *t, NsChange *c)
{
	c->object = c->replaceable = NULL;
	c->user = 0;
	c->uncertain = true;
	change_save(t, c);
	change_wake(t, c->path, t->now);
}

NsChange *change_prepare_discard(struct txn *t, const NsChange *c)
{
	(void)txn_expect(t, !c->claimed_ns, "a running change is discarded");
	change_release_versions_at(t, c->path);
	cut_dissolve(t, scope_path(c));
	marker_note_drop(t, c);
	order_note_drop(t, c->path);
	return change_find(t, c->path);
}

void change_release_versions_at(struct txn *t, const char *path)
{
	const NsChange *c = path ? change_find(t, path) : NULL;

	if (c && (c->sealed || c->kept))
		change_release_versions(t, c);
}
