/*
 * The generations of Cloud Storage as versions.
 */
#include "common/base/mem.h"
#include "common/source/rest/rest.h"
#include "common/source/rest/version_page.h"
#include "common/source/write/version_driver.h"
#include "common/source/write/web_call.h"

static const char *setting(const struct write_job *job, enum source_setting which)
{
	return rest_of(web_source_cast(job->writer->source))->setting[which];
}

static int read_page(const struct write_job *job, const char *token, source_version_fn *visit, void *ctx,
		     char **ret_next)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};

	call_printf(&call, &call.target,
		    "/storage/v1/b/%s/o?prettyPrint=false&versions=true&maxResults=1000&prefix=",
		    setting(job, SOURCE_CONTAINER));
	call_escape(&call, &call.target, setting(job, SOURCE_PREFIX), false);
	call_escape(&call, &call.target, job->key, false);
	call_printf(&call, &call.target, "%s", token ? "&pageToken=" : "");
	call_escape(&call, &call.target, token ? token : "", false);
	int rc = web_call_run(job, &call);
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

	call_printf(&call, &call.target, "/storage/v1/b/%s?fields=versioning,lifecycle",
		    setting(job, SOURCE_CONTAINER));
	int rc = web_call_run(job, &call);
	return rc || cJSON_IsObject(*ret = cJSON_Parse(call_string(&call.reply)))
		       ? rc
		       : write_fail(job, -ERR_CORRUPT, "the response does not describe a bucket");
}

static int get_versioning(const struct write_job *job, enum bucket_versioning *ret)
{
	CLEANUP(json_free) cJSON *bucket = NULL;
	int rc = get_bucket(job, &bucket);

	*ret = cJSON_IsTrue(json_at(bucket, "versioning.enabled")) ? VERSIONING_ENABLED : VERSIONING_NEVER;
	return rc;
}

static int get_expiry(const struct write_job *job, struct source_expiry *ret)
{
	CLEANUP(free_str) char *prefix = mem_printf("%s%s", setting(job, SOURCE_PREFIX), job->key);
	CLEANUP(json_free) cJSON *bucket = NULL;

	if (!prefix)
		return write_fail(job, -ENOMEM, NULL);
	int rc = get_bucket(job, &bucket);
	if (rc == 0)
		*ret = gcs_expiry_of(bucket, prefix);
	return rc;
}

const struct version_driver gcs_versions = {each, gcs_describe_version, get_versioning, get_expiry};
