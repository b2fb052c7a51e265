/*
 * Multipart uploads: the record of their parts, and whole objects sent as parallel parts.
 */
#include "common/base/fd.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/source/web/xml_fields.h"
#include "common/source/write/web_call.h"

enum { STRINGS_BYTES = 4096 }; /* holds any attributes that write_validate() accepts */

/* Consecutive parts of equal size, but for the last. */
struct part_run {
	struct write_job *job;
	struct source_upload *upload;
	const struct source_body *body;
	const struct source_original *from; /* if there is no body */
	uint32_t first, count;
	uint64_t offset, size, part_bytes;
};

static const char *keep_string(char **end, const char *text)
{
	char *copy = *end;

	if (!text)
		return NULL;
	*end = mempcpy(copy, text, strlen(text) + 1);
	return copy;
}

static void keep_attributes(struct source_upload *u, const struct source_attributes *a)
{
	char *end = u->strings;

	u->attributes.tag = keep_string(&end, a->tag);
	u->attributes.content_type = keep_string(&end, a->content_type);
	u->attributes.mode = a->mode;
	u->attributes.metadata = u->metadata;
	u->attributes.metadata_count = a->metadata_count;
	for (size_t i = 0; i < a->metadata_count; i++) {
		u->metadata[i].name = keep_string(&end, a->metadata[i].name);
		u->metadata[i].value = keep_string(&end, a->metadata[i].value);
	}
}

int upload_begin(struct write_job *job, struct source_upload **ret)
{
	const struct write_driver *d = write_driver_of(job);
	CLEANUP(source_upload_free) struct source_upload *u = mem_alloc(sizeof *u);

	if (u) {
		*u = (struct source_upload){.writer = *job->writer,
					    .key = mem_strdup(job->key),
					    .strings = mem_alloc(STRINGS_BYTES),
					    .dir_fd = -1,
					    .fd = -1};
		(void)pthread_mutex_init(&u->lock, NULL);
	}
	if (!u || !u->key || !u->strings)
		return err_set(job->err, -ENOMEM, "out of memory");
	keep_attributes(u, &job->attributes);
	write_temporary_name(u->name);
	int rc = d->begin ? d->begin(job, u) : 0;
	if (rc)
		return rc;
	u->begun = true;
	*ret = TAKE(u);
	return 0;
}

int source_upload_begin(const struct source_writer *w, const char *key,
			const struct source_attributes *attributes, struct source_upload **ret,
			struct err *err)
{
	struct write_job job = {.writer = w, .key = key, .err = err};

	if (attributes)
		job.attributes = *attributes;
	int rc = write_validate(&job);
	if (rc == 0 && !w->source->writes->complete)
		rc = write_fail(&job, -EOPNOTSUPP, "this kind of store has no multipart uploads");
	return rc ? rc : upload_begin(&job, ret);
}

struct source_upload *source_upload_free(struct source_upload *u)
{
	if (!u)
		return NULL;
	const struct source_writer brief = write_cleanup_writer(&u->writer);
	if (u->begun && brief.source->writes->release)
		brief.source->writes->release(&(struct write_job){.writer = &brief, .key = u->key}, u);
	(void)fd_close(u->fd);
	(void)fd_close(u->dir_fd);
	(void)pthread_mutex_destroy(&u->lock);
	mem_free(u->parts);
	mem_free(u->id);
	mem_free(u->strings);
	mem_free(u->key);
	return mem_free(u);
}

/* ---- parts ---- */

/* Records @part as not sent, and with it all that it overlaps: in a file it overwrites them. */
static int open_part(const struct part_run *run, uint32_t index, const struct upload_part *part)
{
	struct source_upload *u = run->upload;
	LOCK_GUARD(&u->lock);

	if (index >= u->part_count) {
		struct upload_part *more = mem_resize(u->parts, index + 1, sizeof *more);
		if (!more)
			return write_fail(run->job, -ENOMEM, NULL);
		memset(more + u->part_count, 0, (index + 1 - u->part_count) * sizeof *more);
		u->parts = more;
		u->part_count = index + 1;
	}
	for (struct upload_part *p = u->parts; p < u->parts + u->part_count; p++)
		if (p->offset < part->offset + part->size && part->offset < p->offset + p->size)
			p->sent = false;
	u->parts[index] = *part;
	return 0;
}

