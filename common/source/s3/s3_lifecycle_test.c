#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "common/base/err.h"
#include "common/source/s3/s3_lifecycle.h"

#define RULES(rules) "<LifecycleConfiguration>" rules "</LifecycleConfiguration>"
#define RULE(status, prefix, actions) \
	"<Rule><Filter><Prefix>" prefix "</Prefix></Filter><Status>" status "</Status>" actions "</Rule>"
#define EXPIRES(days) \
	"<NoncurrentVersionExpiration><NoncurrentDays>" days "</NoncurrentDays></NoncurrentVersionExpiration>"
#define MOVES(days, class) \
	"<Transition><Days>" days "</Days><StorageClass>" class "</StorageClass></Transition>"

static void the_earliest_rule_that_takes_a_version_away_counts(void **state)
{
	static const struct {
		const char *xml;
		uint32_t version_days, object_days, archive_days;
	} rows[] = {
		{RULES(""), 0, 0, 0},
		{RULES(RULE("Enabled", "", EXPIRES("30")) RULE("Enabled", "data/logs/", EXPIRES("7"))), 7, 0,
		 0},
		{RULES(RULE("Disabled", "", EXPIRES("1")) RULE("Enabled", "other/", EXPIRES("2"))), 0, 0, 0},
		{RULES(RULE("Enabled", "da", "<Expiration><Days>3</Days></Expiration>" EXPIRES("40"))), 40, 3,
		 0},
		{RULES(RULE(
			 "Enabled", "",
			 "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>")),
		 0, 0, 0},
		{RULES(RULE("Enabled", "", MOVES("30", "STANDARD_IA") MOVES("90", "DEEP_ARCHIVE"))), 0, 0,
		 90}};
	struct source_expiry expiry;

	for (size_t i = 0; i < LENGTH(rows); i++) {
		assert_int_equal(s3_lifecycle_expiry(rows[i].xml, "data/", 0, &expiry), 0);
		assert_int_equal(expiry.version_days, rows[i].version_days);
		assert_int_equal(expiry.object_days, rows[i].object_days);
		assert_int_equal(expiry.archive_days, rows[i].archive_days);
	}
}

static void another_document_is_not_taken_for_no_rules(void **state)
{
	static const char *const rows[] = {"", "<ListBucketResult></ListBucketResult>",
					   "<LifecycleConfiguration><Rule>",
					   RULES(RULE("Enabled", "", EXPIRES("soon")))};

	for (size_t i = 0; i < LENGTH(rows); i++)
		assert_int_equal(s3_lifecycle_expiry(rows[i], "", 0, &(struct source_expiry){0}),
				 -ERR_CORRUPT);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_earliest_rule_that_takes_a_version_away_counts),
		cmocka_unit_test(another_document_is_not_taken_for_no_rules),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
