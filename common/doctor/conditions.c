/*
 * Checks that a store rejects what it should: false conditions and damaged data. The other checks write under true conditions.
 */
#include <string.h>

#include "common/doctor/trial.h"
#include "common/source/store_profile.h"

/* Writes GUARDED twice, and gives a condition that names the first version. */
static int make_false_condition(struct trial *t, struct source_condition *ret)
{
	int rc = trial_put(t, GUARDED, SMALL_BYTES, NULL);

	*ret = (struct source_condition){SOURCE_IF_MATCH, t->objects[GUARDED].validator};
	return rc ? rc : trial_put(t, GUARDED, SMALL_BYTES + 1, NULL);
}

static int expect_conflict(struct trial *t, int rc, const char *what)
{
	if (rc)
		return rc == -ERR_CONFLICT ? 0 : rc;
	return err_set(&t->err, -EOPNOTSUPP, "the store ignores conditions on %s", what);
}

static int try_false_condition(struct trial *t, const struct source_condition *condition)
{
	const struct source_original from = trial_original(t, SMALL);
	const struct source_body body = trial_body(t, SMALL_BYTES);
	struct write_job job = trial_job(t, GUARDED);

	job.condition = *condition;
	int rc = expect_conflict(t, write_driver_of(&job)->put(&job, &body), "puts");
	if (!rc)
		rc = expect_conflict(t, upload_whole(&job, &body, NULL), "multipart uploads");
	return rc ? rc : expect_conflict(t, write_driver_of(&job)->copy(&job, &from), "copies");
}

/* This is the probe of a node, so the later checks take the ways that a node would. */
static int check_s3_conditions(struct trial *t)
{
	bool enforced = false;
	int rc = source_probe_conditions(&t->writer, t->id, &enforced, &t->err);

	if (store_profile_of(t->writer.source).conditional_copies != FACT_YES)
		t->detail =
			"the store enforces conditions on puts and multipart uploads, so Larder uses those to copy";
	return rc || enforced ? rc : expect_conflict(t, 0, "writes");
}

int check_conditions(struct trial *t)
{
	struct source_condition stale;

	if (!trial_has_objects(t))
		return SKIPPED;
	if (t->kind == SOURCE_S3)
		return check_s3_conditions(t);
	int rc = make_false_condition(t, &stale);
	if (!rc)
		rc = try_false_condition(t, &stale);
	return rc ? rc : try_false_condition(t, &(struct source_condition){.kind = SOURCE_IF_ABSENT});
}

/* In a versioned S3 bucket it removes the delete marker again, which would hide the versions from the cleanup. */
static int delete_if(struct trial *t, struct source_condition condition)
{
	struct write_job job = trial_job(t, GUARDED);

	job.condition = condition;
	int rc = write_driver_of(&job)->remove(&job);
	job.condition.kind = SOURCE_IF_ANY;
	if (!rc && job.version.len)
		(void)write_driver_of(&job)->remove(&job);
	return rc;
}

int check_deletes(struct trial *t)
{
	struct source_condition stale;

	if (!trial_has_objects(t))
		return SKIPPED;
	int rc = t->objects[GUARDED].size
			 ? source_head(&t->writer, t->keys[GUARDED], &t->objects[GUARDED], &t->err)
			 : 0;
	if (rc || (rc = make_false_condition(t, &stale)) != 0)
		return rc;
	rc = expect_conflict(t, delete_if(t, stale), "deletes");
	return rc ? rc
		  : delete_if(t, (struct source_condition){SOURCE_IF_MATCH, t->objects[GUARDED].validator});
}

/* The driver reads a body once for its checksum, and again to send it. */
static int read_changing(void *reads, void *buffer, size_t len, UNUSED uint64_t offset)
{
	memset(buffer, ++*(int *)reads, len);
	return 0;
}

int check_checksum(struct trial *t)
{
	struct write_job job = trial_job(t, DAMAGED);
	struct source_writer brief = t->writer;

	if (!trial_has_objects(t))
		return SKIPPED;
	brief.timeout_ns = NS_PER_S; /* a damaged request is repeated */
	job.writer = &brief;
	int rc = write_driver_of(&job)->put(&job,
					    &(struct source_body){SMALL_BYTES, read_changing, &(int){0}});
	if (!rc)
		return err_set(&t->err, -EOPNOTSUPP, "the store accepted an object with a wrong checksum");
	return strstr(t->err.text, "HTTP 400") ? 0 : UNDECIDED;
}
