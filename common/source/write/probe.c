/*
 * Finds out whether a store enforces conditions, by writes to a temporary object that it must reject.
 */
#include <inttypes.h>
#include <stdio.h>

#include "common/source/write/driver.h"

static int read_zeros(void *ctx, void *buffer, size_t len, uint64_t offset)
{
	(void)ctx;
	(void)offset;
	memset(buffer, 0, len);
	return 0;
}

static const struct source_body one_byte = {.size = 1, .read = read_zeros};

static int write_in_parts(struct write_job *job)
{
	CLEANUP(source_upload_free) struct source_upload *u = NULL;
	int rc = upload_begin(job, &u);

	if (rc == 0)
		rc = source_upload_part(u, 0, 0, &one_byte, job->err);
	return rc ? rc : write_driver_of(job)->complete(job, u, 1);
}

/* The object exists. -ERR_CONFLICT if the store rejected every write; 0 if it accepted one. */
static int try_false_conditions(struct write_job *job)
{
	static const struct source_condition conditions[] = {
		{.kind = SOURCE_IF_ABSENT},
		{SOURCE_IF_MATCH, {VALIDATOR_STRONG, 32, "0123456789abcdef0123456789abcdef"}},
	};
	int rc = -ERR_CONFLICT;

	for (size_t i = 0; rc == -ERR_CONFLICT && i < LENGTH(conditions); i++) {
		job->condition = conditions[i];
		rc = write_driver_of(job)->put(job, &one_byte);
		if (rc == -ERR_CONFLICT)
			rc = write_in_parts(job);
	}
	return rc;
}

static int probe(const struct source_writer *w, uint64_t id, struct err *err)
{
	const struct source_writer brief = write_cleanup_writer(w);
	char name[WRITE_NAME_SIZE];
	struct write_job job = {.writer = w, .key = name, .is_probe = true, .err = err};

	(void)snprintf(name, sizeof name, SOURCE_TEMPORARY_PREFIX "%016" PRIx64, id);
	int rc = w->source->writes->put(&job, &one_byte);
	if (rc)
		return rc;
	rc = try_false_conditions(&job);
	int removed = w->source->writes->remove(&(struct write_job){.writer = &brief, .key = name});
	if (removed == -ERR_UNREACHABLE)
		return err_set(err, removed, "cannot delete the temporary object %s", name);
	if (rc && rc != -ERR_CONFLICT)
		return rc;
	atomic_store(&w->source->conditions, rc ? CONDITIONS_ENFORCED : CONDITIONS_IGNORED);
	return 0;
}

int source_probe_conditions(const struct source_writer *w, uint64_t id, bool *ret_enforced, struct err *err)
{
	struct source *s = w->source;
	int rc = write_validate(&(struct write_job){.writer = w, .key = "write probe", .err = err});

	if (rc == 0 && s->writes->conditions != CONDITIONS_UNKNOWN)
		atomic_store(&s->conditions, (int)s->writes->conditions);
	if (rc == 0 && atomic_load(&s->conditions) == CONDITIONS_UNKNOWN)
		rc = probe(w, id, err);
	*ret_enforced = atomic_load(&s->conditions) == CONDITIONS_ENFORCED;
	return rc;
}

static int put_one_byte(struct write_job *job)
{
	const struct write_driver *d = write_driver_of(job);

	return d->put ? d->put(job, &one_byte) : upload_whole(job, &one_byte, NULL);
}

int source_check_writable(const struct source_writer *w, uint64_t id, struct err *err)
{
	const struct source_writer brief = write_cleanup_writer(w);
	char name[WRITE_NAME_SIZE];
	struct write_job job = {.writer = w, .key = "write check", .err = err};
	int rc = write_validate(&job);

	if (rc)
		return rc;
	(void)snprintf(name, sizeof name, SOURCE_TEMPORARY_PREFIX "check-%016" PRIx64, id);
	job.key = name;
	rc = put_one_byte(&job);
	/* A store that could not delete the object of an earlier check may not replace it either. */
	if (source_is_refusal(rc) &&
	    w->source->writes->head(&(struct write_job){.writer = w, .key = name}) == 0) {
		write_temporary_name(name);
		rc = put_one_byte(&job);
	}
	if (rc)
		return rc;
	job.writer = write_canceled(w) ? &brief : w;
	rc = w->source->writes->remove(&job);
	if (err && (rc == 0 || rc == -ENOENT))
		*err = (struct err){0};
	return 0;
}

void source_trust_conditions(struct source *s)
{
	atomic_store(&s->conditions, CONDITIONS_ENFORCED);
}
