/*
 * The masters' side of delegations (docs/design/delegation.md). While one is active, only its records change the names in its
 * directories and the inodes that it has made, so they apply here as they did on the holder.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/internal.h"

#define INODES_MAX 8192u
#define INODES_MIN 64u
#define INODE_BYTES \
	(16u << 10) /* of free metadata for each, since paths can be long and other nodes write too */
#define DELEGATION_OVERDUE_NS (3 * NS_DELEGATION_NS) /* a replica would have taken it over by then */
#define REPORTED_MAX          16u
#define RETURNED_KEPT_NS      (3600 * NS_SECOND)
#define UNRETURNED_KEPT_NS    (RETURNED_KEPT_NS * 24 * 7)

NsDelegation *delegation_find_active(struct txn *t, uint64_t id)
{
	return id && t->totals->delegations ? txn_get(t, key_id(t, TABLE_DELEGATION, id), NS_TYPE(delegation))
					    : NULL;
}

NsDelegation *delegation_find(struct txn *t, uint64_t id)
{
	NsDelegation *d = delegation_find_active(t, id);

	return d ? d : txn_get(t, key_id(t, TABLE_ENDED_DELEGATION, id), NS_TYPE(delegation));
}

void delegation_save(struct txn *t, const NsDelegation *d)
{
	txn_put(t,
		key_id(t, d->state == NS_DELEGATION(ACTIVE) ? TABLE_DELEGATION : TABLE_ENDED_DELEGATION,
		       d->id),
		&d->base);
}

void delegation_add_to_reply(struct txn *t, NsDelegation *d)
{
	if (!t->reply.n_delegations)
		t->reply.delegations = txn_alloc(t, REPORTED_MAX * sizeof(NsDelegation *));
	t->reply.delegations[t->reply.n_delegations++] = d;
}

bool delegation_is_overdue(const struct txn *t, const NsDelegation *d)
{
	return t->now - d->granted_ns >= DELEGATION_OVERDUE_NS;
}

char *grant_placeholder_path(struct txn *t, const struct scan *s)
{
	return txn_printf(t, "%.*s.", (int)s->value.len, (const char *)s->value.p);
}

/* ---- keeping others out ---- */

bool delegation_covers(struct txn *t, const NsInode *n)
{
	return n && delegation_find_active(t, n->delegation);
}

void delegation_recall(struct txn *t, uint64_t id)
{
	const NsDelegation *d = delegation_find_active(t, id);

	if (d)
		(void)txn_note(t, NS_ITEM(RETURN), id, d->node, false);
}

/* These serve all jobs, so they wait for no holder. They leave delegated files alone, and add only conflict names. */
static bool is_background(const NsRequest *q)
{
	return q->op == NS_OP(CLAIM) || q->op == NS_OP(FINISH) || q->op == NS_OP(HOLD) ||
	       q->op == NS_OP(SWEEP) || q->op == NS_OP(GONE) || q->op == NS_OP(FLUSH) ||
	       q->op == NS_OP(RENEW) || q->op == NS_OP(EXPIRE) || q->op == NS_OP(RETURN);
}

void delegation_check(struct txn *t, const NsInode *n)
{
	const NsRequest *q = t->q;
	/* An import may also evict older files from other directories. */
	bool is_exempt = n->delegation == q->delegation || is_delegated_request(t) || is_background(q) ||
			 (q->ignores_delegations && !t->kv) || (q->op == NS_OP(IMPORT) && n->id != q->inode);
	NsDelegation *d = is_exempt ? NULL : delegation_find_active(t, n->delegation);

	if (!d)
		return;
	delegation_recall(t, d->id);
	delegation_add_to_reply(t, d);
	txn_fail(t, d->n_logs ? -EINPROGRESS : -EIO);
}

void delegation_check_found(struct txn *t, const NsInode *n)
{
	const NsDelegation *d = S_ISDIR(n->mode) ? delegation_find_active(t, n->delegation) : NULL;

	if (!d || !delegation_is_overdue(t, d))
		delegation_check(t, n);
}

