/* The load window against a simulated link with one reader and a load that takes all it may. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "cache-node/cache/fill/load_window.h"
#include "common/base/attr.h"
#include "common/base/clock.h"
#include "common/base/rng.h"

#define MB     (UINT64_C(1) << 20)
#define ROUNDS 600

struct link {
	int64_t latency_ns;
	uint64_t capacity; /* bytes in flight that fill it; more of them queue */
	uint64_t load_max; /* bytes that the load can have in flight */
	int64_t now_ns;
	struct rng rng;
};

struct outcome {
	unsigned doubled;  /* reads that took twice their usual time */
	double load_share; /* of what the load would get alone */
};

static struct outcome simulate(struct load_window *t, struct link *l)
{
	struct outcome o = {0};
	uint64_t alone = MIN(l->capacity, l->load_max);

	for (int i = 0; i < ROUNDS; i++) {
		uint64_t cost = load_window_take(t, MIN(load_window_room(t), l->load_max));
		int64_t took_ns = l->latency_ns * (int64_t)MAX(cost, l->capacity) / (int64_t)l->capacity;
		o.doubled += took_ns > 2 * l->latency_ns;
		o.load_share += (double)MIN(cost, alone) / (double)alone / ROUNDS;
		took_ns = took_ns * (int64_t)(70 + rng_below(&l->rng, 60)) / 100;
		l->now_ns += took_ns;
		load_window_observe(t, &(struct load_window_sample){1, 4096, took_ns, cost}, l->now_ns);
		load_window_give(t, cost);
	}
	return o;
}

static void a_load_fills_the_link_and_few_reads_take_twice_as_long(void **state)
{
	for (uint64_t seed = 1; seed <= 50; seed++) {
		struct load_window t = {0};
		struct link l = {.rng = rng_seeded(seed)};
		print_message("seed %llu\n", (unsigned long long)seed);
		for (int change = 0; change < 3; change++) {
			l.latency_ns =
				change ? l.latency_ns : (int64_t)(10 + rng_below(&l.rng, 200)) * NS_PER_MS;
			l.capacity = (2 + rng_below(&l.rng, 200)) * MB;
			l.load_max = (4 + rng_below(&l.rng, 500)) * MB;
			struct outcome o = simulate(&t, &l);
			assert_in_range(100 * o.load_share, 85, 100);
			assert_true(o.doubled < ROUNDS / 4);
		}
	}
}

static void a_store_that_gets_slower_for_everyone_does_not_stop_the_load(void **state)
{
	struct load_window t = {0};
	struct link l = {
		.latency_ns = 20 * NS_PER_MS, .capacity = 64 * MB, .load_max = 32 * MB, .rng = rng_seeded(1)};

	(void)simulate(&t, &l);
	l.latency_ns *= 10;
	assert_true(simulate(&t, &l).load_share > 0.85);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_load_fills_the_link_and_few_reads_take_twice_as_long),
		cmocka_unit_test(a_store_that_gets_slower_for_everyone_does_not_stop_the_load),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
