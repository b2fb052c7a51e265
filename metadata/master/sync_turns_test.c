#include "metadata/master/sync_turns.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/base/attr.h"

#define S NS_PER_S

static bool claims(struct sync_turns *t, uint64_t dataset, uint64_t node, int64_t now_s, int64_t wait_s,
		   int64_t wanted_s)
{
	int64_t wait_ns = wait_s * S;
	bool has_turn = sync_turns_claim(t, dataset, node, now_s * S, &wait_ns);

	if (has_turn)
		assert_int_equal(wait_ns, wanted_s * S);
	return has_turn;
}

static void one_node_has_the_turn_and_its_successor_inherits_the_wait(UNUSED void **state)
{
	struct sync_turns t = {0};

	sync_turns_begin(&t, 0);
	assert_false(claims(&t, 7, 1, 5, 0, 0));
	assert_true(claims(&t, 7, 1, 20, 0, 0));
	assert_false(claims(&t, 7, 2, 21, 0, 0));
	assert_true(claims(&t, 7, 1, 25, 900, 900));
	assert_true(claims(&t, 7, 1, 30, 600, 600));
	assert_true(claims(&t, 7, 2, 50, 0, 580));
	assert_false(claims(&t, 7, 1, 51, 0, 0));
	sync_turns_suspend(&t, 7, 52 * S, SYNC_SUSPEND_NS);
	assert_false(claims(&t, 7, 2, 55, 575, 0));
	assert_true(claims(&t, 7, 2, 120, 510, 510));
	sync_turns_done(&t);
}

static void datasets_that_are_no_longer_used_leave_the_table(UNUSED void **state)
{
	struct sync_turns t = {0};

	for (int64_t s = 1; s < 5000; s++) {
		assert_true(claims(&t, (uint64_t)s * 0x9e3779b97f4a7c15u, 1, s, 60, 60));
		assert_true(claims(&t, 5, 1, s, 0, 0));
		assert_false(claims(&t, 5, 2, s, 0, 0));
	}
	assert_in_range(t.capacity, 60, 500);
	sync_turns_done(&t);
}

static uint64_t newer_than(struct sync_turns *t, uint64_t life, uint64_t stamp, size_t len)
{
	const struct shared_schedule *newer =
		sync_turns_share(t, 7, &(struct shared_schedule){.life = life, .stamp = stamp, .len = len});

	return newer ? newer->stamp : 0;
}

static void the_newest_schedule_is_shared_and_one_node_at_a_time_may_run(UNUSED void **state)
{
	struct sync_turns t = {0};

	assert_int_equal(newer_than(&t, 1, 5, 10), 0);
	assert_int_equal(newer_than(&t, 1, 0, 0), 5);
	assert_int_equal(newer_than(&t, 1, 4, 10), 5);
	assert_int_equal(newer_than(&t, 1, 9, 0), 0);
	assert_int_equal(newer_than(&t, 1, 0, 0), 5);
	assert_true(sync_turns_may_run(&t, 7, 1, S));
	assert_false(sync_turns_may_run(&t, 7, 2, 2 * S));
	assert_true(sync_turns_may_run(&t, 7, 2, S + SYNC_RUN_NS));
	assert_int_equal(newer_than(&t, 1, 6, 10), 0);
	assert_true(sync_turns_may_run(&t, 7, 1, S + SYNC_RUN_NS));
	assert_int_equal(newer_than(&t, 2, 1, 10), 0);
	assert_int_equal(newer_than(&t, 2, 0, 0), 1);
	sync_turns_done(&t);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(one_node_has_the_turn_and_its_successor_inherits_the_wait),
		cmocka_unit_test(the_newest_schedule_is_shared_and_one_node_at_a_time_may_run),
		cmocka_unit_test(datasets_that_are_no_longer_used_leave_the_table),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
