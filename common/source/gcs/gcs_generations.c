/*
 * Decodes a listing of generations, and a bucket's lifecycle rules. There are no delete markers: a generation has the time at
 * which it ceased to be live.
 */
#include "common/base/text.h"
#include "common/source/rest/rest.h"
#include "common/source/rest/version_page.h"
#include "common/source/write/version_driver.h"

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
