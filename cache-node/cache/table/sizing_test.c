/*
 * The estimate from a bounded sample against a simulation of every read. SEED=N repeats a run.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include <math.h>

#include "cache-node/cache/table/policy.h"
#include "cache-node/cache/table/sizing.h"
#include "cache-node/storage/share.h"
#include "common/base/rng.h"

#define MIB     (UINT64_C(1) << 20)
#define OBJECTS 50000u
#define READS   (6 * OBJECTS)

static struct sizing_sample sample;
static struct sizing_space space;
static struct cache_sizing results[CACHE_DATASETS_MAX];
static uint64_t keys[OBJECTS], reads[READS];

static void start(uint64_t capacity)
{
	memset(&sample, 0, sizeof sample);
	space = (struct sizing_space){.capacity = capacity};
}

static void add(uint16_t dataset, uint64_t key, uint64_t size, uint64_t offset, uint64_t length,
		uint16_t flags)
{
	sizing_add(&sample,
		   &(struct sizing_use){key, size, length, sizing_parts(size, offset, length), dataset, flags,
					flags ? 0 : length},
		   space.capacity);
}

static double estimate(uint16_t dataset, size_t step)
{
	assert_int_equal(sizing_replay(&sample, &space, results), 0);
	return 100 - 100.0 * (double)results[dataset].miss_bytes[step] / (double)results[dataset].read_bytes;
}

static enum policy_answer evict(void *ctx, uint64_t key)
{
	return POLICY_GO;
}

static double exact(uint64_t capacity)
{
	CLEANUP(policy_free) struct policy *p = NULL;
	uint64_t misses = 0, victim;

	assert_int_equal(policy_new(&POLICY_DEFAULT, &p), 0);
	for (size_t i = 0; i < READS; i++) {
		if (policy_touch(p, reads[i]))
			continue;
		assert_int_equal(policy_put(p, reads[i], MIB), 0);
		if (++misses > watermark_high(capacity) / MIB)
			assert_int_equal(policy_evict(p, evict, NULL, UINT32_MAX, &victim), 0);
	}
	return 100 - 100.0 * (double)misses / READS;
}

/* @skew 0 gives shuffled epochs. */
static void make_reads(struct rng *rng, unsigned skew)
{
	for (size_t i = 0; i < OBJECTS; i++)
		keys[i] = rng_next(rng);
	for (size_t i = 0; i < READS; i++) {
		size_t other = i - rng_below(rng, i % OBJECTS + 1);
		reads[i] = reads[other];
		reads[other] =
			keys[skew ? (size_t)(OBJECTS * pow((double)rng_below(rng, MIB) / (double)MIB, skew))
				  : i % OBJECTS];
	}
}

static void a_thinned_sample_stays_within_ten_points(void **state)
{
	const char *given = getenv("SEED");
	unsigned long seed = given ? strtoul(given, NULL, 10) : 1;
	struct rng rng = rng_seeded(seed);

	for (unsigned skew = 0; skew <= 8; skew += 4) {
		start(OBJECTS * MIB / (skew ? 20 : 3));
		make_reads(&rng, skew);
		for (size_t i = 0; i < READS; i++)
			add(0, reads[i], MIB, 0, MIB, 0);
		assert_true(sample.shift > 0);
		for (size_t step = 0; step < CACHE_SIZING_STEPS; step++) {
			double guess = estimate(0, step), truth = exact(space.capacity / 2 << step);
			(void)printf("seed %lu skew %u step %zu: %.1f, exact %.1f\n", seed, skew, step, guess,
				     truth);
			assert_true(fabs(guess - truth) < 10);
		}
	}
}

static void a_column_of_large_files_needs_only_its_own_space(void **state)
{
	start(400 * MIB);
	for (uint64_t i = 0; i < 400; i++)
		add(0, i % 100, 64 * MIB, 8 * MIB, MIB, 0);
	assert_true(estimate(0, 0) == 75);
}

static void loads_and_peers_are_no_misses_and_a_quota_is_its_own_cache(void **state)
{
	start(10000 * MIB);
	space.own[2] = 40 * MIB;
	for (uint64_t i = 0; i < 400; i++) {
		add(0, i % 100, MIB, 0, MIB, i < 100 ? SIZING_LOAD : 0);
		add(1, 1000 + i, MIB, 0, MIB, 0);
		add(1, 1000 + i, MIB, 0, 0, SIZING_FROM_PEER);
		add(2, 2000 + i % 100, MIB, 0, MIB, 0);
	}
	assert_true(estimate(0, 1) == 100 && estimate(1, 1) == 100);
	assert_true(estimate(2, 1) < 40 && estimate(2, 3) == 75);
}

static void one_hot_file_is_never_thinned_away(void **state)
{
	start(MIB * MIB);
	for (uint32_t i = 0; i < 3 * SIZING_USES_MAX; i++)
		add(0, UINT64_MAX, 7, 0, 7, 0);
	assert_true(estimate(0, 0) == 100);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_thinned_sample_stays_within_ten_points),
		cmocka_unit_test(a_column_of_large_files_needs_only_its_own_space),
		cmocka_unit_test(loads_and_peers_are_no_misses_and_a_quota_is_its_own_cache),
		cmocka_unit_test(one_hot_file_is_never_thinned_away),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
