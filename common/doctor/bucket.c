/*
 * Checks the settings of a bucket that make writes cost more. Larder itself needs no permission to read them.
 */
#include <stdlib.h>
#include <string.h>

#include "common/base/json.h"
#include "common/base/text.h"
#include "common/doctor/trial.h"
#include "common/source/past.h"
#include "common/source/rest/rest.h"
#include "common/source/s3/s3_source.h"
#include "common/source/web/xml_fields.h"
#include "common/source/write/web_call.h"

/* 0 or UNDECIDED. */
static int ask(struct trial *t, struct web_call *call, const char *remedy)
{
	const struct write_job job = {.writer = &t->writer, .key = "bucket settings", .err = &t->err};
	int rc = web_call_run(&job, call);

	if (rc == -EACCES) /* the store's message would advise the permissions for objects */
		(void)err_set(&t->err, rc,
			      "the credentials may not read this setting, which Larder does not need");
	if (rc)
		t->remedy = rc == -EACCES ? remedy : "look this setting up in the store";
	return rc ? UNDECIDED : 0;
}

static int costly(struct trial *t, const char *finding)
{
	return err_set(&t->err, -EEXIST, "%s", finding);
}

/* ---- S3 ---- */

struct rule_search {
	const char *prefix, *action;
	bool has_action, is_limited; /* of the rule being read */
	bool found;
};

static int read_rule(void *search, const char *name, const char *text)
{
	struct rule_search *s = search;

	s->has_action |= strcmp(name, s->action) == 0;
	s->is_limited |= strcmp(name, "Key") == 0 ||
			 (strcmp(name, "Prefix") == 0 && !text_after(s->prefix, text)) ||
			 (strcmp(name, "Status") == 0 && strcmp(text, "Enabled") != 0);
	if (strcmp(name, "Rule") == 0) {
		s->found |= s->has_action && !s->is_limited;
		s->has_action = s->is_limited = false;
	}
	return 0;
}

/* 0 if a lifecycle rule with the element @action covers the source, else -ENOENT or UNDECIDED. */
static int find_rule(struct trial *t, const char *action, struct web_call *call)
{
	struct rule_search s = {.prefix = s3_source_of(t->writer.source)->prefix, .action = action};

	*call = (struct web_call){.method = "GET", .missing_ok = true};
	call_printf(call, &call->target, "lifecycle=");
	int rc = ask(t, call, "allow s3:GetLifecycleConfiguration to check this");
	return rc ? rc : xml_fields(call_string(&call->reply), read_rule, &s) == 0 && s.found ? 0 : -ENOENT;
}

static int s3_versioning(struct trial *t)
{
	WEB_CALL_CLEANUP struct web_call call = {0};
	const char *remedy = t->remedy;

	int rc = source_describe(&t->writer, t->keys[SMALL], &t->after, &t->err);
	if (rc || !t->after.version_id || strcmp(t->after.version_id, "null") == 0)
		return rc;
	t->detail = "each edit, rename and chmod leaves a billed version, until a lifecycle rule expires it";
	rc = find_rule(t, "NoncurrentVersionExpiration", &call);
	t->remedy = remedy;
	return rc ? costly(t, rc == UNDECIDED ? "the bucket keeps versions"
					      : "the bucket keeps versions forever")
		  : 0;
}

static int s3_retention(struct trial *t)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET", .missing_ok = true};
	char mode[XML_FIELD_SIZE];

	call_printf(&call, &call.target, "object-lock=");
	int rc = ask(t, &call, "allow s3:GetBucketObjectLockConfiguration to check this");
	return !rc && xml_field(call_string(&call.reply), "Mode", mode, sizeof mode) && *mode
		       ? costly(t, "Object Lock retains every version")
		       : rc;
}

static int add_to_check(void *check, const struct source_version *v)
{
	past_check_add(check, v);
	return 0;
}

/* The earlier checks have replaced objects, so a listing shows whether the store keeps versions. */
int check_undo(struct trial *t)
{
	struct source_past past;
	struct past_check check = {.past = &past};
	bool may_keep = trial_has_objects(t) && source_get_past(&t->writer, t->root, &past, NULL) == 0 &&
			past.versioning != VERSIONING_OFF && past.versioning != VERSIONING_SUSPENDED;
	int rc = may_keep ? source_each_version(&t->writer, t->root, add_to_check, &check, NULL) : 0;

	if (may_keep && !rc && past_check_directory(&check, t->root, SOFT_DELETED_UNKNOWN, NULL) == 0)
		t->detail = "larder undelete can bring back deleted and overwritten files";
	else if (t->target->has_snapshots)
		t->detail = "larder snapshot restore can bring back the files of a snapshot";
	else if (rc)
		t->detail =
			"larder undelete needs a versioned bucket, and the permission to list its versions";
	return 0;
}

