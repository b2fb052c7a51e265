#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include <errno.h>

#include "common/master/neighbours.h"

static struct neighbours *table;

static int setup(void **state)
{
	return neighbours_new(1, &table);
}

static int teardown(void **state)
{
	table = neighbours_free(table);
	return 0;
}

static void only_one_port_of_one_machine_may_be_told(void **state)
{
	static const char *const good[] = {"10.0.0.5:7069", "[fd00::5]:7069", "127.0.0.1:1"};
	static const char *const bad[] = {"",          "10.0.0.5", "10.0.0.5:0",     "0.0.0.0:7069",
					  "[::]:7069", "[::1]:0",  "localhost:7069", "unix:/run/some.sock"};

	for (size_t i = 0; i < LENGTH(good); i++)
		assert_int_equal(neighbour_address_check(good[i], NULL), 0);
	for (size_t i = 0; i < LENGTH(bad); i++)
		assert_int_equal(neighbour_address_check(bad[i], NULL), -EINVAL);
}

static void a_node_is_where_it_said_last(void **state)
{
	struct neighbour got[4];

	assert_int_equal(neighbours_pick(table, got, LENGTH(got)), 0);
	assert_int_equal(neighbours_put(table, "a", "10.0.0.1:1"), 0);
	assert_int_equal(neighbours_put(table, "b", "10.0.0.2:1"), 0);
	assert_int_equal(neighbours_put(table, "c", "10.0.0.3:1"), 0);
	assert_int_equal(neighbours_put(table, "b", "10.0.0.4:1"), 0);
	assert_int_equal(neighbours_pick(table, got, LENGTH(got)), 3);
	neighbours_drop(table, "a");
	neighbours_drop(table, "unknown");
	assert_int_equal(neighbours_put(table, "c", "unix:/run/some.sock"), 0);
	assert_int_equal(neighbours_pick(table, got, LENGTH(got)), 1);
	assert_string_equal(got[0].name, "b");
	assert_string_equal(got[0].address, "10.0.0.4:1");
	neighbours_drop(table, NULL);
	assert_int_equal(neighbours_pick(table, got, LENGTH(got)), 0);
}

static void each_is_the_first_some_time(void **state)
{
	uint64_t first = 0;
	struct neighbour got[2];

	for (int i = 0; i < 40; i++)
		assert_int_equal(neighbours_put(table, (char[]){(char)('A' + i), 0}, "10.0.0.1:1"), 0);
	for (int i = 0; i < 1000; i++) {
		assert_int_equal(neighbours_pick(table, got, LENGTH(got)), LENGTH(got));
		assert_string_not_equal(got[0].name, got[1].name);
		first |= UINT64_C(1) << (got[0].name[0] - 'A');
	}
	assert_int_equal(first, (UINT64_C(1) << 40) - 1);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(only_one_port_of_one_machine_may_be_told),
		cmocka_unit_test_setup_teardown(a_node_is_where_it_said_last, setup, teardown),
		cmocka_unit_test_setup_teardown(each_is_the_first_some_time, setup, teardown),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
