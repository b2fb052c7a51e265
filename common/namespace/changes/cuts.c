/*
 * Cuts let the store advance when files are deleted or replaced faster than they upload (docs/design/upload-order.md).
 *
 * A cut is one time in a scope. The first later modification of a file that was closed until then leaves that version in the path's
 * change, as an inode without a name, and it is uploaded before the path's present content.
 *
 * Rules:
 * - Pending files that are deleted after the cut do not delay its deletions, and later overwrites wait for it.
 * - Later files of over 1 MiB wait for its uploads, so that it gets the bandwidth, unless a caller waits for them.
 * - Edits and temporary names are sealed like other files, or a busy log would wait forever for the newest checkpoint.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/borrow.h"
#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

/* A version can rely on the object that it is going to replace. During a rewrite, its file keeps any other object alive for it. */
static bool can_keep(struct txn *t, const NsChange *c, const NsInode *n, enum modification how)
{
	bool file_keeps_object = how == MODIFY_REWRITE && txn_has(t, NS_VERSIONS_FOLLOW_RENAMES) &&
				 !(n->link_id && (n->whole || ns_is_borrowing(n)));

	if (!S_ISREG(n->mode) || n->unfinished || (n->whole && !file_keeps_object))
		return is_stored_link(n);
	const NsLease *lease = lease_find(t, n->lease);
	if (lease && lease->linked_unsynced) /* only a link has published it, and a write may still fail */
		return false;
	if (file_keeps_object)
		return true;
	return ns_is_borrowing(n) ? borrow_is_unused(t, n) : !n->object || same_object(n->object, c->object);
}

/* The same for the base of the unfinished @n. */
static bool can_keep_base(const NsChange *c, const NsInode *n, const NsInode *base, enum modification how)
{
	if (how == MODIFY_REWRITE)
		return !(n->link_id && (base->whole || ns_is_borrowing(n)));
	return !base->whole && (!base->object || same_object(base->object, c->object));
}

uint64_t cut_clone_content(struct txn *t, const NsInode *n)
{
	const struct extents e = content_get(t, n);
	NsInode *clone = content_clone(t, n, &e);

	clone->object = S_ISREG(n->mode) ? n->object : txn_new(t, NS_TYPE(object));
	inode_save(t, clone);
	return clone->id;
}

NsVersion *cut_version_of(struct txn *t, const NsChange *c, const NsInode *n, enum modification how)
{
	const NsInode *base = base_pending(t, c, n), *content = base ? base : n;
	NsVersion *v = txn_alloc(t, sizeof *v);

	*v = (NsVersion){NS_INIT(version),          .origin = n->id,
			 .closed_ns = c->closed_ns, .first_closed_ns = c->first_closed_ns,
			 .commit = c->commit,       .bytes = content->size,
			 .scope = scope_path(c)};
	if (base ? can_keep_base(c, n, base, how) : can_keep(t, c, n, how))
		v->inode = cut_clone_content(t, content);
	return v;
}

/* From here on, the change describes only what has happened to the path since @next_since_ns. */
static void seal_version(NsChange *c, NsVersion *v, int64_t cut_ns, int64_t next_since_ns)
{
	c->sealed = v;
	c->awaits_cut = false;
	v->cut_ns = cut_ns;
	c->next_since_ns = next_since_ns;
	c->kept = NULL;
	c->closed_ns = c->first_closed_ns = c->next_closed_ns = 0;
}

void cut_unseal(struct txn *t, NsChange *c)
{
	const NsChange step = cut_next_step(c);
	const NsVersion *v = TAKE(c->sealed);

	/* An upload of an earlier version may be running, and must not count as this one. */
	c->next_since_ns = c->since_ns;
	if (c->removed) {
		marker_note_drop(t, &step);
		return;
	}
	c->first_closed_ns =
		c->first_closed_ns ? MIN(c->first_closed_ns, v->first_closed_ns) : v->first_closed_ns;
	c->next_closed_ns = c->first_closed_ns;
	if (!c->closed_ns) {
		c->closed_ns = v->closed_ns;
		c->kept = txn_has(t, NS_BASES) ? NULL : memcpy(txn_alloc(t, sizeof *v), v, sizeof *v);
	}
	if (c->kept)
		c->kept->first_closed_ns = c->first_closed_ns;
}

