/* The running sums of a large dataset, and the sidecars that a node reads when another joins. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "cache-node/cache/table/state.h"
#include "cache-node/datasets/placement/usage_sums.h"
#include "cache-node/worker/test_members.h"
#include "common/base/rng.h"

#define FILES (SMALL_ENTRIES_MAX + 1u)

static void on_read(struct cache_read *r, int status, const struct iovec *iov, int count,
		    const struct err *err)
{
	must(status, "reading");
	*(atomic_bool *)r->ctx = true;
}

static void on_loaded(struct cache_load *load, int status, const struct err *err)
{
	must(status, "loading");
	*(atomic_bool *)load->ctx = true;
}

enum step { LOAD, READ_A_BLOCK, EVICT };

/* The result points to @key. */
static struct manifest_found entry_of(uint64_t file, char key[RIG_KEY_BYTES])
{
	return (struct manifest_found){.e = {.path = key,
					     .key = key,
					     .key_len = rig_key(file, key),
					     .size = rig.file_bytes,
					     .validator = rig_validator}};
}

static void change(struct node_dataset *d, uint64_t file, uint64_t stripe, enum step step)
{
	char key[RIG_KEY_BYTES];
	const struct manifest_found f = entry_of(file, key);
	CLEANUP(cache_put) struct cache_object *o = NULL;
	atomic_bool done = step == EVICT;
	struct cache_load load = {.done = on_loaded, .ctx = &done};
	struct cache_read read = {.length = 1, .stream = 1, .until = 1, .done = on_read, .ctx = &done};

	assert_int_equal(node_dataset_stripe(d, d->set->config, &f, stripe, &o, NULL), 0);
	cache_use(o, d->number);
	if (step == EVICT)
		assert_int_equal(cache_evict(o, true, &(uint64_t){0}), 0);
	else if (step == LOAD)
		cache_load_start(o, &load);
	else
		cache_read_start(o, &read);
	while (!done || (step == READ_A_BLOCK && !cache_object_cached_bytes(o)))
		(void)usleep(100);
}

/* The cache's own threads release an object some time after its load has ended, and only then is that change logged. */
static void await_idle_cache(void)
{
	struct object_table *table = rig.config.cache->table;

	for (;; (void)usleep(100)) {
		LOCK_GUARD(&table->lock);
		if (!table->live.count)
			return;
	}
}

/* Against a scan of the manifest, which looks at every object again. */
static void assert_sums_are_right(struct node_dataset *d, const struct catalog_head *head)
{
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(d);
	const struct usage running = rig_usage(d);
	struct usage scanned;

	assert_int_equal(usage_count(d, head, ring, true, &scanned), 0);
	assert_true(usage_has_running_sums(d));
	assert_int_equal(running.placement, ring->mark);
	assert_int_equal(running.local, scanned.local);
	assert_int_equal(running.primary, scanned.primary);
}

static void only_the_sidecars_of_objects_that_change_or_move_are_read(void **state)
{
	struct catalog_head head;

	rig_set_members(1);
	struct node_dataset *d = rig_add_dataset("small", FILES, 1000, &head);
	for (uint64_t i = 0; i < 200; i++)
		change(d, i, 0, LOAD);
	await_idle_cache();
	assert_sums_are_right(d, &head);
	uint64_t before = rig_walked_headers();
	change(d, 200, 0, LOAD);
	change(d, 0, 0, EVICT);
	assert_int_equal(rig_usage(d).local, 200 * 1000);
	assert_in_range(rig_walked_headers() - before, 0, 1);

	rig_set_members(10);
	rig_rebalance(d);
	uint64_t owned = rig_usage(d).primary / 1000;
	assert_int_equal(rig.offers, 200 - owned);
	before = rig_walked_headers();
	rig.offers = 0;
	rig_set_members(12);
	rig_rebalance(d);
	assert_sums_are_right(d, &head);
	assert_in_range(rig.offers, 1, 60);
	assert_in_range(rig_walked_headers() - before, 1, rig.offers);
}

