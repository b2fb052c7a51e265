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
				 parent = trees_parent(&t, 5, node, 2, i * NS_PER_S);
			assert_int_equal(trees_parent(&t, 5 + TREES, node, 2, i * NS_PER_S), 0);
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
		assert_int_equal(trees_parent(&t, 5, node, 2, 0), node == 3);
	assert_int_equal(trees_parent(&t, 5, 4, 2, 2 * TREE_IDLE_NS), 0);
	trees_done(&t);
}

static void only_a_second_reader_of_the_same_bytes_is_noticed(void **state)
{
	static struct sent_blocks sent;
	const uint64_t blob = UINT64_C(0x123456789abcdef);

	for (uint64_t node = 1; node <= 20; node++) /* each reads a part, as in a shuffle */
		assert_false(sent_blocks_note(&sent, blob, node * 150000, 150000, node));
	assert_false(sent_blocks_note(&sent, blob, 150000, 150000, 1));
	assert_false(sent_blocks_note(&sent, blob << 1, 150000, 150000, 2));
	assert_true(sent_blocks_note(&sent, blob, 150000, 150000, 2));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(only_a_second_reader_of_the_same_bytes_is_noticed),
		cmocka_unit_test(no_node_sends_more_than_two_copies_or_waits_in_a_cycle),
		cmocka_unit_test(a_reader_that_comes_much_later_asks_the_owner),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
