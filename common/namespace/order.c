/*
 * The order in which changes reach the store, so that it is usable at every instant (docs/design/upload-order.md).
 *
 * Closed files that are not uploaded yet are indexed by scope, class and time. A change compares its own time with the first
 * entry of each class that it waits for. Times and classes strictly decrease along these waits, so they form no cycle by
 * themselves.
 */
#include <string.h>

#include "common/dataset/glob.h"
#include "common/namespace/internal.h"

#define COMMITS_POSTPONED_MAX 16u

enum order_class {
	CLASS_NONE,
	CLASS_NEW,       /* by its first close */
	CLASS_OVERWRITE, /* this class and the next two: by the last close */
	CLASS_NEW_COMMIT,
	CLASS_COMMIT_OVERWRITE,
	CLASS_SUPERSEDED, /* a second entry for those three, by the first close, if that was an earlier one */
	CLASS_COMMIT_DELETE, /* by the time of the deletion */
	CLASS_LOST,          /* by its directory in place of a scope */
	CLASS_COUNT,
};
#define CLASS_SYNCHRONOUS 0x100u /* added to the class of a change that is not acknowledged yet */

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

/* ---- commit files ---- */

/* Part of format 2: replicas must agree on it. docs/guides/writing.md says which program writes each. */
static const char *const commit_names[] = {"_SUCCESS",
					   "_metadata",
					   "_common_metadata",
					   ".metadata",
					   ".snapshot_metadata",
					   "commit_success.txt",
					   "_CHECKPOINT_METADATA",
					   "checkpoint",
					   "latest",
					   "LATEST",
					   "latest_checkpointed_iteration.txt",
					   "trainer_state.json",
					   "version-hint.text",
					   "_latest.manifest"};
static const char *const commit_suffixes[] = {".index", ".index.json", ".metadata.json"};
static const char *const commit_directories[] = {"_delta_log/", "_versions/", ".hoodie/", "_spark_metadata/"};

bool path_ends_with(const char *path, const char *end)
{
	size_t len = strlen(path), end_len = strlen(end);

	return len >= end_len && strcmp(path + len - end_len, end) == 0;
}

static bool has_directory(const char *path, const char *directory)
{
	for (const char *at = path; (at = strstr(at, directory)); at++)
		if (at == path || at[-1] == '/')
			return true;
	return false;
}

static bool has_default_commit_name(const char *path)
{
	const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;

	for (size_t i = 0; i < LENGTH(commit_names); i++)
		if (strcmp(name, commit_names[i]) == 0)
			return true;
	for (size_t i = 0; i < LENGTH(commit_suffixes); i++)
		if (path_ends_with(name, commit_suffixes[i]))
			return true;
	for (size_t i = 0; i < LENGTH(commit_directories); i++)
		if (has_directory(path, commit_directories[i]))
			return true;
	return false;
}

char *path_parent(struct txn *t, const char *path)
{
	const char *slash = *path ? memrchr(path, '/', strlen(path) - 1) : NULL;

	return txn_printf(t, "%.*s", slash ? (int)(slash + 1 - path) : 0, path);
}

bool path_matches(char *const *patterns, size_t count, const char *path, size_t len)
{
	for (size_t i = 0; i < count; i++)
		if (!glob_error(patterns[i]) && glob_match(patterns[i], path, len))
			return true;
	return false;
}

bool namespace_is_commit_file(char *const *patterns, size_t count, const char *path)
{
	return count ? path_matches(patterns, count, path, strlen(path)) : has_default_commit_name(path);
}

bool policy_is_commit_file(const struct txn *t, const char *path)
{
	return namespace_is_commit_file(t->q->commit_files, t->q->n_commit_files, path);
}

/* ---- the index ---- */

static enum order_class class_of(const NsChange *c)
{
	bool replaces = c->object || c->sealed;

	if (!c->closed_ns || (c->lost && !c->first_closed_ns))
		return CLASS_NONE;
	if (c->lost)
		return CLASS_LOST;
	if (c->removed) /* an upload whose result is unknown may have created the object */
		return c->commit && (replaces || c->uncertain || c->claimed_ns) ? CLASS_COMMIT_DELETE
										: CLASS_NONE;
	if (c->commit || *c->marks)
		return replaces ? CLASS_COMMIT_OVERWRITE : CLASS_NEW_COMMIT;
	return replaces ? CLASS_OVERWRITE : CLASS_NEW;
}

