/*
 * The life cycle of a job. It waits for its turn, for its dataset and for that dataset's sources; then it runs and ends.
 * Each job is a task until it has ended. The task and each client that follows the job hold a reference; without any, the job may
 * be forgotten.
 */
#include "cache-node/job/copy_job.h"
#include "cache-node/job/jobs_impl.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/snapshots.h"
#include "cache-node/job/scrub_job.h"
#include "cache-node/job/snapshot_job.h"
#include "cache-node/job/sync_job.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/message.h"

#define UNENDED_MAX 1280                 /* a preload for each dataset, and users' jobs */
#define AT_ONCE     16                   /* detached jobs that run together */
#define RETURN_NS   (15 * 60 * NS_PER_S) /* for a dataset to arrive again after a restart */
#define SETTLE_NS   NS_PER_S             /* after a worker died */
#define QUIET_NS    NS_PER_S             /* after which a client gets the same progress again */
#define GLOBS_SHOWN 8                    /* in a list of jobs */

/* ---- entries ---- */

struct entry *entry_free(struct entry *e)
{
	larder__v1__job__free_unpacked(e->job, NULL);
	return mem_free(e);
}

struct entry *entry_new(struct jobs *all, Larder__V1__Job *job)
{
	struct entry *e = mem_calloc(1, sizeof *e);

	if (e)
		*e = (struct entry){.all = all, .job = job, .number = job_number(job->spec->id)};
	return e;
}

static bool is_preload(const struct entry *e)
{
	return e->job->spec->preload != 0;
}

void jobs_forget_some(struct jobs *all)
{
	size_t ended = 0;

	list_for_each (l, &all->list)
		ended += LIST_ENTRY(l, struct entry, link)->ended &&
			 !is_preload(LIST_ENTRY(l, struct entry, link));
	list_for_each_safe (l, next, &all->list) {
		struct entry *e = LIST_ENTRY(l, struct entry, link);
		if (!e->ended || e->users || !(is_preload(e) ? e->replaced : ended > JOBS_ENDED_MAX))
			continue;
		ended -= !is_preload(e);
		list_remove(l);
		jobs_remove_file(e);
		(void)entry_free(e);
	}
}

void jobs_release(struct entry *e)
{
	struct jobs *all = e->all;

	e->users--;
	all->users--;
	jobs_forget_some(all);
	(void)pthread_cond_broadcast(&all->changed);
}

/* The lock is held. */
static void use(struct entry *e)
{
	e->users++;
	e->all->users++;
}

/* ---- running ---- */

/* Only detached jobs queue, and preloads do so separately. A user is waiting for any other job. The lock is held. */
static bool is_its_turn(const struct entry *e)
{
	size_t before = 0;

	list_for_each (l, &e->all->list) {
		const struct entry *other = LIST_ENTRY(l, struct entry, link);
		if (other == e)
			break;
		before += other->job->spec->detached && !other->ended && is_preload(other) == is_preload(e);
	}
	return !e->job->spec->detached || before < AT_ONCE;
}

/* Wakes the jobs at the front of the queue that @ended has left. The lock is held. */
static void advance_queue(const struct entry *ended)
{
	size_t count = 0;

	list_for_each (l, &ended->all->list) {
		struct entry *e = LIST_ENTRY(l, struct entry, link);
		if (e->job->spec->detached && !e->ended && is_preload(e) == is_preload(ended) &&
		    count++ < AT_ONCE)
			task_wake(&e->task);
	}
}

/* A job that no user waits for may have started before its dataset has arrived from the masters. */
static int find_dataset(struct entry *e, struct node_dataset **ret, struct err *err)
{
	const Larder__V1__JobSpec *spec = e->job->spec;
	char name[DATASET_FULL_MAX];

	(void)snprintf(name, sizeof name, "%s/%s", spec->namespace_, spec->dataset);
	if (spec->detached || spec->cluster)
		return datasets_wait_ready(e->all->datasets, name, clock_mono_ns() + RETURN_NS,
					   &e->task.cancel, ret, err);
	*ret = datasets_find(e->all->datasets, name);
	return *ret ? 0 : err_set(err, -ENOENT, "there is no dataset %s on this node", name);
}