void delegation_check_below(struct txn *t, const NsInode *dir)
{
	for (struct scan s = scan_table(t, TABLE_GRANT); t->totals->delegations && scan_next(t, &s);)
		if (inode_is_within(t, key_number(&s.at, 1), dir->id))
			delegation_check(t, inode_get(t, key_number(&s.at, 1)));
}

bool delegation_keeps_blobs(struct txn *t, uint64_t lease)
{
	const NsDelegation *d =
		txn_has(t, NS_DELEGATIONS) ? delegation_find(t, lease & NS_DELEGATION_BITS) : NULL;

	return d && d->state != NS_DELEGATION(RETURNED) &&
	       (d->state != NS_DELEGATION(TAKEN_OVER) || strcmp(d->node, t->q->node) == 0);
}

/* ---- uploads ---- */

/* It counts as a new file that was closed at the grant, so all that waits for earlier files waits for the delegation too. */
void change_add_placeholder(struct txn *t, const NsDelegation *d, const char *directory)
{
	NsChange *c = change_new(t, txn_printf(t, "%s.", directory), NULL);

	scope_assign(t, c, c->path, NULL);
	c->delegation = d->id;
	c->node = d->node;
	c->since_ns = c->touched_ns = d->granted_ns;
	c->closed_ns = c->first_closed_ns = d->granted_ns;
	c->due_ns = d->granted_ns + DELEGATION_OVERDUE_NS;
	change_save(t, c);
}

NsChange *delegation_placeholder_above(struct txn *t, const char *path)
{
	NsChange *oldest = NULL;

	for (const char *slash = path; t->totals->delegations && (slash = strchr(slash, '/')); slash++) {
		NsChange *c = change_find(t, txn_printf(t, "%.*s/.", (int)(slash - path), path));
		if (c && (!oldest || c->since_ns < oldest->since_ns))
			oldest = c;
	}
	return oldest;
}

bool delegation_postpones(struct txn *t, NsChange *c)
{
	const NsInode *n = t->totals->delegations && !c->claimed_ns ? change_target(t, c) : NULL;
	if (t->totals->delegations && !c->claimed_ns && c->sealed && !delegation_covers(t, n))
		n = inode_find(t, c->sealed->origin);
	const NsDelegation *d =
		delegation_find_active(t, n && !S_ISDIR(n->mode) ? n->delegation : c->delegation);

	/* Without any log, the files that did arrive are uploaded or found to be lost, so that their scope advances. */
	if (!d || (!d->n_logs && !c->delegation))
		return false;
	int64_t expected_ns = change_is_urgent(c) ? c->urgent_ns : d->granted_ns + NS_DELEGATION_NS;
	if (change_is_urgent(c))
		delegation_recall(t, d->id);
	if (delegation_is_overdue(t, d) && c->delegation && !c->lost)
		c->message = txn_printf(
			t, "new files in this directory are only in the log of node %s, which is away",
			d->node);
	c->failed_ns = c->lost ? t->now : c->failed_ns;
	c->node = delegation_is_overdue(t, d) ? t->q->node : c->node;
	c->due_ns =
		MAX(expected_ns, t->now + MIN(MAX((t->now - expected_ns) / 2, NS_SECOND / 10), NS_LEASE_NS));
	change_save(t, c);
	return true;
}

/* A new file at a path whose deletion is pending is an overwrite, which is ordered by the exact time of its close. */
void delegation_note_removal(struct txn *t, uint64_t dir, const char *path)
{
	NsInode *n = txn_has(t, NS_DELEGATIONS) && path ? inode_find(t, dir) : NULL;

	if (!n || !n->maker)
		return;
	struct scan below = change_scan(t, path);
	below.after = true;
	if (!(path_ends_with(path, "/") ? change_next(t, &below, path) : change_find(t, path)))
		return;
	n->maker = 0;
	inode_save(t, n);
}

