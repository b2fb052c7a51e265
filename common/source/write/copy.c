/*
 * Copies and moves inside the store. A copy onto itself that only sets metadata is a patch where the store has one.
 */
#include "common/base/mem.h"
#include "common/source/past.h"
#include "common/source/write/description.h"
#include "common/source/write/driver.h"

static bool sets_only_metadata(const struct source_attributes *a)
{
	for (enum source_field f = 0; f < SOURCE_FIELDS; f++)
		if (a->field[f])
			return false;
	return a->adds_metadata && !a->replaces_headers && !a->content_type;
}

/* Whoever copies from another source has just looked at the original, and a copy of S3 carries the condition itself. */
static int check_original(const struct write_job *job, struct source_original *from)
{
	struct source_writer origin = *job->writer;

	if (write_has_seen(job, from))
		return 0;
	if (!from->source || write_driver_of(job) != &s3_writes || from->size > SOURCE_PART_BYTES)
		return write_check_original(job, from);
	origin.source = from->source;
	return write_validate(&(struct write_job){.writer = &origin, .key = from->key, .err = job->err});
}

static int copy_once(struct write_job *job, struct source_original *from)
{
	int rc = check_original(job, from);

	job->again = false;
	if (rc == 0 &&
	    !(from->size <= SOURCE_PART_BYTES && write_store_decides(job))) /* or much is copied in vain */
		rc = write_check_condition(job);
	if (rc)
		return rc;
	rc = write_driver_of(job)->copy(job, from);
	/* The store does not say which of the two objects it means. */
	int stale = rc == -ERR_CONFLICT || rc == -ENOENT ? write_check_original(job, from) : 0;
	return stale ? stale : rc;
}

/* -EOPNOTSUPP if the store keeps reporting a conflict although neither object has changed. */
static int copy_with_retries(struct write_job *job, struct source_original from, struct source_object *ret)
{
	for (int attempt = 1;; attempt++) {
		int rc = write_finish(job, copy_once(job, &from), from.size, ret);
		bool is_unexplained = write_is_unexplained(job, rc);
		if (rc == -EMEDIUMTYPE || (is_unexplained && attempt > 1))
			return -EOPNOTSUPP;
		if (!is_unexplained && (rc != -ESTALE || !job->again || attempt == WRITE_ATTEMPTS_MAX))
			return rc;
		job->original = NULL;
	}
}

/* True if *ret_status is the result of the call. Otherwise a copy must follow, and @refusal has the store's response, if any. */
static bool try_patch(struct write_job *job, uint64_t size, struct source_object *ret, int *ret_status,
		      struct err *refusal)
{
	if (job->err)
		*job->err = (struct err){0};
	int rc = write_driver_of(job)->patch(job);
	*refusal = write_last_error(job);
	if (source_is_refusal(rc) || rc == -EMEDIUMTYPE)
		return false;
	*ret_status = write_finish(job, rc, size, ret);
	return !write_is_unexplained(job, *ret_status);
}

int source_copy(const struct source_writer *w, const char *key, const struct source_original *from,
		const struct source_condition *condition, const struct source_attributes *attributes,
		struct source_object *ret, struct err *err)
{
	const struct write_driver *d = w->source->writes;
	struct write_job job = write_job_of(w, key, condition, attributes, err);
	struct err refusal = {0};
	CLEANUP(mem_free) void *inherited = NULL;

	job.attributes.like = from->source || from->is_version ? NULL : from->key;
	int rc = write_validate(&job);
	if (rc)
		return rc;
	bool patches = d->patch && job.attributes.like && strcmp(key, from->key) == 0 &&
		       sets_only_metadata(&job.attributes) && job.condition.kind == SOURCE_IF_MATCH &&
		       validator_equal(&job.condition.validator, &from->validator);
	if (patches && d->merges_patches && try_patch(&job, from->size, ret, &rc, &refusal))
		return rc;
	if (!d->copy)
		return write_fail(&job, -EOPNOTSUPP, "this kind of store cannot copy");
	rc = write_resolve(&job, from, &inherited);
	if (rc || (patches && !d->merges_patches && write_has_seen(&job, from) &&
		   try_patch(&job, from->size, ret, &rc, &refusal)))
		return rc;
	rc = copy_with_retries(&job, *from, ret);
	if (rc == 0 && refusal.http_status)
		source_note_fallback(w->source, d == &s3_writes ? FALLBACK_TIME_TAG : FALLBACK_PATCH,
				     from->size, &refusal);
	return rc;
}

/* A move leaves no version under the old name. Versioning may be turned on at any time, so the bucket is asked before each move.
 * Any other answer is kept for a while, since a copy is always safe. */
static bool is_unversioned(const struct source_writer *w)
{
	struct source_past past;

	if (source_discover(w, NULL) == 0 && source_capabilities(w->source) & SOURCE_HAS_DIRECTORIES)
		return true;
	if (clock_mono_ns() < w->source->versioning_after_ns ||
	    source_get_versioning(w, "", &past, NULL) != 0)
		return false;
	if (past.versioning == VERSIONING_OFF || past.versioning == VERSIONING_NEVER)
		return true;
	w->source->versioning_after_ns = clock_mono_ns() + PROBE_RETRY_NS;
	return false;
}

/* A move keeps the metadata, so the original first gets the tag by which a lost reply is recognized. */
int source_move(const struct source_writer *w, const char *key, const struct source_original *from,
		const struct source_condition *condition, const struct source_attributes *attributes,
		struct source_object *ret, struct err *err)
{
	const struct write_driver *d = w->source->writes;
	const struct source_condition unchanged = {SOURCE_IF_MATCH, from->validator};
	struct write_job job = write_job_of(w, key, condition, attributes, err);
	struct write_job original = write_job_of(w, from->key, &unchanged, attributes, err);
	bool gains_type = job.attributes.guesses_type && content_type_of(key) && !content_type_of(from->key);

	int rc = write_validate(&job);
	if (rc || (rc = write_validate(&original)) != 0)
		return rc;
	if (!d->move || !sets_only_metadata(&job.attributes) || gains_type || !is_unversioned(w))
		return source_copy(w, key, from, condition, attributes, ret, err);
	rc = d->patch(&original);
	if (rc == 0)
		rc = d->move(&job, from);
	if (!source_is_refusal(rc) && rc != -ERR_CONFLICT && rc != -EBUSY)
		return write_finish(&job, rc, from->size, ret);
	const struct err refusal = write_last_error(&job);
	/* A copy also finds out which of the two objects has changed, or that the move has happened. */
	int copied = source_copy(w, key, from, condition, attributes, ret, err);
	original.err = NULL;
	if ((rc == -ENOENT || rc == -ERR_CONFLICT) && write_check_condition(&original) != 0)
		return write_after_change(&job, copied);
	if (copied == 0)
		source_note_fallback(w->source, FALLBACK_MOVE, from->size, &refusal);
	return copied;
}
