/*
 * The generations of Cloud Storage as versions.
 */
#include <stdio.h>

#include "common/base/mem.h"
#include "common/source/rest/rest.h"
#include "common/source/rest/version_page.h"
#include "common/source/write/version_driver.h"
#include "common/source/write/web_call.h"

static const char *setting(const struct write_job *job, enum source_setting which)
{
	return rest_of(web_source_cast(job->writer->source))->setting[which];
}

enum { SOFT_DELETED_PAGES_MAX = 100 };

/* @which is the parameter that selects the objects. */
static int list_objects(const struct write_job *job, const char *which, const char *token,
			struct web_call *call)
{
	call->method = "GET";
	call_printf(call, &call->target,
		    "/storage/v1/b/%s/o?prettyPrint=false&%s=true&maxResults=1000&prefix=",
		    setting(job, SOURCE_CONTAINER), which);
	call_escape(call, &call->target, setting(job, SOURCE_PREFIX), false);
	call_escape(call, &call->target, job->key, false);
	call_printf(call, &call->target, "%s", token ? "&pageToken=" : "");
	call_escape(call, &call->target, token ? token : "", false);
	return web_call_run(job, call);
}

static int read_page(const struct write_job *job, const char *token, source_version_fn *visit, void *ctx,
		     char **ret_next)
{
	WEB_CALL_CLEANUP struct web_call call = {0};
	int rc = list_objects(job, "versions", token, &call);
	struct rest_page page = {.text = call_string(&call.reply), .len = call.reply.len};
	if (rc == 0)
		rc = gcs_versions_parse(&page, visit, ctx, job->err);
	*ret_next = page.next;
	return rc;
}

static int each(const struct write_job *job, source_version_fn *visit, void *ctx)
{
	return versions_each_reordered(job, setting(job, SOURCE_PREFIX), read_page, visit, ctx);
}

/* The caller frees *ret. */
static int get_bucket(const struct write_job *job, cJSON **ret)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};

	call_printf(&call, &call.target, "/storage/v1/b/%s?fields=versioning,lifecycle,softDeletePolicy",
		    setting(job, SOURCE_CONTAINER));
	int rc = web_call_run(job, &call);
	return rc || cJSON_IsObject(*ret = cJSON_Parse(call_string(&call.reply)))
		       ? rc
		       : write_fail(job, -ERR_CORRUPT, "the response does not describe a bucket");
}

/* A bucket with a hierarchical namespace cannot have versions, and the roles for objects may ask whether it is one. */
static int get_versioning(const struct write_job *job, struct source_past *ret)
{
	const struct write_job of_bucket = write_job_for(job, "versioning");
	CLEANUP(json_free) cJSON *bucket = NULL;
	uint64_t seconds = 0;
	int rc = get_bucket(&of_bucket, &bucket);

	ret->has_generations = true;
	ret->why_unknown = "grant storage.buckets.get";
	if (rc == 0)
		ret->versioning = cJSON_IsTrue(json_at(bucket, "versioning.enabled")) ? VERSIONING_ENABLED
										      : VERSIONING_OFF;
	else if (rc == -EACCES && (rc = source_discover(job->writer, job->err)) == 0 &&
		 source_capabilities(job->writer->source) & SOURCE_HAS_DIRECTORIES)
		ret->versioning = VERSIONING_NEVER;
	if (rest_json_count(bucket, "softDeletePolicy.retentionDurationSeconds", &seconds))
		ret->soft_delete_ns = (int64_t)MIN(seconds, UINT32_MAX) * NS_PER_S;
	if (!bucket || seconds) /* it is on by default */
		(void)snprintf(
			ret->recovery, sizeof ret->recovery,
			"soft delete may have them: gcloud storage restore gs://%s/%s%s (for a directory, add /**)",
			setting(job, SOURCE_CONTAINER), setting(job, SOURCE_PREFIX), job->key);
	return rc;
}

static bool has_object_of(const cJSON *page, int64_t at_ns)
{
	json_for_each (item, json_at(page, "items")) {
		const char *name = json_text(item, "name");
		int64_t deleted_ns = rest_json_time(item, "softDeleteTime"),
			ended_ns = rest_json_time(item, "timeDeleted");

		if (deleted_ns && rest_json_time(item, "timeCreated") <= at_ns &&
		    at_ns < (ended_ns ? ended_ns : deleted_ns) && !source_is_hidden(name, strlen(name)))
			return true;
	}
	return false;
}

static int find_soft_deleted(const struct write_job *job, int64_t at_ns, bool *ret)
{
	CLEANUP(json_free) cJSON *page = NULL;

	for (int i = 0; i < SOFT_DELETED_PAGES_MAX; i++) {
		WEB_CALL_CLEANUP struct web_call call = {0};
		int rc = list_objects(job, "softDeleted", page ? json_text(page, "nextPageToken") : NULL,
				      &call);

		if (rc)
			return rc;
		cJSON_Delete(page);
		page = cJSON_Parse(call_string(&call.reply));
		if (!json_is(page, "kind", "storage#objects"))
			break;
		*ret = has_object_of(page, at_ns);
		if (*ret || !*json_text(page, "nextPageToken"))
			return 0;
	}
	return write_fail(job, -ERR_CORRUPT, "the soft-deleted objects are too many, or cannot be listed");
}

static int get_expiry(const struct write_job *job, struct source_expiry *ret)
{
	CLEANUP(free_str) char *prefix = mem_printf("%s%s", setting(job, SOURCE_PREFIX), job->key);
	CLEANUP(json_free) cJSON *bucket = NULL;

	if (!prefix)
		return write_fail(job, -ENOMEM, NULL);
	int rc = get_bucket(job, &bucket);
	if (rc == 0)
		*ret = gcs_expiry_of(bucket, prefix, strlen(setting(job, SOURCE_PREFIX)));
	return rc;
}

const struct version_driver gcs_versions = {each, gcs_describe_version, get_versioning, get_expiry,
					    find_soft_deleted};