void cut_release(struct txn *t, NsChange *c)
{
	if (c->sealed)
		cut_unseal(t, c);
	if (c->kept)
		c->kept->inode = 0;
}

void cut_give_up_sealed(struct txn *t, NsChange *c)
{
	if (c->kept && txn_has(t, NS_VERSIONS_FOLLOW_RENAMES))
		cut_unseal(t, c);
	else
		cut_release(t, c);
}

bool cut_can_release(struct txn *t, const NsChange *c)
{
	return c->sealed && (txn_has(t, NS_BASES) || !kept_is_sealed(t, c));
}

/* No closed version has changed since the last modification, so the cut can lie there. It then leaves out the first files of a
 * checkpoint that is still being written. */
static void seal(NsScope *s)
{
	s->cut_ns = s->modified_ns;
	s->seal_ns = 0;
	s->sealed_from_ns = s->dropped_from_ns;
	s->sealed_until_ns = s->dropped_until_ns;
	s->dropped_from_ns = s->dropped_until_ns = 0;
}

/* Never in the middle of a request, of which a cut has all or nothing. */
void cut_advance(struct txn *t, char *scope)
{
	NsScope *s = scope_get(t, scope);

	if (s->modified_ns == t->now)
		return;
	bool ends = s->cut_ns && !order_first_file(t, scope, s->cut_ns);
	bool seals = (ends || !s->cut_ns) && s->seal_ns && t->now >= s->seal_ns;
	if (!ends && !seals)
		return;
	s->cut_ns = 0;
	if (seals)
		seal(s);
	scope_save(t, s);
	order_wake_files(t, scope, seals ? s->cut_ns : t->now);
}

void cut_update_versions(struct txn *t, NsChange *c)
{
	bool is_void = c->sealed && !cut_holds(t, c);

	if (is_void)
		cut_unseal(t, c);
	int64_t cut_ns = c->kept && !c->sealed && !c->refused && cut_content(t, c->kept)
				 ? scope_get(t, c->kept->scope)->cut_ns
				 : 0;
	bool joins = cut_ns && c->kept->closed_ns <= cut_ns;
	if (joins)
		seal_version(c, c->kept, cut_ns, c->kept->closed_ns + 1);
	if (is_void || joins)
		change_save(t, c);
}

void cut_update(struct txn *t, NsChange *c)
{
	const NsScope *s = c->sealed ? scope_get(t, c->sealed->scope) : NULL;

	if (s && s->sealed_cost / 2 > s->live_cost)
		cut_dissolve(t, s->path);
	cut_advance(t, scope_path(c));
	cut_update_versions(t, c);
}

/* A commit file must not outlive files that it may describe: those that were just deleted, and those of other scopes. */
static bool may_seal(struct txn *t, const NsChange *c, enum modification how)
{
	if (c->kept || c->error == EFBIG || c->refused ||
	    (how == MODIFY_UNLINK && t->q->op == NS_OP(REMOVE) &&
	     t->now - c->doubted_ns < policy_of(t)->settle_ns))
		return false;
	for (const struct reach *r = c->commit ? scopes_reached_by(t, c)->next : NULL; r; r = r->next)
		if (order_first_file(t, r->scope, MIN(c->closed_ns, r->until_ns)))
			return false;
	return true;
}

/* The rest of a replaced directory that is being deleted is of no use. Leaving it out dissolves the cut, so that is done only
 * while the cut holds no version. */
static bool is_useless_rest(struct txn *t, const NsChange *c)
{
	return marker_round_delay(t, c) && !scope_get(t, scope_path(c))->sealed_cost;
}

/* Returns the scope's cut. */
static int64_t note_modification(struct txn *t, const NsChange *c, enum modification how)
{
	NsScope *s = scope_get(t, scope_path(c));
	bool loses_version = how == MODIFY_UNLINK || how == MODIFY_REWRITE ||
			     (how == MODIFY_CLOSE && (c->kept || *c->waits_for));
	bool needs_cut = loses_version && (c->bytes || c->commit) &&
			 (change_is_urgent(c) || !policy_is_temporary(t, c->path));

	if (needs_cut && !s->seal_ns)
		s->seal_ns = t->now + policy_of(t)->settle_ns;
	s->modified_ns = t->now;
	if (s->seal_ns || s->cut_ns)
		scope_save(t, s);
	return s->cut_ns;
}

