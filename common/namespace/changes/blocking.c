/*
 * Changes that have waited for a lost file, but were made too late to come from the job that lost it. They stay on the mount, and
 * out of the store. Whether a change is blocked is decided anew each time that it is due.
 */
#include <errno.h>
#include <string.h>

#include "common/base/text.h"
#include "common/namespace/changes/private.h"

#define LOSSES_MAX 16u /* of a scope; then a new one joins the last */

static bool is_in_period(struct txn *t, const NsChange *step)
{
	for (const struct reach *r = scopes_reached_by(t, step); r; r = r->next) {
		const NsScope *s = scope_get(t, r->scope);
		/* A directory that has been replaced since counts as a newer change of all its old paths. */
		for (size_t i = 0; i < s->n_blocking; i++)
			if (s->blocking[i]->from_ns <= MIN(order_time(t, step), r->until_ns) &&
			    MAX(change_made_ns(step), step->removed ? marker_round_of(t, step) : 0) <=
				    s->blocking[i]->until_ns)
				return true;
	}
	return false;
}

/* Whether @c would commit, replace or delete something. An edit in place refers to no other file. */
static bool disturbs_store(struct txn *t, const NsChange *c)
{
	const NsInode *n = change_next_target(t, c);
	Larder__Ns__Change__Action action = plan_action(t, c, n);

	if (action != NS_ACTION(PUT))
		return action == NS_ACTION(DELETE);
	return !n->conflict_ns &&
	       (cut_next_step(c).commit || (c->object && !n->edited) || marker_needs_round(t, c));
}

/* Otherwise it would hold back all later changes of its scope. */
static bool waits_for_blocked(struct txn *t, const NsChange *c)
{
	const NsChange *awaited =
		*c->waits_for && c->wait != NS_WAIT(FOR_READER) && c->wait != NS_WAIT(FOR_BANDWIDTH)
			? change_find(t, c->waits_for)
			: NULL;

	return awaited && awaited->blocked;
}

/* A lost or blocked file beside the commit file @step. A new commit file beside a lost one stays in the order instead, since it may
 * complete the checkpoint that later deletions rely on. */
static const NsChange *obstacle_of_commit(struct txn *t, const NsChange *step)
{
	struct scan s = order_scan(t, path_parent(t, step->path), CLASS_LOST, 0);
	const NsChange *c;

	for (unsigned i = 0; i < LISTED_MAX && (c = order_next(t, &s, step->closed_ns)); i++)
		if (strcmp(c->path, step->path) != 0 && (c->blocked ? !*c->waits_for : step->object != NULL))
			return c;
	return NULL;
}

static bool is_in_store(struct txn *t, const char *path)
{
	const NsChange *c = change_find(t, path);
	bool exact;

	return c ? c->object != NULL : inode_nearest(t, path, &exact)->object && exact;
}

/* Whether @path lies in a directory beside that of the commit file @c, and the store has a file of the same name there. */
static bool is_in_earlier_checkpoint(struct txn *t, const NsChange *c, const char *path)
{
	const char *dir = path_parent(t, c->path);
	const char *below = *dir ? text_after(path, path_parent(t, dir)) : NULL;
	const char *slash = below ? strchr(below, '/') : NULL;

	return slash &&
	       is_in_store(t, txn_printf(t, "%.*s/%s", (int)(slash - path), path, c->path + strlen(dir)));
}

/* Whether the store may still need the object that @step deletes, because it lacks the blocked commit file @c. The stored version
 * of @c may name anything below its directory. A new one completes a directory, which replaces one beside it. */
static bool protects(struct txn *t, const NsChange *c, const NsChange *step)
{
	const char *dir = path_parent(t, c->path);

	if (!c->blocked || !c->commit || c->first_closed_ns > order_time(t, step))
		return false;
	if (c->object)
		return path_is_within(step->path, dir);
	return step->unblocked ? !*dir || path_is_within(step->path, path_parent(t, dir))
			       : is_in_earlier_checkpoint(t, c, step->path);
}

/* If there are too many to look at, any of them counts. */
static const NsChange *find_protector(struct txn *t, struct scan s, const NsChange *step)
{
	const NsChange *c = NULL;

	for (unsigned i = 0; i < LISTED_MAX && (c = order_next(t, &s, INT64_MAX)) && !protects(t, c, step);)
		i++;
	return c;
}

static const NsChange *obstacle_of_deletion(struct txn *t, const NsChange *step)
{
	struct scan in_scope = order_scan(t, scope_path(step), CLASS_BLOCKED, 0), any = in_scope;
	const NsChange *c = NULL;

	if (!order_next(t, &any, INT64_MAX))
		return NULL;
	if (step->unblocked)
		return find_protector(t, in_scope, step);
	for (const char *dir = step->path; !c && *dir;) {
		dir = path_parent(t, dir);
		c = find_protector(t, order_scan(t, dir, CLASS_LOST, 0), step);
	}
	return c ? c : find_protector(t, in_scope, step);
}

/* The lost or blocked change that @c has to wait for, whenever it was made. It then leaves the order too, for the sake of other
 * jobs. */
