#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "cache-node/cache/fill/backlog.h"
#include "common/base/attr.h"
#include "common/base/rng.h"

enum { MIB = 1 << 20, SETTLING = 4096, WRITES = 20000, SEEDS = 100 };

/* Both speeds change from phase to phase. */
static void a_writer_that_is_behind_nearly_reaches_the_faster_rate(void **state)
{
	(void)state;
	for (unsigned seed = 1; seed <= SEEDS; seed++) {
		struct backlog b = {0};
		struct rng rng = rng_seeded(seed);
		int64_t now_ns = 0;

		for (int phase = 0; phase < 4; phase++) {
			int64_t copy_ns = 300000 + (int64_t)rng_below(&rng, 3000000);
			int64_t direct_ns = 500000 + (int64_t)rng_below(&rng, 8000000);
			for (int i = 0; i < SETTLING; i++)
				now_ns += backlog_should_copy(&b, true, MIB, now_ns) ? copy_ns : direct_ns;
			int64_t start_ns = now_ns;
			for (int i = 0; i < WRITES; i++)
				now_ns += backlog_should_copy(&b, true, MIB, now_ns) ? copy_ns : direct_ns;
			if (now_ns - start_ns > MIN(copy_ns, direct_ns) * WRITES / 4 * 5)
				fail_msg("seed %u, phase %d is too slow", seed, phase);
		}
		assert_false(backlog_should_copy(&b, false, MIB, now_ns));
		assert_true(backlog_should_copy(&b, true, MIB, now_ns));
	}
}

static void one_stall_of_a_fast_disk_costs_one_run_of_copies(void **state)
{
	struct backlog b = {0};
	int64_t now_ns = 0;

	(void)state;
	for (int i = 0; i < 512; i++) {
		bool copies = backlog_should_copy(&b, true, MIB, now_ns);
		assert_int_equal(copies, i < 32);
		now_ns += copies ? 2500000 : 1000000;
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_writer_that_is_behind_nearly_reaches_the_faster_rate),
		cmocka_unit_test(one_stall_of_a_fast_disk_costs_one_run_of_copies),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
