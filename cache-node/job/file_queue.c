#include "cache-node/job/file_queue.h"

#include "common/base/clock.h"
#include "common/base/human.h"
#include "common/base/json.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/base/task.h"
#include "common/message.h"

#define PROGRESS_NS   (500 * NS_PER_MS)
#define FILES_AT_ONCE 32u

struct step {
	struct file_queue *queue;
	file_step_fn *run;
	void *item;
};

/* ---- reporting ---- */

static void report(struct file_queue *q, bool is_over)
{
	Larder__V1__JobProgress p = LARDER__V1__JOB_PROGRESS__INIT;
	Larder__V1__Failure *failures[JOB_FAILURES_MAX];

	LOCK_GUARD(&q->lock);
	q->reported_ns = clock_mono_ns();
	q->counts.in_store = q->done[COPY_IN_STORE];
	q->counts.shared = q->done[COPY_SHARED];
	q->counts.through_node = q->done[COPY_THROUGH_NODE];
	q->counts.links = q->done[COPY_NO_CONTENT];
	q->counts.existing = q->done[COPY_EXISTED];
	q->counts.versions = q->done[COPY_VERSION];
	q->counts.reused = q->done[COPY_REUSED];
	q->counts.bytes_through_node = q->bytes_read;
	q->counts.keys_replaced = q->keys_replaced;
	q->counts.keys_dropped = q->keys_dropped;
	q->counts.tags_dropped = q->tags_dropped;
	q->counts.without_checksum = q->without_checksum;
	for (size_t i = 0; i < COPY_METHODS; i++)
		p.objects_done += q->done[i];
	for (size_t i = 0; i < q->failure_count; i++)
		failures[i] = &q->failures[i];
	p.id = q->request.spec->id;
	p.state = !is_over         ? LARDER__V1__JOB_PROGRESS__STATE__RUNNING
		  : !q->failed     ? LARDER__V1__JOB_PROGRESS__STATE__COMPLETE
		  : p.objects_done ? LARDER__V1__JOB_PROGRESS__STATE__PARTLY
				   : LARDER__V1__JOB_PROGRESS__STATE__FAILED;
	p.bytes_done = !is_over                       ? q->bytes_not_read + q->counts.bytes_through_node
		       : !q->failed && q->is_captured ? q->bytes
						      : q->bytes_done;
	p.bytes_per_second =
		(uint64_t)((double)p.bytes_done * 1e9 / (double)(q->reported_ns - q->started_ns + 1));
	if (q->is_counted) {
		p.objects_total = MAX(q->files, p.objects_done + q->failed);
		p.bytes_total = MAX(q->bytes, p.bytes_done);
		p.copy = &q->counts;
	}
	p.objects_failed = q->failed;
	p.failures = failures;
	p.n_failures = q->failure_count;
	p.captured = q->is_captured;
	if (q->awaited)
		p.message = message_text(q->awaited);
	p.snapshots = q->snapshots;
	p.n_snapshots = q->snapshot_count;
	q->is_cancelled |= !q->request.progress(q->request.ctx, &p);
}

void file_queue_report(struct file_queue *q)
{
	report(q, false);
}

/* The lock is held. */
static void note_error(struct file_queue *q, int code, const struct err *why)
{
	if (code && !q->error.code)
		(void)err_copy(&q->error, code, why);
}

static void report_if_due(struct file_queue *q)
{
	if (clock_mono_ns() - q->reported_ns < PROGRESS_NS)
		return;
	report(q, false);
	for (const struct queue_watcher *w = q->watchers; w < q->watchers + LENGTH(q->watchers); w++) {
		struct err why = {0};
		int r = w->check ? w->check(w->ctx, &why) : 0;

		if (r && !q->abort.code) {
			(void)err_copy(&q->abort, r, &why);
			cancel_request(q->request.cancel);
		}
	}
	q->reported_ns = clock_mono_ns(); /* slow watchers must not leave the next report due at once */
}

/* ---- steps ---- */

/* Waits until at most @most steps are running. */
static int await_steps(struct file_queue *q, uint32_t most, struct err *err)
{
	for (;;) {
		report_if_due(q);
		LOCK_GUARD(&q->lock);
		if (q->running > most)
			clock_cond_wait_until(&q->step_ended, &q->lock, q->reported_ns + PROGRESS_NS);
		else if (q->abort.code)
			return err_copy(err, q->abort.code, &q->abort);
		else if (q->is_cancelled || cancel_is_requested(q->request.cancel))
			return err_set(err, -ECANCELED, "the job was cancelled");
		else
			return q->error.code ? err_copy(err, q->error.code, &q->error) : 0;
	}
}

int file_queue_poll(struct file_queue *q, struct err *err)
{
	return await_steps(q, UINT32_MAX, err);
}

int file_queue_drain(struct file_queue *q, int status, struct err *err)
{
	int r = await_steps(q, 0, status ? NULL : err);

	/* A walk that was ended by a step's error puts its own path before that. */
	if (status && status == q->error.code)
		(void)err_copy(err, status, &q->error);
	q->error = (struct err){0};
	return status ? status : r;
}

