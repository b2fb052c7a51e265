/* The tree along which many nodes copy one stripe. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "cache-node/peer/tree.h"
#include "common/base/rng.h"

#define NODES 1000u

static void no_node_sends_more_than_two_copies_or_waits_in_a_cycle(void **state)
{
	for (uint64_t seed = 1; seed <= 20; seed++) {
		struct trees t = {0};
		struct rng rng = rng_seeded(seed);
		uint64_t parents[NODES + 1] = {0};
		unsigned children[NODES + 1] = {0}, depths[NODES + 1] = {0};
		print_message("seed %llu\n", (unsigned long long)seed);
		for (int64_t i = 0; i < 5 * NODES; i++) {
			uint64_t node = 1 + rng_below(&rng, NODES),
				 parent = trees_parent(&t, 5, node, i * NS_PER_S);
			assert_int_equal(trees_parent(&t, 5 + TREES, node, i * NS_PER_S), 0);
			if (!depths[node]) {
				assert_true(!parent || depths[parent]);
				parents[node] = parent;
				depths[node] = depths[parent] + 1;
				assert_true(++children[parent] <= 2 && depths[node] <= 9);
			}
			assert_int_equal(parent, parents[node]);
		}
		trees_done(&t);
	}
}

static void a_reader_that_comes_much_later_asks_the_owner(void **state)
{
	struct trees t = {0};

	for (uint64_t node = 1; node <= 3; node++)
		assert_int_equal(trees_parent(&t, 5, node, 0), node == 3);
	assert_int_equal(trees_parent(&t, 5, 4, 2 * TREE_IDLE_NS), 0);
	trees_done(&t);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(no_node_sends_more_than_two_copies_or_waits_in_a_cycle),
		cmocka_unit_test(a_reader_that_comes_much_later_asks_the_owner),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
