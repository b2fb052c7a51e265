/* One step of the core and what must be done about it, in the order that docs/design/raft.md gives; the log on disk. */
#include <errno.h>
#include <stdio.h>

#include "common/base/clock.h"
#include "common/base/failpoint.h"
#include "common/base/log.h"
#include "metadata/node/internal.h"
#include "metadata/node/member.h"

/* A machine with a store is interrupted after APPLY_NS, so that the groups on this loop keep sending heartbeats. */
#define APPLY_NS  (50 * NS_PER_MS)
#define RESUME_NS (2 * NS_PER_MS)

void driver_work_soon(struct node *n)
{
	loop_timer_set(n->c.loop, &n->work, loop_now_ns(n->c.loop));
}

void driver_fail(struct node *n, int why, const char *what)
{
	if (n->failed)
		return;
	n->failed = true;
	n->why = err_set(&n->err, why, "%s: %s", what, err_text(why));
	driver_work_soon(n);
}

void driver_note(uint64_t list[RAFT_MEMBERS_MAX], uint32_t *count, uint64_t peer)
{
	for (uint32_t i = 0; i < *count; i++)
		if (list[i] == peer)
			return;
	if (*count < RAFT_MEMBERS_MAX)
		list[(*count)++] = peer;
}

void driver_note_lost(struct node *n, uint64_t peer)
{
	driver_note(n->lost, &n->lost_count, peer);
	driver_work_soon(n);
}

/* ---- the log ---- */

static const struct raft_entry *entry_of(const void *source, uint64_t index)
{
	return raft_entry(source, index);
}

/* One sync at a time; the next one takes all that was written meanwhile. */
static void start_sync(struct node *n)
{
	struct wal_sync what;

	if (n->syncing || !wal_sync_begin(n->wal, &what))
		return;
	n->syncing = true;
	n->condition.sync_began_ns = loop_now_ns(n->c.loop);
	n->covered = n->written;
	wal_syncer_start(n->syncer, &what);
}

static void write_batch(struct node *n, const struct raft_ready *d)
{
	struct wal_batch b = {.hard = d->hard,
			      .first = d->first,
			      .last = d->last,
			      .entry = entry_of,
			      .source = n->core,
			      .repaired = !raft_status(n->core).repairing};

	if (d->restore) {
		b.restore_index = d->restore->index;
		b.restore_term = d->restore->term;
	}
	FAILPOINT(LOG_WRITE);
	int r = wal_append(n->wal, 0, &b);
	if (r) {
		driver_fail(n, r, "writing the log");
		return;
	}
	FAILPOINT(LOG_WRITTEN);
	n->written = d->batch;
	start_sync(n);
}

void driver_on_synced(struct loop_watch *w, uint32_t events)
{
	struct node *n = CONTAINER_OF(w, struct node, synced);
	int r = 0;

	(void)events;
	if (n->failed || !wal_syncer_take(n->syncer, &r))
		return;
	if (r == 0)
		r = wal_sync_end(n->wal);
	if (r) { /* what the disk holds is unknown: never try again */
		driver_fail(n, r, "making the log durable");
		return;
	}
	FAILPOINT(LOG_SYNCED);
	n->syncing = false;
	node_synced(n);
	struct raft_event e = {.kind = RAFT_PERSISTED, .batch = n->covered};
	(void)driver_step(n, &e); /* a batch of its own is never refused */
	start_sync(n);
}

/* ---- carrying out ---- */

/* A new member's address comes with the change that adds it. */
static void note_change(struct node *n, const struct raft_entry *e)
{
	char address[RAFT_CONTEXT_MAX + 1];
	struct raft_change c;

	if (raft_change_decode(e->data, e->len, &c) != 0 || member_number(c.member) == member_number(n->id))
		return;
	if (c.kind != RAFT_REMOVE && c.context_len == 0)
		return;
	(void)snprintf(address, sizeof address, "%.*s", (int)MIN(c.context_len, RAFT_CONTEXT_MAX),
		       (const char *)c.context);
	const char *where = c.kind == RAFT_REMOVE ? NULL : address;
	int r = transport_set_peer(n->transport, c.member, where);
	n->moved = true;
	driver_work_soon(n);
	if (r)
		log_write(LOG_WARN, "invalid master address", LOG_INT("member", member_number(c.member)),
			  LOG_STR("address", where), NULL);
}

/* By a command of @term; 0: by a snapshot. Only what one leader says is compared: between two the time may have stood still. */
static void hear_time(struct node *n, uint64_t term)
{
	if (!term || term != n->heard_term)
		n->heard.at_ns = 0;
	n->heard_term = term;
	if (n->c.machine->time_ns)
		slew_hear(&n->heard, n->c.machine->time_ns(n->state), loop_now_ns(n->c.loop));
}

