/*
 * Starts the snapshots that spec.snapshots schedules, on the node that also runs the dataset's syncs.
 *
 * A snapshot is named after its time in the schedule, so the destination is the only state. A new worker, or a node that takes
 * over, asks for the latest one, and the job does nothing if that exists.
 */
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "cache-node/datasets/internal.h"
#include "cache-node/datasets/snapshots.h"
#include "common/base/cron.h"
#include "common/base/mem.h"
#include "common/message.h"

#define TRIES_MAX      3u /* for one time in the schedule, since each may copy everything */
#define FIRST_RETRY_NS (60 * NS_PER_S)
#define RETRY_FACTOR   10
#define CHECK_MAX_NS   (600 * NS_PER_S) /* for a wall clock that was set, and a node that has taken over */

struct policy_schedule {
	const struct snapshot_policy *policy; /* of the spec that the rest is about */
	int64_t time_s, succeeded_s;          /* in the schedule */
	int64_t retry_ns;                     /* 0: never */
	unsigned tries;
	bool is_running;
	char error[DATASET_ERROR_TEXT];
};

struct schedules {
	int64_t due_ns;                /* 0: never */
	struct policy_schedule *items; /* SNAPSHOT_POLICIES_MAX, from the first schedule on */
};

static struct schedules *schedules_of(const struct node_dataset *d)
{
	return d->parts[PART_SCHEDULES];
}

void node_dataset_origin(struct node_dataset *d, char ret[SNAPSHOT_ORIGIN_BYTES])
{
	const struct catalog_life life = catalog_life_get(d->all->config.catalog, d->name);

	(void)snprintf(ret, SNAPSHOT_ORIGIN_BYTES, "%" PRIx64 "-%" PRIx64, life.cluster, life.dataset);
}

static struct policy_schedule *find(const struct node_dataset *d, const char *name)
{
	struct policy_schedule *items = schedules_of(d)->items;

	for (size_t i = 0; items && i < SNAPSHOT_POLICIES_MAX; i++)
		if (items[i].policy && strcmp(items[i].policy->name, name) == 0)
			return &items[i];
	return NULL;
}

static bool has_schedule(const struct dataset *spec, const char *name)
{
	for (size_t i = 0; i < spec->snapshot_count; i++)
		if (spec->snapshots[i].schedule && (!name || strcmp(spec->snapshots[i].name, name) == 0))
			return true;
	return false;
}

/* Returns NULL without memory. A change of the spec may have corrected what made a run fail. */
static struct policy_schedule *state_of(struct node_dataset *d, const struct snapshot_policy *policy)
{
	struct schedules *all = schedules_of(d);
	struct policy_schedule *s = find(d, policy->name);

	if (!all->items)
		all->items = mem_calloc(SNAPSHOT_POLICIES_MAX, sizeof *all->items);
	for (size_t i = 0; all->items && !s && i < SNAPSHOT_POLICIES_MAX; i++) {
		if (all->items[i].policy && has_schedule(d->set->spec, all->items[i].policy->name))
			continue;
		all->items[i] = (struct policy_schedule){0};
		s = &all->items[i];
	}
	if (s && s->policy != policy && !s->is_running) {
		s->policy = policy;
		s->time_s = 0;
	}
	return s;
}

static void note_end(struct node_dataset *d, struct policy_schedule *s, const char *error)
{
	int64_t delay_ns = s->tries > 1 ? RETRY_FACTOR * FIRST_RETRY_NS : FIRST_RETRY_NS;

	s->is_running = false;
	s->retry_ns = error && s->tries < TRIES_MAX ? clock_mono_ns() + delay_ns : 0;
	s->succeeded_s = error ? s->succeeded_s : s->time_s;
	(void)snprintf(s->error, sizeof s->error, "%s", error ? error : "");
	schedules_of(d)->due_ns = TASK_NOW;
}

void node_dataset_note_scheduled(struct node_dataset *d, const Larder__V1__SnapshotSpec *job,
				 const char *error)
{
	LOCK_GUARD(&d->lock);
	struct policy_schedule *s = find(d, job->policy);

	if (s && s->is_running)
		note_end(d, s, error);
	dataset_wake(d);
}

/* Datasets and clusters that share a destination get different names. node_dataset.lock is not held. */
static int start_job(struct node_dataset *d, const struct snapshot_policy *policy, int64_t time_s,
		     struct err *err)
{
	Larder__V1__JobSpec job = LARDER__V1__JOB_SPEC__INIT;
	Larder__V1__SnapshotSpec spec = LARDER__V1__SNAPSHOT_SPEC__INIT;
	char name[SNAPSHOT_NAME_MAX + 1], origin[SNAPSHOT_ORIGIN_BYTES], date[20] = "";
	struct tm tm;

