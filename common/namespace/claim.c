/*
 * Hands the pending changes that are due, and have nothing to wait for, to a node.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/internal.h"

#define CLAIMS_MAX        64u
#define SMALL_FILE_BYTES  (UINT64_C(1) << 20)
#define CONTENT_BYTES_MAX 1024u /* of one file's description in the reply */

bool path_is_temporary(const char *path)
{
	static const char *const ends[] = {".tmp",        ".temp",       ".part",     ".partial",
					   ".incomplete", ".inprogress", "._COPYING_"};
	static const char *const parts[] = {"_temporary/", ".tmp/", ".spark-staging-", ".hive-staging",
					    ".orbax-checkpoint-tmp"};

	for (size_t i = 0; i < LENGTH(ends); i++)
		if (path_ends_with(path, ends[i]))
			return true;
	for (size_t i = 0; i < LENGTH(parts); i++)
		if (strstr(path, parts[i]))
			return true;
	return false;
}

NsInode *change_target(struct txn *t, const NsChange *c)
{
	bool exact;

	if (c->deletes_marker || *c->marks)
		return NULL;
	NsInode *n = inode_nearest(t, c->path, &exact);
	return exact && (S_ISREG(n->mode) || S_ISDIR(n->mode) || is_stored_link(n)) ? n : NULL;
}

NsInode *change_next_target(struct txn *t, const NsChange *c)
{
	NsInode *sealed = cut_content(t, c->sealed);

	if (sealed)
		return sealed;
	NsInode *target = change_target(t, c);
	return marker_needs_deletion(t, c, target) ? NULL : target;
}

Larder__Ns__Change__Action change_action(const NsChange *c, const NsInode *target)
{
	if (path_ends_with(c->path, "/"))
		return !target                                      ? NS_ACTION(RMDIR)
		       : target->entries && !target->rights_pending ? NS_ACTION(NOTHING)
								    : NS_ACTION(MKDIR);
	if (c->uncertain)
		return NS_ACTION(CHECK);
	if (!target)
		return c->object ? NS_ACTION(DELETE) : NS_ACTION(NOTHING);
	return change_is_unmodified(c, target) && !target->rights_pending ? NS_ACTION(NOTHING)
									  : NS_ACTION(PUT);
}

bool change_is_held(struct txn *t, const NsChange *c, const NsInode *target)
{
	bool young = t->now - c->since_ns < HOLD_NS;

	if (!target || c->sealed || change_is_urgent(c))
		return false;
	/* While a renamed object is held, its old key would be deleted and leave the only copy in the staging area. */
	if (has_stored_version(target) && strcmp(target->object->path, c->path) != 0)
		return false;
	if (lease_is_live(t, target->lease))
		return young || !t->q->write_back || target->size > OPEN_UPLOAD_BYTES_MAX;
	return young && t->q->write_back && path_is_temporary(c->path);
}

bool change_awaits_close(struct txn *t, const NsChange *c)
{
	const NsInode *target = change_target(t, c);

	return target && target->lease;
}

NsInode *change_other_user(struct txn *t, const NsChange *c, const NsInode *target)
{
	NsInode *user = c->user && (!target || target->id != c->user) ? inode_find(t, c->user) : NULL;

	return user && S_ISREG(user->mode) && same_object(user->object, c->object) ? user : NULL;
}

/* The claims of a worker that died need not expire first. */
void change_expire_own_claims(struct txn *t)
{
	struct scan s = change_scan_own_queues(t);

	for (unsigned i = 0; i < 16 * PAGE_RECORDS && scan_next(t, &s);) {
		if ((int64_t)key_number(&s.at, 1) <= t->now) {
			s.at = key_id(t, TABLE_QUEUE, key_number(&s.at, 0));
			key_add_number(&s.at, (uint64_t)t->now + 1);
			continue;
		}
		NsChange *c = change_of_index(t, &s);
		i++;
		if (!c->claimed_ns)
			continue;
		c->due_ns = t->now;
		change_save(t, c);
	}
}

/* The probe writes a temporary object. As a part of one change, it is repeated after a crash, and a flush waits for its end. */
static bool includes_probe(struct txn *t, const NsChange *c)
{
	if (t->totals->probed_store == t->q->store)
		return false;
	if (c->action == NS_ACTION(PUT) && !change_find(t, t->totals->probe_path))
		t->totals->probe_path = c->path;
	return strcmp(t->totals->probe_path, c->path) == 0;
}

void claim_note_probe(struct txn *t)
{
	if (!t->q->store)
		return;
	t->totals->probed_store = t->q->store;
	t->totals->conditions_enforced = t->q->conditions_enforced;
	t->totals->probe_path = NULL;
}

/* A commit file from a backup would announce files that were lost. */
static bool ends_as_incomplete(struct txn *t, const NsChange *c)
{
	if (c->action != NS_ACTION(PUT) || !cut_next_step(c).commit || !t->totals->restore_lost_files ||
	    !change_is_restored(t, c))
		return false;
	if (c->sealed) {
		change_release_versions(t, c);
		return true;
	}
	NsInode *n = change_target(t, c);
	if (n->size)
		conflict_keep_both(t, c, n, "a commit file from a backup, some of whose files were lost");
	else
		conflict_give_up(t, c, n);
	return true;
}

static bool gives_up_on_writer(struct txn *t, NsChange *c)
{
	NsInode *n = change_note_missing_writer(t, c);

	return n && (txn_has(t, NS_ABSENT_NODES) ? absence_suspend : undo_unfinished)(t, n);
}