static struct key entry_key(struct txn *t, const char *scope, unsigned class, int64_t time_ns)
{
	struct key k = key_id(t, TABLE_ORDER, (*scope ? key_hash(scope) << 9 : 0) | class);

	key_add_number(&k, (uint64_t)time_ns);
	return k;
}

static void index_in(struct txn *t, const char *scope, const NsChange *c, bool present)
{
	enum order_class class = class_of(c);
	bool superseded = !c->synchronous && !c->removed && !c->lost && c->first_closed_ns < c->closed_ns;

	if (!class)
		return;
	int64_t time_ns = superseded && class == CLASS_NEW ? c->first_closed_ns : c->closed_ns;
	txn_put_number(
		t,
		key_with_path(entry_key(t, scope, class | (c->synchronous ? CLASS_SYNCHRONOUS : 0), time_ns),
			      c->path),
		present);
	if (superseded && class != CLASS_NEW)
		txn_put_number(
			t, key_with_path(entry_key(t, scope, CLASS_SUPERSEDED, c->first_closed_ns), c->path),
			present);
}

void order_index(struct txn *t, const NsChange *c, bool present)
{
	index_in(t, c->lost ? path_parent(t, c->path) : scope_path(c), c, present);
	for (size_t i = 1; !c->lost && i < c->n_scopes; i++)
		index_in(t, c->scopes[i], c, present);
	if (!c->sealed)
		return;
	const NsChange sealed = cut_next_step(c);
	index_in(t, scope_path(&sealed), &sealed, present);
}

static struct scan scan_class(struct txn *t, const char *scope, unsigned class, int64_t from_ns)
{
	struct scan s = scan_prefix(entry_key(t, scope, class, from_ns));

	s.prefix_len -= sizeof from_ns;
	return s;
}

/* The next change of a scan, unless it is later than @until_ns. */
static NsChange *next_until(struct txn *t, struct scan *s, int64_t until_ns)
{
	return scan_next(t, s) && (int64_t)key_number(&s->at, 1) <= until_ns ? change_of_index(t, s) : NULL;
}

/* ---- events ---- */

static int64_t event_time(const struct txn *t)
{
	return t->rename_ns ? t->rename_ns : t->now;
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
	c->closed_ns = event_time(t);
	c->kept = NULL;
	c->lost = false;
	c->commit = t->q->commit || policy_is_commit_file(t, c->path);
	c->synchronous = !t->q->write_back;
	c->forced = false;
}

void order_note_removal(struct txn *t, NsChange *c)
{
	c->removed = true;
	c->closed_ns = event_time(t);
	c->kept = NULL;
	c->lost = false;
	c->first_closed_ns = c->next_closed_ns = 0;
	c->commit = policy_is_commit_file(t, c->path);
	c->synchronous = !t->q->write_back;
	c->forced = false;
}

void order_note_upload(NsChange *c)
{
	c->first_closed_ns = c->next_closed_ns;
	if (!c->next_closed_ns && !c->removed) {
		c->closed_ns = 0;
		c->kept = NULL;
	}
}

static NsChange *first_blocker(struct txn *t, const char *scope, const wait_rule rule, int64_t time_ns,
			       bool synchronous)
{
	for (unsigned class = CLASS_NEW; class < CLASS_COUNT; class ++) {
		int64_t until_ns = time_ns - (rule[class] == IF_OLDER);
		if (rule[class] == NEVER)
			continue;
		struct scan acknowledged = scan_class(t, scope, class, 0),
			    same_request = scan_class(t, scope, class | CLASS_SYNCHRONOUS, time_ns);
		NsChange *c = next_until(t, &acknowledged, until_ns);
		if (c || (synchronous && (c = next_until(t, &same_request, until_ns))))
			return c;
	}
	return NULL;
}

/* A commit file whose data is being deleted is probably about to be deleted too. A deletion that the cut has made up for only keeps
 * that doubt alive. */
