/*
 * The thread of a volume. It claims uploads, renews leases and starts background jobs, and waits for nothing but the masters.
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/write/file.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/mem.h"

#define BUSY_POLL_NS (NS_PER_S / 2)
#define IDLE_POLL_NS (10 * NS_PER_S)
#define RENEW_NS     (NS_LEASE_NS / 6)
#define RENEW_BATCH  ((size_t)8192)

struct scheduler {
	struct volume *volume;
	int64_t renew_at_ns;
	uint64_t garbage;
	struct peer_members *members; /* as of the last repair */
	int64_t collected_for_ns;     /* the last restore after which it has started a collection */
	bool has_claimed;
};

void volume_poll_soon(struct volume *v, int64_t ns)
{
	int64_t at_ns = clock_mono_ns() + ns;

	LOCK_GUARD(&v->lock);
	if (at_ns < v->poll_at_ns) {
		v->poll_at_ns = at_ns;
		(void)pthread_cond_signal(&v->wake);
	}
}

/* A job rests after each run, the longer the more it cost. */
static void run_periodic(struct work_item *work)
{
	struct periodic *p = CONTAINER_OF(work, struct periodic, work);
	int64_t began_ns = clock_mono_ns();
	int r = p->run(p->volume);
	int64_t now_ns = clock_mono_ns();

	p->earliest_ns = now_ns + MIN(4 * (now_ns - began_ns), STALL_TIMEOUT_NS);
	p->latest_ns = now_ns + (r ? 2 * NS_PER_S : NS_SWEEP_NS);
	p->running = false;
}

static void start_if_due(struct periodic *p)
{
	int64_t now_ns = clock_mono_ns();

	if (p->running || now_ns < p->earliest_ns ||
	    (!atomic_exchange(&p->wanted, false) && now_ns < p->latest_ns))
		return;
	p->running = true;
	blocking_pool_add(&p->volume->chores, &p->work);
}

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

static void notice_changes(struct scheduler *s, const NsReply *poll)
{
	struct volume *v = s->volume;
	struct peer_members *members = peers_members(v->all->config.peers);

	if (poll->totals->garbage != s->garbage)
		v->collect.wanted = true;
	if (members != s->members ||
	    (members && poll->count && members->list->nodes[PEER_SELF]->info->draining))
		v->repair.wanted = true;
	if (v->format >= 2 &&
	    atomic_exchange(&v->flushed_ns, poll->totals->flushed_ns) != poll->totals->flushed_ns)
		volume_poll_soon(v, 0); /* commits the open files */
	s->garbage = poll->totals->garbage;
	(void)peer_members_unref(s->members);
	s->members = members;
}

static void poll_namespace(struct scheduler *s)
{
	struct volume *v = s->volume;
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	size_t lease_count;
	CLEANUP(mem_free) void *leases = files_tend(v, &lease_count);
	bool renews = leases && clock_mono_ns() >= s->renew_at_ns;

	if (atomic_exchange(&v->check_claims, false) || renews)
		claims_renew(v);
	if (renews) {
		s->renew_at_ns = clock_mono_ns() + RENEW_NS;
		renew_leases(v, leases, lease_count);
		locks_renew_all(v);
	}
	if (lease_count) /* recalls come through the session */
		watch_use(v);
	else
		journals_drop_spares(v);
	if (v->locked_files)
		volume_poll_soon(v, RENEW_NS / 2);
	int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(POLL)}, &reply);
	if (r || lease_count || v->staging.bytes || reply->count || reply->totals->changes ||
	    v->tidy.wanted || !s->has_claimed)
		volume_poll_soon(v, BUSY_POLL_NS);
	if (r)
		return;
	/* An upload before the first collection after a restore would turn its blobs into orphans. */
	v->restored_ns = reply->totals->restored_ns;
	if (!v->collect.running && !orphans_are_sorted_out(v, v->restored_ns) &&
	    s->collected_for_ns != v->restored_ns) {
		s->collected_for_ns = v->restored_ns;
		v->collect.wanted = true;
		start_if_due(&v->collect);
	}
	if (!s->has_claimed && !(v->collect.running && v->sorted_out_ns != v->restored_ns))
		s->has_claimed = !reply->totals->changes || uploads_claim(v, true) == 0;
	notice_changes(s, reply);
	start_if_due(&v->collect);
	start_if_due(&v->repair);
	start_if_due(&v->tidy);
}

enum step { STEP_STOP, STEP_POLL, STEP_CLAIM };

static enum step next_step(struct scheduler *s)
{
	struct volume *v = s->volume;

	LOCK_GUARD(&v->lock);
	while (!v->stopping) {
		int64_t now_ns = clock_mono_ns(), claim_ns = s->has_claimed && v->claim_count < UPLOADS_MAX
								     ? v->claim_at_ns
								     : INT64_MAX;
		if (now_ns >= v->poll_at_ns) {
			v->poll_at_ns = now_ns + IDLE_POLL_NS;
			return STEP_POLL;
		}
		if (now_ns >= claim_ns) {
			v->claim_at_ns = INT64_MAX;
			return STEP_CLAIM;
		}
		clock_cond_wait_until(&v->wake, &v->lock, MIN(v->poll_at_ns, claim_ns));
	}
	return STEP_STOP;
}

static void *run_scheduler(void *volume)
{
	struct scheduler s = {.volume = volume};

	(void)pthread_setname_np(pthread_self(), "volume");
	while (!s.volume->all->started && volume_pause(s.volume, INT64_MAX))
		;
	for (enum step step; (step = next_step(&s)) != STEP_STOP;) {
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
	v->collect = (struct periodic){.work.run = run_periodic, .volume = v, .run = volume_collect};
	v->repair = (struct periodic){.work.run = run_periodic, .volume = v, .run = volume_repair};
	v->tidy = (struct periodic){.work.run = run_periodic, .volume = v, .run = volume_tidy};
	v->claim_at_ns = INT64_MAX;
	v->started_ns = clock_mono_ns();
	return -pthread_create(&v->thread, NULL, run_scheduler, v);
}
