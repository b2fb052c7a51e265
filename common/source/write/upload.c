/*
 * Multipart uploads: the record of their parts, and whole objects sent as parallel parts.
 */
#include <stdio.h>

#include "common/base/fd.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/source/write/description.h"
#include "common/source/write/web_call.h"
#include "common/source/write/upload_window.h"
#include "common/trace/trace.h"

/* Further threads that read and checksum parts: of one upload, and of the process. */
enum { SENDERS_MAX = 7, PARTS_PER_SENDER = 2 };
#define PROCESS_SENDERS (upload_scale(1, 2, 64) / 2 - 1)

static atomic_uint senders_running;

/* Parts to send or copy. */
struct part_run {
	struct write_job *job;
	struct source_upload *upload;
	const struct source_body *body;
	uint64_t body_offset; /* where the body starts in the object */
	const struct source_original *from;
	struct planned_part *parts;
	uint32_t count;
	bool reads_in_parallel; /* several threads may read the body */
};

/* Passes on @rc, or turns it into the request to start anew. */
static int adapted(struct write_job *job, const struct source_upload *u, int rc)
{
	const struct write_driver *d = write_driver_of(job);

	if (!rc || !d->adapt || !d->adapt(job, u, rc))
		return rc;
	job->again = true;
	return -ESTALE;
}

int upload_begin(struct write_job *job, bool has_copies, struct source_upload **ret)
{
	const struct write_driver *d = write_driver_of(job);
	CLEANUP(source_upload_free) struct source_upload *u = mem_alloc(sizeof *u);

	if (u) {
		*u = (struct source_upload){.writer = *job->writer,
					    .key = mem_strdup(job->key),
					    .kept = mem_alloc(sizeof *u->kept),
					    .has_copies = has_copies,
					    .record_fd = -1,
					    .dir_fd = -1,
					    .fd = -1};
		(void)pthread_mutex_init(&u->lock, NULL);
	}
	if (!u || !u->key || !u->kept)
		return err_set(job->err, -ENOMEM, "out of memory");
	description_copy(u->kept, &job->attributes);
	if (u->kept->overflows)
		return write_fail(job, -EFBIG, "the object has too much metadata");
	write_temporary_name(u->name);
	int rc = d->begin ? adapted(job, u, d->begin(job, u)) : 0;
	if (rc)
		return rc;
	u->begun = true;
	u->record_fd = d->discard ? record_open(job, u->name, u->id) : -1;
	*ret = TAKE(u);
	return 0;
}

int source_upload_begin(const struct source_writer *w, const char *key,
			const struct source_attributes *attributes, struct source_upload **ret,
			struct err *err)
{
	struct write_job job = write_job_of(w, key, NULL, attributes, err);
	CLEANUP(mem_free) void *inherited = NULL;
	int rc = write_validate(&job);

	if (rc == 0 && !w->source->writes->complete)
		rc = write_fail(&job, -EOPNOTSUPP, "this kind of store has no multipart uploads");
	if (rc == 0)
		rc = write_resolve(&job, NULL, &inherited);
	return rc ? rc : upload_begin(&job, false, ret);
}

void source_upload_set_writer(struct source_upload *u, const struct source_writer *w)
{
	u->writer = *w;
}

static void upload_free(struct source_upload *u, bool clean)
{
	record_close(&u->writer, u->name, u->record_fd, clean);
	(void)fd_close(u->fd);
	(void)fd_close(u->dir_fd);
	(void)pthread_mutex_destroy(&u->lock);
	mem_free(u->parts);
	mem_free(u->id);
	mem_free(u->base_key);
	mem_free(u->kept);
	mem_free(u->key);
	mem_free(u);
}

void source_upload_abandon(struct source_upload *u)
{
	if (u)
		upload_free(u, false);
}

