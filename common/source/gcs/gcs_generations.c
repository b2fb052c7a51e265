/*
 * Decodes a listing of generations, and a bucket's lifecycle rules. There are no delete markers: a generation has the time at
 * which it ceased to be live.
 */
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

/* These conditions hold for an older version of a name whenever they hold for a newer one. */
static bool takes_oldest_first(const char *condition)
{
	static const char *const names[] = {
		"age",           "createdBefore",    "daysSinceNoncurrentTime", "isLive",
		"matchesPrefix", "numNewerVersions", "noncurrentTimeBefore"};

	for (size_t i = 0; condition && i < LENGTH(names); i++)
		if (strcmp(condition, names[i]) == 0)
			return true;
	return false;
}

/* All conditions of a rule must hold. No storage class is offline. */
struct source_expiry gcs_expiry_of(const cJSON *bucket, const char *prefix, size_t source_len)
{
	struct source_expiry expiry = {0};

	json_for_each (item, json_at(bucket, "lifecycle.rule")) {
		const cJSON *conditions = json_at(item, "condition"),
			    *prefixes = json_at(conditions, "matchesPrefix");
		struct expiry_rule rule = {
			.days = (uint32_t)MIN(json_number(conditions, "daysSinceNoncurrentTime"), UINT32_MAX),
			.newer = (uint32_t)MIN(json_number(conditions, "numNewerVersions"), UINT32_MAX)};

		if (!json_is(item, "action.type", "Delete") || cJSON_IsTrue(json_at(conditions, "isLive")))
			continue;
		rule.erases_keys = !rule.newer;
		json_for_each (condition, conditions)
			rule.is_selective |= !takes_oldest_first(condition->string);
		if (!json_first(prefixes))
			expiry_add_rule(&expiry, rule, "", prefix, source_len);
		json_for_each (one, prefixes)
			expiry_add_rule(&expiry, rule, json_string(one), prefix, source_len);
	}
	for (size_t i = 0; i < expiry.rule_count; i++)
		expiry.version_days = expiry_days_min(expiry.version_days, MAX(expiry.rules[i].days, 1u));
	return expiry;
}
