/*
 * The thread of a volume. It claims uploads, renews leases and starts background jobs, and waits for nothing but the masters.
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/datasets/removed_nodes.h"
#include "cache-node/write/volumes.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/mem.h"

#define BUSY_POLL_NS (NS_PER_S / 2)
#define QUIET_FACTOR 16 /* a holder polls so many times in the time since the last mutation */
#define RENEW_NS     (NS_LEASE_NS / 6)
#define RENEW_BATCH  ((size_t)8192)

struct scheduler {
	struct volume *volume;
	int64_t renew_at_ns;
	uint64_t garbage;
	uint64_t removals;            /* of nodes, that it has passed on */
	struct peer_members *members; /* as of the last repair */
	int64_t collected_for_ns;     /* the last restore after which it has started a collection */
	int64_t spill_wanted_ns;
	int64_t clock_ns, changed_ns; /* of the namespace, and when that was last seen to advance */
	bool has_claimed;
};

static void renew_leases(struct volume *v, uint64_t *leases, size_t count)
{
	NsRequest q = {NS_REQUEST(RENEW)};

	for (size_t done = 0; done < count; done += q.n_leases) {
		CLEANUP(ns_reply_free) NsReply *reply = NULL;
		q.leases = leases + done;
		q.n_leases = MIN(count - done, RENEW_BATCH);
		(void)!volume_send(v, NULL, q,
				   &reply); /* there are five more attempts before anything expires */
	}
}

/* Ends the leases of a node that was removed, unless it has come back. If this fails, they expire. */
static void report_gone(struct volume *v, char *name)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	int64_t age_ns;

	for (bool more = datasets_node_is_gone(v->all->config.datasets, name, &age_ns) == 1; more;) {
		CLEANUP(ns_reply_free) NsReply *previous = TAKE(page);
		const NsRequest q = {NS_REQUEST(GONE), .gone = &name, .n_gone = 1,
				     .cursor = previous ? previous->cursor : (ProtobufCBinaryData){0}};
		more = volume_send(v, NULL, q, &page) == 0 && page->more;
	}
	repair_note_departure(v);
}

/* A node that joins takes no copy away, and a repair that has failed is repeated anyway. A client passes its blobs on. */
static void follow_members(const struct scheduler *s, const struct peer_members *members, const NsReply *poll)
{
	struct volume *v = s->volume;
	bool have_changed = members != s->members;

	if ((members && poll->count && members->list->nodes[PEER_SELF]->info->draining) ||
	    (have_changed && (!members || !s->members || (poll->count && !replicas_pool(v).has_self))))
		repair_request(v);
	else if (have_changed && members->departures != s->members->departures)
		repair_note_departure(v);
	repair_tend(v, have_changed);
}

/* A node without a change or a log of its own only takes over uploads that are overdue, and each reply says when the next one
 * is. A peer wakes it just before it passes a change on. A quota needs current totals. */
static bool follows_others(struct volume *v, const NsReply *poll)
{
	return poll->pending || write_log_has_segments(v) ||
	       (v->woken_ns && clock_mono_ns() - v->woken_ns < RENEW_NS) ||
	       volume_quota_room(v) != UINT64_MAX || agenda_count_uploads(v, 0);
}

static void notice_changes(struct scheduler *s, const NsReply *poll)
{
	struct volume *v = s->volume;
	struct peer_members *members = peers_members(v->all->config.peers);

	for (char name[REMOVED_NAME_BYTES];
	     datasets_next_removed_node(v->all->config.datasets, &s->removals, name);)
		report_gone(v, name);
	if (poll->totals->garbage != s->garbage && (volume_local_bytes(v) || write_log_has_segments(v)))
		job_request(v, JOB_COLLECT);
	if (volume_evicts(v))
		evictor_tend(v, poll, members != s->members);
	else
		follow_members(s, members, poll);
	if (files_note_flush(v, poll->totals->flushed_ns)) {
		delegation_recall_own(v, 0);
		volume_poll_soon(v, 0); /* commits the open files */
	}
	if (write_log_has_segments(v))
		job_request(v, JOB_CHECKPOINT);
	delegations_schedule_takeover(v, poll);
	if (poll->totals->spill_wanted_ns != s->spill_wanted_ns)
		job_run_now(v, JOB_SPILL);
	s->spill_wanted_ns = poll->totals->spill_wanted_ns;
	s->garbage = poll->totals->garbage;
	(void)peer_members_unref(s->members);
	s->members = members;
}