void cut_expect_replacement(struct txn *t, const char *path)
{
	const NsChange *c = change_find(t, path);

	if (c && c->closed_ns && !c->synchronous && c->n_scopes)
		(void)note_modification(t, c, MODIFY_REWRITE);
}

/* A directory that is half replaced in the store is useless until the rest has arrived, so that rest is not dropped. */
static void seal_for_replacement(struct txn *t, const NsChange *c)
{
	int64_t round_ns = c->sealed || marker_needs_round(t, c) ? 0 : marker_round_of(t, c);
	NsScope *s = round_ns ? scope_get(t, scope_path(c)) : NULL;

	if (!s || s->modified_ns == t->now || (s->cut_ns && order_first_file(t, s->path, s->cut_ns)))
		return;
	/* A renamed directory was complete at once, so the cut can leave out its successor under the temporary name. */
	s->modified_ns = c->closed_ns > round_ns ? t->now - 1 : MAX(s->modified_ns, round_ns);
	seal(s);
	scope_save(t, s);
}

/* If the file of @c were adopted again at once, it would cost the next cut too, and the store might never advance. */
static void dissolve_for(struct txn *t, NsChange *c, const NsInode *n)
{
	if (txn_has(t, NS_ADOPTIONS) && n->delegation && scope_get(t, scope_path(c))->sealed_cost) {
		c->awaits_cut = true;
		change_save(t, c);
	}
	cut_dissolve(t, scope_path(c));
}

void change_prepare(struct txn *t, const char *path, const NsInode *n, enum modification how)
{
	NsChange *c = path && txn_has(t, NS_CUTS) && !S_ISDIR(n->mode) ? change_find(t, path) : NULL;
	bool is_write = how == MODIFY_EDIT || how == MODIFY_REWRITE;

	if (!c || c->removed || (!c->closed_ns && !c->sealed))
		return;
	/* It is unknown which of its records came before a cut. The first change after the delegation dissolves such a cut. */
	if (is_delegated_request(t) && delegation_adopter(t, n))
		return;
	if (!c->n_scopes)
		scope_assign(t, c, path, NULL);
	bool is_deleted = how == MODIFY_UNLINK && t->q->op == NS_OP(REMOVE);
	bool is_left_out = is_deleted && is_useless_rest(t, c);
	if (!is_left_out) /* or each deletion would seal a cut, and dissolve it again */
		cut_advance(t, scope_path(c));
	if (how == MODIFY_UNLINK || how == MODIFY_MOVE)
		seal_for_replacement(t, c);
	cut_update_versions(t, c);
	/* The store is to get none of the writes to an unfinished file yet. */
	bool is_unseen = txn_has(t, NS_BASES) ? how == MODIFY_EDIT && n->unfinished : is_write && c->kept;
	if (!c->closed_ns || is_unseen)
		return;
	int64_t cut_ns = c->synchronous ? 0 : note_modification(t, c, how);
	/* A delegated file counts as closed at the grant, with the content and the name that the delegation leaves it. */
	bool is_backdated = n->delegation && !n->edited && !c->object && !c->commit;
	bool may_change_again = is_delegated_request(t) && how != MODIFY_UNLINK;
	bool is_in_cut = (is_backdated && !may_change_again ? c->first_closed_ns : c->closed_ns) <= cut_ns;
	/* Otherwise the temporary files of a delegation would dissolve every cut. Deletions wait for their successors. */
	bool is_unneeded = is_in_cut && how == MODIFY_UNLINK && is_made_by_delegation(t, n) &&
			   !order_has_waiters(t, scope_path(c), c->first_closed_ns, cut_ns);
	is_unneeded |= database_of_log(t, path) != nullptr; /* an earlier log would not fit it */
	/* Such a database is not sealed either. A close leaves it pending, as an edit does. */
	is_unneeded |= how == MODIFY_CLOSE && joint_prevents_seal(t, c, n, how);
	NsVersion *v = is_in_cut && !is_left_out && !is_unneeded && !c->sealed && may_seal(t, c, how) &&
				       !joint_prevents_seal(t, c, n, how)
			       ? cut_version_of(t, c, n, how)
			       : NULL;
	if (v && v->inode) {
		seal_version(c, v, cut_ns, base_pending(t, c, n) ? rewrite_since_ns(t, c, n) : t->now);
		change_save(t, c);
		return;
	}
	if (c->first_closed_ns <= cut_ns && how != MODIFY_EDIT && !is_unneeded &&
	    (is_in_cut || !may_change_again))
		dissolve_for(t, c, n);
	if (how == MODIFY_MOVE || is_deleted)
		marker_note_drop(t, c);
	if (is_deleted)
		marker_note_deletion(t, c);
	if (!txn_has(t, NS_BASES))
		kept_prepare(t, c, n, how);
}

