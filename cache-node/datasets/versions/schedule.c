#include "cache-node/datasets/versions/schedule.h"

#include "common/base/backoff.h"

#define KEYS_PER_PAGE       1000u
#define PAGE_NS             (100 * NS_PER_MS)  /* a guess, until a listing was timed */
#define WALK_FACTOR         100                /* a walk costs so many times its duration */
#define QUICK_NS            (1500 * NS_PER_MS) /* between listings while a version shows part of an upload */
#define REPAIR_PAUSE_NS     (5 * NS_PER_S)
#define REPAIR_PAUSE_MAX_NS (300 * NS_PER_S)
#define REPAIR_FACTOR       10 /* the pause after a repair is at least so many times its duration */
/* Leaves time for the first listing, since a deletion counts from its end. */
#define USE_REST_NS (SCHEDULE_REST_NS + 5 * NS_PER_S)

/* ---- the budget ---- */

static int64_t cost_of(const struct sync_run *run)
{
	return MAX((int64_t)MIN(run->requests, (uint64_t)1 << 24) * SCHEDULE_REQUEST_NS,
		   run->walks ? (run->ended_ns - run->began_ns) * WALK_FACTOR : 0);
}

/* When the budget allows a full listing. One that costs more than can be saved up leaves a debt. */
static int64_t affordable_ns(const struct schedule *s)
{
	return s->paid_ns + MIN(s->cost_ns, SCHEDULE_CREDIT_NS);
}

/* Requested syncs do not add up, and the repair of single keys leaves no debt: neither may stop the automatic syncs. */
static void charge(struct schedule *s, const struct sync_run *run)
{
	int64_t cost_ns = cost_of(run), full_ns = run->began_ns - SCHEDULE_CREDIT_NS;
	int64_t paid_ns = (run->cause == CAUSE_REQUEST ? full_ns : MAX(s->paid_ns, full_ns)) + cost_ns;

	s->paid_ns = MAX(s->paid_ns, run->is_partial ? MIN(paid_ns, run->ended_ns) : paid_ns);
	if (!run->is_partial)
		s->cost_ns = run->has_failed ? MAX(s->cost_ns, cost_ns) : cost_ns;
}

struct schedule schedule_guess(int64_t listed_ns, uint64_t files, int64_t now_ns)
{
	int64_t pages = (int64_t)MIN(files / KEYS_PER_PAGE + 1, (uint64_t)1 << 24);
	int64_t cost_ns = pages * SCHEDULE_REQUEST_NS;

	return (struct schedule){.began_ns = listed_ns - pages * PAGE_NS,
				 .ended_ns = listed_ns,
				 .due_ns = now_ns + MAX(SCHEDULE_PAUSE_NS, cost_ns),
				 .paid_ns = listed_ns - SCHEDULE_CREDIT_NS + cost_ns,
				 .rest_ns = listed_ns,
				 .phase_ns = listed_ns,
				 .repair_ns = listed_ns,
				 .rebuild_ns = listed_ns,
				 .cost_ns = cost_ns,
				 .idle_ns = SCHEDULE_PAUSE_NS};
}

/* ---- listings ---- */

/* Nobody has used the dataset since its next listing was due, so what the last one found is history. */
static bool has_lapsed(const struct schedule *s, int64_t now_ns)
{
	return now_ns > s->due_ns + SCHEDULE_PAUSE_NS;
}

static enum schedule_phase phase_at(const struct schedule *s, int64_t now_ns)
{
	return has_lapsed(s, now_ns) ? PHASE_AT_REST : s->phase;
}

/* A deletion has no time, so it counts from the listing that first shows it. So does an object that is dated in the future. */
static int64_t rest_after(const struct schedule *s, const struct sync_run *run)
{
	const struct listing_changes *c = &run->changes;

	if (c->all && c->all == s->held)
		return s->rest_ns;
	if (c->deletions && c->deletions != s->held_deletions)
		return run->ended_ns + SCHEDULE_REST_NS;
	if (c->age_ns >= SCHEDULE_REST_NS)
		return s->rest_ns;
	return MAX(s->rest_ns, MIN(run->began_ns - c->age_ns, run->ended_ns) + SCHEDULE_REST_NS);
}