static bool on_progress(void *ctx, const Larder__V1__JobProgress *progress)
{
	struct entry *e = ctx;
	struct jobs *all = e->all;
	Larder__V1__JobProgress *copy = message_copy(&progress->base), *old = copy;

	(void)pthread_mutex_lock(&all->lock);
	if (copy) {
		old = e->job->progress;
		e->job->progress = copy;
		e->news++;
		(void)pthread_cond_broadcast(&all->changed);
	}
	bool goes_on = !e->cancelled && !all->stopping;
	(void)pthread_mutex_unlock(&all->lock);
	if (old)
		larder__v1__job_progress__free_unpacked(old, NULL);
	return goes_on;
}

/* Frees the list of paths. Its length stays in the job. The lock is held. */
static void drop_paths(Larder__V1__JobSpec *spec)
{
	for (size_t i = 0; i < spec->n_paths; i++)
		(void)mem_free(spec->paths[i].data);
	(void)mem_free(spec->paths);
	spec->paths = NULL;
	spec->n_paths = 0;
}

/* The lock is held. */
static void note_end(struct entry *e, int r, const struct err *err)
{
	Larder__V1__JobProgress *p = e->job->progress;
	char *message = r ? mem_strdup(err_words(err, r)) : NULL;

	if (r)
		p->state = e->cancelled ? LARDER__V1__JOB_PROGRESS__STATE__CANCELLED
					: LARDER__V1__JOB_PROGRESS__STATE__FAILED;
	if (message)
		p->message = message; /* it had none before */
	p->code = r;
	e->job->ended_ns = clock_wall_ns();
	e->code = r;
	drop_paths(e->job->spec);
}

static const char *activity_of(const Larder__V1__JobSpec *spec)
{
	if (spec->copy)
		return spec->snapshot ? "restore" : spec->copy->at_ns ? "undelete" : "copy";
	return spec->snapshot                                    ? "snapshot"
	       : spec->kind == LARDER__V1__JOB_SPEC__KIND__SCRUB ? "scrub"
	       : spec->kind == LARDER__V1__JOB_SPEC__KIND__SYNC  ? "sync"
	       : spec->kind == LARDER__V1__JOB_SPEC__KIND__EVICT ? "evict"
								 : "load";
}

/* Returns 0, or -errno with a message. */
static int run(struct entry *e, struct err *err)
{
	const Larder__V1__JobSpec *spec = e->job->spec;

	task_set_activity(&e->task, activity_of(spec));
	if (spec->kind == LARDER__V1__JOB_SPEC__KIND__SCRUB)
		return scrub_job_run(e->all->cache, e->all->volumes, spec, on_progress, e, err);
	CLEANUP(datasets_unref) struct node_dataset *d = NULL;
	int r = find_dataset(e, &d, err);
	if (r)
		return r;
	const struct job_request q = {e->all->datasets, e->all->volumes, d, spec,
				      e->all->dir_fd,   on_progress,     e, &e->task.cancel};
	if (spec->copy || spec->snapshot)
		return spec->copy ? copy_job_run(&q, err) : snapshot_job_run(&q, err);
	if (spec->kind == LARDER__V1__JOB_SPEC__KIND__SYNC)
		return sync_job_run(d, e->all->volumes, spec, on_progress, e, &e->task.cancel, err);
	return job_run(d, e->all->volumes, e->all->dir_fd, spec, on_progress, e, &e->task.cancel, err);
}

static void tell_schedule(const struct entry *e, const char *error)
{
	char name[DATASET_FULL_MAX];

	(void)snprintf(name, sizeof name, "%s/%s", e->job->spec->namespace_, e->job->spec->dataset);
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(e->all->datasets, name);
	if (d)
		node_dataset_note_scheduled(d, e->job->spec->snapshot, error);
	if (error)
		log_write(LOG_WARN, "a scheduled snapshot has failed",
			  LOG_STR("dataset", e->job->spec->dataset),
			  LOG_STR("namespace", e->job->spec->namespace_), LOG_STR("error", error), NULL);
}

