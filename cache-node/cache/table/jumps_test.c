#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "cache-node/cache/table/jumps.h"
#include "common/base/attr.h"
#include "common/base/rng.h"

static bool miss(struct jumps *j, uint64_t block, uint64_t blocks)
{
	return jumps_note(j, block, block, blocks, false);
}

static void a_shuffle_is_recognized_once_it_has_paid_for_the_file(void **state)
{
	(void)state;
	for (unsigned seed = 1; seed <= 500; seed++) {
		struct rng rng = rng_seeded(seed);
		struct jumps j = {0};
		uint64_t blocks = UINT64_C(256) << rng_below(&rng, 10), reads = 1;
		uint64_t least = MAX(JUMPS_MIN, blocks / JUMPS_SAMPLE);
		while (!miss(&j, rng_below(&rng, blocks), blocks) && reads <= 2 * least)
			reads++;
		if (reads < least || reads > 2 * least)
			fail_msg("seed %u: %u reads", seed, (unsigned)reads);
	}
}

static void columns_scans_and_hits_are_no_shuffle(void **state)
{
	struct jumps by_group = {0}, by_column = {0}, backward = {0}, scans = {0}, hits = {0};
	struct rng rng = rng_seeded(1);

	(void)state;
	for (uint64_t i = 0; i < 200; i++) {
		assert_false(miss(&by_group, i / 4 * 80 + rng_below(&rng, 80), 4000));
		assert_false(miss(&by_column, i % 20 * 200 + i / 20 * 10, 4000));
		assert_false(miss(&backward, 3999 - 20 * i, 4000));
		assert_false(miss(&scans, i * 5 % 8 * 500 + i / 8, 4000));
		uint64_t block = rng_below(&rng, 4000);
		assert_false(jumps_note(&hits, block, block, 4000, true));
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_shuffle_is_recognized_once_it_has_paid_for_the_file),
		cmocka_unit_test(columns_scans_and_hits_are_no_shuffle),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