bool schedule_publishes(const struct schedule *s, const struct sync_run *run)
{
	enum schedule_phase phase = phase_at(s, run->began_ns);
	struct schedule after = *s;

	if (run->cause != CAUSE_AUTOMATIC || !run->changes.all || run->began_ns >= rest_after(s, run))
		return true;
	if (phase != PHASE_HOLDING)
		return phase != PHASE_AT_REST;
	charge(&after, run);
	return MAX(run->ended_ns, affordable_ns(&after)) >= s->phase_ns + SCHEDULE_HOLD_NS;
}

static enum schedule_phase phase_after(const struct schedule *s, const struct sync_run *run)
{
	enum schedule_phase phase = phase_at(s, run->began_ns);

	if (run->has_failed)
		return phase;
	if (run->is_held)
		return PHASE_HOLDING;
	if (run->began_ns >= s->rest_ns || (!run->made_version && phase <= PHASE_HOLDING))
		return PHASE_AT_REST;
	if (phase == PHASE_CHANGING || (run->cause != CAUSE_REQUEST && run->changes.all))
		return PHASE_CHANGING;
	return PHASE_UNVERIFIED;
}

static void enter(struct schedule *s, enum schedule_phase phase, const struct sync_run *run)
{
	if (phase != phase_at(s, run->began_ns))
		s->phase_ns = run->ended_ns;
	s->phase = phase;
}

/* The second listing of a hold does not wait for the budget. The pause after it pays for both. */
static int64_t next_due_ns(const struct schedule *s, const struct sync_run *run)
{
	int64_t cost_ns = cost_of(run) * (s->idle_ns > SCHEDULE_PAUSE_NS ? 2 : 1);
	int64_t usual_ns = run->ended_ns + MAX(s->idle_ns, cost_ns),
		limit_ns = s->phase_ns + SCHEDULE_HOLD_NS;
	int64_t quick_ns = MAX(run->began_ns + QUICK_NS, 2 * run->ended_ns - run->began_ns);

	if (run->has_failed)
		return MAX(run->ended_ns + MAX(s->idle_ns, cost_of(run)), s->paid_ns);
	switch (s->phase) {
	case PHASE_HOLDING:
		return MAX(MAX(MIN(s->rest_ns, limit_ns), run->ended_ns + QUICK_NS),
			   s->phase_ns == run->ended_ns ? INT64_MIN : affordable_ns(s));
	case PHASE_UNVERIFIED:
		return MAX(MAX(s->rest_ns, quick_ns), affordable_ns(s));
	case PHASE_CHANGING:
		return MAX(run->ended_ns < limit_ns ? quick_ns : usual_ns, affordable_ns(s));
	case PHASE_AT_REST:
		break;
	}
	return MAX(usual_ns, affordable_ns(s));
}

/* A failure shows as a problem until the next listing, so its pause grows slowly: by a tenth of the outage so far. */
static int64_t idle_after(const struct schedule *s, const struct sync_run *run)
{
	if (run->has_failed)
		return s->has_failed ? s->idle_ns + s->idle_ns / 10 : SCHEDULE_PAUSE_NS;
	return run->made_version || run->cause == CAUSE_REQUEST || s->phase != PHASE_AT_REST
		       ? SCHEDULE_PAUSE_NS
		       : 2 * s->idle_ns;
}

static void record_listing(struct schedule *s, const struct sync_run *run)
{
	if (!run->has_failed) {
		s->rest_ns = rest_after(s, run);
		s->held = run->is_held ? run->changes.all : 0;
		s->held_deletions = run->is_held ? run->changes.deletions : 0;
	}
	enter(s, phase_after(s, run), run);
	s->idle_ns = MIN(idle_after(s, run), SCHEDULE_PAUSE_MAX_NS);
	s->began_ns = run->began_ns;
	s->ended_ns = run->ended_ns;
	s->has_failed = run->has_failed;
	s->due_ns = next_due_ns(s, run);
}