int check_abort_rule(struct trial *t)
{
	WEB_CALL_CLEANUP struct web_call call = {0};

	int rc = t->kind == SOURCE_S3 ? find_rule(t, "AbortIncompleteMultipartUpload", &call) : SKIPPED;
	if (t->kind == SOURCE_S3 && s3_source_of(t->writer.source)->is_minio) {
		t->detail = "MinIO removes unfinished uploads itself";
		return 0;
	}
	return rc == -ENOENT ? costly(t, "no lifecycle rule aborts unfinished uploads") : rc;
}

/* ---- Cloud Storage ---- */

/* Reports @finding if the bucket's member at @path is true, or a number other than 0. */
static int gcs_setting(struct trial *t, const char *path, const char *finding)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};

	call_printf(&call, &call.target, "/storage/v1/b/%s",
		    rest_of(web_source_cast(t->writer.source))->setting[SOURCE_CONTAINER]);
	int rc = ask(t, &call, "grant storage.buckets.get to check this");
	CLEANUP(json_free) cJSON *bucket = rc ? NULL : cJSON_Parse(call_string(&call.reply));
	return cJSON_IsTrue(json_at(bucket, path)) || strtoull(json_text(bucket, path), NULL, 10)
		       ? costly(t, finding)
		       : rc;
}

/* The roles for objects may not read the bucket, but they may list what the earlier checks have replaced. */
static int gcs_soft_delete(struct trial *t)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};
	char *const *setting = rest_of(web_source_cast(t->writer.source))->setting;
	const char *remedy = t->remedy, *finding = "the bucket has soft delete";

	int rc = gcs_setting(t, "softDeletePolicy.retentionDurationSeconds", finding);
	if (rc != UNDECIDED)
		return rc;
	call_printf(&call, &call.target,
		    "/storage/v1/b/%s/o?softDeleted=true&prefix=", setting[SOURCE_CONTAINER]);
	call_escape(&call, &call.target, setting[SOURCE_PREFIX], false);
	call_escape(&call, &call.target, t->keys[SMALL], false);
	rc = web_call_run(&(struct write_job){.writer = &t->writer, .key = t->root}, &call);
	CLEANUP(json_free) cJSON *page = rc ? NULL : cJSON_Parse(call_string(&call.reply));
	if (!*json_text(json_first(json_at(page, "items")), "softDeleteTime")) {
		(void)err_wrap(&t->err, -EACCES,
			       "soft delete is on by default, but no soft-deleted object was found");
		return UNDECIDED;
	}
	t->remedy = remedy;
	return costly(t, finding);
}

/* ---- Azure, whose account settings only show in responses ---- */

static int azure_versioning(struct trial *t)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "HEAD", .key = t->keys[SMALL]};

	int rc = ask(t, &call, "grant Storage Blob Data Contributor");
	return *call_header(&call, "x-ms-version-id") ? costly(t, "the account keeps versions") : rc;
}

static int azure_soft_delete(struct trial *t)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "DELETE", .key = t->keys[ODD]};

	int rc = ask(t, &call, "grant Storage Blob Data Contributor");
	return strcmp(call_header(&call, "x-ms-delete-type-permanent"), "false") == 0
		       ? costly(t, "the account has soft delete")
		       : rc;
}

static int azure_retention(struct trial *t)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};

	call_printf(&call, &call.target, "restype=container");
	int rc = ask(t, &call, "allow reading the container's properties to check this");
	return strcmp(call_header(&call, "x-ms-has-immutability-policy"), "true") == 0 ||
			       strcmp(call_header(&call, "x-ms-has-legal-hold"), "true") == 0
		       ? costly(t, "the container has an immutability policy or a legal hold")
		       : rc;
}

/* ---- by kind of store ---- */

int check_versioning(struct trial *t)
{
	if (t->kind == SOURCE_GCS)
		return gcs_setting(t, "versioning.enabled", "the bucket keeps versions");
	return t->kind == SOURCE_S3      ? s3_versioning(t)
	       : t->kind == SOURCE_AZURE ? azure_versioning(t)
					 : SKIPPED;
}

int check_soft_delete(struct trial *t)
{
	if (t->kind == SOURCE_GCS)
		return gcs_soft_delete(t);
	return t->kind == SOURCE_AZURE ? azure_soft_delete(t) : SKIPPED;
}

int check_retention(struct trial *t)
{
	if (t->kind == SOURCE_GCS)
		return gcs_setting(t, "retentionPolicy.retentionPeriod", "the bucket has a retention policy");
	return t->kind == SOURCE_S3      ? s3_retention(t)
	       : t->kind == SOURCE_AZURE ? azure_retention(t)
					 : SKIPPED;
}