static int prepare_part(void *ctx, uint32_t i, struct web_call *call)
{
	const struct part_run *run = ctx;
	const struct write_driver *d = write_driver_of(run->job);
	uint64_t at = i * run->part_bytes;
	const struct upload_part part = {.offset = run->offset + at,
					 .size = MIN(run->part_bytes, run->size - at)};

	d->part_call(run->upload, run->first + i, call);
	if (run->body) {
		call->body = run->body;
		call->offset = at;
		call->length = part.size;
	} else {
		d->copy_range(run->job->writer->source, run->from, &part, call);
	}
	return open_part(run, run->first + i, &part);
}

/* @call is NULL if the part needed none. */
static int part_sent(void *ctx, uint32_t i, struct web_call *call)
{
	const struct part_run *run = ctx;
	LOCK_GUARD(&run->upload->lock);
	struct upload_part *part = &run->upload->parts[run->first + i];

	if (call && run->body)
		memcpy(part->etag, call->etag, sizeof part->etag);
	else if (call && !xml_field(call_string(&call->reply), "ETag", part->etag, sizeof part->etag))
		return write_fail(run->job, -ERR_CORRUPT, "the response to a part copy has no ETag");
	part->sent = true;
	return 0;
}

static int send_parts(struct part_run *run)
{
	const struct write_driver *d = write_driver_of(run->job);

	if (d->part_call && (run->size || !d->omits_empty_parts))
		return web_batch_run(run->job, &(struct web_batch){run->count, prepare_part, part_sent, run});
	int rc = open_part(run, run->first, &(struct upload_part){.offset = run->offset, .size = run->size});
	if (rc == 0 && run->size)
		rc = d->write_part(run->job, run->upload, run->offset, run->body);
	return rc ? rc : part_sent(run, 0, NULL);
}

int source_upload_part(struct source_upload *u, uint32_t index, uint64_t offset,
		       const struct source_body *body, struct err *err)
{
	struct write_job job = {.writer = &u->writer, .key = u->key, .err = err};

	if (index >= SOURCE_PARTS_MAX || body->size > SOURCE_PART_BYTES_MAX)
		return write_fail(&job, -EFBIG, "an upload has at most 10,000 parts of 4,000 MiB");
	if (u->completed || offset % SOURCE_PART_BYTES)
		return write_fail(
			&job, -EINVAL,
			"a part must start at a multiple of 16 MiB, in an upload that is not complete");
	return send_parts(&(struct part_run){.job = &job,
					     .upload = u,
					     .body = body,
					     .first = index,
					     .count = 1,
					     .offset = offset,
					     .size = body->size,
					     .part_bytes = body->size});
}

/* ---- completion ---- */

static int complete(struct write_job *job, struct source_upload *u, uint32_t count)
{
	int rc = write_check_condition(job);

	if (rc == 0)
		rc = write_driver_of(job)->complete(job, u, count);
	u->completed |= rc == 0;
	return rc;
}

int source_upload_complete(struct source_upload *u, uint32_t count, const struct source_condition *condition,
			   struct source_object *ret, struct err *err)
{
	struct write_job job = {.writer = &u->writer, .key = u->key, .attributes = u->attributes, .err = err};
	uint64_t size = 0;

	if (condition)
		job.condition = *condition;
	for (uint32_t i = 0; i == 0 || i < count; i++) {
		if (i >= MIN(count, u->part_count) || !u->parts[i].sent || u->parts[i].offset != size)
			return write_fail(&job, -EINVAL,
					  "the parts of the upload are incomplete or not contiguous");
		size += u->parts[i].size;
	}
	return write_finish(&job, u->completed ? 0 : complete(&job, u, count), size, ret);
}

int upload_whole(struct write_job *job, const struct source_body *body, const struct source_original *from)
{
	CLEANUP(source_upload_free) struct source_upload *u = NULL;
	struct part_run run = {
		.job = job, .body = body, .from = from, .count = 1, .size = body ? body->size : from->size};

	if (write_driver_of(job)->part_call) {
		run.part_bytes = (run.size / (SOURCE_PARTS_MAX * SOURCE_PART_BYTES) + (body ? 1 : 4)) *
				 SOURCE_PART_BYTES;
		if (run.part_bytes > SOURCE_PART_BYTES_MAX)
			return write_fail(job, -EFBIG, NULL);
		run.count = (uint32_t)((run.size + run.part_bytes - 1) / run.part_bytes);
	}
	int rc = body ? write_check_condition(job) : 0; /* before sending it all in vain */
	if (rc == 0)
		rc = upload_begin(job, &u);
	run.upload = u;
	if (rc == 0)
		rc = send_parts(&run);
	if (rc == 0 && !body) {
		struct source_original original = *from;
		rc = write_check_original(job, &original);
	}
	return rc ? rc : complete(job, u, run.count);
}
