/* Walks over what a dataset has cached. */
#include "cache-node/cache/fill/test_rig.h"

#define DATASET 3
#define FILES   7000 /* enough for an index of several steps */

struct seen {
	unsigned times[FILES], visits, stop_at;
	struct cache_entry last;
	char key[256];
};

static int note(void *ctx, const struct cache_entry *e)
{
	struct seen *s = ctx;

	if (++s->visits == s->stop_at)
		return -ECANCELED;
	s->times[e->size % FILES]++;
	s->last = *e;
	(void)snprintf(s->key, sizeof s->key, "%s", e->key);
	return 0;
}

static void tell(struct rig *rig)
{
	assert_int_equal(cache_dataset_tell(rig->cache, DATASET, "default/data", &(struct cache_limits){0}),
			 0);
	assert_int_equal(
		cache_dataset_tell(rig->cache, DATASET + 1, "default/other", &(struct cache_limits){0}), 0);
}

static void a_walk_finds_each_object_of_its_dataset_once_from_any_cursor(void **state)
{
	struct rig *rig = *state;
	static struct test_load loads[100];
	struct cache_object *live[LENGTH(loads)];
	static struct seen seen;
	struct cache_walk w = {.dataset = DATASET, .cursor = 12345, .visit = note, .ctx = &seen};

	tell(rig);
	for (uint64_t i = 0; i < FILES; i += LENGTH(loads)) {
		for (uint64_t k = 0; k < LENGTH(loads); k++) {
			live[k] = rig_get(rig, rig_name("file", i + k), i + k + 1);
			cache_share_files(live[k]);
			test_load_start(&loads[k], live[k]);
		}
		for (uint64_t k = 0; k < LENGTH(loads); k++) {
			assert_int_equal(test_load_wait(&loads[k]), 0);
			if (i + LENGTH(loads) < FILES) /* the last ones stay live */
				cache_put(live[k]);
		}
	}
	seen = (struct seen){.stop_at = FILES / 2};
	assert_int_equal(cache_walk(rig->cache, &w), -ECANCELED);
	assert_true(w.cursor > 12345);
	seen = (struct seen){.stop_at = 0};
	w.dataset = DATASET + 1;
	assert_int_equal(cache_walk(rig->cache, &w), 0);
	w.dataset = DATASET;
	w.since_ns = INT64_MAX;
	assert_int_equal(cache_walk(rig->cache, &w), 0);
	w.since_ns = 0;
	assert_int_equal(cache_walk(rig->cache, &w), 0);
	for (uint64_t i = 0; i < FILES; i++)
		assert_int_equal(seen.times[i], 1);
	for (uint64_t k = 0; k < LENGTH(loads); k++)
		cache_put(live[k]);
}

static void a_stripe_knows_its_file_after_a_restart(void **state)
{
	static const uint64_t sizes[] = {100, 300 * KB,
					 3 * MB}; /* packed, sealed at once, written in blocks */
	struct rig *rig = *state;
	static struct seen seen;

	for (size_t i = 0; i < LENGTH(sizes); i++) {
		const struct cache_object_spec spec = {.id = {{(uint8_t)i, 9}},
						       .size = sizes[i],
						       .source = rig->source,
						       .key = "a/model",
						       .dataset = DATASET,
						       .base = 32 * MB,
						       .source_size = 32 * MB + sizes[i]};
		struct cache_object *o = NULL;
		tell(rig);
		assert_int_equal(cache_get(rig->cache, &spec, &o), 0);
		cache_share_files(o);
		assert_int_equal(rig_load(o), 0);
		cache_put(o);
		rig_reopen(rig, 64 * MB);
		cache_settle(rig->cache);
		assert_int_equal(cache_visit(rig->cache, &spec.id, note, &seen), 0);
		assert_string_equal(seen.key, "a/model");
		assert_int_equal(seen.last.base, spec.base);
		assert_int_equal(seen.last.file_size, spec.source_size);
		assert_int_equal(cache_get(rig->cache, &spec, &o), 0);
		assert_int_equal(cache_object_state(o), CACHE_COMPLETE);
		cache_put(o);
	}
}

#define T(f) cmocka_unit_test_setup_teardown(f, rig_setup, rig_teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(a_walk_finds_each_object_of_its_dataset_once_from_any_cursor),
		T(a_stripe_knows_its_file_after_a_restart),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
