/*
 * The transitions of a change that is due: it is claimed, waits or ends.
 */
#include <string.h>

#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

#define SMALL_FILE_BYTES  (UINT64_C(1) << 20)
#define CONTENT_BYTES_MAX 1024u /* of one file's description in the reply */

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

/* Saves the node a CONTENT request for a small file. */
static void add_content(struct txn *t, const NsChange *c)
{
	if (!sender_has(t, NS_CLAIM_CONTENTS) || !txn_has(t, NS_CLAIM_CONTENTS) ||
	    c->action != NS_ACTION(PUT) || c->claimed_version || c->joint || c->probe ||
	    c->bytes > SMALL_FILE_BYTES)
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
	if (S_ISREG(n->mode) && txn_encode(t, &content->base).len <= CONTENT_BYTES_MAX)
		t->reply.contents[t->reply.n_contents++] = content;
}

void change_hand_out(struct txn *t, NsChange *c)
{
	c->node = t->q->node;
	c->due_ns = t->now + NS_LEASE_NS;
	t->reply.changes[t->reply.n_changes++] = c;
	add_content(t, c);
	change_save(t, c);
}

void change_begin_claim(struct txn *t, NsChange *c)
{
	const NsInode *n = t->totals->bases && !c->sealed ? change_target(t, c) : NULL;
	const NsInode *base = base_pending(t, c, n);

	(void)txn_expect(t, !c->claimed_ns, "a change is claimed twice");
	c->joint = nullptr;
	c->claimed_ns = t->now;
	c->claimed_version = c->sealed ? c->sealed->inode : base ? base->id : 0;
	if (c->action == NS_ACTION(PUT) && !c->sent_as_of_ns && txn_has(t, NS_DATED_UPLOADS))
		c->sent_as_of_ns = c->sealed ? c->sealed->cut_ns : t->now;
	if (!c->sealed) {
		c->next_since_ns = base ? rewrite_since_ns(t, c, n) : t->now;
		c->next_closed_ns = 0;
	}
	if (!c->claimed_version &&
	    c->action == NS_ACTION(PUT)) { /* the store is about to get newer content */
		base_release(t, n);
		if (c->kept)
			c->kept->inode = 0;
	}
	if (*c->marks)
		marker_note_claim(t, c);
	c->probe = includes_probe(t, c);
	if (!c->claimed_version && !c->kept)
		move_plan(t, c);
}

void change_claim(struct txn *t, NsChange *c)
{
	change_begin_claim(t, c);
	change_hand_out(t, c);
}

NsInode *change_note_missing_writer(struct txn *t, NsChange *c)
{
	NsInode *n = c->unfinished || change_sends_base(t, c) ? change_target(t, c) : NULL;

	if (!n || !plan_awaits_writer(t, c, n) || lease_is_live(t, n->lease))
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

/* Nobody wants the result of an upload whose file is gone. */
static bool is_obsolete(struct txn *t, const NsChange *c)
{
	const NsInode *n = c->action == NS_ACTION(PUT) ? inode_find(t, c->inode) : NULL;

	return c->action == NS_ACTION(PUT) && !c->sealed && (!n || (!n->parent && c->removed));
}

void change_renew_claim(struct txn *t, NsChange *claim)
{
	NsChange *c = change_find(t, claim->path);
	bool holds = c && c->claimed_ns && c->claimed_ns == claim->claimed_ns;

	if (holds && (c->sealed || c->kept))
		cut_update(t, c);
	if (txn_has(t, NS_REFUSALS) && (!holds || is_obsolete(t, c)))
		t->reply.changes[t->reply.n_changes++] = claim;
	if (!holds)
		return;
	if (txn_has(t, NS_REFUSALS) && claim->moving_ns)
		c->moving_ns = t->now;
	c->due_ns = t->now + NS_LEASE_NS;
	if (txn_has(t, NS_ABSENT_NODES))
		claim->due_ns = c->due_ns;
	change_save(t, c);
}
