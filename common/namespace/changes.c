/*
 * The paths at which the store differs from the tree, indexed by age and in a queue for each node.
 *
 * A path without a change holds nothing in the store, or the object of the file at that path.
 */
#include <errno.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/namespace/internal.h"

#define KEY_PATH_BYTES ((size_t)400) /* of a longer path, a key has this prefix and a hash */
#define SCOPE_SHARE    4u /* a scope gets no claim while it has so many for each free one of the node */
#define TAKEOVER_NS    (10 * NS_SECOND) /* a change that is overdue by so much is any node's to claim */

struct key key_with_path(struct key k, const char *path)
{
	size_t len = strlen(path);

	key_add(&k, path, MIN(len, KEY_PATH_BYTES));
	if (len > KEY_PATH_BYTES) {
		const struct hash256 hash = hash256_of(path, len);
		key_add(&k, hash.bytes, sizeof hash.bytes);
	}
	return k;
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

struct scan scan_paths(struct txn *t, enum table table, const char *prefix)
{
	struct key k = key_table(t, table);

	key_add(&k, prefix, strnlen(prefix, KEY_PATH_BYTES));
	return scan_prefix(k);
}

struct scan change_scan(struct txn *t, const char *prefix)
{
	return scan_paths(t, TABLE_CHANGE, prefix);
}

/* The queues of a node differ in their last three bytes, by scope. */
struct scan change_scan_own_queues(struct txn *t)
{
	struct key k = key_id(t, TABLE_QUEUE, key_hash(t->q->node));

