/*
 * The order in which changes reach the store, so that it is usable at every instant (docs/design/upload-order.md).
 *
 * Closed files that are not uploaded yet are indexed by scope, class and time. A change compares its own time with the first
 * entry of each class that it waits for. Times and classes strictly decrease along these waits, so they form no cycle by
 * themselves.
 */
#include <string.h>

#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

#define COMMITS_POSTPONED_MAX 16u
#define FILTERED_MAX          16u /* entries of a class that a search with a filter looks at */

/* For each class: whether its entries are waited for if they are older, or also if they have the same time. */
enum wait { NEVER, IF_OLDER, UNLESS_NEWER };

typedef enum wait wait_rule[CLASS_COUNT];

static const wait_rule overwrite_waits = {[CLASS_NEW] = UNLESS_NEWER, [CLASS_NEW_COMMIT] = IF_OLDER};

static const wait_rule commit_waits = {[CLASS_NEW] = UNLESS_NEWER,
				       [CLASS_OVERWRITE] = UNLESS_NEWER,
				       [CLASS_NEW_COMMIT] = IF_OLDER,
				       [CLASS_COMMIT_OVERWRITE] = IF_OLDER};

static const wait_rule all_older = {NEVER, IF_OLDER, IF_OLDER, IF_OLDER, IF_OLDER};

static const wait_rule lost_waits = {[CLASS_LOST] = UNLESS_NEWER};

static const wait_rule commit_delete_waits = {NEVER,        UNLESS_NEWER, UNLESS_NEWER,
					      UNLESS_NEWER, UNLESS_NEWER, UNLESS_NEWER};

static const wait_rule delete_waits = {NEVER,        UNLESS_NEWER, UNLESS_NEWER, UNLESS_NEWER,
				       UNLESS_NEWER, UNLESS_NEWER, UNLESS_NEWER};

static int64_t event_time(const struct txn *t)
{
	return t->rename_ns ? t->rename_ns : t->now;
}

static int64_t logged_time(const struct txn *t)
{
	return t->delegation && t->delegation->adoptions ? shown_time(t) : 0;
}

/* A conditional rename of a key waits for the store in WriteBack too. */
static bool is_synchronous(const struct txn *t)
{
	return !t->q->write_back || (t->q->expected_source && t->q->urgent);
}

void order_note_close(struct txn *t, NsChange *c, const NsInode *n, int64_t first_ns)
{
	/* Nothing waits for an earlier state of a log or a database, or a busy one would hold back every deletion. */
	bool edited_in_place = n->edited && !n->whole && same_object(n->object, c->object);

	if (!first_ns)
		first_ns = is_delegated_request(t) ? t->delegation->granted_ns : event_time(t);
	c->first_closed_ns =
		c->first_closed_ns && !edited_in_place ? MIN(c->first_closed_ns, first_ns) : first_ns;
	c->next_closed_ns = c->next_closed_ns ? MIN(c->next_closed_ns, first_ns) : first_ns;
	bool is_logged = is_delegated_request(t) && t->delegation->adoptions;
	/* The commit files that have not waited for its record are later than that; see delegations_check_commit(). */
	c->closed_ns = is_logged ? MIN(t->now, t->delegation->granted_ns + DELEGATION_OVERDUE_NS - 1)
				 : event_time(t);
	c->logged_ns = logged_time(t);
	c->kept = NULL;
	c->lost = false;
	c->commit = t->q->commit || policy_is_commit_file(t, c->path);
	if (c->commit)
		delegations_check_commit(t, c->path);
	c->synchronous = is_synchronous(t);
	c->forced = c->unblocked = c->only_synced = false;
}

void order_note_removal(struct txn *t, NsChange *c)
{
	c->removed = true;
	c->closed_ns = event_time(t);
	c->logged_ns = logged_time(t);
	c->kept = NULL;
	c->lost = false;
	c->first_closed_ns = c->next_closed_ns = 0;
	c->commit = policy_is_commit_file(t, c->path);
	c->synchronous = is_synchronous(t);
	c->forced = c->unblocked = c->only_synced = false;
}

void order_note_upload(NsChange *c)
{
	c->first_closed_ns = c->next_closed_ns;
	if (!c->next_closed_ns && !c->removed) {
		c->closed_ns = 0;
		c->kept = NULL;
	}
}

struct filter {
	order_filter_fn *accepts; /* NULL: all */
	NsChange *waiter;
};

static NsChange *next_accepted(struct txn *t, struct scan *s, int64_t until_ns, struct filter f)
{
	NsChange *c;

	for (unsigned i = 0; i < FILTERED_MAX && (c = order_next(t, s, until_ns)); i++)
		if (!f.accepts || f.accepts(t, f.waiter, c))
			return c;
	return NULL;
}

