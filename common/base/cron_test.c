#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <errno.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/json.h"
#include "common/base/cron.h"

#define THURSDAY_NOON 1798718400 /* 2026-12-31T12:00:00Z */

static void the_next_time_is_that_of_a_crontab(UNUSED void **state)
{
	static const char *const rows[][2] = {
		{"* * * * *", "2026-12-31T12:01:00Z"},
		{"0 12 * * *", "2027-01-01T12:00:00Z"},
		{" */20\t13-15 * * * ", "2026-12-31T13:00:00Z"},
		{"7/30,50 * * * *", "2026-12-31T12:07:00Z"},
		{"0 0 * * 7", "2027-01-03T00:00:00Z"},
		{"0 0 * FEB mon-fri", "2027-02-01T00:00:00Z"},
		{"0 0 15 * sat", "2027-01-02T00:00:00Z"},  /* either day */
		{"0 0 */2 * sat", "2027-01-09T00:00:00Z"}, /* both */
		{"0 0 29 2 *", "2028-02-29T00:00:00Z"},
		{"@hourly", "2026-12-31T13:00:00Z"},
		{"@weekly", "2027-01-03T00:00:00Z"},
	};
	char text[JSON_TIME_MAX];
	int64_t next_s;

	for (size_t i = 0; i < LENGTH(rows); i++) {
		assert_int_equal(cron_next(rows[i][0], THURSDAY_NOON, &next_s, NULL), 0);
		assert_string_equal(json_time_format(next_s * NS_PER_S, false, text), rows[i][1]);
		assert_int_equal(cron_previous(rows[i][0], next_s + 59), next_s);
		assert_in_range(cron_previous(rows[i][0], next_s - 1), 1, THURSDAY_NOON);
	}
}

static void a_wrong_schedule_is_told_by_its_part(UNUSED void **state)
{
	static const char *const rows[][2] = {
		{"", "the minute must"},
		{"60 * * * *", "the minute must"},
		{"*/0 * * * *", "the minute must"},
		{"001 * * * *", "the minute must"},
		{"* 5-3 * * *", "the hour must"},
		{"* * 0 * *", "of the month must"},
		{"* * * ja *", "the month must"},
		{"* * * *", "of the week must"},
		{"* * * * 1,", "of the week must"},
		{"* * * * * *", "more than five"},
		{"0 0 30 2 *", "never occurs"},
		{"@reboot", "the minute must"},
	};
	int64_t next_s;

	for (size_t i = 0; i < LENGTH(rows); i++) {
		struct err err = {0};
		assert_int_equal(cron_next(rows[i][0], THURSDAY_NOON, &next_s, &err), -EINVAL);
		assert_non_null(strstr(err.text, rows[i][1]));
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_next_time_is_that_of_a_crontab),
		cmocka_unit_test(a_wrong_schedule_is_told_by_its_part),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
