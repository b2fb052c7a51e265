#include "cache-node/datasets/versions/sync_pace.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static uint64_t syncs_in(int64_t seconds, struct sync_cost cost, bool changes)
{
	int64_t idle_ns = 0;
	uint64_t count = 0;

	for (int64_t ns = sync_pace_next(&idle_ns, cost, true); ns <= seconds * NS_PER_S; count++)
		ns += sync_pace_next(&idle_ns, cost, changes);
	return count;
}

static void a_small_bucket_is_listed_after_a_minute_and_then_less_often(UNUSED void **state)
{
	static const int64_t minutes[] = {1, 2, 4, 8, 15, 15};
	const struct sync_cost cost = {.requests = 1};
	int64_t idle_ns = 0;

	for (size_t i = 0; i < LENGTH(minutes); i++)
		assert_int_equal(sync_pace_next(&idle_ns, cost, false), minutes[i] * 60 * NS_PER_S);
	assert_int_equal(sync_pace_next(&idle_ns, cost, true), 60 * NS_PER_S);
}

static void the_cost_is_bounded_for_every_size(UNUSED void **state)
{
	for (uint64_t requests = 1; requests < 100000; requests *= 3) {
		assert_true(syncs_in(86400, (struct sync_cost){.requests = requests}, true) * requests <=
			    8640);
		assert_true(
			syncs_in(86400, (struct sync_cost){.walk_ns = (int64_t)requests * NS_PER_S}, true) *
				requests <=
			864);
	}
	assert_int_equal(syncs_in(3600, (struct sync_cost){.requests = 100}, false), 2);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_small_bucket_is_listed_after_a_minute_and_then_less_often),
		cmocka_unit_test(the_cost_is_bounded_for_every_size),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
