/*
 * Markers keep a new cluster from showing a directory whose upload never ended (docs/design/upload-order.md).
 *
 * A marker has a record for as long as it exists, and a change only while it is to be put or removed. Both requests can be
 * repeated, so they have no conditions.
 *
 * A directory that replaces another is marked in rounds. Each begins just before the first upload that disturbs what the store has,
 * and ends when the store has one version of the directory: that of a cut, or the present one. Meanwhile the marker names
 * a copy of what the store had before the round.
 *
 * If the job deletes a pending file that was to overwrite an object, it is probably deleting the whole version. Uploading the
 * rest would leave the directory incomplete, so the round waits until a second after the last such deletion, for at most 30
 * seconds. A round that finds a marker leaves the copy alone, since the directory may be a mixture by then.
 *
 * In another cluster the copy stands in for the directory. The first change below it waits until that cluster has taken the
 * marker over, saved the half upload under a conflict name, copied the previous version back and removed the marker. A third
 * cluster may be doing the same, so a listing of the copy counts only if the marker is still there afterwards.
 */
#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"
#include "common/namespace/stored_xattrs.h"

#define ROOT_MARK          "/"
#define ROUND_DELAY_MAX_NS (30 * NS_SECOND) /* for each version of a directory */

static NsMarker *marker_around(struct txn *t, const char *path)
{
	NsMarker *m = marker_find(t, path);

	return m ? m : marker_above(t, path);
}

static char *object_path(struct txn *t, const char *directory)
{
	const char *parent = path_parent(t, directory), *name = directory + strlen(parent);

	return txn_printf(t, "%s" NS_MARKER_PREFIX "%.*s", parent, (int)strlen(name) - 1, name);
}

static void marker_save(struct txn *t, const NsMarker *m)
{
	t->totals->markers += !marker_find(t, m->directory);
	txn_put(t, marker_key(t, m->directory), &m->base);
}

/* If the store has the object, it counts as another cluster's from now on. */
static void marker_forget(struct txn *t, const NsMarker *m)
{
	txn_delete(t, marker_key(t, m->directory));
	t->totals->markers--;
	change_drop(t, object_path(t, m->directory));
}

static bool awaits_commit(const NsMarker *m)
{
	return !m->published_ns && !m->abandoned;
}

/* Whether no upload has disturbed the directory that the store has under this name. */
static bool is_between_rounds(const NsMarker *m)
{
	return m->replaced_ns && !m->round_ns;
}

static bool stays_for_commit(const NsMarker *m)
{
	return marker_covers_present(m) && awaits_commit(m);
}

/* The caller saves it. */
static NsChange *touch_change(struct txn *t, char *path, char *marks)
{
	NsChange *c = change_find(t, path);

	if (!c)
		c = change_new(t, path, NULL);
	c->marks = marks;
	c->touched_ns = t->now;
	c->synchronous = !t->q->write_back;
	if (!c->claimed_ns) {
		c->node = t->q->node;
		c->due_ns = t->now + change_delay(t);
	}
	return c;
}

/* Saves @m, and has the store brought in line with it. Its removal is ordered like a new commit file. */
static void update(struct txn *t, NsMarker *m)
{
	NsChange *c = touch_change(t, object_path(t, m->directory), m->directory);
	bool exists;

	(void)inode_nearest(t, m->directory, &exists);
	m->abandoned |= !exists && marker_covers_present(m) && (m->lacks_files || !m->published_ns);
	m->cursor = NULL;
	marker_save(t, m);
	if (m->abandoned || stays_for_commit(m) || is_between_rounds(m))
		c->closed_ns = 0;
	else if (m->replaced_ns)
		c->closed_ns = MAX(c->closed_ns, marker_covers_present(m) ? m->published_ns : m->round_ns);
	else
		c->closed_ns = m->published_ns;
	c->first_closed_ns =
		c->first_closed_ns && !m->replaced_ns ? MIN(c->first_closed_ns, c->closed_ns) : c->closed_ns;
	/* The rest of the directory is probably about to be deleted too. */
	c->not_before_ns =
		m->lacks_files && !m->abandoned && marker_covers_present(m) ? t->now + change_delay(t) : 0;
	scope_assign(t, c, m->directory, NULL);
	change_save(t, c);
}

