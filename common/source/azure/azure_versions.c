/*
 * The versions of Azure's blobs. The id of a version is the time at which it was written. A deletion only leaves the blob without a
 * current version, so it has no time.
 */
#include <stdio.h>

#include "common/source/rest/rest.h"
#include "common/source/rest/version_page.h"
#include "common/source/write/version_driver.h"
#include "common/source/write/web_call.h"

static const char *source_prefix(const struct write_job *job)
{
	return rest_of(web_source_cast(job->writer->source))->setting[SOURCE_PREFIX];
}

/* The signature needs the parameters in alphabetical order. */
static int read_page(const struct write_job *job, const char *token, source_version_fn *visit, void *ctx,
		     char **ret_next)
{
	WEB_CALL_CLEANUP struct web_call call = {.method = "GET"};

	call_printf(&call, &call.target, "comp=list&include=metadata%%2Cversions%s", token ? "&marker=" : "");
	call_escape(&call, &call.target, token ? token : "", false);
	call_printf(&call, &call.target, "&maxresults=1000%s",
		    *source_prefix(job) || *job->key ? "&prefix=" : "");
	call_escape(&call, &call.target, source_prefix(job), false);
	call_escape(&call, &call.target, job->key, false);
	call_printf(&call, &call.target, "&restype=container");
	int rc = web_call_run(job, &call);
	struct rest_page page = {.text = call_string(&call.reply), .len = call.reply.len};
	if (rc == 0)
		rc = azure_versions_parse(&page, visit, ctx, job->err);
	*ret_next = page.next;
	return rc;
}

static int each(const struct write_job *job, source_version_fn *visit, void *ctx)
{
	return versions_each_reordered(job, source_prefix(job), read_page, visit, ctx);
}

/* Only the management API tells the settings of an account. One with a hierarchical namespace cannot have versions. */
static int get_versioning(const struct write_job *job, struct source_past *ret)
{
	int rc = source_discover(job->writer, job->err);
	bool is_lake = source_capabilities(job->writer->source) & SOURCE_HAS_DIRECTORIES;

	ret->versioning = is_lake ? VERSIONING_NEVER : VERSIONING_UNKNOWN;
	ret->why_unknown = "Azure does not say, and the blobs' version ids do not show it";
	(void)snprintf(
		ret->recovery, sizeof ret->recovery,
		"a snapshot or the account's soft delete may have them: see larder snapshot list, and az storage %s",
		is_lake ? "fs undelete-path" : "blob undelete");
	return source_is_refusal(rc) ? 0 : rc;
}

const struct version_driver azure_versions = {
	.each = each, .describe = azure_describe_version, .get_versioning = get_versioning};
