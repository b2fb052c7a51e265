/*
 * How members are, beside what the consensus knows: whether a disk is full or slow, which format a program knows, and the hash of
 * a state. Each tells the others, and a leader acts on it (docs/design/raft.md).
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "metadata/node/internal.h"
#include "metadata/node/member.h"

#define SYNCS      8u /* are judged together, by the fastest: any disk stumbles */
#define SLOW_NS    (20 * NS_PER_MS)
#define SLOW_TIMES 3u /* so many judgements in a row make a disk slow */
#define SLOWER     8  /* than another's; then that one shall lead */
#define LAST_WORDS \
	5 /* election timeouts: for the others to hear what this one knows, and for one it never heard of to call */
#define RESERVE_PART 8u /* of a segment, kept for votes and the first entries of terms */

/* ---- the own disk ---- */

void node_synced(struct node *n)
{
	struct condition *c = &n->condition;
	int64_t took_ns = loop_now_ns(n->c.loop) - c->sync_began_ns;

	c->fastest_ns = c->syncs ? MIN(c->fastest_ns, took_ns) : took_ns;
	if (took_ns < SLOW_NS)
		c->slow_times = 0;
	if (++c->syncs < SYNCS)
		return;
	c->syncs = 0;
	c->own.sync_ns = (uint64_t)c->fastest_ns;
	c->slow_times += c->fastest_ns >= SLOW_NS;
}

/* How long a sync takes where that is too long, else 0. */
static uint64_t slowness_ns(const struct node *n)
{
	const struct condition *c = &n->condition;
	int64_t hangs_ns = n->syncing ? loop_now_ns(n->c.loop) - c->sync_began_ns : 0;

	if (hangs_ns > 2 * n->c.raft.election_ns)
		return (uint64_t)hangs_ns;
	return c->slow_times >= SLOW_TIMES ? c->own.sync_ns : 0;
}

bool node_log_takes(struct node *n, const struct raft_entry *entries, uint32_t count)
{
	uint64_t bytes = 0;

	for (uint32_t i = 0; i < count; i++)
		bytes += entries[i].len ? wal_record_bytes(entries[i].len) : 0;
	return !bytes ||
	       wal_end(n->wal).offset + bytes <= n->c.segment_bytes - n->c.segment_bytes / RESERVE_PART ||
	       wal_files_has_room(n->files);
}

static void look_at_disk(struct node *n)
{
	bool full = !wal_files_has_room(n->files);

	if (full != n->condition.own.full)
		log_write(full ? LOG_ERROR : LOG_INFO,
			  full ? "the disk is full: this master will soon refuse new entries; free some space"
			       : "the disk has space again",
			  LOG_INT("bytes-needed", n->c.segment_bytes), NULL);
	n->condition.own.full = full;
	n->condition.stands_still = n->condition.stands_still && full;
}

/* ---- the group ---- */

/* NULL: it has not said, on the connection that there is. */
static const struct wire_condition *condition_of(const struct node *n, uint64_t id)
{
	return id == n->id ? &n->condition.own : transport_condition(n->transport, id);
}

/* Whether those with space are no majority, whoever of the others may come back. */
static bool most_are_full(const struct node *n, const struct raft_members *all)
{
	uint32_t voters = 0, full = 0;

	for (uint32_t i = 0; i < all->count; i++) {
		const struct wire_condition *c = condition_of(n, all->m[i].id);
		voters += !all->m[i].learner;
		full += !all->m[i].learner && c && c->full;
	}
	return 2 * full >= voters;
}

int node_admits(struct node *n, const struct raft_entry *entries, uint32_t count)
{
	if (!n->leads)
		return 0; /* the core says so */
	if (n->condition.most_are_full)
		return -ENOSPC;
	return node_log_takes(n, entries, count) ? 0 : -EBUSY;
}

uint32_t node_common_format(const struct node *n)
{
	uint32_t format = UINT32_MAX;
	struct raft_members all;

	raft_members(n->core, &all);
	for (uint32_t i = 0; i < all.count; i++) {
		const struct wire_condition *c = condition_of(n, all.m[i].id);
		format = c ? MIN(format, c->format) : 0;
	}
	return all.count ? format : 0;
}

