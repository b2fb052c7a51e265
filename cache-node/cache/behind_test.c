/* What the disk has yet to write of a tier stays within its bound, counted by the kernel, and what was written lies in memory. */
#include <sys/syscall.h>

#include "cache-node/storage/residency.h"
#include "cache-node/cache/fill/test_rig.h"
#include "common/base/rng.h"

#define CACHESTAT 451

/* Bytes of a file's pages; false: this kernel has no cachestat(2). */
static bool pages_of(const char *path, uint64_t *ret_cached, uint64_t *ret_unwritten)
{
	struct {
		uint64_t offset, length;
	} all = {0, 0};
	struct {
		uint64_t cached, dirty, writeback, evicted, recently_evicted;
	} pages = {0};
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	long r = fd < 0 ? 0 : syscall(CACHESTAT, fd, &all, &pages, 0);
	if (fd >= 0)
		close(fd);
	*ret_cached += pages.cached * 4096;
	*ret_unwritten += (pages.dirty + pages.writeback) * 4096;
	return r == 0;
}

/* Whether files here can be written past the page cache. */
static bool takes_direct(const struct rig *rig)
{
	int fd =
		open(test_dir_path(rig->dir, ".", "direct"), O_WRONLY | O_CREAT | O_DIRECT | O_CLOEXEC, 0600);
	if (fd >= 0)
		close(fd);
	return fd >= 0;
}

static void hundreds_of_tiers_share_the_memory_of_four(void **state)
{
	struct rig *rig = *state;
	struct tier *t = &rig->cache->storage.tiers[0];
	assert_int_equal(t->behind.room, BEHIND_PARTS);
	behind_share(&t->behind, 512);
	for (uint64_t i = 1; i <= 2000; i++) /* of packs that are not there: nothing is written */
		behind_wrote(t, &(struct behind_part){.pack = i, .to = 1});
	assert_int_equal(behind_bytes(&t->behind), BEHIND_PARTS_OF_ALL / 512 - 1);
}

static void many_files_leave_no_more_unwritten_than_the_bound(void **state)
{
	enum { N = 120, SIZE = 300 * 1024 }; /* small ones go through the page cache */
	struct rig *rig = *state;
	struct behind *b = &rig->cache->storage.tiers[0].behind;
	uint64_t cached = 0, unwritten, most = 0;
	if (!residency_has_cachestat()) {
		print_message("skipped: this kernel has no cachestat(2)\n");
		skip();
	}
	b->bytes_max = 4 * MB;
	for (int i = 0; i < N; i++) {
		struct cache_object *o = rig_get(rig, rig_name("b", (uint64_t)i), SIZE);
		assert_int_equal(rig_load(o), 0);
		cache_put(o);
		unwritten = 0;
		for (int k = 0; k <= i; k++)
			assert_true(pages_of(rig_path(rig, rig_name("b", (uint64_t)k), SIZE, TIER_DATA),
					     &cached, &unwritten));
		most = MAX(most, unwritten);
		assert_true(behind_bytes(b) <= b->bytes_max);
	}
	print_message("%d files of %d KiB: at most %llu KiB of them were unwritten at once\n", N, SIZE / 1024,
		      (unsigned long long)(most / 1024));
	assert_true(most <=
		    b->bytes_max + SIZE); /* and it would be all of them, 35 MiB, by the kernel's own rules */
	assert_true(most > 0);
}

static void a_large_file_is_written_past_the_page_cache_and_is_in_memory_when_complete(void **state)
{
	struct rig *rig = *state;
	uint64_t cached = 0, unwritten = 0, size = 12 * MB + 5000; /* too few for a slow disk to be helped */
	uint32_t resident = 0;
	if (!residency_has_cachestat() || !takes_direct(rig)) {
		print_message("skipped: no cachestat(2), or no O_DIRECT below TMPDIR\n");
		skip();
	}
	struct cache_object *o = rig_get(rig, "large", size);
	cache_open(o);
	rig_read(o, "large", 0, 2 * MB);
	assert_int_equal(rig_load(o), 0);
	while (rig_stats(rig).warmed_bytes < size)
		sched_yield();
	const char *path = rig_path(rig, "large", size, TIER_DATA);
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	assert_int_equal(residency_of(fd, size, true, &resident), 0);
	close(fd);
	assert_int_equal(resident, RESIDENCY_ALL);
	assert_true(pages_of(path, &cached, &unwritten));
	assert_true(unwritten <= 68 * KB); /* its end alone, which fills no block of a device */
	assert_int_equal(behind_bytes(&rig->cache->storage.tiers[0].behind), size % 65536);
	rig_read(o, "large", 0, size);
	cache_close(o);
	cache_put(o);
}

