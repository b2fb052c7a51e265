#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <errno.h>

#include "cli/when.h"
#include "common/base/clock.h"

static void the_colons_of_a_time_do_not_start_the_path(void **state)
{
	static const char *const rows[][3] = {
		{"a/b@2027-01-04T15:04:05+01:00:/x:y", "2027-01-04T15:04:05+01:00", "x:y"},
		{"b@2027-01-04 15:04", "2027-01-04 15:04", ""},
		{"b@10m ago:/x", "10m ago", "x"},
		{"b@Mon Jan  4 16:04:05 CET 2027:/x", "Mon Jan  4 16:04:05 CET 2027", "x"},
		{"b@2027-01-04 9:05:/x", "2027-01-04 9:05", "x"},
		{"b@10m ago:12", "10m ago", "12"},
		{"b@7:12", "7", "12"},
		{"b:/x@7", "", "x@7"}};
	struct dataset_ref ref;

	for (size_t i = 0; i < LENGTH(rows); i++) {
		assert_int_equal(dataset_ref_parse_at(rows[i][0], &ref, NULL), 0);
		assert_string_equal(ref.when, rows[i][1]);
		assert_string_equal(ref.path, rows[i][2]);
		assert_int_equal(dataset_ref_parse(rows[i][0], &ref, NULL), *rows[i][1] ? -EINVAL : 0);
	}
	assert_int_equal(dataset_ref_parse_at("b@:/x", &ref, NULL), -EINVAL);
}

static void each_kind_of_moment_has_its_spelling(void **state)
{
	static const char *const wrong[] = {"0", "99999999999999999999", "tag=", "a/b", "soon enough", "x=y"};
	const int64_t now = 1000 * NS_PER_S;
	Larder__V1__When w;

	assert_true(when_parse("7", now, &w, NULL) == 0 && w.version == 7);
	assert_true(when_parse("10s ago", now + 1, &w, NULL) == 0 && w.time_ns == 990 * NS_PER_S);
	assert_true(when_parse("monday", now, &w, NULL) == 0 && *w.name && !*w.tag && !w.name_as_time_ns);
	assert_true(when_parse("2027-01-04", now, &w, NULL) == 0 && *w.name && w.name_as_time_ns &&
		    !w.time_ns);
	assert_true(when_parse("snapshot=7", now, &w, NULL) == 0 && *w.snapshot == '7' && !w.version);
	assert_true(when_parse("latest", now, &w, NULL) == 0 && !*w.name);
	for (size_t i = 0; i < LENGTH(wrong); i++)
		assert_int_equal(when_parse(wrong[i], now, &w, NULL), -EINVAL);
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(the_colons_of_a_time_do_not_start_the_path),
					   cmocka_unit_test(each_kind_of_moment_has_its_spelling)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
