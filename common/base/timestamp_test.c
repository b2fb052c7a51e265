#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <string.h>
#include <time.h>

#include "common/base/attr.h"
#include "common/base/clock.h"
#include "common/base/timestamp.h"

static int64_t parse(const char *text)
{
	return timestamp_parse(text, strlen(text));
}

static void every_day_agrees_with_the_c_library(void **state)
{
	char text[40];
	struct tm tm;

	for (time_t t = 1; gmtime_r(&t, &tm)->tm_year <= 300; t += 86399) {
		assert_true(strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%SZ", &tm));
		assert_int_equal(parse(text), t * NS_PER_S);
	}
}

static void fractions_and_offsets_count(void **state)
{
	assert_int_equal(parse("1970-01-01T00:00:01.5Z"), 1500000000);
	assert_int_equal(parse("1970-01-01T00:00:01.0000000019"), 1000000001);
	assert_int_equal(parse("1970-01-01T02:30:01+02:30"), NS_PER_S);
	assert_int_equal(parse("1970-01-01T00:00:00.25-0100"), 3600250000000);
	assert_int_equal(parse("1970-01-01T00:00:00-01"), 3600 * NS_PER_S);
}

static void other_texts_give_zero(void **state)
{
	static const char *const texts[] = {"",
					    "2026-01-02",
					    "2026-01-02T03:04",
					    "2026-01-02 03:04:05",
					    "2026-13-02T03:04:05Z",
					    "1969-12-31T23:59:59Z",
					    "2201-01-01T00:00:00Z",
					    "1970-01-01T00:00:01+01:00"};

	for (size_t i = 0; i < LENGTH(texts); i++)
		assert_int_equal(parse(texts[i]), 0);
	assert_int_equal(timestamp_parse("2026-01-02T03:04:05Z", 18), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(every_day_agrees_with_the_c_library),
					   cmocka_unit_test(fractions_and_offsets_count),
					   cmocka_unit_test(other_texts_give_zero)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