/* The other keys may have changed too, so they are listed as soon as the budget allows. */
static void record_partial(struct schedule *s, const struct sync_run *run)
{
	if (!run->made_version)
		return;
	s->rest_ns = rest_after(s, run);
	s->held = s->held_deletions = 0;
	enter(s, PHASE_CHANGING, run);
	if (run->ended_ns < s->phase_ns + SCHEDULE_HOLD_NS)
		s->due_ns = MIN(s->due_ns, MAX(run->ended_ns + QUICK_NS, affordable_ns(s)));
}

/* Repairs find nothing while a reader retries an old descriptor, or if the store contradicts its listing. */
static void record_repair(struct schedule *s, const struct sync_run *run)
{
	s->repair_pause_ns = backoff_next(run->made_version ? 0 : s->repair_pause_ns, REPAIR_PAUSE_NS,
					  REPAIR_PAUSE_MAX_NS);
	int64_t rested_ns =
		run->ended_ns + MAX(s->repair_pause_ns, REPAIR_FACTOR * (run->ended_ns - run->began_ns));
	s->repair_ns = run->is_partial ? rested_ns : run->ended_ns + s->repair_pause_ns;
	if (!run->is_partial)
		s->rebuild_ns = rested_ns;
}

void schedule_record(struct schedule *s, const struct sync_run *run)
{
	charge(s, run);
	if (run->cause == CAUSE_REPAIR)
		record_repair(s, run);
	if (run->is_partial)
		record_partial(s, run);
	else
		record_listing(s, run);
}

/* An open waits for the repair, so a listing that takes long is no option. */
bool schedule_repairs_all(const struct schedule *s, int64_t now_ns)
{
	return now_ns >= MAX(s->rebuild_ns, affordable_ns(s)) && s->cost_ns <= SCHEDULE_CREDIT_NS &&
	       (s->has_failed || s->ended_ns - s->began_ns <= REPAIR_PAUSE_NS);
}

/* ---- first uses ---- */

/* The longer pauses of an unchanged bucket do not apply: a job often starts because something was uploaded. */
static bool needs_listing(const struct schedule *s, const struct first_use *use)
{
	int64_t stale_ns = MAX(s->ended_ns + MAX(SCHEDULE_PAUSE_NS, s->cost_ns), affordable_ns(s));

	if (s->has_failed && (use->must_succeed || s->ended_ns >= use->began_ns))
		return true;
	if (s->phase == PHASE_HOLDING)
		return true;
	if (s->began_ns >= use->began_ns)
		return false;
	bool is_quick = s->ended_ns - s->began_ns <= SCHEDULE_WAIT_NS / 2;
	return use->began_ns >= MIN(stale_ns, s->due_ns) ||
	       (use->is_pin && is_quick && use->began_ns >= affordable_ns(s));
}

struct use_plan schedule_plan_use(const struct schedule *s, const struct first_use *use)
{
	int64_t duration_ns = s->has_failed ? 0 : s->ended_ns - s->began_ns;
	int64_t margin_ns = 2 * duration_ns + QUICK_NS;
	struct use_plan plan = {USE_WAIT, use->began_ns,
				MIN(use->began_ns + USE_REST_NS, use->deadline_ns - margin_ns)};

	if (!needs_listing(s, use))
		plan.verdict = USE_GO;
	else if (s->has_failed && use->must_succeed)
		plan.list_ns = MAX(s->ended_ns + SCHEDULE_REQUEST_NS, s->paid_ns);
	else if (s->has_failed && !has_lapsed(s, use->began_ns))
		plan.verdict = USE_GO_FAILED;
	else if (duration_ns > SCHEDULE_WAIT_NS && !use->must_succeed)
		plan.verdict = USE_GO_SLOW;
	else if (s->phase == PHASE_HOLDING)
		plan.list_ns = MIN(s->due_ns, plan.publish_ns);
	return plan;
}