/* Saves the node a CONTENT request for a small file. */
static void add_content(struct txn *t, const NsChange *c)
{
	if (!sender_has(t, NS_CLAIM_CONTENTS) || !txn_has(t, NS_CLAIM_CONTENTS) ||
	    c->action != NS_ACTION(PUT) || c->sealed || c->probe || c->bytes > SMALL_FILE_BYTES)
		return;
	NsInode *n = inode_get(t, c->inode);
	const struct extents e = content_get(t, n);
	NsReply *content = txn_new(t, NS_TYPE(reply));

	content->inode = n;
	content->path = c->path;
	content->closed_ns = c->closed_ns;
	content->extents = (ProtobufCBinaryData){e.count * sizeof *e.items, (uint8_t *)e.items};
	content->totals = txn_new(t, NS_TYPE(totals));
	content->totals->clock_ns = content->now_ns = t->now;
	content->totals->restored_ns = t->totals->restored_ns;
	if (S_ISREG(n->mode) && larder__ns__reply__get_packed_size(content) <= CONTENT_BYTES_MAX)
		t->reply.contents[t->reply.n_contents++] = content;
}

void change_claim(struct txn *t, NsChange *c)
{
	(void)txn_expect(t, !c->claimed_ns, "a change is claimed twice");
	c->node = t->q->node;
	c->due_ns = t->now + NS_LEASE_NS;
	c->claimed_ns = t->now;
	c->claimed_version = c->sealed ? c->sealed->inode : 0;
	if (!c->sealed) {
		c->next_since_ns = t->now;
		c->next_closed_ns = 0;
	}
	if (!c->sealed && c->kept &&
	    c->action == NS_ACTION(PUT)) /* the store is about to get newer content */
		c->kept->inode = 0;
	if (*c->marks)
		marker_note_claim(t, c);
	c->probe = includes_probe(t, c);
	if (!c->sealed && !c->kept)
		move_plan(t, c);
	t->reply.changes[t->reply.n_changes++] = c;
	add_content(t, c);
	change_save(t, c);
}

static void consider(struct txn *t, NsChange *c)
{
	if (delegation_postpones(t, c))
		return;
	if (change_is_reserved(c)) {
		reserve_expire(t, c);
		return;
	}
	if (change_leads_move(c)) {
		(void)large_rename_step(t, c);
		return;
	}
	cut_update(t, c);
	if (!c->claimed_ns && gives_up_on_writer(t, c))
		return;
	change_expire_claim(t, c);
	int64_t wait_ns = txn_has(t, NS_UPLOAD_ORDER) ? plan_change(t, c) : plan_change_format1(t, c);
	if (c->action == NS_ACTION(NOTHING)) {
		change_end_without_action(t, c);
		return;
	}
	if ((!wait_ns && ends_as_incomplete(t, c)) ||
	    ((!wait_ns || *c->waits_for) && loss_ends_dependent(t, c)))
		return;
	if (!wait_ns)
		wait_ns = failure_delay(t, c);
	if (wait_ns)
		change_wait(t, c, wait_ns);
	else
		change_claim(t, c);
}

void ns_op_claim(struct txn *t)
{
	struct scan s;

	txn_require(t, t->q->count <= CLAIMS_MAX && t->q->path_max, -EINVAL);
	txn_require(t, !txn_has(t, NS_UPLOAD_ORDER) || sender_has(t, NS_UPLOAD_ORDER),
		    -EOPNOTSUPP); /* it would mistake the new actions */
	if (t->q->restarted)
		change_expire_own_claims(t);
	t->reply.changes = txn_alloc(t, t->q->count * sizeof(NsChange *));
	t->reply.contents = txn_alloc(t, t->q->count * sizeof(NsReply *));
	for (unsigned i = 0;; i++) {
		t->reply.due_ns = change_next_due(t, &s);
		if (!t->reply.due_ns || t->reply.due_ns > t->now || t->reply.n_changes == t->q->count ||
		    i == PAGE_RECORDS)
			return;
		consider(t, change_of_index(t, &s));
	}
}

NsInode *change_note_missing_writer(struct txn *t, NsChange *c)
{
	NsInode *n = c->unfinished ? change_target(t, c) : NULL;

	if (!n || !plan_awaits_writer(c, n) || lease_is_live(t, n->lease))
		c->writer_missing_ns = 0;
	else if (!c->writer_missing_ns)
		c->writer_missing_ns = t->now;
	/* After an outage of the masters every lease has expired, so a writer gets as long again to come back. */
	return c->writer_missing_ns && t->now - c->writer_missing_ns >= NS_LEASE_NS ? n : NULL;
}

void change_expire_claim(const struct txn *t, NsChange *c)
{
	(void)txn_expect(t, c->due_ns <= t->now, "a change is planned before it is due");
	c->uncertain |= c->claimed_ns != 0;
	c->claimed_ns = 0;
	if (txn_has(t, NS_PREFIX_MARKERS) &&
	    c->action == NS_ACTION(MKDIR)) /* that of the last attempt, which has ended */
		c->marker_put_ns = t->now;
}

void change_end_without_action(struct txn *t, const NsChange *c)
{
	(void)txn_expect(t, c->action == NS_ACTION(NOTHING) && !c->sealed, "a change ends before it is done");
	if (*c->marks)
		marker_note_no_action(t, c);
	change_drop(t, c->path);
}

void change_wait(struct txn *t, NsChange *c, int64_t wait_ns)
{
	(void)txn_expect(t, !c->claimed_ns && wait_ns > 0,
			 "a change waits while it is claimed, or for no time");
	c->node = t->q->node;
	c->due_ns = t->now + wait_ns;
	change_save(t, c);
}
