/*
 * Markers keep a new cluster from showing a directory whose upload never ended (docs/design/upload-order.md).
 *
 * A marker has a record for as long as it exists, and a change only while it is to be put or removed. Both requests can be
 * repeated, so they have no conditions.
 */
#include <errno.h>

#include "common/namespace/internal.h"

#define ROOT_MARK "/"

/* ---- records ---- */

static struct key marker_key(struct txn *t, const char *directory)
{
	return key_with_path(key_table(t, TABLE_MARKER), directory);
}

static NsMarker *marker_find(struct txn *t, const char *directory)
{
	return t->totals->markers && directory ? txn_get(t, marker_key(t, directory), NS_TYPE(marker)) : NULL;
}

/* The marker of the nearest directory above @path that has one. */
static NsMarker *marker_above(struct txn *t, const char *path)
{
	NsMarker *m = NULL;

	while (!m && t->totals->markers && *(path = path_parent(t, path)))
		m = marker_find(t, path);
	return m;
}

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
	m->abandoned |= !exists && (m->lacks_files || !m->published_ns);
	m->cursor = NULL;
	marker_save(t, m);
	c->closed_ns = m->abandoned ? 0 : m->published_ns;
	c->first_closed_ns = c->first_closed_ns ? MIN(c->first_closed_ns, c->closed_ns) : c->closed_ns;
	/* The rest of the directory is probably about to be deleted too. */
	c->not_before_ns = m->lacks_files && !m->abandoned ? t->now + change_delay(t) : 0;
	scope_assign(t, c, m->directory, NULL);
	change_save(t, c);
}

/* ---- events ---- */

static void mark(struct txn *t, char *directory, int64_t published_ns)
{
	const char *path = object_path(t, directory);

	if (strlen(path) <= t->q->path_max && strlen(path) - strlen(path_parent(t, path)) <= NS_NAME_MAX)
		update(t, &(NsMarker){NS_INIT(marker), .directory = directory, .published_ns = published_ns});
}

/* A marker on a name that is used again would hide the complete directory that the store may still have there. */
static bool is_new_name(struct txn *t, const char *directory)
{
	const NsMarker *m = marker_find(t, directory);
	struct scan below = change_scan(t, directory);

	below.after = true;
	return t->format >= 3 && (m ? m->abandoned : !change_next(t, &below, directory));
}

void marker_note_mkdir(struct txn *t, char *path)
{
	if (path &&
	    path_matches(t->q->commit_directories, t->q->n_commit_directories, path, strlen(path) - 1) &&
	    is_new_name(t, path))
		mark(t, path, 0);
}

void marker_note_rename(struct txn *t, char *path)
{
	if (t->q->op == NS_OP(RENAME) && !path_is_temporary(path) && is_new_name(t, path))
		mark(t, path, t->now);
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
		mark(t, to, 0);
	if (m)
		update(t, m);
	else if (n->hidden)
		take_over(t, path);
}

void marker_note_close(struct txn *t, const NsChange *c)
{
	/* Transformers writes the index of the weights before the optimizer's state. */
	bool commits = c->commit && (t->q->n_commit_files || !path_ends_with(c->path, ".index.json"));
	for (NsMarker *m = marker_above(t, c->path); m; m = marker_above(t, m->directory)) {
		/* A file that it waits for must not come to wait for the marker. */
		bool is_awaited = (c->commit || c->object) && c->first_closed_ns <= m->published_ns &&
				  c->closed_ns > m->published_ns;
		if (m->abandoned || !(awaits_commit(m) ? commits : is_awaited))
			continue;
		m->published_ns = t->now;
		update(t, m);
	}
}

