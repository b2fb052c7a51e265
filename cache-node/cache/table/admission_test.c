/* Which files a node keeps: copies of what other nodes have, and files larger than its tiers. */
#include <sched.h>

#include "cache-node/cache/fill/test_rig.h"

static struct cache_object *open_as(struct rig *rig, const char *key, uint64_t size, enum cache_keep keep)
{
	struct cache_object_spec spec = {.size = size, .source = rig->source, .key = key, .keep = keep};
	struct cache_object *o = NULL;

	spec.id = cache_object_id("domain", key, strlen(key), &spec.validator, size);
	assert_int_equal(cache_get(rig->cache, &spec, &o), 0);
	cache_open(o);
	return o;
}

static void close_and_settle(struct rig *rig, struct cache_object *o)
{
	cache_close(o);
	cache_put(o);
	rig_wait_for_nobody(rig);
	cache_settle(rig->cache);
	rig_wait_for_evicted_files(rig);
}

static uint64_t fetched(struct rig *rig)
{
	return fake_count(rig->source, &rig->source->delivered);
}

/* Reads @count files of 1 MiB in an order that @seed picks. Returns how many were fetched. */
static uint64_t read_files(struct rig *rig, const char *prefix, uint64_t count, enum cache_keep keep,
			   uint64_t seed)
{
	uint64_t before = fetched(rig), order[64];
	struct rng rng = rng_seeded(seed);

	for (uint64_t i = 0; i < count; i++) {
		uint64_t j = rng_below(&rng, i + 1);
		order[i] = j < i ? order[j] : i;
		order[j] = i;
	}
	for (uint64_t i = 0; i < count; i++) {
		const char *key = rig_name(prefix, order[i]);
		struct cache_object *o = open_as(rig, key, MB, keep);
		rig_read(o, key, 0, MB);
		close_and_settle(rig, o);
	}
	return (fetched(rig) - before) / MB;
}

static void a_file_of_a_large_dataset_is_copied_into_free_space_at_its_second_read(void **state)
{
	struct rig *rig = *state;

	assert_int_equal(read_files(rig, "copy", 4, CACHE_KEEP_IF_REREAD, 1), 4);
	assert_int_equal(rig_tier(rig, 0).objects, 0);
	assert_int_equal(read_files(rig, "copy", 4, CACHE_KEEP_IF_REREAD, 2), 4);
	assert_int_equal(read_files(rig, "copy", 4, CACHE_KEEP_IF_REREAD, 3), 0);
}

static void copies_that_are_read_once_per_epoch_never_displace_what_a_node_owns(void **state)
{
	struct rig *rig = *state;

	rig_resize(rig, 32 * MB);
	for (uint64_t seed = 1; seed <= 5; seed++) {
		print_message("seed %llu\n", (unsigned long long)seed);
		(void)read_files(rig, "copy", 48, CACHE_KEEP_IF_ROOM, seed);
		assert_int_equal(read_files(rig, "owned", 20, CACHE_KEEP_ALWAYS, seed), seed == 1 ? 20 : 0);
	}
	assert_true(rig_tier(rig, 0).objects > 20);
}

static void a_hot_copy_gets_into_a_full_cache(void **state)
{
	struct rig *rig = *state;

	rig_resize(rig, 32 * MB);
	(void)read_files(rig, "owned", 40, CACHE_KEEP_ALWAYS, 1);
	for (uint64_t seed = 1; seed <= 6; seed++)
		(void)read_files(rig, "hot", 2, CACHE_KEEP_IF_REREAD, seed);
	(void)read_files(rig, "more", 8, CACHE_KEEP_ALWAYS, 1);
	assert_int_equal(read_files(rig, "hot", 2, CACHE_KEEP_IF_REREAD, 7), 0);
}

static void rows_of_a_file_larger_than_the_tier_are_cached(void **state)
{
	struct rig *rig = *state;

	for (int pass = 0; pass < 2; pass++) {
		struct cache_object *o = open_as(rig, "table", 8192 * MB, CACHE_KEEP_OR_SPLIT);
		for (uint64_t i = 1; i <= 20; i++)
			rig_read(o, "table", i * i * 17 * MB + 5, 4 * KB);
		close_and_settle(rig, o);
		assert_int_equal(fetched(rig), 20 * BLOCK);
	}
}

static void passes_over_a_file_larger_than_the_tier_hit_what_fits(void **state)
{
	struct rig *rig = *state;
	const uint64_t size = 200 * MB + 7;
	uint64_t before = 0;

	rig_resize(rig, 150 * MB);
	for (int pass = 0; pass < 2; pass++) {
		struct cache_object *o = open_as(rig, "tokens", size, CACHE_KEEP_OR_SPLIT);
		before = fetched(rig);
		rig_read(o, "tokens", 0, size);
		close_and_settle(rig, o);
	}
	assert_in_range(fetched(rig) - before, 50 * MB, 150 * MB);
}

static void reads_of_a_split_file_get_errors_and_can_be_cancelled(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = open_as(rig, "table", 8192 * MB, CACHE_KEEP_OR_SPLIT);
	struct test_read reads[32];

	fake_fail(rig->source, -EACCES, 0, 1);
	test_read_start(&reads[0], o, "table", 100 * MB, KB, 1);
	assert_int_equal(test_read_wait(&reads[0]), -EACCES);
	for (uint64_t seed = 1; seed <= 4; seed++) {
		struct rng rng = rng_seeded(seed);
		print_message("seed %llu\n", (unsigned long long)seed);
		for (size_t i = 0; i < LENGTH(reads); i++)
			test_read_start(&reads[i], o, "table", seed * 64 * MB + rng_below(&rng, 20 * MB),
					1 + rng_below(&rng, MB), i % 5);
		for (size_t i = 0; i < LENGTH(reads); i += 2)
			cache_read_cancel(&reads[i].r);
		for (size_t i = 0; i < LENGTH(reads); i++) {
			int r = test_read_wait(&reads[i]);
			assert_true(reads[i].good || (r == -ECANCELED && i % 2 == 0));
		}
	}
	close_and_settle(rig, o);
}

#define T(f) cmocka_unit_test_setup_teardown(f, rig_setup, rig_teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(a_file_of_a_large_dataset_is_copied_into_free_space_at_its_second_read),
		T(copies_that_are_read_once_per_epoch_never_displace_what_a_node_owns),
		T(a_hot_copy_gets_into_a_full_cache),
		T(rows_of_a_file_larger_than_the_tier_are_cached),
		T(passes_over_a_file_larger_than_the_tier_hit_what_fits),
		T(reads_of_a_split_file_get_errors_and_can_be_cancelled),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