	k.len -= 3;
	return scan_prefix(k);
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
	order_index(t, c, sign > 0);
}

/* @after is NULL if the change at @path ends. */
static void replace_change(struct txn *t, const char *path, const NsChange *after)
{
	const NsChange *before = change_find(t, path);

	index_change(t, before, txn_has(t, NS_INDEX_DELTAS) ? after : NULL, -1);
	index_change(t, after, txn_has(t, NS_INDEX_DELTAS) ? before : NULL, 1);
	scopes_count(t, before, after);
	cut_collect(t, before, after);
}

void change_save(struct txn *t, const NsChange *c)
{
	const char *defect = change_defect(c);

	(void)txn_expect(t, !defect, defect);
	replace_change(t, c->path, c);
	if (c->delegation && change_is_urgent(c))
		delegation_recall(t, c->delegation);
	txn_put(t, key_with_path(key_table(t, TABLE_CHANGE), c->path), &c->base);
	if (!t->reply.due_ns || c->due_ns < t->reply.due_ns)
		t->reply.due_ns = c->due_ns;
}

void change_drop(struct txn *t, const char *path)
{
	replace_change(t, path, NULL);
	txn_delete(t, key_with_path(key_table(t, TABLE_CHANGE), path));
}

/* A file is often renamed or deleted right after it was closed, which is free before the upload. */
int64_t change_delay(const struct txn *t)
{
	if (is_delegated_request(t))
		return MAX(t->delegation->granted_ns + NS_DELEGATION_NS - t->now, NS_SECOND);
	return t->q->urgent ? 0 : NS_SECOND;
}

/* Each modification postpones the upload, but not forever. */
static void schedule(const struct txn *t, NsChange *c, int64_t due_ns)
{
	c->due_ns = change_is_urgent(c) || c->sealed || t->now - c->since_ns >= HOLD_NS ? t->now : due_ns;
}

void change_wake(struct txn *t, const char *path, int64_t due_ns)
{
	NsChange *c = path ? change_find(t, path) : NULL;

	if (!c || c->claimed_ns)
		return;
	schedule(t, c, due_ns);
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

static NsInode *directory_of(struct txn *t, const char *path)
{
	bool exact;
	NsInode *n = inode_nearest(t, path, &exact);

	return exact ? inode_get(t, n->parent) : n;
}

void change_note_removal(struct txn *t, const char *path)
{
	NsInode *dir = directory_of(t, path);

	dir->removed_ns = t->now;
	inode_save(t, dir);
	listing_note_removal(t, path);
	/* The store may have lost the prefixes too that the tree no longer has. */
	const char *known = txn_has(t, NS_NAME_IMPORTS) ? inode_path(t, dir) : NULL;
	for (const char *slash = known ? path + strlen(known) : ""; (slash = strchr(slash, '/')); slash++)
		listing_note_removal(t, txn_printf(t, "%.*s", (int)(slash - path), path));
}

/* Nodes do not check an immutable file when its directory's listing expires, so the file itself has to tell them. */
static void expire_file(struct txn *t, const char *path)
{
	bool exact;
	NsInode *n = inode_nearest(t, path, &exact);

	if (!exact || !S_ISREG(n->mode))
		return;
	n->uncertain_ns = t->now;
	inode_save_one(t, n);
}

void change_expire_listing(struct txn *t, const char *path)
{
	NsInode *dir = directory_of(t, path);

	if (txn_has(t, NS_NAME_IMPORTS))
		expire_file(t, path);
	dir->listed_ns = MIN(dir->listed_ns, LISTING_STALE);
	inode_save(t, dir);
	const char *name = path;
	for (const NsInode *above = dir; above->parent; above = inode_get(t, above->parent))
		name += strlen(above->name) + 1;
	(void)txn_note(t, NS_ITEM(NAME), dir->id, txn_printf(t, "%.*s", (int)strcspn(name, "/"), name), true);
	(void)txn_note(t, NS_ITEM(NAMES), dir->id, "", true);
}

void change_yield(struct txn *t, const NsChange *c)
{
	change_expire_listing(t, c->path);
	change_drop(t, c->path);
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

/* Keeps what ordering and undoing need to know of a modification. */
static void note_modification(struct txn *t, NsChange *c, const NsInode *before, bool has_data)
{
	if (before && !has_data && change_is_unmodified(c, before)) {
		c->former = txn_alloc(t, sizeof *c->former);
		*c->former = *before;
		c->former->name = NULL;
		c->former->link_id = c->former->links = c->former->imported_bytes = 0;
	}
	if (!has_data && !path_ends_with(c->path, "/")) {
		order_note_removal(t, c);
	} else if (c->removed) {
		c->removed = false;
		c->closed_ns = 0;
	}
	if (has_data && t->q->op == NS_OP(CREATE))
		c->commit = policy_is_commit_file(t, c->path);
	c->abandoned = c->deletes_marker = false;
	c->not_before_ns = 0;
	if (t->q->urgent ||
	    ((c->refused || (txn_has(t, NS_UPLOAD_COSTS) && c->error == EFBIG)) && !has_data && c->bytes) ||
	    c->lost)
		failure_clear(c);
}

/* The node that has the data uploads it. */
static char *uploader_of(const struct txn *t)
{
	const NsBlob *b = txn_has(t, NS_PLACEMENT) && t->q->n_blobs ? t->q->blobs[0] : NULL;

	return b && b->n_holders ? b->holders[0] : t->q->node;
}

static void record(struct txn *t, char *path, const NsInode *before, const NsInode *after, int64_t since_ns)
{
	if (!path)
		return;
	size_t len = strlen(path);
	/* These requests must not fail, so it is left to the store to refuse the name. */
	bool is_background = t->rename_ns || (txn_has(t, NS_BACKGROUND_COPIES) &&
					      (t->q->op == NS_OP(CLAIM) || t->q->op == NS_OP(FINISH)));
	txn_require(t, before || is_background || len <= t->q->path_max, -ENAMETOOLONG);
	reserve_check(t, path);
	NsChange *c = change_find(t, path);
	if (!c)
		c = change_new(t, path, before);
	bool has_data = after && (S_ISREG(after->mode) || is_stored_link(after));
	if (!has_data && path[len - 1] != '/' && !c->object && !c->claimed_ns && !c->uncertain &&
	    !c->sealed) {
		change_drop(t, path);
		return;
	}
	if (txn_has(t, NS_UPLOAD_ORDER))
		note_modification(t, c, before, has_data);
	scope_assign(t, c, path, NULL);
	if (is_delegated_request(t))
		since_ns = t->delegation->granted_ns;
	if (!since_ns)
		since_ns = t->rename_ns;
	if (since_ns) {
		c->since_ns = MIN(c->since_ns, since_ns);
		c->next_since_ns = MIN(c->next_since_ns, since_ns);
	}
	c->touched_ns = t->now;
	c->bytes = has_data ? after->size : 0;
	if (t->q->urgent) {
		c->urgent_ns = t->now;
		c->error = 0;
	}
	c->urgent_ns = MAX(c->urgent_ns, t->totals->flushed_ns);
	if (!c->claimed_ns && !c->refused && !(c->sealed && c->error)) {
		c->node = uploader_of(t);
		schedule(t, c, t->now + change_delay(t));
	}
	change_save(t, c);
}

void change_record(struct txn *t, char *path, const NsInode *before, const NsInode *after)
{
	record(t, path, before, after, 0);
}

void change_record_write(struct txn *t, const NsInode *n, int64_t since_ns)
{
	record(t, inode_path(t, n), n, n, since_ns);
}

/* A pending upload takes them along, and is not put off for that. */
void change_record_rights(struct txn *t, const NsInode *n)
{
	for (NsInode *name = NULL; (name = links_next(t, n, name ? name->id : 0));) {
		bool has_object = S_ISREG(n->mode) || S_ISDIR(n->mode) ||
				  (txn_has(t, NS_STORED_ATTRIBUTES) && is_stored_link(n));
		char *path = name->parent && has_object ? inode_path(t, name) : NULL;
		if (!path)
			continue;
		name->rights_pending = true;
		inode_save_one(t, name);
		if (S_ISDIR(n->mode) || !change_find(t, path))
			record(t, path, name, name, 0);
	}
}

void change_record_link(struct txn *t, NsInode *n)
{
	char *path = inode_path(t, n);

	if (!path || strlen(path) > t->q->path_max)
		return;
	n->object = txn_new(t, NS_TYPE(object));
	inode_save(t, n);
	change_record_move(t, NULL, path, n);
}

static void record_close(struct txn *t, const char *path, const NsInode *n, const NsChange *moved)
{
	NsChange *c = path && txn_has(t, NS_UPLOAD_ORDER) ? change_find(t, path) : NULL;

	if (!c || c->removed)
		return;
	scope_assign(t, c, path, moved);
	order_note_close(t, c, n, moved ? moved->first_closed_ns : 0);
	change_save(t, c);
	marker_note_close(t, c);
}

void change_record_close(struct txn *t, const NsInode *n)
{
	for (const NsInode *name = NULL; (name = links_next(t, n, name ? name->id : 0));) {
		const char *path = inode_path(t, name);
		const NsChange *c = path && txn_has(t, NS_UPLOAD_ORDER) ? change_find(t, path) : NULL;
		if (!c || c->closed_ns >= c->touched_ns)
			continue;
		if (c->closed_ns)
			change_prepare(t, path, name, MODIFY_CLOSE);
		record_close(t, path, name, NULL);
	}
}

void change_note_sync(struct txn *t, const NsInode *n)
{
	const char *path = n->few_copies ? inode_path(t, n) : NULL;
	NsChange *c = path ? change_find(t, path) : NULL;

	if (c && n->few_copies)
		change_hurry(t, c, t->now);
}

static void record_directory_move(struct txn *t, char *from, const char *to, const NsChange *old)
{
	NsChange *c = to && txn_has(t, NS_UPLOAD_ORDER) ? change_find(t, to) : NULL;

	if (!c)
		return;
	c->like = old && *old->like ? old->like : from;
	change_save(t, c);
}

/* Whoever waits for a file must also wait for it under its new name, so the change keeps its age. */
void change_record_move(struct txn *t, char *from, char *to, const NsInode *n)
{
	const NsChange *old = from ? change_find(t, from) : NULL;

	record(t, from, n, NULL, 0);
	record(t, to, NULL, n, old ? old->since_ns : 0);
	if (S_ISDIR(n->mode))
		record_directory_move(t, from, to, old);
	else if (!n->unfinished || (old && old->closed_ns))
		record_close(t, to, n, old);
}

/* How many claims the requesting node has in the scope with these @bits. */
static size_t claims_in_scope(const struct txn *t, uint64_t bits)
{
	size_t count = 0;

	for (size_t i = 0; i < t->q->n_running; i++)
		count += t->q->running[i] == bits;
	for (size_t i = 0; i < t->reply.n_changes; i++)
		count += ns_scope_bits(t->reply.changes[i]) == bits;
	return count;
}

/* Whether a scope with so many claims leaves too few for the others. The reply's `more` then has the node ask again when one
 * ends. */
static bool has_its_share(struct txn *t, size_t claims)
{
	bool has = txn_has(t, NS_SCOPES) && t->q->op == NS_OP(CLAIM) && claims &&
		   claims >= SCOPE_SHARE * (t->q->count - t->reply.n_changes);

	t->reply.more |= has;
	return has;
}

static void skip_queue(struct txn *t, struct scan *s)
{
	s->at = key_id(t, TABLE_QUEUE, key_number(&s->at, 0));
	key_add_number(&s->at, UINT64_MAX);
}

/* Of the scopes that have something due, the one with the fewest claims is next. */
static int64_t next_own_due(struct txn *t, struct scan *ret)
{
	int64_t due = 0;
	size_t fewest = 0;

	for (struct scan s = change_scan_own_queues(t); scan_next(t, &s); skip_queue(t, &s)) {
		int64_t first = (int64_t)key_number(&s.at, 1);
		size_t claims = claims_in_scope(t, key_number(&s.at, 0) ^ key_hash(t->q->node));
		bool is_better = !due || (MAX(first, due) <= t->now && claims != fewest ? claims < fewest
											: first < due);
		if (has_its_share(t, claims) || !is_better)
			continue;
		due = first;
		fewest = claims;
		*ret = s;
	}
	return due;
}

/* When the requesting node may next claim a change, or 0; *ret is at that change. Its own come first. */
int64_t change_next_due(struct txn *t, struct scan *ret)
{
	struct scan others = scan_table(t, TABLE_QUEUE);
	int64_t due = next_own_due(t, ret);

	if (has_its_share(t, t->q->n_running + t->reply.n_changes))
		return due;
	for (; (!due || due > t->now) && scan_next(t, &others); skip_queue(t, &others)) {
		int64_t overdue = (int64_t)key_number(&others.at, 1) + TAKEOVER_NS;
		if (!due || overdue < due) {
			due = overdue;
			*ret = others;
		}
	}
	return due;
}

void ns_op_poll(struct txn *t)
{
	struct scan s = change_scan_by_age(t);

	if (t->totals->changes) { /* even a search that finds nothing visits each level of the database */
		t->reply.oldest_ns = scan_next(t, &s) ? (int64_t)key_number(&s.at, 0) : 0;
		t->reply.due_ns = change_next_due(t, &s);
	}
	t->reply.count = blobs_held_by(t, t->q->node);
	delegations_report(t);
}

static bool has_kept_version(const NsChange *c)
{
	return c->kept && c->kept->inode;
}

/* A kept version counts although it is not sealed yet, because the same flush seals it or gives it up. */
static bool can_upload(struct txn *t, const NsChange *c)
{
	return !c->error &&
	       (c->claimed_ns || has_kept_version(c) || !plan_awaits_writer(c, change_next_target(t, c)));
}

/* A writer lacks room. Gives up the versions of @c that no upload is going to free, and returns whether one will. */
static bool versions_make_room(struct txn *t, NsChange *c)
{
	if (!c->sealed && !has_kept_version(c))
		return false;
	if (!c->sealed)
		cut_hurry(t, c);
	if (c->sealed && can_upload(t, plan_last_awaited(t, c)))
		return true;
	cut_release(t, c);
	change_save(t, c);
	return false;
}

void ns_op_flush(struct txn *t)
{
	struct scan s = scan_resume(t, change_scan_by_age(t));
	int64_t until = t->q->time_ns ? t->q->time_ns : t->now;

	if (!t->q->closed_only)
		t->totals->flushed_ns = MAX(t->totals->flushed_ns, MIN(until, t->now));
	if (!t->q->closed_only && !t->q->cursor.len)
		t->totals->refusal_retry_ns = 0;
	for (unsigned i = 0; i < PAGE_RECORDS; i++) {
		if (!scan_next(t, &s) || (int64_t)key_number(&s.at, 0) > until)
			return;
		NsChange *c = change_of_index(t, &s);
		const NsInode *n = t->q->closed_only ? change_target(t, c) : NULL;
		t->reply.count += t->q->closed_only && versions_make_room(t, c);
		/* It is not hurried, but it makes room once the store is back. */
		t->reply.count += txn_has(t, NS_UPLOAD_COSTS) && n && !n->lease && c->error &&
				  c->error != EFBIG && !c->refused;
		if ((t->q->closed_only && (!n || n->lease || c->error)) ||
		    (txn_has(t, NS_FLUSH_PROGRESS) && !path_is_within(c->path, t->q->path)))
			continue;
		c->urgent_ns = t->now;
		c->requested |= txn_has(t, NS_UPLOAD_COSTS) && !t->q->closed_only;
		if (!c->claimed_ns)
			c->due_ns = MIN(c->due_ns, t->now);
		change_save(t, c);
		t->reply.count += !txn_has(t, NS_UPLOAD_COSTS) || !t->q->closed_only ||
				  !plan_last_awaited(t, c)->refused;
	}
	scan_suspend(t, &s);
}

struct scan change_scan_by_age(const struct txn *t)
{
	return scan_table(t, TABLE_AGE);
}

void change_record_create(struct txn *t, char *path, NsInode *n)
{
	change_record(t, path, NULL, n);
	if (S_ISDIR(n->mode))
		marker_note_mkdir(t, path);
	if (S_ISLNK(n->mode) && t->q->stores_links)
		change_record_link(t, n);
	if (S_ISREG(n->mode) && !n->lease && t->q->write_back)
		change_record_close(t, n);
}

void change_record_unlink(struct txn *t, NsInode *n)
{
	char *path = inode_path(t, n);

	change_record(t, path, n, NULL);
	(void)entry_remove(t, n);
	if (S_ISDIR(n->mode))
		marker_note_removal(t, path, n, NULL);
}

void change_prepare_removal(struct txn *t, const char *path, const NsInode *n)
{
	change_prepare(t, path, n, MODIFY_UNLINK);
	order_note_drop(t, path);
}