void marker_note_drop(struct txn *t, const NsChange *c)
{
	for (NsMarker *m = marker_above(t, c->path); m; m = marker_above(t, m->directory)) {
		if (m->abandoned || !m->published_ns || c->first_closed_ns > m->published_ns)
			continue;
		m->lacks_files = true;
		m->published_ns = t->now;
		update(t, m);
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

void marker_record_root(struct txn *t)
{
	t->totals->stores_root = true;
	change_save(t, touch_change(t, ns_text(NS_ROOT_RIGHTS), ns_text(ROOT_MARK)));
}

/* ---- planning ---- */

NsChange *marker_before(struct txn *t, const char *path)
{
	const NsMarker *m = marker_around(t, path);

	while (m && m->stored)
		m = marker_above(t, m->directory);
	return m ? change_find(t, object_path(t, m->directory)) : NULL;
}

NsChange *marker_after(struct txn *t, const char *path)
{
	const NsMarker *m = marker_around(t, path_ends_with(path, "/") ? path : txn_printf(t, "%s/", path));

	while (m && awaits_commit(m))
		m = marker_above(t, m->directory);
	return m ? change_find(t, object_path(t, m->directory)) : NULL;
}

static bool is_awaited(const NsMarker *m, const NsChange *c)
{
	const NsChange step = cut_next_step(c);

	if (m->abandoned)
		return c->removed || c->sealed || *c->moves_to;
	return step.first_closed_ns && step.first_closed_ns <= m->published_ns;
}

/* The first change that @m waits for, or the last of a page of others; NULL if there is none. */
static NsChange *search(struct txn *t, const NsMarker *m)
{
	struct scan s = change_scan(t, m->directory);
	NsChange *c = NULL;

	if (*m->cursor)
		s.at = key_with_path(key_table(t, TABLE_CHANGE), m->cursor);
	for (unsigned i = 0; i < PAGE_RECORDS && (c = change_next(t, &s, m->directory)) && !is_awaited(m, c);)
		i++;
	return c;
}

bool marker_skip(struct txn *t, const NsChange *c)
{
	NsMarker *m = marker_find(t, c->marks);
	const NsChange *found = m && !awaits_commit(m) ? search(t, m) : NULL;

	if (!found)
		return false;
	m->cursor = found->path;
	marker_save(t, m);
	return !is_awaited(m, found);
}

NsChange *marker_awaited(struct txn *t, const NsChange *c)
{
	const NsMarker *m = marker_find(t, c->marks);
	NsChange *found = m && m->stored && !awaits_commit(m) ? search(t, m) : NULL;

	if (found && is_awaited(m, found))
		return found;
	/* If it is being deleted, however slowly, it is not shown before the checkpoint that takes its place. */
	return m && m->stored && m->lacks_files && c->closed_ns
		       ? order_commit_blocker(t, txn_printf(t, "%s.", m->directory), c->closed_ns)
		       : NULL;
}

Larder__Ns__Change__Action marker_action(struct txn *t, const NsChange *c)
{
	const NsMarker *m = marker_find(t, c->marks);

	if (!m || (!m->stored && (awaits_commit(m) || search(t, m))))
		return NS_ACTION(MARK);
	return awaits_commit(m) ? NS_ACTION(NOTHING) : NS_ACTION(UNMARK);
}

void marker_note_claim(struct txn *t, NsChange *c)
{
	NsMarker *m = marker_find(t, c->marks);

	c->inode = m ? 0 : NS_ROOT;
	if (!m)
		return;
	m->stored = false;
	marker_save(t, m);
}

static void wake_below(struct txn *t, const char *directory)
{
	struct scan s = change_scan(t, directory);
	const NsChange *c;

	for (unsigned i = 0; i < PAGE_RECORDS && (c = change_next(t, &s, directory)); i++)
		if (*c->waits_for && !c->error)
			change_wake(t, c->path, t->now);
}

void marker_finish(struct txn *t, NsChange *c)
{
	NsMarker *m = marker_find(t, c->marks);
	Larder__Ns__Request__Outcome outcome = t->q->outcome;
	bool is_done = outcome == NS_OUTCOME(DONE), is_current = c->touched_ns < c->claimed_ns,
	     puts = c->action == NS_ACTION(MARK);
	/* Credentials may be limited to the directory itself, or may not delete. */
	bool is_unusable = puts && (outcome == NS_OUTCOME(UNCHANGED) ||
				    (outcome == NS_OUTCOME(REFUSED) && !t->q->refuses_all && !c->uncertain));

	c->claimed_ns = 0;
	c->urgent_ns = 0;
	if (is_done)
		failure_clear(c);
	else
		failure_record(t, c, t->q->error, outcome == NS_OUTCOME(REFUSED), t->q->message);
	if (!is_done && t->q->write_back)
		failure_note_store_test(t, c);
	change_save(t, c);
	if (!m) {
		if (is_done && is_current)
			change_drop(t, c->path);
		return;
	}
	m->stored = is_done && puts;
	marker_save(t, m);
	if (is_unusable || (is_done && !puts && is_current))
		marker_forget(t, m);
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

/* ---- directories with the marker of another cluster ---- */

void marker_hide(struct txn *t, NsInode *n, bool hidden)
{
	t->totals->hidden += (uint64_t)(hidden - n->hidden);
	txn_put_number(t, key_id(t, TABLE_HIDDEN, n->id), hidden);
	n->hidden = hidden;
	inode_save(t, n);
	(void)txn_note(t, NS_ITEM(NAME), n->parent, n->name, true);
	(void)txn_note(t, NS_ITEM(NAMES), n->parent, "", true);
}

void marker_reveal(struct txn *t, NsInode *n)
{
	marker_hide(t, n, false);
	take_over(t, inode_path(t, n));
}

void marker_set_aside(struct txn *t, NsInode *n)
{
	char *from = inode_path(t, n), *name = conflict_name(t, from, n);

	marker_reveal(t, n);
	conflict_count(t, from);
	entry_add(t, entry_remove(t, n)->id, name, n);
	tree_record_moves(t, from, inode_path(t, n), n);
}

void marker_list_hidden(struct txn *t)
{
	struct scan s = scan_resume(t, TABLE_HIDDEN);

	t->reply.conflicts = txn_alloc(t, LISTED_MAX * sizeof(NsConflict *));
	for (unsigned i = 0; i < LISTED_MAX; i++) {
		if (!scan_next(t, &s))
			return;
		const NsInode *n = inode_get(t, key_number(&s.at, 0));
		NsConflict *k = txn_new(t, NS_TYPE(conflict));
		k->copy = inode_path(t, n);
		k->time_ns = n->ctime;
		k->message = ns_text(
			"hidden, because another cluster has not finished its upload; larder pending --retry shows it as it is");
		if (k->copy && path_is_within(k->copy, t->q->path))
			t->reply.conflicts[t->reply.n_conflicts++] = k;
	}
	scan_suspend(t, &s);
}

/* The next listing shows a directory again if the store has no marker for it. */
void restore_markers(struct txn *t)
{
	struct scan s = scan_prefix(key_table(t, TABLE_MARKER));

	for (unsigned i = 0; i < PAGE_RECORDS && scan_next(t, &s); i++) {
		const NsMarker *m = txn_decode(t, NS_TYPE(marker), s.value);
		bool exists;
		NsInode *dir = inode_nearest(t, m->directory, &exists);
		marker_forget(t, m);
		if (exists)
			marker_hide(t, dir, true);
	}
	t->reply.more = t->totals->markers != 0;
}