static NsChange *first_accepted(struct txn *t, const char *scope, const wait_rule rule, int64_t time_ns,
				bool synchronous, struct filter f)
{
	for (unsigned class = CLASS_NEW; class < CLASS_COUNT; class++) {
		int64_t until_ns = time_ns - (rule[class] == IF_OLDER);
		if (rule[class] == NEVER)
			continue;
		struct scan acknowledged = order_scan(t, scope, class, 0),
			    same_request = order_scan(t, scope, class | CLASS_SYNCHRONOUS, time_ns);
		NsChange *c = next_accepted(t, &acknowledged, until_ns, f);
		if (c || (synchronous && (c = next_accepted(t, &same_request, until_ns, f))))
			return c;
	}
	return NULL;
}

static NsChange *first_blocker(struct txn *t, const char *scope, const wait_rule rule, int64_t time_ns,
			       bool synchronous)
{
	return first_accepted(t, scope, rule, time_ns, synchronous, (struct filter){0});
}

/* A commit file whose data is being deleted is probably about to be deleted too. A deletion that the cut has made up for only keeps
 * that doubt alive. */
static void postpone_commits(struct txn *t, const char *scope, const NsChange *deleted, bool is_sealed)
{
	for (unsigned class = CLASS_NEW_COMMIT; class <= CLASS_COMMIT_OVERWRITE; class++) {
		struct scan s = order_scan(t, scope, class, deleted->first_closed_ns);
		NsChange *c;
		for (unsigned i = 0; i < COMMITS_POSTPONED_MAX && (c = order_next(t, &s, INT64_MAX)); i++) {
			bool is_beside = txn_has(t, NS_CUTS) && strcmp(deleted->path, c->path) != 0 &&
					 path_is_within(deleted->path, path_parent(t, c->path));
			if (*c->marks ||
			    (is_sealed && (!is_beside || t->now - c->doubted_ns >= policy_of(t)->settle_ns)))
				continue;
			c->not_before_ns = t->now + policy_of(t)->settle_ns;
			c->doubted_ns = is_beside ? t->now : c->doubted_ns;
			change_save(t, c);
		}
	}
}

NsChange *order_first_file(struct txn *t, const char *scope, int64_t time_ns)
{
	return first_blocker(t, scope, commit_delete_waits, time_ns, false);
}

bool order_has_waiters(struct txn *t, const char *scope, int64_t from_ns, int64_t until_ns)
{
	static const unsigned waiting[] = {CLASS_OVERWRITE, CLASS_NEW_COMMIT, CLASS_COMMIT_OVERWRITE};

	for (size_t i = 0; i < LENGTH(waiting); i++) {
		struct scan s = order_scan(t, scope, waiting[i], from_ns);

		if (order_next(t, &s, until_ns))
			return true;
	}
	return false;
}

static void note_drop_in(struct txn *t, char *scope, const NsChange *c)
{
	NsScope *s = scope_get(t, scope);
	bool earlier_drops_matter = s->dropped_until_ns && order_first_file(t, scope, s->dropped_until_ns);
	int64_t from_ns = c->first_closed_ns <= s->sealed_until_ns
				  ? MIN(c->first_closed_ns, s->sealed_from_ns)
				  : c->first_closed_ns;

	s->dropped_from_ns = earlier_drops_matter ? MIN(s->dropped_from_ns, from_ns) : from_ns;
	s->dropped_until_ns = t->now;
	s->modified_ns = t->now;
	scope_save(t, s);
	postpone_commits(t, scope, c, false);
}

void order_note_drop(struct txn *t, const char *path)
{
	NsChange *c = path && txn_has(t, NS_UPLOAD_ORDER) ? change_find(t, path) : NULL;

	if (c && c->sealed && !c->first_closed_ns) {
		const NsChange sealed = cut_next_step(c);
		postpone_commits(t, scope_path(&sealed), &sealed, true);
	}
	if (!c || !c->first_closed_ns || c->synchronous || !c->bytes)
		return;
	scope_assign(t, c, path, NULL);
	note_drop_in(t, scope_path(c), c);
	for (size_t i = 1; i < c->n_scopes; i++)
		note_drop_in(t, c->scopes[i], c);
}

/* A deletion that waited for a file that was then deleted itself, as the next checkpoint is, waits for that file's successors. */
int64_t order_time(struct txn *t, const NsChange *c)
{
	int64_t time_ns = c->closed_ns ? c->closed_ns : c->touched_ns;

	if (!c->removed || c->synchronous)
		return time_ns;
	time_ns = MAX(time_ns, marker_round_of(t, c)); /* it waits for the directory that replaces its own */
	const NsScope *s = scope_get(t, scope_path(c));
	return MAX(time_ns >= s->sealed_from_ns ? MAX(time_ns, s->sealed_until_ns) : time_ns,
		   time_ns >= s->dropped_from_ns ? s->dropped_until_ns : 0);
}