static void postpone_commits(struct txn *t, const char *scope, const NsChange *deleted, bool is_sealed)
{
	for (unsigned class = CLASS_NEW_COMMIT; class <= CLASS_COMMIT_OVERWRITE; class ++) {
		struct scan s = scan_class(t, scope, class, deleted->first_closed_ns);
		NsChange *c;
		for (unsigned i = 0; i < COMMITS_POSTPONED_MAX && (c = next_until(t, &s, INT64_MAX)); i++) {
			bool is_beside = txn_has(t, NS_CUTS) && strcmp(deleted->path, c->path) != 0 &&
					 path_is_within(deleted->path, path_parent(t, c->path));
			if (*c->marks || (is_sealed && (!is_beside || t->now - c->doubted_ns >= NS_SECOND)))
				continue;
			c->not_before_ns = t->now + NS_SECOND;
			c->doubted_ns = is_beside ? t->now : c->doubted_ns;
			change_save(t, c);
		}
	}
}

NsChange *order_first_file(struct txn *t, const char *scope, int64_t time_ns)
{
	return first_blocker(t, scope, commit_delete_waits, time_ns, false);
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

/* ---- waiting ---- */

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

static NsChange *first_in_reach(struct txn *t, const NsChange *c, const wait_rule rule)
{
	int64_t time_ns = order_time(t, c);
	NsChange *found = NULL;

	for (const struct reach *r = scopes_reached_by(t, c); r && !found; r = r->next)
		found = first_blocker(t, r->scope, rule, MIN(time_ns, r->until_ns), c->synchronous);
	return found;
}

NsChange *order_blocker(struct txn *t, const NsChange *c)
{
	const NsChange step = cut_next_step(c);

	if (c->forced || path_ends_with(c->path, "/") || (!step.removed && !step.commit && !c->object))
		return NULL;
	if (step.removed)
		return first_in_reach(t, &step, step.commit ? commit_delete_waits : delete_waits);
	NsChange *found = first_in_reach(t, &step, step.commit ? commit_waits : overwrite_waits);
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

	if (class_of(&step) == CLASS_NEW)
		step.closed_ns = MIN(step.closed_ns, step.first_closed_ns);
	return c->forced ? NULL : first_in_reach(t, &step, all_older);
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

	for (unsigned class = CLASS_NEW; class <= CLASS_SUPERSEDED; class ++) {
		struct scan s = scan_class(t, scope_path(&step), class, 0);
		NsChange *c;
		for (unsigned i = 0;
		     i < PAGE_RECORDS && (c = next_until(t, &s, time_ns)) && !change_is_urgent(c); i++)
			if (strcmp(c->path, waiter->path) != 0)
				change_hurry(t, c, waiter->urgent_ns);
	}
}

void order_wake_files(struct txn *t, const char *scope, int64_t time_ns)
{
	for (unsigned class = CLASS_NEW; class <= CLASS_COMMIT_OVERWRITE; class ++) {
		struct scan s = scan_class(t, scope, class, 0);
		const NsChange *c;
		for (unsigned i = 0; i < LISTED_MAX && (c = next_until(t, &s, time_ns)); i++)
			if (!c->error && c->due_ns > t->now && (*c->waits_for || c->kept))
				change_wake(t, c->path, t->now);
	}
}

void order_wake_next(struct txn *t, const char *scope)
{
	for (unsigned class = CLASS_OVERWRITE; class <= CLASS_COMMIT_OVERWRITE; class ++) {
		struct scan s = scan_class(t, scope, class, 0);
		const NsChange *c = next_until(t, &s, INT64_MAX);
		if (c && *c->waits_for && !c->error && !order_blocker(t, c))
			change_wake(t, c->path, t->now);
	}
}

/* ---- from format 1 ---- */

void order_adopt_changes(struct txn *t)
{
	struct scan s = scan_resume(t, change_scan(t, ""));

	for (unsigned i = 0; i < PAGE_RECORDS; i++) {
		if (!scan_next(t, &s))
			return;
		NsChange *c = txn_decode(t, NS_TYPE(change), s.value);
		const NsInode *n = change_target(t, c);
		if (path_ends_with(c->path, "/") || (n && n->lease))
			continue;
		c->removed = !n;
		c->closed_ns = c->touched_ns;
		c->first_closed_ns = c->next_closed_ns = n ? MIN(c->since_ns, c->touched_ns) : 0;
		c->commit = policy_is_commit_file(t, c->path);
		change_save(t, c);
	}
	scan_suspend(t, &s);
}