struct source_upload *source_upload_free(struct source_upload *u)
{
	if (!u)
		return NULL;
	const struct source_writer brief = write_cleanup_writer(&u->writer);
	const struct write_driver *d = brief.source->writes;
	bool leaves = u->begun && d->discard && (!u->completed || d->discards_completed);
	u->fd = fd_close(u->fd); /* NFS would rename an open file instead of deleting it */
	upload_free(u, !leaves || d->discard(&(struct write_job){.writer = &brief, .key = u->key}, u->name,
					     u->id) == 0);
	return NULL;
}

/* ---- parts ---- */

/* Records @part as not sent, and with it all that it overlaps: in a file it overwrites them. */
static int open_part(const struct part_run *run, const struct planned_part *part)
{
	struct source_upload *u = run->upload;
	LOCK_GUARD(&u->lock);

	if (u->composed)
		return write_fail(run->job, -ESTALE, "the parts of the upload were merged already");
	if (part->index >= u->part_count) {
		struct upload_part *more = mem_resize(u->parts, part->index + 1, sizeof *more);
		if (!more)
			return write_fail(run->job, -ENOMEM, NULL);
		memset(more + u->part_count, 0, (part->index + 1 - u->part_count) * sizeof *more);
		u->parts = more;
		u->part_count = part->index + 1;
	}
	for (struct upload_part *p = u->parts; p < u->parts + u->part_count; p++)
		if (p->offset < part->offset + part->size && part->offset < p->offset + p->size)
			p->sent = false;
	u->parts[part->index] =
		(struct upload_part){.offset = part->offset, .size = part->size, .copied = part->copied};
	return 0;
}

static int prepare_part(void *ctx, uint32_t i, struct web_call *call)
{
	const struct part_run *run = ctx;
	const struct write_driver *d = write_driver_of(run->job);
	const struct planned_part *part = &run->parts[i];
	int rc = open_part(run, part);

	if (part->copied) {
		d->copy_range(run->job->writer->source, part->from ? part->from : run->from, part, call);
	} else {
		call->body = run->body;
		call->offset = part->offset - run->body_offset;
		call->length = part->size;
	}
	return rc ? rc : d->part_call(run->job, run->upload, part->index, call);
}

/* @call is NULL if the part needed none. */
static int part_sent(void *ctx, uint32_t i, struct web_call *call)
{
	const struct part_run *run = ctx;
	const struct write_driver *d = write_driver_of(run->job);
	LOCK_GUARD(&run->upload->lock);
	struct upload_part *part = &run->upload->parts[run->parts[i].index];
	int rc = call && d->part_done ? d->part_done(run->job, part, call) : 0;

	part->sent = rc == 0;
	return rc;
}

/* A range of a body as a body of its own. */
struct slice {
	const struct source_body *body;
	uint64_t offset;
};

static int read_slice(void *ctx, void *buffer, size_t len, uint64_t offset)
{
	const struct slice *s = ctx;

	return s->body->read(s->body->ctx, buffer, len, s->offset + offset);
}

static bool needs_call(const struct write_driver *d, const struct planned_part *part)
{
	return part->copied ? d->copy_range != NULL : d->part_call && (part->size || !d->omits_empty_parts);
}

static int place_without_call(struct part_run *run, uint32_t i)
{
	const struct write_driver *d = write_driver_of(run->job);
	const struct planned_part *part = &run->parts[i];
	struct slice slice = {run->body, part->offset - run->body_offset};
	int rc = open_part(run, part);

	if (rc == 0 && part->copied)
		rc = d->copy_part(run->job, run->upload, part->from ? part->from : run->from, part);
	else if (rc == 0 && part->size)
		rc = d->write_part(run->job, run->upload, part->offset,
				   &(struct source_body){part->size, read_slice, &slice});
	return rc ? rc : part_sent(run, i, NULL);
}

/* A further thread of a run. It has its own copy of the job, for the error message. */
struct sender {
	pthread_t thread;
	struct part_run run;
	struct write_job job;
	struct web_batch_progress *progress;
	struct trace_context trace;
	struct err err;
	int rc;
};