static void begin_round(struct txn *t, NsMarker *m, int64_t round_ns)
{
	m->round_ns = round_ns;
	m->began_ns = t->now;
	update(t, m);
}

static void mark(struct txn *t, NsMarker m)
{
	const char *path = object_path(t, m.directory);

	if (strlen(path) <= t->q->path_max && strlen(path) - strlen(path_parent(t, path)) <= NS_NAME_MAX)
		update(t, &m);
}

/* Whether a directory above @directory was replaced after the change @c began. */
static bool is_replaced_with_parent(struct txn *t, const char *directory, const NsChange *c)
{
	const NsMarker *m = marker_above(t, directory);

	while (m && m->replaced_ns < c->since_ns)
		m = marker_above(t, m->directory);
	return m != NULL;
}

/* The name @directory has got a new directory. Unless that @appears_whole, it is marked only while older objects are left. */
static void note_new_directory(struct txn *t, char *directory, int64_t published_ns, bool appears_whole)
{
	NsMarker m = {NS_INIT(marker), .directory = directory, .published_ns = published_ns};
	const NsMarker *former = marker_find(t, directory);
	struct scan below = change_scan(t, directory);

	below.after = true;
	const NsChange *left = change_next(t, &below, directory);
	if (!t->q->write_back || (!former && !left)) {
		if (appears_whole && (former ? former->abandoned : !left))
			mark(t, m);
		return;
	}
	/* A directory of one file is replaced by one request, and S3 clients expect nothing of directories. */
	if (!former && !appears_whole &&
	    ((t->q->op == NS_OP(RENAME) && !change_next(t, &below, directory)) || t->q->prefixes ||
	     policy_is_temporary(t, directory) || is_replaced_with_parent(t, directory, left)))
		return;
	m.replaced_ns = t->now;
	if (former) {
		/* Another cluster's marker is put again, so that it names this one. */
		m.stored = former->stored &&
			   !(txn_has(t, NS_MARKER_CHECKS) && former->abandoned && !former->published_ns);
		m.is_tagged = former->is_tagged;
		m.has_previous = former->has_previous;
		m.began_ns = former->abandoned ? t->now : former->began_ns;
		m.round_ns = !marker_covers_present(former)               ? former->round_ns
			     : former->abandoned || !former->published_ns ? t->now
									  : former->published_ns;
	}
	mark(t, m);
}

void marker_note_mkdir(struct txn *t, char *path)
{
	if (!path || !txn_has(t, NS_INCOMPLETE_MARKERS))
		return;
	bool has_commit = policy_is_commit_directory(t, path, strlen(path) - 1);
	note_new_directory(t, path, has_commit ? 0 : t->now, has_commit);
}

void change_prepare_directory_move(struct txn *t, char *path, bool has_several_files)
{
	if (txn_has(t, NS_INCOMPLETE_MARKERS) && t->q->op == NS_OP(RENAME))
		note_new_directory(t, path, t->now, has_several_files && !policy_is_temporary(t, path));
}

/* Makes the marker of another cluster this one's, to be removed. */
static void take_over(struct txn *t, char *directory)
{
	update(t, &(NsMarker){NS_INIT(marker), .directory = directory, .stored = true, .abandoned = true});
}

void marker_note_removal(struct txn *t, char *path, const NsInode *n, char *to)
{
	NsMarker *m = marker_find(t, path);
	bool moves_with_parent = to && n != t->reply.inode;

	if (moves_with_parent && (n->hidden || (m && awaits_commit(m))))
		mark(t, (NsMarker){NS_INIT(marker), .directory = to});
	if (m)
		update(t, m);
	else if (n->hidden)
		take_over(t, path);
}