static int64_t run_job(void *entry)
{
	struct entry *e = entry;
	struct jobs *all = e->all;
	struct err err = {0};

	(void)pthread_mutex_lock(&all->lock);
	bool is_cancelled = e->cancelled || all->stopping, may_start = is_its_turn(e);
	(void)pthread_mutex_unlock(&all->lock);
	if (!is_cancelled && clock_mono_ns() < e->from_ns)
		return e->from_ns;
	if (!is_cancelled && !may_start)
		return TASK_NEVER;
	int r = is_cancelled ? err_set(&err, -ECANCELED, "the job was cancelled") : run(e, &err);
	if (e->job->spec->snapshot && e->job->spec->snapshot->is_scheduled)
		tell_schedule(e, r ? err_words(&err, r) : NULL);
	(void)pthread_mutex_lock(&all->lock);
	bool is_resumed_later = all->stopping && !e->cancelled;
	note_end(e, r, &err);
	(void)pthread_mutex_unlock(&all->lock);
	r = e->job->spec->detached && !is_resumed_later ? jobs_save(e) : 0;
	if (r)
		log_write(LOG_WARN, "cannot record that a job finished; it will run again",
			  LOG_STR("job", e->job->spec->id), LOG_STR("error", err_text(r)), NULL);
	return TASK_DONE;
}

/* Clients learn of the end only after it has been saved, because they may then stop the node. */
static void finish_job(void *entry)
{
	struct entry *e = entry;

	LOCK_GUARD(&e->all->lock);
	e->ended = true;
	e->news++;
	advance_queue(e);
	jobs_release(e);
}

/* Starts the task of a job that is on the list, or else takes it off. Returns 0 or -errno. The lock is held. */
static int start(struct entry *e)
{
	const Larder__V1__JobSpec *spec = e->job->spec;
	const struct task_config config = {
		.name = "job", .subject = e->subject, .run = run_job, .finish = finish_job, .ctx = e};

	(void)snprintf(e->subject, sizeof e->subject, *spec->dataset ? "%s %s/%s" : "%s", spec->id,
		       spec->namespace_, spec->dataset);
	int r = task_start(&e->task, &config, TASK_NOW);

	if (r)
		list_remove(&e->link);
	else
		use(e);
	return r;
}

/* ---- starting ---- */

/* A job that waits, owned by the caller. */
static Larder__V1__Job *job_of(const Larder__V1__JobSpec *from, uint64_t number)
{
	char id[JOB_ID_BYTES];
	Larder__V1__JobSpec spec = *from;
	Larder__V1__JobProgress progress = LARDER__V1__JOB_PROGRESS__INIT;
	Larder__V1__Job job = LARDER__V1__JOB__INIT;

	job_id(number, id);
	spec.id = id;
	progress.id = id;
	job.spec = &spec;
	job.progress = &progress;
	job.started_ns = clock_wall_ns();
	job.paths = spec.n_paths;
	return message_copy(&job.base);
}

/* Returns the number for a new job, or 0 if too many are queued or running. */
static uint64_t take_number(struct jobs *all)
{
	size_t unended = 0;

	(void)pthread_mutex_lock(&all->lock);
	list_for_each (l, &all->list)
		unended += !LIST_ENTRY(l, struct entry, link)->ended;
	uint64_t number = unended < UNENDED_MAX ? ++all->last : 0;
	(void)pthread_mutex_unlock(&all->lock);
	return number;
}

int jobs_begin(struct jobs *all, const Larder__V1__JobSpec *spec, struct entry **ret, struct err *err)
{
	uint64_t number = take_number(all);

	if (!number)
		return err_set(err, -EAGAIN,
			       "%d jobs are already queued or running; cancel one, or try again later",
			       UNENDED_MAX);
	Larder__V1__Job *job = job_of(spec, number);
	struct entry *e = job ? entry_new(all, job) : NULL;
	if (!e) {
		if (job)
			larder__v1__job__free_unpacked(job, NULL);
		return err_set(err, -ENOMEM, "out of memory");
	}
	int r = spec->detached ? jobs_save(e) : 0;
	if (r) {
		(void)entry_free(e);
		return err_set(err, r, "cannot save the job in the state directory: %s", err_text(r));
	}
	(void)pthread_mutex_lock(&all->lock);
	list_push_back(&all->list, &e->link);
	r = start(e);
	if (!r)
		use(e);
	(void)pthread_mutex_unlock(&all->lock);
	if (r) {
		jobs_remove_file(e);
		(void)entry_free(e);
		return err_set(err, r, "cannot start a thread for a job: %s", err_text(r));
	}
	*ret = e;
	return 0;
}

