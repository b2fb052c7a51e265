/*
 * The store's own rename: checks both names, creates parents, and recognizes a rename whose reply was lost.
 */
#include "common/base/mem.h"
#include "common/source/write/driver.h"

static bool is_original(const struct write_job *found, const struct source_original *from)
{
	const struct validator *v = &found->result.validator;
	uint8_t stable = write_driver_of(found)->renamed_validator_len;

	if (from->is_directory || found->result.type == SOURCE_TYPE_DIR)
		return from->is_directory && found->result.type == SOURCE_TYPE_DIR;
	return (found->result.size == from->size || found->result.type == SOURCE_TYPE_SYMLINK) &&
	       v->len == from->validator.len &&
	       memcmp(v->bytes, from->validator.bytes, stable ? stable : v->len) == 0;
}

/* 0 and the job's result if @from is at the job's key; else -ESTALE or the error of the stat. */
static int find_original(struct write_job *job, const struct source_original *from)
{
	int rc = write_driver_of(job)->head(job);

	if (rc == -ENOENT || (rc == 0 && !is_original(job, from))) {
		const struct write_job original = write_job_for(job, from->key);
		return write_fail(&original, -ESTALE, "the file to rename was changed or deleted");
	}
	return rc;
}

static int make_parent(const struct write_job *job)
{
	const char *slash = strrchr(job->key, '/');

	if (!slash)
		return 0;
	CLEANUP(free_str) char *parent = mem_strndup(job->key, (size_t)(slash - job->key));
	return parent ? source_mkdir(job->writer, parent, NULL, job->err) : write_fail(job, -ENOMEM, NULL);
}

static int check_and_rename(struct write_job *job, const struct source_original *from)
{
	const struct write_driver *d = write_driver_of(job);
	struct write_job original = write_job_for(job, from->key);
	int rc = find_original(&original, from);

	if (rc == 0)
		rc = write_check_condition(job);
	return rc ? rc : d->rename(job, from);
}

int source_rename(const struct source_writer *w, const char *key, const struct source_original *from,
		  const struct source_condition *condition, struct source_object *ret, struct err *err)
{
	struct write_job job = write_job_of(w, key, condition, NULL, err),
			 original = write_job_for(&job, from->key);
	int rc = write_validate(&job);

	if (rc == 0)
		rc = write_validate(&original);
	if (rc == 0)
		rc = source_discover(w, err);
	if (rc)
		return rc;
	if (!(source_capabilities(w->source) & SOURCE_CAN_RENAME))
		return write_fail(&job, -EOPNOTSUPP, "this kind of store cannot rename");
	if (strcmp(key, from->key) == 0)
		return write_fail(&job, -EINVAL, "the old and the new name are the same");
	if (from->is_directory)
		job.condition.kind = SOURCE_IF_ABSENT;
	rc = check_and_rename(&job, from);
	if (rc == -ENOENT && (rc = make_parent(&job)) == 0)
		rc = check_and_rename(&job, from);
	if (rc == -ESTALE || rc == -ERR_CONFLICT) {
		/* These are also the answers to a repeated request whose first reply was lost. */
		original.err = NULL;
		if (write_driver_of(&job)->head(&original) == 0 && is_original(&original, from))
			return rc;
	} else if (rc) {
		return rc;
	}
	rc = find_original(&job, from);
	if (rc == 0)
		*ret = job.result;
	return write_after_change(&job, rc);
}
