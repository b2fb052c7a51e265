#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "cli/moment.h"
#include "common/base/clock.h"

#define NOW_S INT64_C(1799075045) /* 2027-01-04 15:04:05 UTC */

static void use_zone(const char *zone)
{
	assert_int_equal(setenv("TZ", zone, 1), 0);
	tzset();
}

static void times_are_read_as_people_write_them(void **state)
{
	static const struct {
		const char *text;
		int64_t before_ms;
	} rows[] = {{"10m ago", 600000},
		    {"1h30m ago", 5400000},
		    {"2 days ago", 172800000},
		    {"1 hour 5 seconds ago", 3605000},
		    {"0s ago", 0},
		    {"2027-01-04 16:04", 5000},
		    {"2027-01-04 16:04:04.750", 250},
		    {"2027-01-04T15:04:05Z", 0},
		    {"2027-01-04 15:04:05 UTC", 0},
		    {"2027-01-04T10:04:05-05:00", 0},
		    {"2027-01-04 20:34:05 +0530", 0},
		    {"now", 0},
		    {"an hour ago", 3600000},
		    {"yesterday", 86400000},
		    {"Yesterday 16:04:05", 86400000},
		    {"today 16:04", 5000},
		    {"16:04", 5000},
		    {"2027-01-04", 57845000},
		    {"2027/01/04 9:04:05", 25200000},
		    {"2027-1-4 4:04:05 pm", 0},
		    {"Mon Jan  4 16:04:05 CET 2027", 0},
		    {"Mon Jan  4 03:04:05 PM UTC 2027", 0},
		    {"Mon 04 Jan 2027 04:04:05 PM CET", 0},
		    {"Mon, 04 Jan 2027 15:04:05 +0000", 0},
		    {"Mon, 04 Jan 2027 15:04:05 GMT", 0},
		    {"Mon Jan 4 16:04:05 2027", 0},
		    {"January 4, 2027 16:04", 5000},
		    {"2027-01-04 16:04:05,000000000+01:00", 0}};
	int64_t ns;

	use_zone("CET-1CEST,M3.5.0,M10.5.0/3");
	for (size_t i = 0; i < LENGTH(rows); i++) {
		assert_int_equal(moment_parse(rows[i].text, NOW_S * NS_PER_S, &ns, NULL), 0);
		assert_int_equal(NOW_S * NS_PER_S - ns, rows[i].before_ms * NS_PER_MS);
	}
}

static void anything_unclear_is_refused(void **state)
{
	static const char *const rows[] = {"",
					   "ago",
					   "10m",
					   "10 ago",
					   "10ms ago",
					   "1 month ago",
					   "-5m ago",
					   "999999999w ago",
					   "Jan 4",
					   "Jan 4 15:04",
					   "01/04/2027",
					   "1799075045",
					   "2027-01-04 13:04 PM",
					   "2027-01-04 15",
					   "Mon Jan  4 16:04:05 CEST 2027",
					   "2027-02-30 00:00",
					   "2027-01-04 24:00",
					   "2027-01-04 15:04:",
					   "2027-01-04 15:04:05.",
					   "2027-01-04 15:04+1",
					   "2027-01-04 15:04+15:00",
					   "2027-01-04 15:04 PST",
					   "1969-12-31 00:00Z",
					   "9999-01-01 00:00Z",
					   "2026-03-29 02:30" /* skipped */,
					   "2026-10-25 02:30" /* shown twice */};

	use_zone("CET-1CEST,M3.5.0,M10.5.0/3");
	for (size_t i = 0; i < LENGTH(rows); i++) {
		struct err err = {0};

		assert_int_equal(moment_parse(rows[i], NOW_S * NS_PER_S, &(int64_t){0}, &err), -EINVAL);
		assert_non_null(strstr(err.text, rows[i]));
	}
}

static void the_name_of_the_zone_tells_two_equal_times_apart(void **state)
{
	int64_t summer, winter;

	use_zone("CET-1CEST,M3.5.0,M10.5.0/3");
	assert_int_equal(moment_parse("2026-10-25 02:30 CEST", 0, &summer, NULL), 0);
	assert_int_equal(moment_parse("2026-10-25 02:30 CET", 0, &winter, NULL), 0);
	assert_int_equal(winter - summer, 3600 * NS_PER_S);
}

static void a_printed_time_is_not_before_its_version(void **state)
{
	char text[MOMENT_TEXT_BYTES];
	int64_t ns;

	use_zone("UTC0");
	assert_string_equal(moment_format(NOW_S * NS_PER_S + 1, false, text), "2027-01-04 15:04:05");
	assert_string_equal(moment_format(NOW_S * NS_PER_S + 1, true, text), "2027-01-04 15:04:05.001Z");
	assert_int_equal(moment_parse(text, 0, &ns, NULL), 0);
	assert_int_equal(ns, NOW_S * NS_PER_S + NS_PER_MS);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(times_are_read_as_people_write_them),
		cmocka_unit_test(anything_unclear_is_refused),
		cmocka_unit_test(the_name_of_the_zone_tells_two_equal_times_apart),
		cmocka_unit_test(a_printed_time_is_not_before_its_version),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
