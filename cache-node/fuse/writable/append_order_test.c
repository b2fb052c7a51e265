#include "cache-node/fuse/writable/append_order.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "common/base/attr.h"

static bool arrive(struct append_order *o, struct ordered_append *a, uint64_t unique, uint64_t nodeid)
{
	append_order_note_arrival(o, unique);
	return append_order_add(o, a, unique, nodeid);
}

static void pieces_run_in_the_order_of_their_ids(UNUSED void **state)
{
	struct append_order o = {};
	struct ordered_append first, second, other_file;

	assert_false(arrive(&o, &second, 6, 1));
	assert_int_equal(append_order_turn(&o, &second), APPEND_AWAITS_ARRIVAL);
	assert_true(arrive(&o, &first, 2, 1));
	assert_int_equal(append_order_turn(&o, &first), APPEND_RUNS);
	assert_int_equal(append_order_turn(&o, &second), APPEND_AWAITS_PIECE);
	append_order_remove(&o, &first);
	append_order_note_arrival(&o, 5); /* an interrupt */
	assert_int_equal(append_order_turn(&o, &second), APPEND_AWAITS_ARRIVAL);
	assert_false(arrive(&o, &other_file, 4, 2));
	assert_int_equal(append_order_turn(&o, &second), APPEND_RUNS);
	assert_false(first.is_overtaken || second.is_overtaken);
}

static void a_piece_that_was_given_up_is_known_as_overtaken(UNUSED void **state)
{
	struct append_order o = {};
	struct ordered_append late, early, next;

	assert_false(arrive(&o, &early, 4, 1));
	assert_false(arrive(&o, &next, 6, 1));
	append_order_give_up(&o, &early);
	assert_int_equal(append_order_turn(&o, &early), APPEND_RUNS);
	append_order_remove(&o, &early);
	assert_int_equal(append_order_turn(&o, &next), APPEND_RUNS);
	assert_true(arrive(&o, &late, 2, 1));
	assert_true(late.is_overtaken);
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(pieces_run_in_the_order_of_their_ids),
					   cmocka_unit_test(a_piece_that_was_given_up_is_known_as_overtaken)};

	return cmocka_run_group_tests(tests, nullptr, nullptr);
}