bool node_majority_knows_format(const struct node *n, uint32_t format)
{
	uint32_t voters = 0, knowing = 0;
	struct raft_members all;

	raft_members(n->core, &all);
	for (uint32_t i = 0; i < all.count; i++) {
		const struct wire_condition *c = condition_of(n, all.m[i].id);
		voters += !all.m[i].learner;
		knowing += !all.m[i].learner && c && c->format >= format;
	}
	return 2 * knowing > voters;
}

uint32_t node_oldest_protocol(const struct node *n)
{
	uint32_t protocol = n->condition.own.protocol;
	struct raft_members all;

	raft_members(n->core, &all);
	for (uint32_t i = 0; i < all.count; i++) {
		const struct wire_condition *c = condition_of(n, all.m[i].id);
		if (c)
			protocol = MIN(protocol, (uint32_t)c->protocol);
	}
	return protocol;
}

/* Whether @m would serve better than this leader. It must have more on its disk than this one, which a disk that only has not told
 * yet that it is slow too has not. */
static bool is_fitter(const struct node *n, const struct raft_member *m)
{
	const struct wire_condition *c = m->learner || m->id == n->id ? NULL : condition_of(n, m->id);
	const struct raft_status is = raft_status(n->core);
	uint64_t has = 0, slow_ns = slowness_ns(n);

	if (!c || c->full || raft_progress(n->core, m->id, &has) != 0)
		return false;
	bool cannot_apply =
		n->stalled_ns && loop_now_ns(n->c.loop) - n->stalled_ns > 2 * n->c.raft.election_ns;
	return n->condition.own.full || cannot_apply
		       ? has >= is.commit
		       : slow_ns && slow_ns / SLOWER >= c->sync_ns && has > is.stable;
}

/* ---- whether states are equal ---- */

static struct wire_mark mark_now(const struct node *n)
{
	return (struct wire_mark){n->applied, n->c.machine->hash(n->state)};
}

void node_mark(struct node *n)
{
	n->condition.marks[n->applied / MARK_EVERY % MARKS] = mark_now(n);
}

/* At rest all come to the same entry. At work they never stand at one together, but pass the same marks. */
static void choose_mark(struct node *n)
{
	struct condition *c = &n->condition;

	c->own.mark = n->applied == c->looked_at ? mark_now(n) : c->marks[n->applied / MARK_EVERY % MARKS];
	c->looked_at = n->applied;
}

static void compare_with(struct node *n, uint64_t id, struct wire_mark theirs)
{
	struct condition *c = &n->condition;
	const struct wire_mark own =
		theirs.index == n->applied ? mark_now(n) : c->marks[theirs.index / MARK_EVERY % MARKS];

	if (!own.index || own.index != theirs.index)
		return;
	if (own.hash == theirs.hash && c->differs_from == id) {
		c->differs_from = 0;
	} else if (own.hash != theirs.hash && !c->differs_from) {
		c->differs_from = id;
		log_write(
			LOG_ERROR,
			"state differs between masters at the same entry: replace the master that differs from all others",
			LOG_INT("master", member_number(id)), LOG_INT("group", n->c.group),
			LOG_INT("entry", own.index), NULL);
	}
}

static void compare_states(struct node *n, const struct raft_members *all)
{
	bool is_member = false;

	for (uint32_t i = 0; i < all->count; i++)
		is_member = is_member || all->m[i].id == n->condition.differs_from;
	if (!is_member)
		n->condition.differs_from = 0;
	for (uint32_t i = 0; i < all->count; i++) {
		const struct wire_condition *c = transport_condition(n->transport, all->m[i].id);
		if (c)
			compare_with(n, all->m[i].id, c->mark);
	}
}

/* ---- logs that nobody can mend (docs/design/raft.md) ---- */

struct damage {
	bool any_may_be_whole; /* of those who are reached */
	bool any_is_away;
};

/* Whether master @id answers with another disk: then this one is not waited for. */
static bool answers_otherwise(const struct node *n, uint64_t id)
{
	bool answers = member_number(id) == member_number(n->id);

	for (uint32_t i = 0; i < TRANSPORT_PEERS_MAX; i++) {
		uint64_t other = transport_peer(n->transport, i);
		answers = answers || (member_number(other) == member_number(id) && node_reaches(n, other));
	}
	return answers;
}