void marker_note_close(struct txn *t, const NsChange *c)
{
	bool commits = c->commit && policy_completes_directory(t, c->path);
	for (NsMarker *m = marker_above(t, c->path); m; m = marker_above(t, m->directory)) {
		/* A file that it waits for must not come to wait for the marker. */
		bool is_awaited_file = (c->commit || c->object) && c->first_closed_ns <= m->published_ns &&
				       c->closed_ns > m->published_ns;
		if (m->abandoned || !(awaits_commit(m) ? commits : is_awaited_file))
			continue;
		m->published_ns = t->now;
		update(t, m);
	}
}

void marker_note_drop(struct txn *t, const NsChange *c)
{
	for (NsMarker *m = marker_above(t, c->path); m; m = marker_above(t, m->directory)) {
		/* The version that this round was to store can no longer be completed. */
		if (m->round_ns && !marker_covers_present(m) && c->closed_ns < m->replaced_ns)
			begin_round(t, m, m->replaced_ns);
		if (m->abandoned || !m->published_ns || c->first_closed_ns > m->published_ns)
			continue;
		m->lacks_files = true;
		m->published_ns = t->now;
		update(t, m);
	}
}

/* Only a name that the store has counts, since a job also deletes its temporary files while it writes the directory. */
void marker_note_deletion(struct txn *t, const NsChange *c)
{
	if (!c->object || !txn_has(t, NS_DELAYED_ROUNDS))
		return;
	for (NsMarker *m = marker_above(t, c->path); m; m = marker_above(t, m->directory)) {
		if (marker_covers_present(m))
			continue;
		m->first_deletion_ns = m->first_deletion_ns ? m->first_deletion_ns : t->now;
		m->delayed_until_ns =
			MIN(t->now + policy_of(t)->settle_ns, m->first_deletion_ns + ROUND_DELAY_MAX_NS);
		marker_save(t, m);
	}
}

void marker_note_loss(struct txn *t, const NsChange *c)
{
	for (NsMarker *m = marker_above(t, c->path); m; m = marker_above(t, m->directory)) {
		if (m->abandoned || !c->first_closed_ns || c->first_closed_ns > m->published_ns)
			continue;
		m->published_ns = 0;
		m->had_loss = true;
		update(t, m);
	}
}

/* The name that another cluster has given to the directory @name of @parent, or a pattern if there is not just one such name. */
static char *name_set_aside(struct txn *t, const NsInode *parent, const char *name)
{
	const char *prefix = txn_printf(t, ".%s.conflict-", name);
	struct scan s = entry_scan(t, parent->id);
	char *found = NULL;

	key_add(&s.at, prefix, strlen(prefix));
	s.prefix_len = s.at.len;
	if (scan_next(t, &s))
		found = inode_get(t, get_le64(s.value.p))->name;
	return found && !scan_next(t, &s) ? found : txn_printf(t, "%s*", prefix);
}

static void report_interference(struct txn *t, NsMarker *m)
{
	bool exists;
	const NsInode *dir = inode_nearest(t, m->directory, &exists);

	if (m->has_notice || !exists)
		return;
	char *directory = txn_printf(t, "%.*s", (int)strlen(m->directory) - 1, m->directory);
	conflict_count(t, directory);
	conflict_add_notice(t, directory, NS_REASON(DIRECTORY_MOVED),
			    name_set_aside(t, inode_get(t, dir->parent), dir->name));
	m->has_notice = true;
	marker_save(t, m);
}

void marker_note_missing_file(struct txn *t, const char *path)
{
	NsMarker *m = txn_has(t, NS_MARKER_CHECKS) ? marker_above(t, path) : NULL;

	while (m && (m->abandoned || is_between_rounds(m)))
		m = marker_above(t, m->directory);
	if (m)
		report_interference(t, m);
}

void marker_note_replaced_file(struct txn *t, const char *path)
{
	for (NsMarker *m = marker_above(t, path); m; m = marker_above(t, m->directory))
		if (m->has_previous && !m->abandoned && !is_between_rounds(m))
			report_interference(t, m);
}

