#include "cache-node/fuse/writable/append_order.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "common/base/attr.h"

static bool arrive(struct append_order *o, struct ordered_append *a, uint64_t unique, uint64_t nodeid)
{
	append_order_note_arrival(o, unique);
	append_order_add(o, a, unique, nodeid);
	return append_order_is_awaited(o, a);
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
	struct ordered_append late, early, next, other_file;

	assert_false(arrive(&o, &early, 4, 1));
	assert_false(arrive(&o, &next, 6, 1));
	append_order_give_up(&o, &early);
	assert_int_equal(append_order_turn(&o, &early), APPEND_RUNS);
	append_order_remove(&o, &early);
	assert_int_equal(append_order_turn(&o, &next), APPEND_RUNS);
	assert_true(arrive(&o, &late, 2, 1));
	assert_true(late.is_overtaken);
	assert_false(arrive(&o, &other_file, 2, 2));
	assert_false(other_file.is_overtaken);
}

static void the_only_reader_waits_for_no_withdrawn_request(UNUSED void **state)
{
	struct append_order o = {};
	struct ordered_append a;

	append_order_note_only_reader(&o, 100);
	assert_false(arrive(&o, &a, 100, 1));
	assert_int_equal(append_order_turn(&o, &a), APPEND_RUNS);
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(pieces_run_in_the_order_of_their_ids),
					   cmocka_unit_test(a_piece_that_was_given_up_is_known_as_overtaken),
					   cmocka_unit_test(the_only_reader_waits_for_no_withdrawn_request)};

	return cmocka_run_group_tests(tests, nullptr, nullptr);
}
