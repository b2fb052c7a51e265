#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <cmocka.h>

#include "common/base/clock.h"
#include "common/source/rest/version_page.h"
#include "common/source/s3/s3_lifecycle.h"

#define DAY(n) ((int64_t)(n) * 86400 * NS_PER_S)
enum { TODAY = 100, THEN = 50 };

/* @listing has a word for each entry: the key, "=" for a version, "~" for one without an id or "-" for a deletion, and its day.
 * Returns the message, or "". */
static const char *judge(const struct source_past *past, const char *key, bool is_file, const char *listing,
			 enum soft_deleted found)
{
	static struct err err;
	struct past_check c = {.past = past, .at_ns = DAY(THEN), .now_ns = DAY(TODAY)};

	for (const char *p = listing; *(p += strspn(p, " ")); p += strcspn(p, " ")) {
		size_t len = strcspn(p, "=~-");

		past_check_add(&c, &(struct source_version){.key = p,
							    .key_len = len,
							    .mtime_ns = DAY(strtol(p + len + 1, NULL, 10)),
							    .is_deletion = p[len] == '-',
							    .is_unversioned = p[len] == '~'});
	}
	err = (struct err){0};
	int r = is_file ? past_check_file(&c, &err) : past_check_directory(&c, key, found, &err);
	assert_int_equal(r, *err.text ? -ERR_UNSUPPORTED : 0);
	return err.text;
}

static void expect(size_t row, const char *message, const char *part)
{
	if (*part ? !strstr(message, part) : *message != '\0')
		fail_msg("row %zu: \"%s\" for \"%s\"", row, message, part);
}

static void only_the_listing_makes_unknown_versioning_a_yes(UNUSED void **state)
{
	static const struct {
		enum bucket_versioning versioning;
		bool has_generations;
		const char *listing;
		enum soft_deleted found;
		const char *message;
	} rows[] = {{VERSIONING_UNKNOWN, false, "", 0, "cannot tell"},
		    {VERSIONING_UNKNOWN, false, "d/a~10 d/b~20", 0, "the permission; --force"},
		    {VERSIONING_UNKNOWN, false, "d/a~10 d/b=20", 0, ""},
		    {VERSIONING_UNKNOWN, false, "d/a-60 d/a~10", 0, ""},
		    {VERSIONING_UNKNOWN, false, "d/a=10 d/b~20", 0, "cannot tell"},
		    {VERSIONING_UNKNOWN, false, "d/a=70 d/b~60", 0, "cannot tell"},
		    {VERSIONING_UNKNOWN, true, "d/a=10 d/b=60", 0, "cannot tell"},
		    {VERSIONING_UNKNOWN, true, "d/a-40 d/a=10", 0, "cannot tell"},
		    {VERSIONING_UNKNOWN, true, "d/a-60 d/a=10", 0, ""},
		    {VERSIONING_UNKNOWN, true, "d/a=60 d/a=10", SOFT_DELETED_NONE, ""},
		    {VERSIONING_UNKNOWN, true, "d/a-60 d/a=10", SOFT_DELETED_SOME, "turned off"},
		    {VERSIONING_OFF, true, "d/a=10", SOFT_DELETED_NONE, "keeps no versions; the command"},
		    {VERSIONING_OFF, true, "d/a-60 d/a=10", SOFT_DELETED_NONE, ""},
		    {VERSIONING_OFF, true, "d/a-60 d/a=10", SOFT_DELETED_UNKNOWN, "turned off"},
		    {VERSIONING_OFF, true, "d/a-60 d/a=10", SOFT_DELETED_SOME, "the command"},
		    {VERSIONING_SUSPENDED, false, "d/a~10", 0, ""},
		    {VERSIONING_ENABLED, true, "", 0, ""}};

	for (size_t i = 0; i < LENGTH(rows); i++) {
		const struct source_past past = {.versioning = rows[i].versioning,
						 .has_generations = rows[i].has_generations,
						 .why_unknown = "the permission",
						 .recovery = "the command",
						 .soft_delete_ns = DAY(90)};

		expect(i, judge(&past, "d", false, rows[i].listing, rows[i].found), rows[i].message);
	}
}

#define RULE(filter, action) "<Rule><Filter>" filter "</Filter><Status>Enabled</Status>" action "</Rule>"
#define EXPIRES(more)                                                          \
	"<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays>" more \
	"</NoncurrentVersionExpiration>"
