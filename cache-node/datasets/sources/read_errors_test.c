#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "cache-node/datasets/sources/read_errors.h"
#include "common/base/clock.h"
#include "common/base/err.h"
#include "common/base/rng.h"

static void the_log_keeps_one_entry_for_each_recent_key(void **state)
{
	struct read_errors log = {.count = 0};
	struct rng rng;
	int64_t now = 0;

	print_message("seed 1\n");
	rng = rng_seeded(1);
	for (int i = 0; i < 10000; i++) {
		const char key[] = {(char)('a' + rng_below(&rng, 12)), 0};
		now += (int64_t)rng_below(&rng, 100) * NS_PER_S;
		const struct read_error *e =
			read_errors_add(&log, 0, key, i % 3 ? -EIO : -EACCES, "cause", now);
		assert_string_equal(e->key, key);
		read_errors_recover(&log, (uint32_t)i % 2, key);
		assert_int_equal(e->recovered, i % 2 == 0);
		read_errors_expire(&log, now);
		assert_in_range(log.count, 1, READ_ERRORS_MAX);
		for (size_t j = 1; j < log.count; j++) {
			assert_string_not_equal(log.recent[j].key, log.recent[0].key);
			assert_true(log.recent[j].first_ns <= log.recent[j - 1].first_ns);
		}
	}
	read_errors_expire(&log, now + READ_ERRORS_KEEP_NS);
	assert_int_equal(log.count, 0);
	assert_int_equal(log.total, 10000);
}

static void a_read_of_any_object_ends_an_outage(void **state)
{
	struct read_errors log = {.count = 0};

	(void)read_errors_add(&log, 0, "a", -ETIMEDOUT, "cause", 0);
	read_errors_recover(&log, 0, "other");
	assert_false(log.recent[0].recovered);

	(void)read_errors_add(&log, 0, "b", -ERR_UNREACHABLE, "cause", 0);
	(void)read_errors_add(&log, 0, "denied", -EACCES, "cause", 0);
	(void)read_errors_add(&log, 1, "a", -ETIMEDOUT, "cause", 0);
	read_errors_recover(&log, 0, "other");
	assert_false(log.recent[0].recovered || log.recent[1].recovered);
	assert_true(log.recent[2].recovered && log.recent[3].recovered);
}

static void new_credentials_supersede_denials_until_the_next(void **state)
{
	struct read_errors log = {.count = 0};

	(void)read_errors_add(&log, 0, "a", -EACCES, "old", 0);
	(void)read_errors_add(&log, 0, "b", -ENOENT, "cause", 0);
	(void)read_errors_add(&log, 1, "a", -EACCES, "cause", 0);
	read_errors_supersede(&log, 0);
	assert_false(log.recent[0].superseded || log.recent[1].superseded);
	assert_true(log.recent[2].superseded);

	const struct read_error *again = read_errors_add(&log, 0, "a", -EACCES, "new", 0);
	assert_false(again->superseded);
	assert_string_equal(again->message, "new");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_log_keeps_one_entry_for_each_recent_key),
		cmocka_unit_test(a_read_of_any_object_ends_an_outage),
		cmocka_unit_test(new_credentials_supersede_denials_until_the_next),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
