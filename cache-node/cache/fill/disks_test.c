/* A cache with two disks, and one that is configured for many CPUs and much memory. */
#include <sched.h>

#include "cache-node/cache/fill/test_rig.h"

static atomic_bool disk_answers;

static void hang(struct work_item *job)
{
	(void)job;
	while (!atomic_load(&disk_answers))
		usleep(1000);
}

/* The writers of the first disk take no job until disk_answers is set. */
static void hang_first_disk(struct rig *rig)
{
	static struct work_item jobs[WRITERS_MAX];

	atomic_store(&disk_answers, false);
	for (unsigned i = 0; i < rig->cache->scheduler->writer_count; i++) {
		jobs[i].run = hang;
		io_add(disk_of(rig->cache, 0)->writers[i].io, &jobs[i]);
	}
}

static char *first_dir;

static int two_disks_setup(void **state)
{
	rig_setup(state);
	struct rig *rig = *state;
	first_dir = test_dir_new();
	rig->first.dir = first_dir;
	rig->first.kind = CACHE_TIER_DISK;
	rig->first.bytes_max = 1024 * MB;
	rig_reopen(rig, 16 * MB);
	cache_settle(rig->cache);
	return 0;
}

static int two_disks_teardown(void **state)
{
	atomic_store(&disk_answers, true);
	rig_teardown(state);
	test_dir_free(first_dir);
	return 0;
}

static void a_load_completes_on_one_disk_while_the_other_hangs_with_all_buffers(void **state)
{
	struct rig *rig = *state;
	struct test_load stuck;
	rig->cache->scheduler->late_ns = 80 * NS_PER_MS;
	struct cache_object *first = rig_get(rig, "first", 40 * MB),
			    *second = rig_get(rig, "second", 40 * MB);

	hang_first_disk(rig);
	test_load_start(&stuck, first);
	while (!atomic_load(&rig->cache->scheduler->buffers_wanted))
		sched_yield();
	assert_int_equal(rig_load(second), 0);
	assert_string_equal(cache_object_tier(second), "disk");
	/* The load for the hanging disk waits, and does not fetch the same bytes again and again. */
	assert_in_range(rig_stats(rig).fetched_bytes, 40 * MB, 40 * MB + 32 * MB);
	atomic_store(&disk_answers, true);
	assert_int_equal(test_load_wait(&stuck), 0);
	assert_string_equal(cache_object_tier(first), "first");
	rig_read(first, "first", 0, 40 * MB);
	rig_read(second, "second", 0, 40 * MB);
	cache_put(first);
	cache_put(second);
}

static void objects_go_to_the_first_disk_until_it_is_busy(void **state)
{
	struct rig *rig = *state;
	struct cache_object *small = rig_get(rig, "small", 2 * MB), *large = rig_get(rig, "large", 100 * MB),
			    *next = rig_get(rig, "next", 2 * MB);
	struct test_load load;

	assert_int_equal(rig_load(small), 0);
	assert_string_equal(cache_object_tier(small), "first");
	fake_allow(rig->source, 0);
	test_load_start(&load, large);
	pthread_mutex_lock(&next->lock);
	assert_int_equal(object_likely_tier(next), 1);
	pthread_mutex_unlock(&next->lock);
	fake_allow(rig->source, UINT64_MAX);
	assert_int_equal(test_load_wait(&load), 0);
	assert_string_equal(cache_object_tier(large), "first");
	cache_put(small);
	cache_put(large);
	cache_put(next);
}

static void objects_that_come_one_by_one_fill_both_disks(void **state)
{
	struct rig *rig = *state;

	for (uint64_t i = 0; i < 12; i++) {
		struct cache_object *o = rig_get(rig, rig_name("file", i), 8 * MB);
		assert_int_equal(rig_load(o), 0);
		cache_put(o);
	}
	assert_int_equal(rig_tier(rig, 0).objects + rig_tier(rig, 1).objects, 12);
	assert_in_range(rig_tier(rig, 1).objects, 2, 6);
}