#define BELOW(prefix) RULE("<Prefix>" prefix "</Prefix>", EXPIRES(""))
#define TAGGED    RULE("<And><Prefix>p/</Prefix><Tag><Key>k</Key><Value>v</Value></Tag></And>", EXPIRES(""))
#define LARGE     RULE("<ObjectSizeGreaterThan>9</ObjectSizeGreaterThan>", EXPIRES(""))
#define KEEPS_TWO RULE("", EXPIRES("<NewerNoncurrentVersions>2</NewerNoncurrentVersions>"))
#define NO_MARKERS \
	RULE("", "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>")

static void a_rule_of_s3_counts_only_where_it_may_have_removed_something(UNUSED void **state)
{
	static const struct {
		const char *rules;
		bool is_file;
		const char *listing, *message;
	} rows[] = {{BELOW("p/d"), false, "d/a=10", "after 1 day, "},
		    {BELOW("p/d/logs/"), false, "d/a=10", "--force"},
		    {BELOW("p/d2/") BELOW("p/d.") BELOW("q/"), false, "d/a=60", ""},
		    {BELOW(""), true, "d-60 d=10", ""},
		    {TAGGED LARGE, false, "d/a=10 d/b-100 d/b=10 d/c=100", ""},
		    {TAGGED, false, "d/a=10 d/b-60", "at /d/b"},
		    {LARGE, true, "d=60 d=10", "at /d"},
		    {TAGGED NO_MARKERS, false, "d/a=10", "--force"},
		    {KEEPS_TWO NO_MARKERS, false, "d/a=70 d/a=60 d/b=80 d/b=70 d/b=60 d/b=10", ""},
		    {KEEPS_TWO, false, "d/a=80 d/a=70 d/a=60 d/b=10", "at /d/a"}};

	for (size_t i = 0; i < LENGTH(rows); i++) {
		struct source_past past = {.versioning = VERSIONING_ENABLED};
		char xml[2000];

		(void)snprintf(xml, sizeof xml, "<LifecycleConfiguration>%s</LifecycleConfiguration>",
			       rows[i].rules);
		assert_int_equal(s3_lifecycle_expiry(xml, "p/d", strlen("p/"), &past.expiry), 0);
		expect(i, judge(&past, "d", rows[i].is_file, rows[i].listing, 0), rows[i].message);
	}
}

static void so_does_a_rule_of_cloud_storage(UNUSED void **state)
{
	static const struct {
		const char *condition;
		bool is_file;
		const char *listing, *message;
	} rows[] = {{"\"numNewerVersions\": 2", false, "d/a=60 d/b=70 d/b=60 d/b=10", ""},
		    {"\"numNewerVersions\": 2", false, "d/a=70 d/a=60", "removes versions, "},
		    {"\"daysSinceNoncurrentTime\": 51", false, "d/a=10", ""},
		    {"\"daysSinceNoncurrentTime\": 49", false, "d/a=10", "49 days"},
		    {"\"age\": 400", false, "d/a=10", "--force"},
		    {"\"age\": 1, \"isLive\": true", false, "d/a=10", ""},
		    {"\"age\": 1, \"matchesPrefix\": [\"p/d2\", \"q\"]", false, "d/a=10", ""},
		    {"\"matchesSuffix\": [\"d\"]", true, "d-60 d=10", ""}};

	for (size_t i = 0; i < LENGTH(rows); i++) {
		CLEANUP(json_free) cJSON *bucket = NULL;
		char text[200];

		(void)snprintf(
			text, sizeof text,
			"{\"lifecycle\": {\"rule\": [{\"action\": {\"type\": \"Delete\"}, \"condition\": {%s}}]}}",
			rows[i].condition);
		bucket = cJSON_Parse(text);
		const struct source_past past = {.versioning = VERSIONING_ENABLED,
						 .has_generations = true,
						 .expiry = gcs_expiry_of(bucket, "p/d", 2)};
		expect(i, judge(&past, "d", rows[i].is_file, rows[i].listing, 0), rows[i].message);
	}
}

static void rules_beyond_the_room_are_not_forgotten(UNUSED void **state)
{
	struct source_past past = {.versioning = VERSIONING_ENABLED};

	for (size_t i = 0; i < 2 * LENGTH(past.expiry.rules); i++)
		expiry_add_rule(&past.expiry, (struct expiry_rule){.days = 90, .erases_keys = true}, "e/", "",
				0);
	expiry_add_rule(&past.expiry, (struct expiry_rule){.days = 3, .erases_keys = true}, "d/", "", 0);
	expect(0, judge(&past, "d", false, "", 0), "3 days");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(only_the_listing_makes_unknown_versioning_a_yes),
		cmocka_unit_test(a_rule_of_s3_counts_only_where_it_may_have_removed_something),
		cmocka_unit_test(so_does_a_rule_of_cloud_storage),
		cmocka_unit_test(rules_beyond_the_room_are_not_forgotten)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
