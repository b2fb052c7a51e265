#include "cache-node/prefetch/order.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "common/base/attr.h"
#include "common/base/rng.h"

enum { ENTRIES = 4000 };

struct seen {
	struct order order;
	uint8_t given[ENTRIES + ORDER_AHEAD_MAX];
	size_t late; /* opened before it was given out */
};

static void open_one(struct seen *s, uint64_t ordinal)
{
	uint64_t from, to;

	s->late += !s->given[ordinal];
	if (!order_opened(&s->order, ordinal, &from, &to))
		return;
	assert_true(from > ordinal && from < to && to - ordinal <= ORDER_AHEAD_MAX + 1);
	for (uint64_t i = from; i < to; i++)
		s->given[i]++;
}

static void who_opens_in_order_finds_all_but_the_first_fetched_once(void **state)
{
	struct seen s = {0};

	for (uint64_t i = 0; i < ENTRIES; i++)
		open_one(&s, i);
	assert_int_equal(s.late, ORDER_SURE);
	for (size_t i = ORDER_SURE; i < ENTRIES; i++)
		assert_int_equal(s.given[i], 1);
}

static void many_who_share_the_work_are_one_reader(void **state)
{
	struct rng rng = rng_seeded(3);
	struct seen s = {0};
	uint64_t turn[32], next = 0;

	for (; next < LENGTH(turn); next++)
		turn[next] = next;
	while (next < ENTRIES) { /* each takes the next when it is done with its own */
		uint64_t *one = &turn[rng_below(&rng, LENGTH(turn))];
		open_one(&s, *one);
		*one = next++;
	}
	assert_in_range(s.late, 1, 64);
	size_t given = 0; /* who is very late is taken for another reader */
	for (size_t i = 0; i < ENTRIES; i++)
		given += s.given[i];
	assert_in_range(given, ENTRIES - 64, ENTRIES + ENTRIES / 50);
}

static void who_begins_anew_finds_the_next_ones_again(void **state)
{
	struct seen s = {0};

	for (int pass = 0; pass < 3; pass++)
		for (uint64_t i = 0; i < 400; i++)
			open_one(&s, i);
	for (size_t i = 10; i < 400; i++)
		assert_int_equal(s.given[i], 3);
}

static void two_readers_in_two_places_do_not_disturb_each_other(void **state)
{
	struct seen s = {0};

	for (uint64_t i = 0; i < ENTRIES / 2; i++) {
		open_one(&s, i);
		open_one(&s, i + ENTRIES / 2);
	}
	assert_in_range(s.late, 2 * ORDER_SURE, 2 * ORDER_SURE);
}

static void who_jumps_about_has_little_fetched_in_vain(void **state)
{
	struct rng rng = rng_seeded(5);
	struct seen s = {0};
	size_t given = 0;

	for (size_t i = 0; i < ENTRIES; i++)
		open_one(&s, rng_below(&rng, ENTRIES));
	for (size_t i = 0; i < LENGTH(s.given); i++)
		given += s.given[i];
	print_message("%zu fetched for %d opens\n", given, ENTRIES);
	assert_in_range(given, 0, ENTRIES / 20);
}

static void what_was_not_taken_comes_again(void **state)
{
	struct order o = {0};
	uint64_t from, to;

	for (uint64_t i = 0; i + 1 < ORDER_SURE; i++)
		assert_false(order_opened(&o, i, &from, &to));
	assert_true(order_opened(&o, ORDER_SURE - 1, &from, &to));
	order_back(&o, from + 1);
	uint64_t second = from + 1;
	assert_true(order_opened(&o, ORDER_SURE, &from, &to));
	assert_int_equal(from, second);
}

static void entries_come_again_although_another_thread_has_opened_the_first(void **state)
{
	struct order o = {0};
	uint64_t refused = 0, from, to;

	for (uint64_t i = 0; i < 20; i++)
		if (order_opened(&o, i, &refused, &to) && i < 19)
			order_back(&o, refused);
	assert_int_equal(refused, 20);
	(void)order_opened(&o, 20, &from, &to);
	order_back(&o, refused);
	assert_true(order_opened(&o, 21, &from, &to));
	assert_int_equal(from, 22);
}

static void a_shuffle_of_few_files_is_not_taken_for_an_order(void **state)
{
	for (uint64_t files = 500; files <= 8000; files *= 4) {
		struct rng rng = rng_seeded(files);
		struct order o = {0};
		uint64_t given = 0, from, to;
		for (uint64_t i = 0; i < 4000; i++)
			given += order_opened(&o, rng_below(&rng, files), &from, &to) ? to - from : 0;
		assert_in_range(given, 0, 40);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(who_opens_in_order_finds_all_but_the_first_fetched_once),
		cmocka_unit_test(many_who_share_the_work_are_one_reader),
		cmocka_unit_test(who_begins_anew_finds_the_next_ones_again),
		cmocka_unit_test(two_readers_in_two_places_do_not_disturb_each_other),
		cmocka_unit_test(who_jumps_about_has_little_fetched_in_vain),
		cmocka_unit_test(what_was_not_taken_comes_again),
		cmocka_unit_test(entries_come_again_although_another_thread_has_opened_the_first),
		cmocka_unit_test(a_shuffle_of_few_files_is_not_taken_for_an_order),
	};
	return cmocka_run_group_tests_name("order", tests, NULL, NULL);
}