static void note_damage(const struct node *n, uint64_t id, struct damage *d)
{
	const struct wire_condition *c = condition_of(n, id);

	if (!node_reaches(n, id))
		d->any_is_away = d->any_is_away || !answers_otherwise(n, id);
	else if (!c || !c->repairing)
		d->any_may_be_whole = true;
}

/* A member with a hole knows the group as of its snapshot, which may be old. So all whose address it has count, and are told. */
static struct damage compare_damage(struct node *n, const struct raft_members *all)
{
	struct damage d = {false, false};

	for (uint32_t i = 0; i < all->count; i++)
		note_damage(n, all->m[i].id, &d);
	for (uint32_t i = 0; i < TRANSPORT_PEERS_MAX; i++) {
		uint64_t id = transport_peer(n->transport, i);
		if (id == RAFT_NOBODY || (!transport_address(n->transport, id) && !node_reaches(n, id)))
			continue;
		transport_tell(n->transport, id, &n->condition.own);
		note_damage(n, id, &d);
	}
	return d;
}

static void give_up(struct node *n)
{
	const struct wal_state log = wal_state(n->wal, 0);
	const struct wal_position hole = wal_hole(n->wal);
	char what[256];

	(void)snprintf(
		what, sizeof what,
		"no master has an intact log, so none can lead and repair the others; this one has lost entries %" PRIu64
		" to %" PRIu64 ", from byte %" PRIu64 " of segment %" PRIu64,
		log.last + 1, log.lost_to, hole.offset, hole.segment);
	driver_fail(n, -ERR_CORRUPT, what);
}

/* Who has gone since all were seen has given up first. */
static void give_up_if_all_are_damaged(struct node *n, const struct raft_members *all)
{
	struct condition *c = &n->condition;
	int64_t now = loop_now_ns(n->c.loop);
	const struct damage d =
		c->own.repairing ? compare_damage(n, all) : (struct damage){.any_may_be_whole = true};

	if (d.any_may_be_whole || !all->count)
		c->give_up_ns = 0;
	else if (!c->give_up_ns && !d.any_is_away)
		c->give_up_ns = now + LAST_WORDS * n->c.raft.election_ns;
	else if (c->give_up_ns && now >= c->give_up_ns)
		give_up(n);
}

/* ---- five times a second ---- */

/* Nothing is taken while the leadership moves, so one that did not is not tried again at once. */
static void hand_over_if_unfit(struct node *n, const struct raft_members *all)
{
	int64_t now = loop_now_ns(n->c.loop);

	for (uint32_t i = 0; i < all->count && now >= n->condition.hand_over_ns; i++) {
		if (!is_fitter(n, &all->m[i]) || node_transfer(n, all->m[i].id) != 0)
			continue;
		n->condition.hand_over_ns = now + 5 * n->c.raft.election_ns;
		log_write(LOG_WARN, "transferring leadership", LOG_INT("master", member_number(all->m[i].id)),
			  LOG_STR("why", n->condition.own.full ? "this disk is full" : "this disk is slow"),
			  NULL);
	}
}

void node_on_condition(struct loop_timer *t)
{
	struct node *n = CONTAINER_OF(t, struct node, condition.timer);
	struct raft_members all;

	if (n->failed)
		return;
	loop_timer_set(n->c.loop, t, loop_now_ns(n->c.loop) + 2 * n->c.raft.heartbeat_ns);
	look_at_disk(n);
	export_expire(n);
	choose_mark(n);
	n->condition.own.repairing = raft_status(n->core).repairing;
	raft_members(n->core, &all);
	compare_states(n, &all);
	for (uint32_t i = 0; i < all.count; i++)
		transport_tell(n->transport, all.m[i].id, &n->condition.own);
	transport_look_for(n->transport, &all);
	n->condition.most_are_full = all.count && most_are_full(n, &all);
	give_up_if_all_are_damaged(n, &all);
	if (n->leads && !n->condition.differs_from)
		hand_over_if_unfit(n, &all);
}
