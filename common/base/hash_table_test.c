#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/base/hash_table.h"
#include "common/base/mem.h"
#include "common/base/rng.h"

enum { ITEMS = 300, HASHES = 100, STEPS = 5000, SEEDS = 10 };

struct item {
	bool is_added;
	struct hash_link link;
};

static void check_against(const struct hash_table *t, const struct item *items, uint64_t hash)
{
	size_t all = 0, same = 0;

	for (size_t i = 0; i < ITEMS; i++) {
		all += items[i].is_added;
		same += items[i].is_added && i % HASHES == hash;
	}
	assert_int_equal(t->count, all);
	hash_table_for_each (struct item, e, link, t)
		all -= e->is_added ? 1 : ITEMS;
	hash_table_for_each_with (struct item, e, link, t, hash)
		same -= e->is_added && (size_t)(e - items) % HASHES == hash ? 1 : ITEMS;
	assert_int_equal(all, 0);
	assert_int_equal(same, 0);
}

static void it_agrees_with_an_array_also_without_memory(void **state)
{
	for (uint64_t seed = 1; seed <= SEEDS; seed++) {
		struct item items[ITEMS] = {{0}};
		struct hash_table t = {0};
		struct rng rng = rng_seeded(seed);

		print_message("seed %u\n", (unsigned)seed);
		for (unsigned step = 0; step < STEPS; step++) {
			size_t i = rng_below(&rng, ITEMS);
			bool adds = !items[i].is_added && rng_below(&rng, 4);

			mem_fail_after(step < 20 * seed ? 0 : -1, 1);
			if (adds)
				hash_table_add(&t, &items[i].link, i % HASHES);
			else
				hash_table_remove(&t, &items[i].link);
			items[i].is_added = adds;
			check_against(&t, items, i % HASHES);
		}
		assert_true(t.count <= (size_t)1 << t.bits);
		hash_table_for_each (struct item, e, link, &t)
			hash_table_remove(&t, &e->link);
		assert_int_equal(t.count, 0);
		hash_table_done(&t);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(it_agrees_with_an_array_also_without_memory)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
