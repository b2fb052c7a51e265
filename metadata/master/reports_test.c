#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <errno.h>

#include "metadata/master/reports.h"

static void who_asks_again_is_told_what_has_changed(UNUSED void **state)
{
	const struct slice a = {"a", 1}, b = {"b", 1}, first = {"", 0};
	CLEANUP(reports_free) struct reports *r = NULL;
	struct kv_record found;

	assert_int_equal(reports_new(&r), 0);
	assert_int_equal(reports_hear(r, b, (struct slice){"one", 3}), 0);
	uint64_t turn = reports_turn(r);
	assert_false(reports_next(r, first, turn, &found));
	assert_int_equal(reports_hear(r, a, (struct slice){"two", 3}), 0);
	assert_true(reports_next(r, first, turn, &found));
	assert_memory_equal(found.value.p, "two", 3);
	assert_false(reports_next(r, a, turn, &found));
	assert_true(reports_next(r, a, 0, &found));
	assert_int_equal(reports_forget(r, a), 0);
	assert_int_equal(reports_forget(r, a), -ENOENT);
	assert_false(reports_next(r, first, turn, &found));
	assert_true(reports_next(r, first, 0, &found));
	assert_memory_equal(found.value.p, "one", 3);
}

static void reports_are_bounded_each_and_together(UNUSED void **state)
{
	static uint8_t large[REPORT_BYTES_MAX + 1];
	CLEANUP(reports_free) struct reports *r = NULL;
	uint8_t name = 1;
	int s;

	assert_int_equal(reports_new(&r), 0);
	assert_int_equal(reports_hear(r, (struct slice){&name, 1}, (struct slice){large, sizeof large}),
			 -EFBIG);
	while ((s = reports_hear(r, (struct slice){&name, 1}, (struct slice){large, REPORT_BYTES_MAX})) == 0)
		name++;
	assert_int_equal(s, -ENOSPC);
	assert_int_equal(reports_turn(r), REPORTS_BYTES_MAX / REPORT_BYTES_MAX - 1);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(who_asks_again_is_told_what_has_changed),
		cmocka_unit_test(reports_are_bounded_each_and_together),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
