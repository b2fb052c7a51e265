/*
 * Tells those who wait for the store how far their changes are, and lists the pending ones.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

#define MOVING_NS          (NS_LEASE_NS / 2) /* since a retry last sent bytes */
#define RETRIES_AWAITED    5u
#define OPEN_FILE_GRACE_NS (10 * NS_SECOND) /* for a node to commit its open files after a flush began */

static void report_stuck(struct txn *t, NsChange *c)
{
	if (!t->reply.n_changes)
		t->reply.changes = txn_alloc(t, sizeof(NsChange *));
	if (!t->reply.n_changes || (c->refused && c->failed_ns > t->reply.changes[0]->failed_ns))
		t->reply.changes[0] = c;
	t->reply.n_changes = 1;
}

void progress_report(struct txn *t, NsChange *c, int64_t since_ns)
{
	if (!txn_has(t, NS_UPLOAD_ORDER))
		txn_require(t, !c->error, c->error == ENOSPC ? -ENOSPC : -EIO);
	else
		c = plan_last_awaited(t, c);
	if (c->error && c->failed_ns > since_ns)
		report_stuck(t, c);
	t->reply.pending = true;
	t->reply.path = c->path;
	t->reply.count += c->claimed_ns != 0;
}

static void report_if_awaited(struct txn *t, NsChange *c)
{
	if (c && c->since_ns <= t->q->time_ns)
		progress_report(t, c, t->q->time_ns);
}

/* The rename of a directory does not wait for the writers of its files. */
static bool waits_for_writer(struct txn *t, NsChange *c)
{
	c = txn_has(t, NS_UNFINISHED_FILES) ? plan_last_awaited(t, c) : NULL;
	const NsInode *n = !c ? NULL : txn_has(t, NS_BASES) ? change_next_target(t, c) : change_target(t, c);

	return plan_awaits_writer(t, c, n) || lease_write_error(t, n);
}

void ns_op_progress(struct txn *t)
{
	const NsInode *n = t->q->inode ? links_find(t, t->q->inode) : NULL;
	/* The writer of a file that was replaced or deleted waits until the store reflects that. */
	const char *path = n && (n->parent || !*t->q->path) ? inode_path(t, n) : t->q->path;

	txn_require(t, !n || n->conflict_ns < t->q->time_ns, -ESTALE);
	txn_require(t, !t->q->lease || lease_find(t, t->q->lease), -EIO);
	if (!path || !*path)
		return;
	if (!path_ends_with(path, "/") || t->q->only_marker) {
		report_if_awaited(t, change_find(t, path));
		for (const NsInode *name = NULL; n && n->links > 1 && !t->reply.pending &&
						 (name = links_next(t, n, name ? name->id : 0));)
			report_if_awaited(t, change_find(t, inode_path(t, name)));
		return;
	}
	struct scan s = change_scan(t, path);
	/* The first change may only be waiting for the others, on any node. */
	unsigned seen = 0;
	for (NsChange *c; (!t->reply.pending || (!t->reply.count && seen++ < PAGE_RECORDS)) &&
			  (c = change_next(t, &s, path));)
		if (!waits_for_writer(t, c))
			report_if_awaited(t, c);
}

static void explain_wait_for_writer(struct txn *t, NsChange *c)
{
	const NsInode *n = c->error || c->claimed_ns || c->sealed || change_sends_base(t, c)
				   ? NULL
				   : change_target(t, c);

	if (!n)
		return;
	if (lease_write_error(t, n) && lease_is_live(t, n->lease))
		c->message = ns_text("still open, and incomplete because a write failed");
	else if (plan_awaits_writer(t, c, n) || lease_write_error(t, n))
		c->message = ns_text(
			lease_is_live(t, n->lease)
				? "still open for writing; it is uploaded once it is synced or closed"
				: "its writer's node is away, and the file was neither synced nor closed; "
				  "larder pending --retry stores it as it is, and --discard drops it");
}

static bool is_moving(const struct txn *t, const NsChange *c)
{
	return c->claimed_ns && t->now - c->moving_ns < MOVING_NS && c->failures <= RETRIES_AWAITED;
}