void marker_note_set_aside(struct txn *t, const NsChange *c)
{
	marker_note_loss(t, c);
	for (NsMarker *m = marker_above(t, c->path); m; m = marker_above(t, m->directory)) {
		m->had_loss = false; /* the return of the lost files no longer completes it */
		marker_save(t, m);
	}
}

bool marker_publish(struct txn *t, const char *directory)
{
	NsMarker *m = marker_find(t, directory);

	if (!m || !awaits_commit(m))
		return false;
	m->published_ns = t->now;
	update(t, m);
	return true;
}

void marker_note_upload(struct txn *t, const char *path)
{
	for (const NsMarker *m = marker_above(t, path); m; m = marker_above(t, m->directory))
		if (m->had_loss && !change_exists_below(t, m->directory))
			(void)marker_publish(t, m->directory);
}

void marker_note_cancel(struct txn *t, const NsChange *c)
{
	for (const NsMarker *m = marker_above(t, c->path); m; m = marker_above(t, m->directory))
		if (m->abandoned)
			marker_forget(t, m);
}

/* Adds what the request sets to @changed: to its `overridden`, or as the name of an attribute. NULL stands for everything. */
static NsInode *note_root_change(struct txn *t, NsInode *changed)
{
	if (!changed || changed->n_xattrs == STORED_XATTRS_MAX)
		return NULL;
	if (t->q->op != NS_OP(XATTR)) {
		changed->overridden |= t->q->mask & ALL_DEFAULTS;
		return changed;
	}
	NsXattr *x = txn_new(t, NS_TYPE(xattr)),
		**list = txn_alloc(t, (changed->n_xattrs + 1) * sizeof(NsXattr *));
	size_t count = 0;

	x->name = t->q->attributes->xattrs[0]->name;
	for (size_t i = 0; i < changed->n_xattrs; i++)
		if (strcmp(changed->xattrs[i]->name, x->name) != 0)
			list[count++] = changed->xattrs[i];
	list[count++] = x;
	changed->xattrs = list;
	changed->n_xattrs = count;
	return changed;
}

/* Its `former` says what this cluster has changed. For the rest, the upload keeps what another one has stored. */
void change_record_root_rights(struct txn *t)
{
	bool is_new = !change_find(t, NS_ROOT_RIGHTS);
	NsChange *c = touch_change(t, ns_text(NS_ROOT_RIGHTS), ns_text(ROOT_MARK));

	if (txn_has(t, NS_STORED_XATTRS))
		c->former = note_root_change(t, is_new ? txn_new(t, NS_TYPE(inode)) : c->former);
	if (txn_has(t, NS_STORED_XATTRS) && c->former &&
	    !t->totals->stores_root) /* earlier changes were not recorded */
		c->former->overridden |= ~inode_get(t, NS_ROOT)->defaults & ALL_DEFAULTS;
	t->totals->stores_root = true;
	change_save(t, c);
}

NsChange *marker_before(struct txn *t, const char *path)
{
	const NsMarker *m = marker_around(t, path);

	while (m && (m->stored || is_between_rounds(m)))
		m = marker_above(t, m->directory);
	return m ? change_find(t, object_path(t, m->directory)) : NULL;
}

NsChange *marker_of_next_round(struct txn *t, const NsChange *c)
{
	bool is_directory = txn_has(t, NS_REPLACED_MODES) && path_ends_with(c->path, "/") && !c->forced;
	NsChange *found = NULL;

	for (const NsMarker *m = is_directory ? marker_around(t, c->path) : NULL; m && !found;
	     m = marker_above(t, m->directory))
		found = is_between_rounds(m) ? change_find(t, object_path(t, m->directory)) : NULL;
	return found;
}