/* Data that only lies here needs nothing until it is deleted. Writers on other nodes may wait for that if little room is left. */
static void follow_deletions(struct scheduler *s, const NsReply *poll)
{
	struct volume *v = s->volume;
	int64_t now_ns = clock_mono_ns();

	if (poll->totals->clock_ns != s->clock_ns)
		s->changed_ns = now_ns;
	s->clock_ns = poll->totals->clock_ns;
	if (volume_local_bytes(v) || poll->count)
		volume_poll_soon(v, volume_is_nearly_full(v)
					    ? BUSY_POLL_NS
					    : MAX(BUSY_POLL_NS, (now_ns - s->changed_ns) / QUIET_FACTOR));
}

static bool is_idle(struct volume *v, const NsReply *poll)
{
	return !v->refs && !poll->count && !watch_is_running(v) && uploads_are_idle(v) &&
	       staging_is_empty(volume_blobs(v));
}

static void poll_namespace(struct scheduler *s)
{
	struct volume *v = s->volume;
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	size_t lease_count;
	CLEANUP(mem_free) void *leases = files_tend(v, &lease_count);
	bool renews = leases && clock_mono_ns() >= s->renew_at_ns;

	claims_renew(v, renews);
	if (renews) {
		s->renew_at_ns = clock_mono_ns() + RENEW_NS;
		renew_leases(v, leases, lease_count);
		locks_renew_all(v);
	}
	if (lease_count) /* recalls come through the session */
		watch_use(v);
	else
		journals_close_shared(v);
	if (locks_are_held(v))
		volume_poll_soon(v, RENEW_NS / 2);
	int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(POLL)}, &reply);
	if (r || lease_count || !s->has_claimed ||
	    ((reply->totals->changes || reply->totals->unlinked) && follows_others(v, reply)))
		volume_poll_soon(v, BUSY_POLL_NS);
	if (r)
		return;
	/* An upload before the first collection after a restore would turn its blobs into orphans. */
	int64_t restored_ns = reply->totals->restored_ns;
	bool is_sorted = orphans_are_sorted_out(v, restored_ns);

	if (!is_sorted && s->collected_for_ns != restored_ns) {
		s->collected_for_ns = restored_ns;
		job_run_now(v, JOB_COLLECT);
		repair_request(v);
	}
	if (!s->has_claimed && (is_sorted || !job_is_running(v, JOB_COLLECT)))
		s->has_claimed = !reply->totals->changes || uploads_claim(v, true) == 0;
	follow_deletions(s, reply);
	(void)second_copies_make_room(v);
	notice_changes(s, reply);
	holds_tend(v);
	if (!reply->totals->changes)
		uploads_note_drained(v);
	if (jobs_start_due(v))
		volume_poll_soon(v, BUSY_POLL_NS);
	v->is_idle = !lease_count && is_idle(v, reply);
}

static void *run_scheduler(void *volume)
{
	struct scheduler s = {.volume = volume};

	(void)pthread_setname_np(pthread_self(), "volume");
	for (struct wait w = wait_begin(volume, EVENT_NONE, OUTAGE_TIMEOUT_NS);
	     !s.volume->all->started && wait_next(&w) == 0;)
		;
	for (enum agenda_step step; (step = agenda_next(volume, s.has_claimed)) != STEP_STOP;) {
		s.volume->is_idle = false;
		if (step == STEP_POLL)
			poll_namespace(&s);
		else if (uploads_claim(s.volume, false) != 0)
			volume_poll_soon(s.volume, BUSY_POLL_NS);
	}
	claims_cancel_all(s.volume);
	return peer_members_unref(s.members);
}

int volume_start_thread(struct volume *v)
{
	return -pthread_create(&v->thread, NULL, run_scheduler, v);
}

/* ---- JOB_TIDY ---- */

static int sweep_namespace(struct volume *v)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct wait w = wait_begin(v, EVENT_NONE, NS_SWEEP_NS);
	int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(POLL)}, &reply);

	for (bool more = !r && reply->now_ns - reply->totals->swept_ns > NS_SWEEP_NS; more;) {
		reply = ns_reply_free(reply);
		r = volume_send(v, NULL, (NsRequest){NS_REQUEST(SWEEP)}, &reply);
		more = !r && reply->more && wait_next(&w) == 0;
	}
	return r;
}

int volume_tidy(struct volume *v)
{
	int r = files_recover(v);

	if (!r)
		r = sweep_namespace(v);
	int cleaned = uploads_tidy(v);
	return r ? r : cleaned;
}