/* Reports the progress, which includes the failures only at the end. The lock is held, and released meanwhile. */
static bool report_progress(struct entry *e, job_progress_fn progress, void *ctx)
{
	Larder__V1__JobProgress current = *e->job->progress;

	current.n_failures = e->ended ? current.n_failures : 0;
	Larder__V1__JobProgress *now = message_copy(&current.base);
	if (!now)
		return true; /* the next news may get through */
	(void)pthread_mutex_unlock(&e->all->lock);
	bool goes_on = progress(ctx, now);
	larder__v1__job_progress__free_unpacked(now, NULL);
	(void)pthread_mutex_lock(&e->all->lock);
	return goes_on;
}

/* Follows a job until it ends or the client disconnects. The lock is held, and released meanwhile. */
static int follow(struct entry *e, job_progress_fn progress, void *ctx, struct err *err)
{
	uint64_t seen = 0;

	while (!e->ended) {
		/* Only sending shows that the client has gone, and a job that waits for its store reports nothing. */
		int64_t until_ns = clock_mono_ns() + QUIET_NS;

		while (e->news == seen && clock_mono_ns() < until_ns)
			clock_cond_wait_until(&e->all->changed, &e->all->lock, until_ns);
		seen = e->news; /* there may be more while the lock is given up */
		if (!e->ended && !report_progress(e, progress, ctx)) {
			jobs_request_cancel(e);
			return err_set(err, -ECANCELED, "the client disconnected");
		}
	}
	if (e->code == -ECANCELED && e->all->is_exiting)
		return err_set(err, -ERR_UNREACHABLE, "the node's worker is stopping; run the command again");
	if (e->code)
		return err_set(err, e->code, "%s", e->job->progress->message);
	(void)report_progress(e, progress, ctx);
	return 0;
}

int jobs_run(struct jobs *all, const Larder__V1__JobSpec *spec, job_progress_fn progress, void *ctx,
	     struct err *err)
{
	struct entry *e;
	int r = job_spec_check(spec, err);

	if (!r && spec->preload)
		r = err_set(err, -EINVAL, "a preload can only be requested by spec.preload");
	if (!r && spec->snapshot && spec->snapshot->is_scheduled)
		r = err_set(err, -EINVAL, "a scheduled snapshot can only be requested by spec.snapshots");
	if (!r)
		r = jobs_begin(all, spec, &e, err);
	if (r)
		return r;
	(void)pthread_mutex_lock(&all->lock);
	if (spec->detached)
		(void)report_progress(e, progress, ctx);
	else
		r = follow(e, progress, ctx, err);
	jobs_release(e);
	(void)pthread_mutex_unlock(&all->lock);
	return r;
}

int jobs_start(struct jobs *all, const Larder__V1__JobSpec *spec, struct err *err)
{
	struct entry *e;
	int r = jobs_begin(all, spec, &e, err);

	if (r)
		return r;
	LOCK_GUARD(&all->lock);
	jobs_release(e);
	return 0;
}

int jobs_share(struct jobs *all, const Larder__V1__JobSpec *of_all, char ret_id[JOB_ID_BYTES],
	       struct err *err)
{
	Larder__V1__JobSpec spec = *of_all;
	struct entry *e;

	spec.cluster = true;
	spec.detached = false; /* the masters keep it */
	spec.preload = 0;
	int r = job_spec_check(&spec, err);
	if (!r)
		r = jobs_begin(all, &spec, &e, err);
	if (r)
		return r;
	(void)pthread_mutex_lock(&all->lock);
	job_id(e->number, ret_id);
	jobs_release(e);
	(void)pthread_mutex_unlock(&all->lock);
	return 0;
}

/* ---- listing ---- */

Larder__V1__Job *jobs_view(const struct entry *e, bool alone)
{
	Larder__V1__Job job = *e->job;
	Larder__V1__JobSpec spec = *job.spec;
	Larder__V1__JobProgress progress = *job.progress;

	spec.n_paths = 0;
	spec.n_globs = alone ? spec.n_globs : MIN(spec.n_globs, (size_t)GLOBS_SHOWN);
	progress.n_failures = alone ? progress.n_failures : 0;
	progress.n_snapshots = alone ? progress.n_snapshots : 0;
	job.spec = &spec;
	job.progress = &progress;
	job.ended_ns = e->ended ? job.ended_ns : 0;
	return message_copy(&job.base);
}

/* The lock is held. */
static struct entry *find(struct jobs *all, const char *id, struct err *err)
{
	uint64_t number = job_number(id);

	list_for_each (l, &all->list)
		if (LIST_ENTRY(l, struct entry, link)->number == number)
			return LIST_ENTRY(l, struct entry, link);
	(void)err_set(err, -ENOENT, "there is no job \"%.40s\"; see larder jobs", id);
	return NULL;
}