/* ---- granting ---- */

static NsDelegation *new_delegation(struct txn *t)
{
	NsDelegation *d = txn_new(t, NS_TYPE(delegation));

	txn_require(t, t->q->delegation && t->q->delegation <= NS_DELEGATION_BITS, -EINVAL);
	d->id = t->q->delegation;
	d->node = t->q->node;
	d->granted_ns = t->now;
	return d;
}

static NsDelegation *begin(struct txn *t)
{
	NsDelegation *d = new_delegation(t);

	limits_admit(t);
	uint64_t room = t->totals->imported_bytes + limits_of_dataset(t) - t->totals->metadata_bytes;
	d->inodes = (uint32_t)MIN(room / INODE_BYTES, INODES_MAX);
	txn_require(t, d->inodes >= INODES_MIN, -ENOSPC);
	txn_require(t, t->q->n_logs && t->q->n_logs <= NS_HOLDERS_MAX, -EINVAL);
	d->logs = t->q->logs;
	d->n_logs = t->q->n_logs;
	d->first_inode = MAX(t->totals->last_inode, (uint64_t)t->now / 1000 + NS_UPLOADS) + 1;
	t->totals->last_inode = d->first_inode + d->inodes;
	t->totals->delegations++;
	delegation_save(t, d);
	return d;
}

/* As inode_path(), but also in a dataset without a store. */
static char *path_of(struct txn *t, const NsInode *dir)
{
	char *path = ns_text("");

	for (; dir->parent; dir = inode_get(t, dir->parent))
		path = txn_printf(t, "%s/%s", dir->name, path);
	txn_require(t, dir->id == NS_ROOT && strlen(path) < NS_PATH_MAX / 4, -EPERM);
	return path;
}

/* For how long the holder may deny names, here and in new directories below, without a look at the store. */
static int64_t lifetime_of_grant(struct txn *t, const NsInode *dir)
{
	int64_t ns = MIN(listing_lifetime(t, dir, NULL, NULL), NS_DELEGATION_NS);

	for (size_t i = 0; i < t->q->n_lifetimes; i++)
		ns = MIN(ns, t->q->lifetimes[i]->ns);
	return ns;
}

void ns_op_delegate(struct txn *t)
{
	NsInode *dir = t->reply.inode = inode_get(t, t->q->inode);
	NsDelegation *d = delegation_find(t, t->q->delegation);

	txn_require(t, !d || (d->state == NS_DELEGATION(ACTIVE) && !delegation_is_overdue(t, d)), -ESTALE);
	txn_require(t,
		    dir->maker == ns_maker(t->q->node) && t->q->write_back && !dir->implicit &&
			    !dir->rights_unknown && dir->entries <= NS_DELEGATED_NAMES_MAX &&
			    !fence_covers(t, dir->id),
		    -EPERM);
	t->reply.lifetime_ns = lifetime_of_grant(t, dir);
	txn_require(t,
		    t->reply.lifetime_ns >= NS_SECOND && !t->totals->reservations && !t->totals->moves &&
			    (dir->delegation == t->q->delegation || !delegation_covers(t, dir)),
		    -EBUSY);
	failure_admit_write(t);

	delegation_add_to_reply(t, d = d ? d : begin(t));
	t->reply.path = path_of(t, dir);
	t->reply.name_hashes = items_hash_names(t, dir, &t->reply.n_name_hashes);
	grant_add(t, d->id, dir->id, t->reply.path);
	if (t->q->path_max)
		change_add_placeholder(t, d, t->reply.path);
	dir->delegation = d->id;
	inode_save(t, dir);
	items_note_name(t, dir->parent, dir->name, dir);
	(void)txn_note(t, NS_ITEM(ABSENCES), dir->id, "", true);
}

/* ---- records ---- */

