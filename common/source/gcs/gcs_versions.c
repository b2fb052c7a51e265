/*
 * The generations of Cloud Storage as versions. There are no delete markers: a generation has the time at which it ceased
 * to be live.
 */
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/source/rest/rest.h"
#include "common/source/rest/version_page.h"
#include "common/source/write/version_driver.h"
#include "common/source/write/web_call.h"

static const char *setting(const struct write_job *job, enum source_setting which)
{
	return rest_of(web_source_cast(job->writer->source))->setting[which];
}

/* An upload that took long was created before it became live. */
static int visit_generation(const cJSON *item, source_version_fn *visit, void *ctx, struct err *err)
{
	const char *name = json_text(item, "name"), *generation = json_text(item, "generation");
	struct source_version v = {
		.key = name,
		.key_len = strlen(name),
		.id = generation,
		.id_len = strlen(generation),
		.mtime_ns = MAX(rest_json_time(item, "timeCreated"), rest_json_time(item, "timeFinalized")),
		.validator = s3_version_validator(generation, strlen(generation)),
		.posix.fields = POSIX_COMPLETE};
	int64_t deleted_ns = rest_json_time(item, "timeDeleted");

	if (!rest_json_count(item, "size", &v.size) || !v.validator.kind || v.mtime_ns <= 0)
		return err_set(err, -ERR_CORRUPT, "an object has no size, generation or time");
	v.etag = v.validator;
	json_for_each (pair, json_at(item, "metadata"))
		posix_metadata_add(&v.posix, pair->string ? pair->string : "", json_string(pair));
	int rc = visit(ctx, &v);
	return rc || deleted_ns <= 0
		       ? rc
		       : visit(ctx, &(struct source_version){.key = name,
							     .key_len = v.key_len,
							     .id = "",
							     .mtime_ns = MAX(deleted_ns, v.mtime_ns),
							     .is_deletion = true});
}

int gcs_versions_parse(struct rest_page *page, source_version_fn *visit, void *ctx, struct err *err)
{
	CLEANUP(json_free) cJSON *json = cJSON_Parse(page->text);

	if (!json_is(json, "kind", "storage#objects"))
		return err_set(err, -ERR_CORRUPT, "the response is not a Cloud Storage object listing");
	json_for_each (item, json_at(json, "items")) {
		int rc = visit_generation(item, visit, ctx, err);
		if (rc)
			return rc;
	}
	return rest_page_continue(page, json_text(json, "nextPageToken"));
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

static bool may_match(const cJSON *prefixes, const char *prefix)
{
	json_for_each (one, prefixes)
		if (text_after(json_string(one), prefix) || text_after(prefix, json_string(one)))
			return true;
	return !json_first(prefixes);
}

/* All conditions of a rule must hold. No storage class is offline. */
struct source_expiry gcs_expiry_of(const cJSON *bucket, const char *prefix)
{
	struct source_expiry expiry = {0};

	json_for_each (rule, json_at(bucket, "lifecycle.rule")) {
		const cJSON *condition = json_at(rule, "condition");
		uint64_t days;

		if (!json_is(rule, "action.type", "Delete") || cJSON_IsTrue(json_at(condition, "isLive")) ||
		    !may_match(json_at(condition, "matchesPrefix"), prefix))
			continue;
		if (rest_json_count(condition, "daysSinceNoncurrentTime", &days) && days &&
		    days <= UINT32_MAX)
			expiry.version_days = expiry_days_min(expiry.version_days, (uint32_t)days);
		else
			expiry.is_unbounded = true;
	}
	return expiry;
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