/* The lock is held. */
static int add_views(struct jobs *all, const struct entry *only, Larder__V1__JobsReply *reply)
{
	size_t count = 0;

	list_for_each (l, &all->list)
		count++;
	reply->jobs = mem_calloc(count + 1, sizeof(Larder__V1__Job *));
	if (!reply->jobs)
		return -ENOMEM;
	for (struct list *l = all->list.prev; l != &all->list; l = l->prev) {
		const struct entry *e = LIST_ENTRY(l, struct entry, link);
		if (only && only != e)
			continue;
		Larder__V1__Job *job = jobs_view(e, only != NULL);
		if (!job)
			return -ENOMEM;
		reply->jobs[reply->n_jobs++] = job;
	}
	return 0;
}

int jobs_list(struct jobs *all, const char *id, Larder__V1__JobsReply **ret, struct err *err)
{
	Larder__V1__JobsReply *reply = mem_alloc(sizeof *reply);

	if (!reply)
		return err_set(err, -ENOMEM, "out of memory");
	larder__v1__jobs_reply__init(reply);
	(void)pthread_mutex_lock(&all->lock);
	const struct entry *only = id[0] ? find(all, id, err) : NULL;
	int r = id[0] && !only ? -ENOENT : add_views(all, only, reply);
	(void)pthread_mutex_unlock(&all->lock);
	if (r)
		larder__v1__jobs_reply__free_unpacked(reply, NULL);
	else
		*ret = reply;
	return r;
}

/* ---- cancelling ---- */

void jobs_request_cancel(struct entry *e)
{
	e->cancelled |= !e->ended;
	task_wake(&e->all->canceller);
}

/* Returns a job whose token has yet to be cancelled, or NULL. The lock is held. */
static struct entry *next_to_cancel(struct jobs *all)
{
	list_for_each (l, &all->list) {
		struct entry *e = LIST_ENTRY(l, struct entry, link);
		if ((e->cancelled || all->stopping) && !e->ended && !cancel_is_requested(&e->task.cancel))
			return e;
	}
	return NULL;
}

/* Cancelling a token takes the lock that its job waits with, which comes before the locks of those who ask for that. */
static int64_t run_canceller(void *jobs)
{
	struct jobs *all = jobs;

	LOCK_GUARD(&all->lock);
	for (struct entry *e; (e = next_to_cancel(all)); jobs_release(e)) {
		use(e);
		(void)pthread_mutex_unlock(&all->lock);
		cancel_request(&e->task.cancel);
		task_wake(&e->task);
		(void)pthread_mutex_lock(&all->lock);
	}
	return TASK_NEVER;
}

/* The lock is held, and released meanwhile. */
static void cancel(struct entry *e)
{
	use(e);
	jobs_request_cancel(e);
	while (!e->ended)
		(void)pthread_cond_wait(&e->all->changed, &e->all->lock);
	jobs_release(e);
}

int jobs_cancel(struct jobs *all, const char *id, struct err *err)
{
	(void)pthread_mutex_lock(&all->lock);
	struct entry *e = find(all, id, err);
	if (e)
		cancel(e);
	(void)pthread_mutex_unlock(&all->lock);
	return e ? 0 : -ENOENT;
}

void jobs_abandon(struct jobs *all, const char *id)
{
	(void)pthread_mutex_lock(&all->lock);
	struct entry *e = find(all, id, NULL);
	if (e)
		jobs_request_cancel(e);
	(void)pthread_mutex_unlock(&all->lock);
}

void jobs_stop_attached(struct jobs *all)
{
	LOCK_GUARD(&all->lock);
	all->is_exiting = true;
	list_for_each (l, &all->list) {
		struct entry *e = LIST_ENTRY(l, struct entry, link);
		if (!e->job->spec->detached && !e->job->spec->cluster)
			jobs_request_cancel(e);
	}
}

static bool is_named(const char *full_name, const char *namespace_, const char *name)
{
	const char *rest = text_after(full_name, namespace_);

	return rest && *rest == '/' && strcmp(rest + 1, name) == 0;
}

