/* Files of evicted objects that somebody still has open: their blocks are on the disk, so they are charged. */
#include <sys/mman.h>
#include <sys/stat.h>

#include "cache-node/storage/linger.h"
#include "cache-node/cache/fill/test_rig.h"

#define SIZE (3 * MB)

enum { DATASET = 5 };

static void tell(struct rig *rig, uint64_t quota)
{
	const struct cache_limits limits = {.quota = quota};
	assert_int_equal(cache_dataset_tell(rig->cache, DATASET, "a/data", &limits), 0);
}

static uint64_t cached(struct rig *rig)
{
	struct cache_dataset_stats s;
	cache_dataset_stats_get(rig->cache, DATASET, &s);
	return s.charged_bytes;
}

static struct cache_tier_stats tier_of(struct rig *rig)
{
	return rig_tier(rig, 0);
}

static struct cache_object *get(struct rig *rig, const char *key)
{
	struct cache_object_spec spec = {.size = SIZE, .source = rig->source, .key = key, .dataset = DATASET};
	struct cache_object *o = NULL;
	spec.id = cache_object_id("domain", key, strlen(key), &spec.validator, SIZE);
	assert_int_equal(cache_get(rig->cache, &spec, &o), 0);
	return o;
}

/* Loads an object; a descriptor of its file. */
static int load(struct rig *rig, const char *key, struct cache_object **ret)
{
	int fd = -EAGAIN;
	*ret = get(rig, key);
	assert_int_equal(rig_load(*ret), 0);
	while (fd == -EAGAIN) /* the name comes a moment after the seal */
		fd = cache_object_file(*ret);
	assert_true(fd >= 0);
	return fd;
}

static void drop(struct cache_object *o)
{
	uint64_t freed;
	assert_int_equal(cache_evict(o, true, &freed), 0);
	assert_int_equal(cache_object_state(o), CACHE_ABSENT);
	cache_put(o);
}

/* The evictor looks now, and not when its time has come. */
static void look(struct rig *rig)
{
	evictor_wake(rig->cache);
	cache_settle(rig->cache);
}

static void what_left_is_charged_until_the_last_close(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o;
	tell(rig, 0);
	int fd = load(rig, "o", &o), again = dup(fd);
	drop(o);
	assert_int_equal(tier_of(rig).lingering, SIZE);
	assert_int_equal(tier_of(rig).bytes_used, SIZE);
	assert_int_equal(tier_of(rig).objects, 0);
	assert_int_equal(cached(rig), SIZE);
	close(fd);
	look(rig);
	assert_int_equal(tier_of(rig).lingering, SIZE);
	close(again);
	rig_wait_for_evicted_files(rig);
	assert_int_equal(tier_of(rig).bytes_used, 0);
	assert_int_equal(cached(rig), 0);
}

static void a_map_counts_as_open_and_is_read_to_its_end(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o;
	int fd = load(rig, "o", &o);
	uint8_t *map = mmap(NULL, SIZE, PROT_READ, MAP_SHARED, fd, 0);
	assert_true(map != MAP_FAILED);
	close(fd);
	drop(o);
	look(rig);
	assert_int_equal(tier_of(rig).lingering, SIZE);
	assert_true(fake_matches("o", 0, map, SIZE));
	munmap(map, SIZE);
	while (tier_of(rig).bytes_used) /* by itself */
		sched_yield();
}

static void what_nobody_has_open_goes_at_once(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o;
	close(load(rig, "o", &o));
	drop(o);
	assert_int_equal(tier_of(rig).lingering, 0);
	assert_int_equal(tier_of(rig).bytes_used, 0);
}

static void the_next_process_charges_it_to_the_same_dataset(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o;
	tell(rig, 0);
	int fd = load(rig, "o", &o);
	drop(o);
	rig_close(rig);
	rig_open(rig);
	tell(rig, 0);
	cache_settle(rig->cache);
	assert_int_equal(tier_of(rig).lingering, SIZE);
	assert_int_equal(tier_of(rig).bytes_used, SIZE);
	assert_int_equal(cached(rig), SIZE);
	close(fd);
	rig_close(rig);
	rig_open(rig); /* what was closed between two processes is no more */
	cache_settle(rig->cache);
	assert_int_equal(tier_of(rig).bytes_used, 0);
	struct stat st;
	assert_int_equal(stat(test_dir_path(rig->dir, "objects", "open"), &st), 0);
	assert_int_equal(st.st_nlink, 2);
}

static void a_name_that_is_not_ours_is_removed(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o;
	int fd = load(rig, "o", &o);
	drop(o);
	int stray = open(test_dir_path(rig->dir, "objects/open", "stray"), O_WRONLY | O_CREAT, 0600);
	assert_true(stray >= 0);
	rig_close(rig);
	rig_open(rig);
	cache_settle(rig->cache);
	assert_int_equal(access(test_dir_path(rig->dir, "objects/open", "stray"), F_OK), -1);
	assert_int_equal(tier_of(rig).lingering, SIZE);
	close(stray);
	close(fd);
}

static void quotas_and_tiers_hold_on_the_disk_while_evicted_files_are_open(void **state)
{
	enum { OPEN = 4 };
	struct rig *rig = *state;
	struct cache_object *o;
	int fds[OPEN];
	tell(rig, 20 * MB);
	for (int i = 0; i < OPEN; i++) {
		fds[i] = load(rig, rig_name("open", (uint64_t)i), &o);
		drop(o);
	}
	assert_int_equal(cached(rig), OPEN * SIZE);
	for (int i = 0; i < 30; i++) { /* 8 MB are left to them */
		o = get(rig, rig_name("next", (uint64_t)i));
		rig_read(o, o->key, 0, SIZE);
		assert_true(cached(rig) <= 20 * MB);
		cache_put(o);
		cache_settle(rig->cache);
	}
	assert_int_equal(tier_of(rig).lingering, OPEN * SIZE);
	for (int i = 0; i < OPEN; i++)
		close(fds[i]);
	rig_wait_for_evicted_files(rig);
	assert_true(cached(rig) <= 8 * MB);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
#define T(f) cmocka_unit_test_setup_teardown(f, rig_setup, rig_teardown)
		T(what_left_is_charged_until_the_last_close),
		T(a_map_counts_as_open_and_is_read_to_its_end),
		T(what_nobody_has_open_goes_at_once),
		T(the_next_process_charges_it_to_the_same_dataset),
		T(a_name_that_is_not_ours_is_removed),
		T(quotas_and_tiers_hold_on_the_disk_while_evicted_files_are_open),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
