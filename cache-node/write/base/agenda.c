/*
 * When the thread of a volume polls and claims next, and when its background jobs run.
 */
#include "cache-node/write/base/private.h"

#define IDLE_POLL_NS (10 * NS_PER_S)
#define JOB_RETRY_NS (2 * NS_PER_S)

static void bring_forward(struct volume_base *b, int64_t *at_ns, int64_t within_ns)
{
	int64_t wanted_ns = clock_mono_ns() + within_ns;

	LOCK_GUARD(&b->lock);
	if (wanted_ns < *at_ns) {
		*at_ns = wanted_ns;
		(void)pthread_cond_signal(&b->wake);
	}
}

void volume_poll_soon(struct volume *v, int64_t ns)
{
	bring_forward(v->base, &v->base->poll_at_ns, ns);
}

void volume_claim_soon(struct volume *v, int64_t ns)
{
	bring_forward(v->base, &v->base->claim_at_ns, ns);
}

unsigned agenda_count_uploads(struct volume *v, int delta)
{
	LOCK_GUARD(&v->base->lock);
	if (delta < 0)
		(void)pthread_cond_signal(&v->base->wake);
	v->all->upload_count += (unsigned)delta;
	return v->base->upload_count += (unsigned)delta;
}

unsigned agenda_count_ending(struct volume *v, int delta)
{
	LOCK_GUARD(&v->base->lock);
	if (delta > 0)
		(void)pthread_cond_signal(&v->base->wake);
	return v->base->ending_count += (unsigned)delta;
}

static unsigned count_busy(const struct volume *v)
{
	return v->base->upload_count - MIN(v->base->ending_count, (unsigned)v->upload_limit);
}

unsigned agenda_busy_uploads(struct volume *v)
{
	LOCK_GUARD(&v->base->lock);
	return count_busy(v);
}

enum agenda_step agenda_next(struct volume *v, bool may_claim)
{
	struct volume_base *b = v->base;

	LOCK_GUARD(&b->lock);
	while (!v->stopping) {
		int64_t now_ns = clock_mono_ns();
		int64_t claim_ns = may_claim && count_busy(v) < v->upload_limit ? b->claim_at_ns : INT64_MAX;

		if (now_ns >= b->poll_at_ns) {
			b->poll_at_ns = now_ns + IDLE_POLL_NS;
			return STEP_POLL;
		}
		if (now_ns >= claim_ns) {
			b->claim_at_ns = INT64_MAX;
			return STEP_CLAIM;
		}
		clock_cond_wait_until(&b->wake, &b->lock, MIN(b->poll_at_ns, claim_ns));
	}
	return STEP_STOP;
}

/* ---- jobs ---- */

static void start_job(struct background_job *j);

/* A job rests after each run, the longer the more it cost. */
static void run_job(struct work_item *work)
{
	struct background_job *j = CONTAINER_OF(work, struct background_job, work);
	struct volume *v = j->volume;
	int64_t began_ns = clock_mono_ns();
	int r = v->hooks->jobs[j - v->base->jobs](v);
	int64_t now_ns = clock_mono_ns();

	LOCK_GUARD(&v->base->lock);
	j->earliest_ns = now_ns + MIN(4 * (now_ns - began_ns), STALL_TIMEOUT_NS);
	j->latest_ns = now_ns + (r ? JOB_RETRY_NS : NS_SWEEP_NS);
	j->running = false;
	if (j->demand == JOB_URGENT && !r)
		start_job(j);
}

static bool applies(const struct background_job *j)
{
	struct volume *v = j->volume;
	const struct dataset *spec = j == &v->base->jobs[JOB_SHED] ? volume_spec(v) : NULL;

	return spec ? spec->write.mode == WRITE_SCRATCH && spec->write.default_replicas
		    : j != &v->base->jobs[JOB_EVICT] || volume_evicts(v);
}

static void start_job(struct background_job *j)
{
	struct volume *v = j->volume;

	ASSERT_LOCKED(&v->base->lock);
	if (j->running || v->stopping || !v->all->started || !applies(j))
		return;
	j->running = true;
	j->demand = JOB_UNWANTED;
	j->work.run = run_job;
	blocking_pool_add(&v->jobs, &j->work);
}

void job_request(struct volume *v, enum volume_job job)
{
	LOCK_GUARD(&v->base->lock);
	if (v->base->jobs[job].demand == JOB_UNWANTED)
		v->base->jobs[job].demand = JOB_WANTED;
}

void job_run_now(struct volume *v, enum volume_job job)
{
	LOCK_GUARD(&v->base->lock);
	v->base->jobs[job].demand = JOB_URGENT;
	start_job(&v->base->jobs[job]);
}

bool job_is_running(struct volume *v, enum volume_job job)
{
	LOCK_GUARD(&v->base->lock);
	return v->base->jobs[job].running;
}

bool jobs_start_due(struct volume *v)
{
	int64_t now_ns = clock_mono_ns();
	bool any_waits = false;

	LOCK_GUARD(&v->base->lock);
	for (struct background_job *j = v->base->jobs; j < v->base->jobs + JOB_COUNT; j++) {
		if (j->demand == JOB_URGENT ||
		    (now_ns >= j->earliest_ns && (j->demand == JOB_WANTED || now_ns >= j->latest_ns)))
			start_job(j);
		any_waits |= j->demand != JOB_UNWANTED;
	}
	return any_waits;
}
