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
		uint32_t days;
	} rows[] = {
		{RULES(""), 0},
		{RULES(RULE("Enabled", "", EXPIRES("30")) RULE("Enabled", "data/logs/", EXPIRES("7"))), 7},
		{RULES(RULE("Disabled", "", EXPIRES("1")) RULE("Enabled", "other/", EXPIRES("2"))), 0},
		{RULES(RULE("Enabled", "da", "<Expiration><Days>3</Days></Expiration>" EXPIRES("40"))), 40},
		{RULES(RULE("Enabled", "", MOVES("30", "STANDARD_IA") MOVES("90", "DEEP_ARCHIVE"))), 90}};
	uint32_t days;

	for (size_t i = 0; i < LENGTH(rows); i++) {
		assert_int_equal(s3_lifecycle_expiry_days(rows[i].xml, "data/", &days), 0);
		assert_int_equal(days, rows[i].days);
	}
}

static void another_document_is_not_taken_for_no_rules(void **state)
{
	static const char *const rows[] = {"", "<ListBucketResult></ListBucketResult>",
					   "<LifecycleConfiguration><Rule>",
					   RULES(RULE("Enabled", "", EXPIRES("soon")))};

	for (size_t i = 0; i < LENGTH(rows); i++)
		assert_int_equal(s3_lifecycle_expiry_days(rows[i], "", &(uint32_t){0}), -ERR_CORRUPT);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_earliest_rule_that_takes_a_version_away_counts),
		cmocka_unit_test(another_document_is_not_taken_for_no_rules),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