/* A replica has sent this COMMIT without knowing whether all its holders have the blob. The writer's node does know. */
static void correct_copies(struct txn *t)
{
	const NsLease *lease = lease_find(t, t->q->lease);
	NsInode *n = lease && t->q->few_copies ? links_get(t, lease->inode) : NULL;

	ns_op_move_blobs(t);
	if (!n || n->whole)
		return;
	n->few_copies = true;
	inode_save(t, n);
}

/* After a takeover the holder may still have records that it has not acknowledged. They are checked like any request. */
bool delegation_begin_record(struct txn *t)
{
	NsDelegation *d = delegation_find(t, t->q->delegation);
	Larder__Ns__Request__Op op = t->q->op;

	txn_require(t,
		    op == NS_OP(CREATE) || op == NS_OP(COMMIT) || op == NS_OP(RELEASE) ||
			    op == NS_OP(SETATTR) || op == NS_OP(RENAME),
		    -EINVAL);
	t->reply.lost = !d || d->state == NS_DELEGATION(RETURNED);
	if (d && !t->reply.lost && t->q->delegation_sequence == d->sequence + 1)
		t->delegation = d;
	else if (d)
		t->reply.sequence = d->sequence;
	if (!t->delegation && d && !t->reply.lost && op == NS_OP(COMMIT))
		correct_copies(t);
	return t->delegation != NULL;
}

void delegation_end_record(struct txn *t)
{
	t->delegation->sequence = t->q->delegation_sequence;
	delegation_save(t, t->delegation);
	t->reply = (NsReply){NS_INIT(reply), .error = t->reply.error, .now_ns = t->now,
			     .due_ns = t->reply.due_ns, .sequence = t->delegation->sequence};
}

/* ---- ending ---- */

static void remove_grants(struct txn *t, uint64_t id)
{
	for (struct scan s = grant_scan(t, id); scan_next(t, &s);) {
		const NsChange *c = change_find(t, grant_placeholder_path(t, &s));
		txn_delete(t, s.at);
		if (c)
			change_end_placeholder(t, c);
	}
	delegation_deactivate(t, id);
}

static void end(struct txn *t, NsDelegation *d, Larder__Ns__Delegation__State state)
{
	if (delegation_find_active(t, d->id))
		remove_grants(t, d->id);
	d->state = state;
	t->totals->garbage++;
	delegation_save(t, d);
}

void delegation_abandon(struct txn *t, uint64_t id)
{
	NsDelegation *d = delegation_find_active(t, id);

	txn_require(t, d, -ENOENT);
	txn_require(t, delegation_is_overdue(t, d), -EBUSY);
	end(t, d, NS_DELEGATION(ABANDONED));
}

/* It stays active, so that its directories do not look complete, and so that a log that comes back can still be sent. */
static void record_loss(struct txn *t, const NsDelegation *d)
{
	for (struct scan s = grant_scan(t, d->id); scan_next(t, &s);) {
		NsChange *c = change_find(t, grant_placeholder_path(t, &s));
		if (c && loss_record(t, c, inode_get(t, key_number(&s.at, 1))))
			change_lose_placeholder(t, c);
	}
}

static void remove_logs(struct txn *t, NsDelegation *d)
{
	size_t before = d->n_logs;

	d->n_logs = 0;
	for (size_t i = 0; i < before; i++)
		if (!names_contain(t->q->gone, t->q->n_gone, d->logs[i]))
			d->logs[d->n_logs++] = d->logs[i];
	delegation_save(t, d);
	if (before && !d->n_logs)
		record_loss(t, d);
}