NsChange *marker_after(struct txn *t, const char *path)
{
	const NsMarker *m = marker_around(t, path_ends_with(path, "/") ? path : txn_printf(t, "%s/", path));

	while (m && (stays_for_commit(m) || is_between_rounds(m)))
		m = marker_above(t, m->directory);
	return m ? change_find(t, object_path(t, m->directory)) : NULL;
}

/* An object that the present file would return to is not left over from a replaced directory. */
static bool is_awaited(struct txn *t, const NsMarker *m, const NsChange *c)
{
	if (!marker_waits_for(m, c))
		return false;
	const NsInode *n = txn_has(t, NS_VERSIONS_FOLLOW_RENAMES) && !c->closed_ns && !c->sealed &&
					   !c->claimed_ns && !c->uncertain
				   ? change_target(t, c)
				   : NULL;
	return !n || !n->unfinished || n->is_stream || !same_object(rewrite_earlier_object(t, n), c->object);
}

/* The first change that @m waits for, or the last of a page of others; NULL if there is none. */
static NsChange *search(struct txn *t, const NsMarker *m)
{
	struct scan s = change_scan(t, m->directory);
	NsChange *c = NULL;

	if (*m->cursor)
		s.at = key_with_path(key_table(t, TABLE_CHANGE), m->cursor);
	for (unsigned i = 0;
	     i < PAGE_RECORDS && (c = change_next(t, &s, m->directory)) && !is_awaited(t, m, c);)
		i++;
	return c;
}

bool marker_skip(struct txn *t, const NsChange *c)
{
	NsMarker *m = marker_find(t, c->marks);
	const NsChange *found = m && !stays_for_commit(m) ? search(t, m) : NULL;

	if (!found)
		return false;
	m->cursor = found->path;
	marker_save(t, m);
	return !is_awaited(t, m, found);
}

NsChange *marker_awaited(struct txn *t, const NsChange *c)
{
	const NsMarker *m = marker_find(t, c->marks);
	NsChange *found =
		m && (m->stored || is_between_rounds(m)) && !stays_for_commit(m) ? search(t, m) : NULL;

	if (found && is_awaited(t, m, found))
		return found;
	/* If it is being deleted, however slowly, it is not shown before the checkpoint that takes its place. */
	return m && m->stored && m->lacks_files && marker_covers_present(m) && c->closed_ns
		       ? order_commit_blocker(t, txn_printf(t, "%s.", m->directory), c->closed_ns)
		       : NULL;
}

Larder__Ns__Change__Action marker_action(struct txn *t, const NsChange *c)
{
	const NsMarker *m = marker_find(t, c->marks);

	if (m && is_between_rounds(m))
		return search(t, m) ? NS_ACTION(UNMARK) : NS_ACTION(NOTHING);
	if (!m || (!m->stored && (stays_for_commit(m) || search(t, m))))
		return NS_ACTION(MARK);
	return stays_for_commit(m) ? NS_ACTION(NOTHING) : NS_ACTION(UNMARK);
}

void marker_note_no_action(struct txn *t, const NsChange *c)
{
	const NsMarker *m = marker_find(t, c->marks);
	bool exists;

	if (!m || !is_between_rounds(m))
		return;
	(void)inode_nearest(t, m->directory, &exists);
	if (m->published_ns || !exists)
		marker_forget(t, m);
}

/* The copy of a directory above has this one too. */
static bool needs_previous(struct txn *t, const NsMarker *m, const NsChange *c)
{
	const NsMarker *outer = marker_above(t, m->directory);

	while (outer && !outer->stored)
		outer = marker_above(t, outer->directory);
	return txn_has(t, NS_PREVIOUS_COPIES) && c->action == NS_ACTION(MARK) && m->replaced_ns &&
	       !c->forced && !outer;
}

static Larder__Ns__Change__Previous previous_of_claim(struct txn *t, const NsMarker *m, const NsChange *c)
{
	return m->restores               ? NS_PREVIOUS(RESTORE)
	       : needs_previous(t, m, c) ? NS_PREVIOUS(MAKE)
	       : m->has_previous         ? NS_PREVIOUS(HAVE)
					 : NS_PREVIOUS(NO_PREVIOUS);
}