static void run_step(void *ctx)
{
	struct step *s = ctx;
	struct file_queue *q = s->queue;
	struct err why = {0};
	int r = s->run(s->item, &why);

	(void)mem_free(s);
	LOCK_GUARD(&q->lock);
	note_error(q, r, &why);
	q->running--;
	(void)pthread_cond_signal(&q->step_ended);
}

int file_queue_start(struct file_queue *q, const char *subject, file_step_fn *step, void *item,
		     struct err *err)
{
	uint32_t at_once = q->request.spec->concurrency ? q->request.spec->concurrency : FILES_AT_ONCE;
	int r = await_steps(q, at_once - 1, err);

	if (r)
		return r;
	struct step *s = mem_dup(&(struct step){q, step, item}, sizeof *s);
	LOCK_GUARD(&q->lock);
	r = s ? task_spawn("copy", subject, run_step, s) : -ENOMEM;
	if (r) {
		(void)mem_free(s);
		return err_set(err, r, "cannot start a task: %s", err_text(r));
	}
	q->running++;
	return 0;
}

/* ---- results ---- */

void file_queue_note_done(struct file_queue *q, enum copy_method method, uint64_t size)
{
	LOCK_GUARD(&q->lock);
	q->done[method]++;
	q->bytes_done += size;
	q->bytes_not_read += method == COPY_THROUGH_NODE ? 0 : size;
}

void file_queue_reset_counts(struct file_queue *q)
{
	LOCK_GUARD(&q->lock);
	memset(q->done, 0, sizeof q->done);
	q->bytes_not_read = q->bytes_done = 0;
}

/* Without memory, the failure is counted but not named. */
void file_queue_note_failure(struct file_queue *q, const char *path, int code, const struct err *why)
{
	LOCK_GUARD(&q->lock);
	q->failed++;
	if (q->failure_count == JOB_FAILURES_MAX)
		return;
	Larder__V1__Failure *f = &q->failures[q->failure_count];
	larder__v1__failure__init(f);
	f->code = code;
	f->path = mem_strdup(path);
	f->message = f->path ? mem_strdup(err_words(why, code)) : NULL;
	if (f->message)
		q->failure_count++;
	else
		(void)mem_free(f->path);
}

bool file_queue_has_failures(struct file_queue *q)
{
	LOCK_GUARD(&q->lock);
	return q->failed != 0;
}

int file_queue_confirm(struct file_queue *q, uint64_t bytes, bool is_confirmed, struct err *err)
{
	char files[HUMAN_COUNT_MAX], size[16];
	uint64_t count = q->files - q->counts.planned_existing;

	bytes_format(bytes, size);
	if (!is_confirmed && (count > UNCONFIRMED_FILES || bytes > UNCONFIRMED_BYTES))
		return err_set(
			err, -E2BIG,
			"this would copy or read %s files and %s, whose storage and requests may be billed; add --yes to go on",
			human_count(count, files), size);
	q->is_counted = true;
	report(q, false);
	return 0;
}

struct file_queue *file_queue_new(const struct job_request *request)
{
	struct file_queue *q = mem_calloc(1, sizeof *q);

	if (!q)
		return NULL;
	q->request = *request;
	q->started_ns = q->reported_ns = clock_mono_ns();
	larder__v1__copy_counts__init(&q->counts);
	(void)pthread_mutex_init(&q->lock, NULL);
	clock_cond_init(&q->step_ended);
	return q;
}

struct file_queue *file_queue_free(struct file_queue *q)
{
	if (!q)
		return NULL;
	CHECK(!q->running);
	for (size_t i = 0; i < q->failure_count; i++) {
		(void)mem_free(q->failures[i].path);
		(void)mem_free(q->failures[i].message);
	}
	for (size_t i = 0; i < q->snapshot_count; i++)
		(void)message_free(&q->snapshots[i]->base);
	(void)mem_free(q->snapshots);
	for (size_t i = 0; i < q->counts.n_planned_paths; i++)
		(void)mem_free(q->counts.planned_paths[i].data);
	(void)mem_free(q->counts.planned_paths);
	(void)pthread_cond_destroy(&q->step_ended);
	(void)pthread_mutex_destroy(&q->lock);
	return mem_free(q);
}

int file_queue_run(const struct job_request *request, int (*run)(struct file_queue *queue, struct err *err),
		   struct err *err)
{
	struct file_queue *q = file_queue_new(request);

	if (!q)
		return err_set(err, -ENOMEM, "out of memory");
	int r = run(q, err);
	if (r && q->abort.code)
		r = err_copy(err, q->abort.code, &q->abort);
	if (!r)
		report(q, true);
	(void)file_queue_free(q);
	const Larder__V1__JobSpec *spec = request->spec;
	bool can_resume = !spec->copy || !spec->copy->consistent;
	int64_t at_ns = !spec->copy ? 0 : spec->when ? spec->when->time_ns : spec->copy->at_ns;
	char time[JSON_TIME_MAX];
	if (r == -ECANCELED && at_ns)
		return err_set(err, r, "the job was cancelled; run it again with the time %s to do the rest",
			       json_time_format(at_ns, true, time));
	return r == -ECANCELED ? err_set(err, r, "the job was cancelled; %s",
					 can_resume ? "run it again to do the rest"
						    : "remove what it has copied, and start again")
			       : r;
}