/* Returning an unknown one keeps a DELEGATE that is still on its way from beginning it. */
void ns_op_return(struct txn *t)
{
	NsDelegation *d = delegation_find(t, t->q->delegation);

	txn_require(t, !d || d->state == NS_DELEGATION(RETURNED) || d->sequence >= t->q->sequence, -ENODATA);
	if (t->q->exclusive)
		delegation_abandon(t, t->q->delegation);
	else if (t->q->n_gone && d)
		remove_logs(t, d);
	else if (!d || strcmp(d->node, t->q->node) == 0)
		end(t, d ? d : new_delegation(t), NS_DELEGATION(RETURNED));
	else if (d->state != NS_DELEGATION(RETURNED))
		end(t, d, NS_DELEGATION(TAKEN_OVER));
}

static void add_paths(struct txn *t, NsDelegation *d)
{
	d->paths = txn_alloc(t, LISTED_MAX * sizeof *d->paths);
	for (struct scan s = grant_scan(t, d->id); d->n_paths < LISTED_MAX && scan_next(t, &s);)
		d->paths[d->n_paths++] = grant_placeholder_path(t, &s);
}

/* A drain waits for the logs of its node as it does for blobs. Lost delegations are reported only with their directories. */
void delegations_report(struct txn *t)
{
	NsDelegation *d = t->q->delegation ? delegation_find(t, t->q->delegation) : NULL;

	if (d)
		delegation_add_to_reply(t, d);
	for (struct scan s = delegation_scan(t);
	     t->totals->delegations && !t->q->delegation && scan_next(t, &s);) {
		d = txn_decode(t, NS_TYPE(delegation), s.value);
		t->reply.count += names_contain(d->logs, d->n_logs, t->q->node);
		if (!delegation_is_overdue(t, d) || t->reply.n_delegations == REPORTED_MAX ||
		    (!d->n_logs && !t->q->directory))
			continue;
		if (t->q->directory)
			add_paths(t, d);
		delegation_add_to_reply(t, d);
	}
}

void delegations_sweep(struct txn *t)
{
	struct scan s = delegation_scan_ended(t);

	for (unsigned i = 0; i < 64 * PAGE_RECORDS && scan_next(t, &s); i++) {
		const NsDelegation *d = txn_decode(t, NS_TYPE(delegation), s.value);
		if (t->now - d->granted_ns >
		    (d->state == NS_DELEGATION(RETURNED) ? RETURNED_KEPT_NS : UNRETURNED_KEPT_NS))
			txn_delete(t, s.at);
	}
}

/* The backup lacks their last files, as it does all later writes. A pending commit file may refer to those. */
void restore_delegations(struct txn *t)
{
	t->totals->restore_lost_files = t->totals->delegations != 0;
	for (struct scan s = delegation_scan(t); scan_next(t, &s);)
		remove_grants(t, key_number(&s.at, 0));
	for (struct scan s = delegation_scan_ended(t); scan_next(t, &s);)
		txn_delete(t, s.at);
}

struct scan delegation_scan(const struct txn *t)
{
	return scan_table(t, TABLE_DELEGATION);
}

struct scan delegation_scan_ended(const struct txn *t)
{
	return scan_table(t, TABLE_ENDED_DELEGATION);
}

struct scan grant_scan(const struct txn *t, uint64_t id)
{
	return scan_prefix(key_id(t, TABLE_GRANT, id));
}

void grant_add(struct txn *t, uint64_t id, uint64_t dir, const char *path)
{
	struct key k = key_id(t, TABLE_GRANT, id);

	key_add_number(&k, dir);
	txn_put_bytes(t, k, (struct slice){path, strlen(path)});
}

void delegation_deactivate(struct txn *t, uint64_t id)
{
	txn_delete(t, key_id(t, TABLE_DELEGATION, id));
	t->totals->delegations--;
}

void change_end_placeholder(struct txn *t, const NsChange *c)
{
	change_drop(t, c->path);
	order_wake_next(t, scope_path(c));
}

void change_lose_placeholder(struct txn *t, NsChange *c)
{
	t->totals->last_error = c->message = txn_printf(
		t,
		"%.100s: its newest files may be lost with their nodes; larder pending --discard accepts that",
		c->path);
	change_save(t, c);
}