void marker_note_claim(struct txn *t, NsChange *c)
{
	NsMarker *m = marker_find(t, c->marks);

	c->inode = m ? 0 : NS_ROOT;
	c->marker_is_tagged = m && m->is_tagged;
	if (!m)
		return;
	c->previous = previous_of_claim(t, m, c);
	m->has_previous |= c->previous == NS_PREVIOUS(MAKE);
	m->stored = false;
	marker_save(t, m);
}

static void report_replacement(struct txn *t, const NsMarker *m)
{
	t->totals->replaced_directory = text_shortened(t, m->directory);
	t->totals->replaced_ns = t->now;
}

static void end_stand_in(struct txn *t, const NsMarker *m)
{
	bool exists;
	NsInode *dir = inode_nearest(t, m->directory, &exists);

	if (exists && dir->stands_in)
		(void)directory_reveal(t, dir);
}

static void wake_below(struct txn *t, const char *directory)
{
	struct scan s = change_scan(t, directory);
	const NsChange *c;

	for (unsigned i = 0; i < PAGE_RECORDS && (c = change_next(t, &s, directory)); i++)
		if (((*c->waits_for || c->unfinished) && !c->error) || c->blocked)
			change_wake(t, c->path, t->now);
}

void marker_finish(struct txn *t, NsChange *c)
{
	NsMarker *m = marker_find(t, c->marks);
	Larder__Ns__Request__Outcome outcome = t->q->outcome;
	bool is_done = outcome == NS_OUTCOME(DONE), is_current = c->touched_ns < c->claimed_ns,
	     puts = c->action == NS_ACTION(MARK);
	/* Credentials may be limited to the directory itself, or may not delete. */
	bool is_refused = outcome == NS_OUTCOME(REFUSED) && !t->q->refuses_all && !c->uncertain;
	/* A full store keeps the directory that it has. */
	bool awaits_room = c->previous == NS_PREVIOUS(MAKE) && t->q->error == ENOSPC;
	bool is_unusable = puts && (outcome == NS_OUTCOME(UNCHANGED) || (is_refused && !awaits_room));
	/* Another cluster has put its own marker in place of this one. */
	bool is_taken = !puts && outcome == NS_OUTCOME(UNCHANGED) && txn_has(t, NS_MARKER_CHECKS);

	is_unusable |= is_taken;
	if (is_taken && m)
		report_interference(t, m);
	c->claimed_ns = 0;
	c->urgent_ns = 0;
	if (m && c->previous == NS_PREVIOUS(MAKE) && (is_unusable || (is_done && t->q->lacks_previous)))
		report_replacement(t, m);
	if (is_done && txn_has(t, NS_PREVIOUS_COPIES))
		c->forced = false;
	if (is_done || is_taken)
		failure_clear(c);
	else
		failure_record(t, c, t->q->error, outcome == NS_OUTCOME(REFUSED), t->q->message);
	if (!is_done && !is_taken && t->q->write_back)
		failure_note_store_test(t, c);
	change_save(t, c);
	if (!m) {
		if ((is_done || is_taken) && is_current)
			change_drop(t, c->path);
		return;
	}
	if (is_done && !puts && marker_is_deleting_copy(t, m->directory))
		change_note_removal(t, m->directory);
	m->stored = is_done && puts;
	if (is_done && txn_has(t, NS_MARKER_CHECKS))
		m->is_tagged = puts;
	m->has_previous &= puts || !is_done;
	marker_save(t, m);
	if (is_done && m->restores)
		end_stand_in(t, m);
	bool is_removed = is_done && !puts && is_current;
	if (is_removed && !marker_covers_present(m)) {
		c->since_ns = m->round_ns + 1;
		change_save(t, c);
		m->round_ns = 0;
		update(t, m);
	} else if (is_removed || is_unusable) {
		marker_forget(t, m);
	}
	if (is_done || is_unusable)
		wake_below(t, m->directory);
}