static void both_disks_are_evicted_while_an_unlink_on_one_hangs(void **state)
{
	struct rig *rig = *state;
	struct evicting hanging;

	rig->first.bytes_max = 8 * MB;
	rig_resize(rig, 8 * MB);
	pthread_mutex_lock(&rig->cache->table->lock);
	table_evicting_begin(rig->cache, &hanging, &(struct hash256){{1}});
	pthread_mutex_unlock(&rig->cache->table->lock);
	for (uint64_t i = 0; i < 40; i++) {
		struct cache_object *o = rig_get(rig, rig_name("file", i), 2 * MB);
		assert_int_equal(rig_load(o), 0);
		cache_put(o);
	}
	cache_settle(rig->cache);
	assert_true(rig_tier(rig, 0).evicted > 0);
	assert_true(rig_tier(rig, 1).evicted > 0);
	pthread_mutex_lock(&rig->cache->table->lock);
	table_evicting_end(rig->cache, &hanging);
	pthread_mutex_unlock(&rig->cache->table->lock);
}

static void a_hit_takes_no_lock_of_the_node(void **state)
{
	struct rig *rig = *state;
	struct cache_object *sealed = rig_get(rig, "sealed", 32 * MB),
			    *partial = rig_get(rig, "partial", 32 * MB);

	assert_int_equal(rig_load(sealed), 0);
	rig_read(partial, "partial", 7 * MB, BLOCK);
	while (!cache_has_range(partial, 7 * MB, BLOCK) || rig_is_writing(partial))
		sched_yield();
	pthread_mutex_lock(&rig->cache->table->lock);
	pthread_mutex_lock(&rig->cache->scheduler->lock);
	rig_read(sealed, "sealed", 5 * MB, BLOCK);
	struct test_read t;
	test_read_start(&t, partial, "partial", 7 * MB, 4 * KB, 2);
	assert_int_equal(test_read_wait(&t), 0);
	pthread_mutex_unlock(&rig->cache->scheduler->lock);
	pthread_mutex_unlock(&rig->cache->table->lock);
	assert_true(t.good);
	cache_put(sealed);
	cache_put(partial);
}

static void a_cache_for_64_cpus_reads_a_large_file_and_gives_its_buffers_back(void **state)
{
	struct rig *rig = *state;

	cpus_override(64);
	rig_reopen(rig, 2048 * MB);
	cpus_override(0);
	assert_int_equal(rig->cache->scheduler->writer_count, WRITERS_MAX);
	assert_int_equal(rig->cache->scheduler->reply_queues, 8);
	assert_int_equal(rig_stats(rig).read_ahead_max, 1536 * MB);
	struct cache_object *o = rig_get(rig, "large", 140 * MB);
	cache_open(o);
	rig_read(o, "large", 0, 140 * MB);
	assert_non_null(o->segment_buckets);
	cache_close(o);
	assert_int_equal(rig_load(o), 0);
	assert_int_equal(rig_stats(rig).fetched_bytes, 140 * MB);
	assert_int_equal(rig_stats(rig).buffers_used, 0);
	cache_put(o);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(
			a_load_completes_on_one_disk_while_the_other_hangs_with_all_buffers, two_disks_setup,
			two_disks_teardown),
		cmocka_unit_test_setup_teardown(objects_go_to_the_first_disk_until_it_is_busy,
						two_disks_setup, two_disks_teardown),
		cmocka_unit_test_setup_teardown(objects_that_come_one_by_one_fill_both_disks, two_disks_setup,
						two_disks_teardown),
		cmocka_unit_test_setup_teardown(both_disks_are_evicted_while_an_unlink_on_one_hangs,
						two_disks_setup, two_disks_teardown),
		cmocka_unit_test_setup_teardown(a_hit_takes_no_lock_of_the_node, rig_setup, rig_teardown),
		cmocka_unit_test_setup_teardown(
			a_cache_for_64_cpus_reads_a_large_file_and_gives_its_buffers_back, rig_setup,
			rig_teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