static NsChange *first_in_reach(struct txn *t, const NsChange *c, const wait_rule rule, struct filter f)
{
	int64_t time_ns = order_time(t, c);
	NsChange *found = NULL;

	for (const struct reach *r = scopes_reached_by(t, c); r && !found; r = r->next)
		found = first_accepted(t, r->scope, rule, MIN(time_ns, r->until_ns), c->synchronous, f);
	return found;
}

NsChange *order_blocker(struct txn *t, const NsChange *c)
{
	const NsChange step = cut_next_step(c);

	if (c == t->unordered)
		return NULL;
	if (c->forced || path_ends_with(c->path, "/") || (!step.removed && !step.commit && !c->object))
		return NULL;
	if (step.removed)
		return first_in_reach(t, &step, step.commit ? commit_delete_waits : delete_waits,
				      (struct filter){0});
	NsChange *found =
		first_in_reach(t, &step, step.commit ? commit_waits : overwrite_waits, (struct filter){0});
	int64_t time_ns = order_time(t, &step);
	if (found || !txn_has(t, NS_CUTS))
		return found;
	if (step.commit)
		return c->lost ? NULL : first_blocker(t, path_parent(t, c->path), lost_waits, time_ns, false);
	/* It would replace a part of the state that the cut is completing. */
	int64_t cut_ns = scope_get(t, scope_path(&step))->cut_ns;
	return cut_ns && cut_ns < time_ns ? first_blocker(t, scope_path(&step), commit_waits, cut_ns, false)
					  : NULL;
}

NsChange *order_find_blocker(struct txn *t, NsChange *deletion, order_filter_fn *accepts)
{
	return first_in_reach(t, deletion, deletion->commit ? commit_delete_waits : delete_waits,
			      (struct filter){accepts, deletion});
}

NsChange *order_commit_blocker(struct txn *t, char *path, int64_t time_ns)
{
	NsChange waiter = {NS_INIT(change), .path = path, .touched_ns = time_ns, .commit = true};

	if (!txn_has(t, NS_SCOPES)) /* format 2 also orders a path that ends with a slash */
		return first_blocker(t, "", commit_waits, time_ns, false);
	scope_assign(t, &waiter, path, NULL);
	return order_blocker(t, &waiter);
}

NsChange *order_predecessor(struct txn *t, const NsChange *c)
{
	NsChange step = cut_next_step(c);

	if (order_class_of(&step) == CLASS_NEW)
		step.closed_ns = MIN(step.closed_ns, step.first_closed_ns);
	return c->forced ? NULL : first_in_reach(t, &step, all_older, (struct filter){0});
}

int64_t order_time_after(struct txn *t, const NsChange *c)
{
	const NsChange step = cut_next_step(c);

	return order_time(t, &step) + (step.removed != 0);
}

void order_hurry(struct txn *t, const NsChange *waiter)
{
	const NsChange step = cut_next_step(waiter);
	int64_t time_ns = order_time(t, &step);

	for (unsigned class = CLASS_NEW; class <= CLASS_SUPERSEDED; class++) {
		struct scan s = order_scan(t, scope_path(&step), class, 0);
		NsChange *c;
		for (unsigned i = 0;
		     i < PAGE_RECORDS && (c = order_next(t, &s, time_ns)) && !change_is_urgent(c); i++)
			if (strcmp(c->path, waiter->path) != 0)
				change_hurry(t, c, waiter->urgent_ns);
	}
}

void order_wake_files(struct txn *t, const char *scope, int64_t time_ns)
{
	for (unsigned class = CLASS_NEW; class <= CLASS_COMMIT_OVERWRITE; class++) {
		struct scan s = order_scan(t, scope, class, 0);
		const NsChange *c;
		for (unsigned i = 0; i < LISTED_MAX && (c = order_next(t, &s, time_ns)); i++)
			if (!c->error && c->due_ns > t->now && (*c->waits_for || c->kept))
				change_wake(t, c->path, t->now);
	}
}

void order_wake_next(struct txn *t, const char *scope)
{
	for (unsigned class = CLASS_OVERWRITE; class <= CLASS_COMMIT_OVERWRITE; class++) {
		struct scan s = order_scan(t, scope, class, 0);
		const NsChange *c = order_next(t, &s, INT64_MAX);
		if (c && *c->waits_for && !c->error && !order_blocker(t, c))
			change_wake(t, c->path, t->now);
	}
}