/* Whether @uploaded is @v. If it is an earlier state of the same file, it has the bytes that @v takes from the replaced object. */
static bool follow_upload(struct txn *t, const NsVersion *v, const NsInode *uploaded)
{
	NsInode *clone = v && v->origin == uploaded->id ? inode_find(t, v->inode) : NULL;

	if (!clone)
		return false;
	if (S_ISLNK(clone->mode) ||
	    (clone->version == uploaded->version && clone->size == uploaded->object->size))
		return true;
	if (clone->object && strcmp(clone->object->path, uploaded->object->path) != 0 &&
	    txn_has(t, NS_VERSIONS_FOLLOW_RENAMES))
		return false;
	clone->object = uploaded->object;
	inode_save(t, clone);
	return false;
}

/* A file that was only renamed since is copied inside the store, and not sent again. */
static void share_object(struct txn *t, const NsInode *uploaded)
{
	NsInode *n = inode_find(t, uploaded->id);
	const char *path = n && S_ISREG(n->mode) && !n->object && n->version == uploaded->version
				   ? inode_path(t, n)
				   : NULL;
	const NsChange *own = path ? change_find(t, path) : NULL;

	if (!own || own->claimed_ns || own->uncertain || own->sealed)
		return;
	content_set_object(t, n, uploaded->object);
	inode_save(t, n);
}

/* The store has @v, so that is what a rewrite of its file returns to from now on. */
static void rebase_rewrite(struct txn *t, const NsChange *c, const NsVersion *v)
{
	NsInode *n = txn_has(t, NS_VERSIONS_FOLLOW_RENAMES) ? change_target(t, c) : NULL;

	if (!n || n->id != v->origin || !S_ISREG(n->mode) || n->whole ||
	    !same_object(n->object, inode_get(t, v->inode)->object))
		return;
	const NsObject *former = n->object;
	n->object = c->object;
	inode_save(t, n);
	versions_follow_object(t, n, former, 0);
	change_wake(t, former->path, t->now);
}

void cut_note_upload(struct txn *t, NsChange *c, const NsInode *uploaded)
{
	if (follow_upload(t, c->kept, uploaded)) {
		rebase_rewrite(t, c, c->kept);
		c->kept->inode = 0;
	}
	if (!follow_upload(t, c->sealed, uploaded))
		return;
	rebase_rewrite(t, c, c->sealed);
	version_release(t, TAKE(c->sealed));
	c->since_ns = c->next_since_ns;
	share_object(t, uploaded);
}

NsChange *cut_going_first(struct txn *t, const NsChange *c)
{
	int64_t cut_ns = c->sealed || change_is_urgent(c) ? 0 : scope_get(t, scope_path(c))->cut_ns;

	if (!cut_ns || (c->first_closed_ns ? c->first_closed_ns : order_time(t, c)) <= cut_ns)
		return NULL;
	NsChange *first = order_first_file(t, scope_path(c), cut_ns);
	return first && !first->error && (first->claimed_ns || first->due_ns <= t->now) ? first : NULL;
}

bool cut_has_versions_in(struct txn *t, const char *path)
{
	NsChange c = {NS_INIT(change)};

	scope_assign(t, &c, path, NULL);
	return scope_get(t, scope_path(&c))->sealed_cost != 0;
}
