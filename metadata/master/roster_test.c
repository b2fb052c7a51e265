/* Who is lost, and who is not yet. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>

#include "common/base/clock.h"
#include "metadata/master/roster.h"
#include "metadata/state/fields.h"

#define S(seconds) ((seconds) * NS_PER_S)
#define LOST       S(20)

static void who_is_silent_is_lost_unless_the_leader_is_new(void **state)
{
	CLEANUP(roster_free) struct roster *r = NULL;
	struct heard h = {.incarnation = 7, .used_bytes = 5, .at_ns = S(110)}, is;

	assert_int_equal(roster_new(&r), 0);
	assert_int_equal(roster_begin(r, S(100)), 0);
	assert_false(roster_is_lost(r, slice_of("a"), 7, S(119), LOST)); /* it had no time to speak */
	assert_true(roster_is_lost(r, slice_of("a"), 7, S(120), LOST));
	assert_int_equal(roster_hear(r, slice_of("a"), &h), 0);
	assert_false(roster_is_lost(r, slice_of("a"), 7, S(129), LOST));
	assert_true(roster_is_lost(r, slice_of("a"), 7, S(130), LOST));
	assert_true(roster_is_lost(r, slice_of("a"), 8, S(129), LOST)); /* that was another */
	assert_true(roster_get(r, slice_of("a"), &is));
	assert_int_equal(is.used_bytes, 5);
	assert_int_equal(roster_begin(r, S(200)), 0);
	assert_false(roster_get(r, slice_of("a"), &is));
	assert_false(roster_is_lost(r, slice_of("a"), 7, S(219), LOST));
}

static void nodes_are_taken_for_lost_while_a_new_leader_lets_thousands_in(void **state)
{
	CLEANUP(roster_free) struct roster *r = NULL;
	struct heard h = {.incarnation = 1};
	char name[16];

	assert_int_equal(roster_new(&r), 0);
	assert_int_equal(roster_begin(r, 0), 0);
	for (int i = 0; i < 5000; i++) { /* in 40 s */
		(void)snprintf(name, sizeof name, "n%d", i);
		h.at_ns += 8 * NS_PER_MS;
		assert_false(roster_is_lost(r, slice_of(name), 1, h.at_ns, LOST));
		assert_int_equal(roster_hear(r, slice_of(name), &h), 0);
	}
	h.at_ns += LOST; /* those who go on beating put nothing off */
	assert_int_equal(roster_hear(r, slice_of("n0"), &h), 0);
	assert_true(roster_is_lost(r, slice_of("dead"), 1, h.at_ns, LOST));
}

static void a_master_that_was_stalled_loses_nobody(void **state)
{
	CLEANUP(roster_free) struct roster *r = NULL;

	assert_int_equal(roster_new(&r), 0);
	assert_int_equal(roster_begin(r, S(100)), 0);
	roster_tick(r, S(101), S(5));
	for (int second = 130; second <= 150; second++) {
		roster_tick(r, S(second), S(5));
		assert_int_equal(roster_is_lost(r, slice_of("a"), 7, S(second), LOST), second == 150);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_master_that_was_stalled_loses_nobody),
		cmocka_unit_test(who_is_silent_is_lost_unless_the_leader_is_new),
		cmocka_unit_test(nodes_are_taken_for_lost_while_a_new_leader_lets_thousands_in),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