/* Loads 12 MiB by @writer while all buffers wait for the disk, and the first writer's turn does not end. */
static void load_behind(struct rig *rig, size_t writer)
{
	struct cache_object *o = NULL;
	rig->cache->scheduler->turn_ns = INT64_MAX;
	atomic_store(&rig->cache->scheduler->unwritten, rig->cache->scheduler->pool.used_max * SEGMENT_BYTES);
	for (uint64_t i = 0; !o || disk_writer(o, 0)->number != writer; i++) {
		cache_put(o);
		o = rig_get(rig, rig_name("fast", i), 12 * MB);
	}
	assert_int_equal(rig_load(o), 0);
	cache_put(o);
}

static void where_the_disk_does_not_keep_up_memory_takes_the_bytes(void **state)
{
	struct rig *rig = *state;
	load_behind(rig, 1);
	assert_int_equal(behind_bytes(&rig->cache->storage.tiers[0].behind), 12 * MB);
	assert_int_equal(rig_stats(rig).warmed_bytes, 0); /* it is there already */
}

static void a_writer_that_fell_behind_leaves_loads_to_the_disk_in_its_turn(void **state)
{
	struct rig *rig = *state;
	if (!takes_direct(rig)) {
		print_message("skipped: no O_DIRECT below TMPDIR\n");
		skip();
	}
	load_behind(rig, 0);
	assert_int_equal(behind_bytes(&rig->cache->storage.tiers[0].behind), 0);
}

/* Reads what is there of an object, here and there, until it is complete. */
struct prying {
	struct cache_object *o;
	const char *key;
	uint64_t size, seed;
	pthread_t thread;
};

static void *pry(void *arg)
{
	struct prying *p = arg;
	struct rng rng = rng_seeded(p->seed);
	while (cache_object_state(p->o) != CACHE_COMPLETE) {
		uint64_t at = rng_below(&rng, p->size - MB);
		rig_read(p->o, p->key, at, 1 + rng_below(&rng, MB));
	}
	return NULL;
}

/* The bytes as they are on the disk, then as they are in memory. */
static void assert_file_is_right(const struct rig *rig, const char *key, uint64_t size)
{
	static uint8_t bytes[MB];
	int fd = open(rig_path(rig, key, size, TIER_DATA), O_RDONLY | O_CLOEXEC);
	assert_true(fd >= 0);
	for (int dropped = 0; dropped < 2; dropped++) {
		for (uint64_t at = 0; at < size; at += MB) {
			uint64_t n = MIN(size - at, MB);
			assert_int_equal(pread(fd, bytes, n, (off_t)at), n);
			assert_true(fake_matches(key, at, bytes, n));
		}
		assert_int_equal(fsync(fd), 0);
		assert_int_equal(posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED), 0);
	}
	close(fd);
}

static void a_file_written_both_ways_while_it_is_read_has_the_right_bytes(void **state)
{
	enum { N = 8 };
	struct rig *rig = *state;
	uint64_t size = 30 * MB + 70001;
	for (uint64_t i = 0; i < N; i++) {
		char key[16];
		struct prying readers[3];
		struct test_load load;
		(void)snprintf(key, sizeof key, "mixed/%d", (int)i);
		struct cache_object *o = rig_get(rig, key, size);
		test_load_start(&load, o);
		for (size_t k = 0; k < LENGTH(readers); k++) {
			readers[k] = (struct prying){o, key, size, 10 * i + k, 0};
			assert_int_equal(pthread_create(&readers[k].thread, NULL, pry, &readers[k]), 0);
		}
		while (cache_object_state(o) != CACHE_COMPLETE) { /* the disk keeps up, and does not */
			(void)atomic_fetch_add(&rig->cache->scheduler->unwritten, 1000 * MB);
			sched_yield();
			(void)atomic_fetch_sub(&rig->cache->scheduler->unwritten, 1000 * MB);
			sched_yield();
		}
		for (size_t k = 0; k < LENGTH(readers); k++)
			pthread_join(readers[k].thread, NULL);
		assert_int_equal(test_load_wait(&load), 0);
		assert_file_is_right(rig, key, size);
		cache_put(o);
	}
	assert_int_equal(rig_stats(rig).corrupt_blocks, 0);
}

int main(void)
{
#define T(f) cmocka_unit_test_setup_teardown(f, rig_setup, rig_teardown)
	const struct CMUnitTest tests[] = {
		T(hundreds_of_tiers_share_the_memory_of_four),
		T(many_files_leave_no_more_unwritten_than_the_bound),
		T(a_large_file_is_written_past_the_page_cache_and_is_in_memory_when_complete),
		T(where_the_disk_does_not_keep_up_memory_takes_the_bytes),
		T(a_writer_that_fell_behind_leaves_loads_to_the_disk_in_its_turn),
		T(a_file_written_both_ways_while_it_is_read_has_the_right_bytes),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