static void *sender_main(void *arg)
{
	struct sender *s = arg;

	(void)pthread_setname_np(pthread_self(), "upload-parts");
	TRACE_SCOPE(s->trace);
	s->rc = web_batch_join(
		&s->job,
		&(struct web_batch){s->run.count, prepare_part, part_sent, &s->run, s->run.body != NULL},
		s->progress);
	senders_running--;
	return NULL;
}

static bool sender_start(struct sender *s, const struct part_run *run, uint32_t calls,
			 struct web_batch_progress *progress)
{
	*s = (struct sender){.run = *run, .job = *run->job, .progress = progress, .trace = trace_current};
	s->run.job = &s->job;
	s->run.count = calls;
	s->job.err = &s->err;
	if (senders_running++ < PROCESS_SENDERS && pthread_create(&s->thread, NULL, sender_main, s) == 0)
		return true;
	senders_running--;
	return false;
}

/* Sends the first @calls parts. */
static int run_calls(struct part_run *run, uint32_t calls)
{
	uint32_t wanted = run->reads_in_parallel ? MIN((calls - 1) / PARTS_PER_SENDER, (uint32_t)SENDERS_MAX)
						 : 0,
		 count = 0;
	struct sender *senders = wanted ? mem_calloc(wanted, sizeof *senders) : NULL;
	struct web_batch_progress progress = {0};

	while (senders && count < wanted && sender_start(&senders[count], run, calls, &progress))
		count++;
	int rc = web_batch_join(run->job,
				&(struct web_batch){calls, prepare_part, part_sent, run, run->body != NULL},
				&progress);
	for (uint32_t i = 0; i < count; i++) {
		(void)pthread_join(senders[i].thread, NULL);
		if (senders[i].rc)
			rc = err_copy(run->job->err, senders[i].rc, &senders[i].err);
	}
	mem_free(senders);
	return rc;
}

static int send_parts(struct part_run *run)
{
	uint32_t calls = 0;
	int rc = 0;

	for (uint32_t i = 0; rc == 0 && i < run->count; i++) {
		if (needs_call(write_driver_of(run->job), &run->parts[i]))
			run->parts[calls++] = run->parts[i];
		else
			rc = place_without_call(run, i);
	}
	if (rc == 0 && calls)
		rc = run_calls(run, calls);
	return adapted(run->job, run->upload, rc);
}

int source_upload_part(struct source_upload *u, uint32_t index, uint64_t offset,
		       const struct source_body *body, struct err *err)
{
	struct write_job job = {.writer = &u->writer, .key = u->key, .err = err};
	struct planned_part part = {.offset = offset, .size = body->size, .index = index};

	if (index >= SOURCE_PARTS_MAX || body->size > SOURCE_PART_BYTES_MAX)
		return write_fail(&job, -EFBIG, "an upload has at most 10,000 parts of 4,000 MiB");
	if (u->completed || offset % SOURCE_PART_BYTES)
		return write_fail(
			&job, -EINVAL,
			"a part must start at a multiple of 16 MiB, in an upload that is not complete");
	return send_parts(&(struct part_run){
		.job = &job, .upload = u, .body = body, .body_offset = offset, .parts = &part, .count = 1});
}

/* ---- completion ---- */

static int complete(struct write_job *job, struct source_upload *u, uint32_t count)
{
	bool store_decides = job->condition.kind == SOURCE_IF_ABSENT && write_store_decides(job);
	int rc = job->is_probe || store_decides ? 0 : write_check_condition(job);

	if (rc == 0)
		rc = adapted(job, u, write_driver_of(job)->complete(job, u, count));
	u->completed |= rc == 0;
	return rc;
}

int source_upload_complete(struct source_upload *u, uint32_t count, const struct source_condition *condition,
			   struct source_object *ret, struct err *err)
{
	struct write_job job = write_job_of(&u->writer, u->key, condition, &u->kept->attributes, err);
	uint64_t size = 0;