	node_dataset_origin(d, origin);
	if (gmtime_r(&(time_t){time_s}, &tm))
		(void)strftime(date, sizeof date, "%Y%m%d-%H%M", &tm);
	(void)snprintf(name, sizeof name, "%s-%s-%08" PRIx32, policy->name, date,
		       crc32c(0, origin, strlen(origin)));
	spec.action = LARDER__V1__SNAPSHOT_SPEC__ACTION__CREATE;
	spec.name = name;
	spec.policy = policy->name;
	spec.path = policy->path ? policy->path : spec.path;
	spec.confirmed = spec.may_repeat = spec.is_scheduled = true;
	job.kind = LARDER__V1__JOB_SPEC__KIND__SNAPSHOT;
	job.namespace_ = policy->store->namespace_;
	job.dataset = policy->store->name;
	job.snapshot = &spec;
	return d->all->config.start_job(d->all->config.ctx, &job, err);
}

/* Returns when to look at @s again. node_dataset.lock is held, and released meanwhile. */
static int64_t advance(struct node_dataset *d, struct policy_schedule *s)
{
	const struct snapshot_policy *policy = s->policy;
	int64_t now_ns = clock_wall_ns(), next_s = INT32_MAX,
		time_s = cron_previous(policy->schedule, now_ns / NS_PER_S);
	struct err err = {0};

	if (!s->is_running && (time_s > s->time_s || (s->retry_ns && s->retry_ns <= clock_mono_ns()))) {
		s->tries = time_s > s->time_s ? 1 : s->tries + 1;
		s->time_s = time_s;
		s->retry_ns = 0;
		s->is_running = true;
		(void)pthread_mutex_unlock(&d->lock);
		int r = start_job(d, policy, time_s, &err);
		(void)pthread_mutex_lock(&d->lock);
		if (r)
			note_end(d, s, err_words(&err, r));
	}
	(void)!cron_next(policy->schedule, now_ns / NS_PER_S, &next_s, NULL);
	return MIN(due_or_never(s->retry_ns), clock_mono_ns() + MAX(next_s * NS_PER_S - now_ns, 0));
}

static void run_schedules(struct node_dataset *d)
{
	const struct dataset *spec = d->set->spec;
	struct schedules *all = schedules_of(d);

	all->due_ns = has_schedule(spec, NULL) ? clock_mono_ns() + CHECK_MAX_NS : 0;
	(void)pthread_mutex_unlock(&d->lock);
	bool is_builder = node_dataset_is_builder(d);
	(void)pthread_mutex_lock(&d->lock);
	for (size_t i = 0; i < spec->snapshot_count; i++) {
		struct policy_schedule *s =
			spec->snapshots[i].schedule ? state_of(d, &spec->snapshots[i]) : NULL;

		if (s && is_builder) {
			int64_t next_ns = advance(d, s);

			all->due_ns = MIN(all->due_ns, next_ns);
		} else if (s && !s->is_running) {
			*s = (struct policy_schedule){0};
		}
	}
}

static int64_t schedules_due_ns(const struct node_dataset *d)
{
	return d->all->retains && d->sources_ready && d->head.version && d->all->config.start_job
		       ? due_or_never(schedules_of(d)->due_ns)
		       : TASK_NEVER;
}

static void on_event(struct node_dataset *d, enum dataset_event event)
{
	if (event != DATASET_OBJECT_CHANGED && has_schedule(d->set->spec, NULL))
		schedules_of(d)->due_ns = TASK_NOW;
}

void schedules_report(const struct node_dataset *d, Larder__V1__DatasetStatus *status)
{
	const struct policy_schedule *items = schedules_of(d)->items;

	status->schedules =
		items ? mem_calloc(SNAPSHOT_POLICIES_MAX, sizeof(Larder__V1__ScheduleStatus *)) : NULL;
	for (const struct policy_schedule *s = items; status->schedules && s < items + SNAPSHOT_POLICIES_MAX;
	     s++) {
		Larder__V1__ScheduleStatus m = LARDER__V1__SCHEDULE_STATUS__INIT;
		char error[DATASET_ERROR_TEXT];

		if (!s->policy || !has_schedule(d->set->spec, s->policy->name))
			continue;
		m.policy = s->policy->name;
		m.succeeded_ns = s->succeeded_s * NS_PER_S;
		m.error = memcpy(error, s->error, sizeof error);
		if ((status->schedules[status->n_schedules] = message_copy(&m.base)))
			status->n_schedules++;
		if (*error)
			dataset_status_warn(status,
					    mem_printf("the scheduled snapshot of policy %s has failed: %s",
						       m.policy, error));
	}
}

static void destroy(struct node_dataset *d)
{
	(void)mem_free(schedules_of(d)->items);
}

const struct dataset_part schedules_part = {.size = sizeof(struct schedules),
					    .on_event = on_event,
					    .due_ns = schedules_due_ns,
					    .run = run_schedules,
					    .destroy = destroy};