static void report_flushed_change(struct txn *t, NsChange *c)
{
	c = plan_last_awaited(t, c);
	explain_wait_for_writer(t, c);
	t->reply.pending = true;
	if (*c->message || c->error)
		report_stuck(t, c);
	t->reply.count += (!*c->message && !c->error) || is_moving(t, c);
}

static void report_flushed_changes(struct txn *t)
{
	const char *top = t->q->path;
	struct scan s = *top ? change_scan(t, top) : change_scan_by_age(t);

	for (unsigned i = 0; !t->reply.count && (!t->reply.pending || i < PAGE_RECORDS) && scan_next(t, &s);
	     i++) {
		NsChange *c = *top ? txn_decode(t, NS_TYPE(change), s.value) : change_of_index(t, &s);
		if (c->since_ns > t->q->time_ns && !*top)
			return;
		if (c->since_ns <= t->q->time_ns && path_is_within(c->path, top))
			report_flushed_change(t, c);
	}
}

/* Writes that only their node knows become changes when it commits them, which it confirms for each lease. */
static void report_open_files(struct txn *t)
{
	for (struct scan s = lease_scan(t); scan_next(t, &s);) {
		const NsLease *lease = txn_decode(t, NS_TYPE(lease), s.value);
		if (lease->flushed_ns >= t->q->time_ns || !lease_is_live(t, lease->id))
			continue;
		char *path = inode_path(t, links_get(t, lease->inode));
		if (!path || !path_is_within(path, t->q->path))
			continue;
		t->reply.pending = true;
		t->reply.count = t->now - t->q->time_ns < OPEN_FILE_GRACE_NS;
		NsChange *open = txn_new(t, NS_TYPE(change));
		open->path = path;
		open->message =
			txn_printf(t, "open on node %s, which has not committed its writes", lease->node);
		report_stuck(t, open);
		return;
	}
}

void ns_op_flushed(struct txn *t)
{
	NsChange *marker = *t->q->path ? marker_after(t, t->q->path) : NULL;

	report_flushed_changes(t);
	NsChange *delegated = t->reply.pending ? NULL : delegation_placeholder_above(t, t->q->path);
	if (delegated && delegated->since_ns <= t->q->time_ns)
		report_flushed_change(t, delegated);
	if (!t->reply.pending && marker && marker->since_ns <= t->q->time_ns)
		report_flushed_change(t, marker);
	if (!t->reply.pending)
		report_open_files(t);
}

static NsChange *describe(struct txn *t, NsChange *c)
{
	const NsInode *target = change_next_target(t, c);

	c->bytes = cut_next_step(c).bytes;
	explain_wait_for_writer(t, c);
	if (c->action != NS_ACTION(RESERVED)) {
		c->uncertain = false;
		c->action = plan_action(t, c, target);
	}
	c->former = NULL;
	c->n_blobs = 0;
	c->object = c->replaceable = NULL;
	c->like = target && target->object && strcmp(target->object->path, c->path) != 0
			  ? target->object->path
			  : NULL;
	return c;
}

void ns_op_pending(struct txn *t)
{
	struct scan s = change_scan(t, t->q->path);
	const size_t prefix_len = s.prefix_len;

	if (t->q->directory && txn_has(t, NS_HIDDEN_REPORTS)) {
		marker_list_uncommitted(t);
		return;
	}
	if (t->q->cursor.len) {
		s = scan_resume(t, change_scan(t, ""));
		txn_require(t, s.at.len >= prefix_len, -EINVAL);
		s.prefix_len = prefix_len;
	}
	t->reply.changes = txn_alloc(t, LISTED_MAX * sizeof(NsChange *));
	for (unsigned i = 0; i < LISTED_MAX; i++) {
		if (!scan_next(t, &s))
			return;
		NsChange *c = txn_decode(t, NS_TYPE(change), s.value);
		if (path_is_within(c->path, t->q->path))
			t->reply.changes[t->reply.n_changes++] = describe(t, c);
	}
	s.prefix_len = key_table(t, TABLE_CHANGE).len;
	scan_suspend(t, &s);
}