	for (uint32_t i = 0; i == 0 || i < count; i++) {
		if (i >= MIN(count, u->part_count) || !u->parts[i].sent || u->parts[i].offset != size)
			return write_fail(&job, -EINVAL,
					  "the parts of the upload are incomplete or not contiguous");
		size += u->parts[i].size;
	}
	int rc = write_finish(&job, u->completed ? 0 : complete(&job, u, count), size, ret);
	return write_is_unexplained(&job, rc) ? -ESTALE : rc; /* source_put() has other ways */
}

/* ---- whole objects ---- */

/* How many ranges are whole objects that follow each other from the start of the body, which has @size. */
static size_t count_whole_objects(const struct source_reuse *reuse, uint64_t size)
{
	size_t count = 0;

	for (uint64_t at = 0; count < reuse->range_count; at += reuse->ranges[count++].length) {
		const struct source_range *r = &reuse->ranges[count];
		bool is_whole = r->from ? r->length == r->from->size
					: !at && r->length == reuse->base.size &&
						  r->length >= MIN(PART_BYTES_MIN, size);
		if (!is_whole || r->offset != at || at + r->length > size)
			break;
	}
	return count;
}

/* Sets the parts of @run, which the caller frees. */
static int plan(struct part_run *run, uint64_t size, const struct source_reuse *reuse)
{
	const struct write_driver *d = write_driver_of(run->job);
	size_t ranges = reuse && (d->copy_range || d->copy_part) ? reuse->range_count : 0;

	if (ranges && d->copies_whole_objects)
		ranges = count_whole_objects(reuse, size);
	const struct source_range *list = ranges ? reuse->ranges : NULL;
	size_t equal_ranges = size && atomic_load(&run->job->writer->source->needs_equal_parts) ? ranges : 0;
	if (equal_ranges || part_plan(size, list, ranges, d->copies_whole_objects, NULL) > SOURCE_PARTS_MAX)
		ranges = 0;
	uint64_t step = reuse && size ? reuse->part_bytes : 0;
	size_t count = step ? part_plan_even(size, step, NULL)
			    : part_plan(size, list, ranges, d->copies_whole_objects, NULL);
	if (size / SOURCE_PARTS_MAX > SOURCE_PART_BYTES_MAX - 4 * SOURCE_PART_BYTES)
		return write_fail(run->job, -EFBIG, NULL);
	if (!(run->parts = mem_calloc(count, sizeof *run->parts)))
		return write_fail(run->job, -ENOMEM, NULL);
	run->count = (uint32_t)(step ? part_plan_even(size, step, run->parts)
				     : part_plan(size, list, ranges, d->copies_whole_objects, run->parts));
	part_plan_mark_copies(run->parts, equal_ranges ? run->count : 0, list, equal_ranges);
	return 0;
}

static bool has_copies(const struct part_run *run)
{
	for (uint32_t i = 0; i < run->count; i++)
		if (run->parts[i].copied)
			return true;
	return false;
}

static bool appends(const struct part_run *run)
{
	for (uint32_t i = 1; i < run->count; i++)
		if (run->parts[i].copied)
			return false;
	return run->count && run->parts[0].copied && !run->parts[0].from;
}

bool upload_can_reuse(const struct write_job *job, uint64_t size, const struct source_reuse *reuse)
{
	struct write_job quiet = {.writer = job->writer, .key = job->key};
	struct part_run run = {.job = &quiet};
	bool copies = reuse && reuse->range_count && size >= PART_BYTES_MIN && plan(&run, size, reuse) == 0 &&
		      has_copies(&run);

	mem_free(run.parts);
	return copies;
}

/* Takes over the unfinished upload of @reuse if it fits, and leaves in @run the parts that it lacks. */
static struct source_upload *resume(struct part_run *run, struct source_reuse *reuse)
{
	struct source_upload *u = reuse ? TAKE(reuse->upload) : NULL;
	uint32_t missing = 0;