static const NsChange *obstacle_of(struct txn *t, const NsChange *c)
{
	const NsChange step = cut_next_step(c);

	if (!txn_has(t, NS_BLOCKED_CHANGES) || !t->totals->failing || !step.closed_ns || c->forced ||
	    c->lost || c->synchronous)
		return NULL;
	const NsChange *database = database_lost_before(t, &step);
	if (database || loss_period_covers(t, &step))
		return database;
	if (*c->marks)
		return c->wait == NS_WAIT(FOR_CONTENTS) && waits_for_blocked(t, c)
			       ? change_find(t, c->waits_for)
			       : NULL;
	const NsChange *found = step.removed  ? obstacle_of_deletion(t, &step)
				: step.commit ? obstacle_of_commit(t, &step)
					      : NULL;
	return found && disturbs_store(t, c) ? found : NULL;
}

static void wake_blocked(struct txn *t)
{
	struct scan s = change_scan_by_age(t);

	for (unsigned i = 0; i < PAGE_RECORDS && scan_next(t, &s); i++) {
		const NsChange *c = change_of_index(t, &s);
		if (c->blocked)
			change_wake(t, c->path, t->now);
	}
}

void blocking_begin(struct txn *t, char *scope, int64_t from_ns, int64_t until_ns)
{
	NsScope *s = scope_get(t, scope);
	NsLoss added = {NS_INIT(loss), .from_ns = from_ns, .until_ns = until_ns, .files = 1},
	       *all[LOSSES_MAX];
	size_t count = 0;

	for (size_t i = 0; i < s->n_blocking; i++) {
		NsLoss *old = s->blocking[i];
		if (count + 1 < LOSSES_MAX &&
		    (old->until_ns < added.from_ns || added.until_ns < old->from_ns)) {
			all[count++] = old;
			continue;
		}
		added.from_ns = MIN(added.from_ns, old->from_ns);
		added.until_ns = MAX(added.until_ns, old->until_ns);
		added.files += old->files;
	}
	all[count++] = &added;
	NsScope updated = *s;
	updated.blocking = all;
	updated.n_blocking = count;
	scope_save(t, &updated);
}

void blocking_note_return(struct txn *t, const NsChange *c)
{
	for (size_t i = 0; i < MAX(c->n_scopes, (size_t)1); i++) {
		NsScope *s = scope_get(t, i ? c->scopes[i] : scope_path(c));
		size_t at = 0;
		while (at < s->n_blocking && (c->first_closed_ns < s->blocking[at]->from_ns ||
					      c->first_closed_ns > s->blocking[at]->until_ns))
			at++;
		if (at == s->n_blocking)
			continue;
		bool ends = --s->blocking[at]->files == 0;
		if (ends)
			s->blocking[at] = s->blocking[--s->n_blocking];
		scope_save(t, s);
		if (ends)
			wake_blocked(t);
	}
}

/* When a period has ended, its uploads return to the order before any change that has to wait for them. Returns whether more than
 * a page of them came before @later. */
static bool release_earlier_uploads(struct txn *t, const NsChange *later)
{
	struct scan s = order_scan(t, scope_path(later), CLASS_BLOCKED, 0);
	int64_t time_ns = order_time(t, later);
	bool has_released = false;

	for (unsigned i = 0; i < LISTED_MAX; i++) {
		NsChange *c = order_next(t, &s, time_ns);
		if (!c)
			return false;
		if (strcmp(c->path, later->path) == 0 || c->claimed_ns || is_in_period(t, c) ||
		    obstacle_of(t, c))
			continue;
		failure_clear(c);
		c->due_ns = t->now;
		change_save(t, c);
		has_released = true;
	}
	return has_released;
}

bool change_block(struct txn *t, NsChange *c)
{
	const NsChange step = cut_next_step(c);
	bool may_block = txn_has(t, NS_BLOCKED_CHANGES) && step.closed_ns && !c->forced && !c->unblocked &&
			 !c->lost && !c->synchronous && is_in_period(t, &step) &&
			 !loss_period_covers(t, &step);

	const NsChange *obstacle = may_block ? NULL : obstacle_of(t, c);

	if (c->blocked && !may_block && !obstacle && release_earlier_uploads(t, c)) {
		change_wait(t, c, policy_of(t)->settle_ns);
		return true;
	}
	if (c->blocked)
		failure_clear(c);
	bool is_direct = may_block && disturbs_store(t, c);
	if (!is_direct && !obstacle && !(may_block && waits_for_blocked(t, c)))
		return false;
	if (cut_can_release(t, c)) {
		change_release_versions(t, c);
		return true;
	}
	if (c->sealed)
		cut_unseal(t, c);
	c->blocked = c->refused = true;
	c->error = ENODATA;
	c->failed_ns = t->now;
	c->waits_for = is_direct ? ns_text("") : obstacle ? obstacle->path : c->waits_for;
	failure_explain(t, c, NS_REASON(BLOCKED_BY_LOSS), ns_text(""));
	failure_publish(t, c);
	change_wait(t, c, is_direct ? policy_of(t)->hold_ns : policy_of(t)->replan_ns);
	return true;
}