bool jobs_is_of(const struct entry *e, const char *dataset)
{
	const Larder__V1__JobSpec *spec = e->job->spec;

	return is_named(dataset, spec->namespace_, spec->dataset) ||
	       (spec->copy && is_named(dataset, spec->copy->to_namespace, spec->copy->to_dataset)) ||
	       (spec->snapshot &&
		is_named(dataset, spec->snapshot->data_namespace, spec->snapshot->data_dataset));
}

/* Returns a job of that dataset that has not ended, or NULL. The lock is held. */
static struct entry *find_of(struct jobs *all, const char *dataset)
{
	list_for_each (l, &all->list)
		if (!LIST_ENTRY(l, struct entry, link)->ended &&
		    jobs_is_of(LIST_ENTRY(l, struct entry, link), dataset))
			return LIST_ENTRY(l, struct entry, link);
	return NULL;
}

void jobs_leaving(struct jobs *all, const char *dataset)
{
	struct entry *e;

	(void)pthread_mutex_lock(&all->lock);
	list_for_each (l, &all->list)
		LIST_ENTRY(l, struct entry, link)->replaced |=
			jobs_is_of(LIST_ENTRY(l, struct entry, link), dataset);
	while ((e = find_of(all, dataset)) != NULL)
		cancel(e);
	jobs_forget_some(all);
	(void)pthread_mutex_unlock(&all->lock);
}

/* ---- start and stop ---- */

/* Resumes the jobs that had not ended. After a crash they start late, so that reads are served even if a job causes the crashes. */
static void resume_jobs(struct jobs *all, bool new_node)
{
	int64_t from_ns = new_node ? 0 : clock_mono_ns() + SETTLE_NS;

	(void)pthread_mutex_lock(&all->lock);
	list_for_each_safe (l, next, &all->list) {
		struct entry *e = LIST_ENTRY(l, struct entry, link);
		if (e->ended)
			continue;
		e->from_ns = from_ns;
		int r = start(e);
		log_write(r ? LOG_ERROR : LOG_INFO,
			  r ? "a job is postponed until the next start" : "resuming a job",
			  LOG_STR("job", e->job->spec->id), LOG_STR("error", r ? err_text(r) : ""), NULL);
		if (r)
			(void)entry_free(e);
	}
	(void)pthread_mutex_unlock(&all->lock);
}

/* Forgets the finished preloads, so that they run again. One that a user has cancelled stays cancelled. */
static void forget_preloads(struct jobs *all)
{
	(void)pthread_mutex_lock(&all->lock);
	list_for_each (l, &all->list) {
		struct entry *e = LIST_ENTRY(l, struct entry, link);
		e->replaced = is_preload(e) && e->ended &&
			      e->job->progress->state != LARDER__V1__JOB_PROGRESS__STATE__CANCELLED;
	}
	jobs_forget_some(all);
	(void)pthread_mutex_unlock(&all->lock);
}

int jobs_new(struct datasets *datasets, struct volumes *volumes, struct cache *cache, int state_fd,
	     bool new_node, struct jobs **ret)
{
	struct jobs *all = mem_calloc(1, sizeof *all);

	if (!all)
		return -ENOMEM;
	all->datasets = datasets;
	all->volumes = volumes;
	all->cache = cache;
	(void)pthread_mutex_init(&all->lock, NULL);
	clock_cond_init(&all->changed);
	list_init(&all->list);
	int r = task_start(&all->canceller,
			   &(struct task_config){.name = "job-cancel", .run = run_canceller, .ctx = all},
			   TASK_NEVER);
	if (r) {
		(void)mem_free(all);
		return r;
	}
	jobs_load_files(all, state_fd);
	if (new_node)
		forget_preloads(all);
	resume_jobs(all, new_node);
	*ret = all;
	return 0;
}

struct jobs *jobs_free(struct jobs *all)
{
	if (!all)
		return NULL;
	(void)pthread_mutex_lock(&all->lock);
	all->stopping = true;
	task_wake(&all->canceller);
	while (all->users)
		(void)pthread_cond_wait(&all->changed, &all->lock);
	(void)pthread_mutex_unlock(&all->lock);
	task_stop(&all->canceller);
	list_for_each_safe (l, next, &all->list)
		(void)entry_free(LIST_ENTRY(l, struct entry, link));
	(void)fd_close(all->dir_fd);
	(void)pthread_mutex_destroy(&all->lock);
	(void)pthread_cond_destroy(&all->changed);
	return mem_free(all);
}

int jobs_temp_dir_fd(const struct jobs *all)
{
	return all->dir_fd;
}