	if (!u || u->completed || u->writer.source != run->job->writer->source ||
	    strcmp(u->key, run->job->key) != 0 || u->has_copies != has_copies(run) ||
	    u->appends != appends(run) || !attributes_equal(&u->kept->attributes, &run->job->attributes))
		return source_upload_free(u);
	u->writer = *run->job->writer;
	for (const struct planned_part *p = run->parts; p < run->parts + run->count; p++) {
		const struct upload_part *have = p->index < u->part_count ? &u->parts[p->index] : NULL;
		if (!have || !have->sent || have->offset != p->offset || have->size != p->size)
			run->parts[missing++] = *p;
	}
	run->count = missing;
	return u;
}

static bool is_worth_continuing(const struct write_job *job, const struct source_upload *u, int rc)
{
	if (!u || !write_driver_of(job)->part_call || job->again ||
	    !(source_is_refusal(rc) || rc == -ERR_UNREACHABLE))
		return false;
	for (uint32_t i = 0; i < u->part_count; i++)
		if (u->parts[i].sent)
			return true;
	return false;
}

/* Whether an upload that failed with @rc might succeed if it sent everything. */
static bool blames_copies(int rc, bool completing)
{
	return rc == -ESTALE || rc == -EOPNOTSUPP || rc == -EINVAL ||
	       (!completing &&
		(source_is_refusal(rc) || rc == -ERR_CONFLICT || rc == -EBUSY || rc == -ERR_CORRUPT));
}

/* Not every store checks the original of a part. */
static int check_originals(const struct write_job *job, const struct source_reuse *reuse)
{
	struct source_original original = reuse->base;
	const struct source_original *checked = NULL;
	int rc = original.key ? write_check_original(job, &original) : 0;

	for (const struct source_range *r = reuse->ranges; rc == 0 && r < reuse->ranges + reuse->range_count;
	     r++) {
		if (!r->from || r->from == checked)
			continue;
		checked = r->from;
		original = *checked;
		rc = write_check_original(job, &original);
	}
	return rc;
}

static int send_and_complete(struct part_run *run, uint32_t total, struct source_reuse *reuse)
{
	struct write_job *job = run->job;
	int rc = send_parts(run);

	if (rc == 0 && run->upload->has_copies && reuse)
		rc = check_originals(job, reuse);
	bool completing = rc == 0;
	if (completing)
		rc = complete(job, run->upload, total);
	if (run->body && run->upload->has_copies && reuse && (completing || !job->again) &&
	    blames_copies(rc, completing)) {
		reuse->range_count = 0;
		job->again = true;
		return -ESTALE;
	}
	return rc;
}

int upload_whole(struct write_job *job, const struct source_body *body, struct source_reuse *reuse)
{
	uint64_t size = body ? body->size : reuse ? reuse->base.size : 0;
	struct part_run run = {.job = job,
			       .body = body,
			       .from = reuse ? &reuse->base : NULL,
			       .reads_in_parallel = body && reuse && !job->writer->caller};
	int rc = plan(&run, size, reuse);
	CLEANUP(mem_free) void *parts = run.parts;
	uint32_t total = run.count;

	if (rc == 0 && body && !job->is_probe &&
	    !(write_store_decides(job) &&
	      (size <= WRITE_SMALL_BYTES || job->condition.kind == SOURCE_IF_MATCH)))
		rc = write_check_condition(job); /* before sending it all in vain */
	if (rc)
		return rc;
	CLEANUP(source_upload_free) struct source_upload *u = resume(&run, reuse);
	bool resumed = u != NULL;
	if (resumed && u->id) { /* the store has had its tag since the beginning */
		(void)snprintf(job->first_tag, sizeof job->first_tag, "%s",
			       u->kept->attributes.tag ? u->kept->attributes.tag : "");
		job->attributes.tag = job->first_tag;
	}
	if (!u && (rc = upload_begin(job, has_copies(&run), &u)) != 0)
		return rc;
	if (!resumed)
		u->appends = appends(&run);
	run.upload = u;
	rc = send_and_complete(&run, total, reuse);
	job->again |= resumed && rc == -ESTALE;
	if (body && reuse && is_worth_continuing(job, u, rc)) {
		u->writer.cancel = NULL;
		u->writer.deadline_ns = NULL;
		reuse->upload = TAKE(u);
	}
	return rc;
}