/* As in a rolling restart: the ring is as before, but this node has cached objects in place of their owners. */
static void nodes_that_return_get_what_was_cached_for_them(void **state)
{
	static const struct {
		const char *name;
		uint64_t members;
	} cases[] = {{"few-return", 10}, {"many-return", 3}};

	for (size_t n = 0; n < LENGTH(cases); n++) {
		const uint64_t members = cases[n].members;
		struct catalog_head head;
		uint64_t expected = 0;

		rig_set_members(members);
		struct node_dataset *d = rig_add_dataset(cases[n].name, 1000, 2000 + n, &head);
		CLEANUP(ring_unref) struct ring *whole = node_dataset_ring(d);
		rig_rebalance(d);
		rig_set_members(members - 1);
		rig_await_schedule(d);
		CLEANUP(ring_unref) struct ring *reduced = node_dataset_ring(d);
		for (uint64_t i = 0; i < 1000; i++) {
			char key[RIG_KEY_BYTES];
			const struct manifest_found f = entry_of(i, key);
			struct hash256 id;

			assert_int_equal(node_dataset_file_id(d, d->set->config, &f, &id, &(bool){false}), 0);
			if (!ring_is_among(reduced, &id, 0, 1))
				continue;
			change(d, i, 0, LOAD);
			expected += !ring_is_among(whole, &id, 0, 1);
		}
		await_idle_cache();
		uint64_t before = rig_walked_headers();
		rig.offers = 0;
		rig_set_members(members);
		rig_rebalance(d);
		assert_true(expected > 0);
		assert_int_equal(rig.offers, expected);
		assert_int_equal(rig_walked_headers() - before, expected);
	}
}

/* Files of three stripes, of which the last is short, as stripes and as whole copies. */
static void sums_follow_any_change(void **state)
{
	struct usage_sums sums = {.local = 0};
	struct usage_object objects[8][4];
	struct rng rng = rng_seeded(7);
	struct catalog_head head;
	const uint64_t size = 2 * CACHE_STRIPE_BYTES + 5;

	print_message("seed 7\n");
	rig_set_members(2);
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(rig_add_dataset("any", 1, 1, &head));
	for (uint64_t f = 0; f < LENGTH(objects); f++) {
		const struct hash256 id = hash256_of(&f, sizeof f);
		for (uint64_t i = 0; i < 3; i++)
			objects[f][i] = (struct usage_object){stripe_id(&id, size, i),
							      id,
							      stripe_bytes(size, i),
							      i * CACHE_STRIPE_BYTES,
							      size,
							      0,
							      true};
		objects[f][3] = (struct usage_object){id, id, size, 0, size, 0, true};
	}
	for (int step = 0; step < 20000; step++) {
		struct usage_object *o = &objects[rng_below(&rng, LENGTH(objects))][rng_below(&rng, 4)];
		uint64_t local = 0, primary = 0;
		o->cached = rng_below(&rng, 3) * o->size / 2;
		int r = o->cached ? usage_sums_put(&sums, o, ring) : usage_sums_remove(&sums, &o->id);
		if (r)
			usage_sums_done(&sums);
		for (size_t f = 0; f < LENGTH(objects); f++) {
			const struct usage_object *x = objects[f];
			for (size_t i = 0; r && i < 4; i++)
				assert_true(!x[i].cached || usage_sums_put(&sums, &x[i], ring) == 0);
			for (size_t i = 0; i < 3; i++)
				if (ring_is_among(ring, &x->file, i, 1))
					primary += x[3].cached == size ? x[i].size : x[i].cached;
			local += MAX(x[3].cached, x[0].cached + x[1].cached + x[2].cached);
		}
		assert_int_equal(sums.local, local);
		assert_int_equal(sums.primary, primary);
	}
	usage_sums_done(&sums);
}

static void stripes_and_partial_objects_are_counted_across_a_join(void **state)
{
	struct catalog_head head;

	rig_set_members(1);
	struct node_dataset *d = rig_add_dataset("striped", 1000, 60 * CACHE_STRIPE_BYTES + 9, &head);
	change(d, 0, 60, LOAD);
	assert_sums_are_right(d, &head);
	for (uint64_t i = 1; i < 30; i++)
		change(d, i, 60, LOAD);
	change(d, 0, 60, EVICT);
	change(d, 1, 7, READ_A_BLOCK);
	assert_sums_are_right(d, &head);
	rig.declines_offers = true; /* stripes that were handed over would vanish between the two counts */
	rig_set_members(3);
	assert_sums_are_right(d, &head);
}

static int run_all(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(only_the_sidecars_of_objects_that_change_or_move_are_read),
		cmocka_unit_test(nodes_that_return_get_what_was_cached_for_them),
		cmocka_unit_test(sums_follow_any_change),
		cmocka_unit_test(stripes_and_partial_objects_are_counted_across_a_join)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}

int main(void)
{
	return rig_run_tests(run_all);
}