void marker_discard(struct txn *t, const NsChange *c)
{
	const NsMarker *m = marker_find(t, c->marks);

	if (m)
		marker_forget(t, m);
	else
		change_drop(t, c->path);
}

/* A time at which the name had the directory that the next upload of @c belongs to. */
static int64_t round_of(const NsMarker *m, const NsChange *c)
{
	return c->sealed ? MIN(c->sealed->closed_ns, m->replaced_ns) : m->replaced_ns;
}

static bool needs_round(const NsMarker *m, const NsChange *c)
{
	return change_is_of_object(c) && !marker_covers_present(m) &&
	       (!m->round_ns || round_of(m, c) == m->replaced_ns);
}

bool marker_needs_round(struct txn *t, const NsChange *c)
{
	const NsMarker *m = marker_above(t, c->path);

	while (m && !needs_round(m, c))
		m = marker_above(t, m->directory);
	return m != NULL;
}

int64_t marker_round_delay(struct txn *t, const NsChange *c)
{
	int64_t delay_ns = 0;

	if (c->sealed || c->forced)
		return 0;
	for (const NsMarker *m = marker_above(t, c->path); m; m = marker_above(t, m->directory))
		if (needs_round(m, c))
			delay_ns = MAX(delay_ns, m->delayed_until_ns - t->now);
	return delay_ns;
}

void marker_begin_round(struct txn *t, const NsChange *c)
{
	for (NsMarker *m = marker_above(t, c->path); m; m = marker_above(t, m->directory)) {
		if (!needs_round(m, c))
			continue;
		begin_round(t, m, round_of(m, c));
		if (txn_has(t, NS_HIDDEN_REPORTS) && !txn_has(t, NS_PREVIOUS_COPIES))
			report_replacement(t, m);
	}
}

void marker_follow(struct txn *t, const NsChange *c)
{
	for (NsMarker *m = marker_above(t, c->path); m; m = marker_above(t, m->directory)) {
		if (!m->round_ns || !marker_waits_for(m, c))
			continue;
		if (!needs_round(m, c) && c->sealed && round_of(m, c) > m->round_ns) {
			/* What the round has stored so far may belong to an earlier version. */
			m->began_ns = txn_has(t, NS_VERSIONS_FOLLOW_RENAMES) ? t->now : m->began_ns;
			m->round_ns = round_of(m, c);
			update(t, m);
		}
		NsChange *own = change_find(t, object_path(t, m->directory));
		int64_t after_ns = order_time_after(t, c);
		if (!own || !own->closed_ns || own->closed_ns >= after_ns)
			continue;
		own->closed_ns = own->first_closed_ns = after_ns;
		change_save(t, own);
	}
}

bool marker_needs_deletion(struct txn *t, const NsChange *c, const NsInode *target)
{
	if (!target || !target->unfinished || !c->object || c->closed_ns || c->sealed ||
	    base_pending(t, c, target))
		return false;
	if (txn_has(t, NS_VERSIONS_FOLLOW_RENAMES) ? same_object(rewrite_earlier_object(t, target), c->object)
						   : has_stored_version(target))
		return false;
	const NsMarker *m = marker_above(t, c->path);
	while (m && !(m->stored && marker_covers_present(m) && c->since_ns < m->replaced_ns))
		m = marker_above(t, m->directory);
	return m != NULL;
}

bool marker_is_deleting_copy(struct txn *t, const char *directory)
{
	const NsMarker *m = txn_has(t, NS_INNER_COPIES) ? marker_find(t, directory) : nullptr;
	bool exists = true;

	if (m && m->has_previous)
		(void)inode_nearest(t, directory, &exists);
	return !exists;
}

bool marker_is_of_replacement(struct txn *t, const NsChange *c)
{
	const NsMarker *m = *c->marks ? marker_find(t, c->marks) : NULL;

	return m && m->replaced_ns;
}