static void apply(struct node *n)
{
	uint64_t before = n->applied;
	int64_t until_ns = n->c.machine->store ? clock_mono_ns() + APPLY_NS : 0;

	for (uint64_t i = before + 1; i <= n->applicable && n->resume.at_ns == LOOP_NEVER; i++) {
		const struct raft_entry *e = raft_entry(n->core, i);
		bool is_command = e->kind == RAFT_NORMAL;
		struct machine_answer a = {NULL, 0};
		int r = n->c.machine->apply(n->state, i, is_command ? e->data : NULL, is_command ? e->len : 0,
					    &a);
		n->stalled_ns = r != -EINPROGRESS ? 0
				: n->stalled_ns   ? n->stalled_ns
						  : loop_now_ns(n->c.loop);
		if (n->stalled_ns || (until_ns && i < n->applicable && clock_mono_ns() > until_ns))
			loop_timer_set(n->c.loop, &n->resume, loop_now_ns(n->c.loop) + RESUME_NS);
		if (n->stalled_ns)
			break;
		if (r) {
			driver_fail(n, r,
				    r == -ERR_UNSUPPORTED
					    ? "the group uses a format that requires a newer larder-master"
					    : "applying an entry");
			return;
		}
		FAILPOINT(APPLIED);
		n->applied = i;
		if (i % MARK_EVERY == 0)
			node_mark(n);
		if (is_command && e->len && i > n->recovered)
			hear_time(n, e->term);
		n->since_bytes += e->len;
		if (!is_command) {
			outbox_release(n); /* who is removed hears of it before its connection ends */
			note_change(n, e);
		}
		node_answer(n, e, &a);
	}
	if (n->applied > before)
		node_moved(n);
}

/* A snapshot does not say who was removed. A disk that was replaced would be dialed for ever, and its successor would answer. */
static void forget_replaced(struct node *n, const struct raft_members *group)
{
	for (uint32_t i = 0; i < TRANSPORT_PEERS_MAX; i++) {
		uint64_t id = transport_peer(n->transport, i);
		bool is_replaced =
			member_find(group, member_number(id)) && !transport_reaches(n->transport, id);
		for (uint32_t k = 0; k < group->count; k++)
			is_replaced = is_replaced && group->m[k].id != id;
		if (is_replaced)
			(void)!node_set_address(n, id, NULL); /* to forget cannot fail */
	}
}

/* The state that came ahead of its message takes the place of the old one. It is durable. */
static void restore(struct node *n, const struct raft_snapshot *s)
{
	CHECK(n->incoming != NULL && s->index == n->offered_snapshot.index);
	FAILPOINT(STATE_SWAP);
	node_dispose(n, n->c.machine->free, n->state);
	n->checkpoints.is_overtaken = true;
	n->loaded = *s;
	n->stalled_ns = 0;
	n->state = n->incoming;
	n->incoming = NULL;
	n->applied = n->saved_index = s->index;
	hear_time(n, 0);
	n->since_bytes = 0;
	FAILPOINT(STATE_SWAPPED);
	forget_replaced(n, &s->members);
	node_jumped(n, s->term);
	node_moved(n);
}

int driver_step(struct node *n, struct raft_event *e)
{
	struct raft_ready d;

	if (n->failed)
		return -ECANCELED;
	CHECK(!n->stepping); /* what a ready points to is good until the next step */
	n->stepping = true;
	e->now_ns = loop_now_ns(n->c.loop);
	int rc = raft_step(n->core, e, &d);
	if (d.restore)
		restore(n, d.restore);
	/* All that a ready holds may go out before its batch is durable. What is applied was durable before, and is applied
	 * while the disk works. */
	outbox_send(n, &d);
	if (d.batch.number)
		write_batch(n, &d);
	if (d.apply_first <= d.apply_last)
		n->applicable = d.apply_last;
	apply(n);
	for (uint32_t i = 0; i < d.read_count; i++)
		node_read_told(n, &d.reads[i]);
	n->proposed = d.proposed;
	n->proposed_term = d.hard.term;
	node_save_if_due(n);
	loop_timer_set(n->c.loop, &n->deadline, raft_deadline(n->core));
	n->stepping = false;
	bool leads = raft_status(n->core).role == RAFT_LEADER;
	if (n->leads && !leads) /* what it hands over is another's to give now */
		driver_work_soon(n);
	n->leads = leads;
	return rc;
}