/* As an eviction would. Directories stay, since one may be a working directory. */
static void forget_files_below(struct txn *t, const char *top, NsInode *n)
{
	for (const char *path = top; path; path = entry_next_path(t, top, path, &n)) {
		if (!S_ISDIR(n->mode)) {
			(void)inode_release(t, n, RELEASE_STORED);
			continue;
		}
		n->listed_ns = 0;
		n->removed_ns = t->now;
		if (t->q->stores_rights) { /* it has had those of the copy */
			n->rights_unknown = true;
			n->rights_ns = 0;
			n->defaults = ALL_DEFAULTS;
			n->n_xattrs = 0;
		}
		inode_save(t, n);
		(void)txn_note(t, NS_ITEM(NAME), n->parent, n->name, true);
		(void)txn_note(t, NS_ITEM(NAMES), n->id, "", true);
	}
}

NsInode *directory_reveal(struct txn *t, NsInode *n)
{
	bool stood_in = n->stands_in;

	inode_hide(t, n, false);
	if (!stood_in)
		return n;
	forget_files_below(t, inode_path(t, n), n);
	return inode_get(t, n->id);
}

void marker_reveal(struct txn *t, NsInode *n)
{
	take_over(t, inode_path(t, directory_reveal(t, n)));
}

char *marker_restore_previous(struct txn *t, const NsInode *n)
{
	char *directory = inode_path(t, n), *path = object_path(t, directory);
	const NsMarker *m = marker_find(t, directory);

	if (!m || !m->restores)
		update(t, &(NsMarker){NS_INIT(marker), .directory = directory, .stored = true,
				      .abandoned = true, .restores = true});
	NsChange *c = change_find(t, path);

	c->error = 0;
	change_retry(t, c, false);
	return path;
}

bool marker_forgo_previous(struct txn *t, const char *directory)
{
	const NsMarker *m = marker_find(t, directory);
	NsChange *c = m && m->has_previous && !m->stored ? change_find(t, object_path(t, directory)) : NULL;

	if (c)
		change_retry(t, c, true);
	return c != NULL;
}

/* The next listing shows a directory again if the store has no marker for it. */
void restore_markers(struct txn *t)
{
	struct scan s = scan_table(t, TABLE_MARKER);

	for (unsigned i = 0; i < PAGE_RECORDS && scan_next(t, &s); i++) {
		const NsMarker *m = txn_decode(t, NS_TYPE(marker), s.value);
		bool exists;
		NsInode *dir = inode_nearest(t, m->directory, &exists);
		marker_forget(t, m);
		if (exists && !is_between_rounds(m))
			inode_hide(t, dir, true);
	}
	t->reply.more = t->totals->markers != 0;
}

void marker_list_uncommitted(struct txn *t)
{
	const char *top = txn_printf(t, "%s%s", t->q->path, *t->q->path ? "/" : "");
	struct scan s = scan_resume(t, scan_paths(t, TABLE_MARKER, top));

	s.after = t->q->cursor.len != 0;
	t->reply.conflicts = txn_alloc(t, LISTED_MAX * sizeof(NsConflict *));
	for (unsigned i = 0; i < LISTED_MAX; i++) {
		if (!scan_next(t, &s))
			return;
		const NsMarker *m = txn_decode(t, NS_TYPE(marker), s.value);
		if (!m->stored || !stays_for_commit(m) || !path_is_within(m->directory, top))
			continue;
		NsConflict *k = t->reply.conflicts[t->reply.n_conflicts++] = txn_new(t, NS_TYPE(conflict));
		k->copy = m->directory;
		k->time_ns = inode_nearest(t, m->directory, &(bool){false})->ctime;
		k->message = ns_text(
			m->had_loss
				? "hidden from other clusters, because one of its files was lost; "
				  "larder pending --retry shows it as it is"
				: "hidden from other clusters until it gets a commit file; add its last file to "
				  "write.commitFiles, or show it with larder pending --retry");
	}
	scan_suspend(t, &s);
}
