/* Consecutive fetches that share one request to the store. */
#include <sched.h>

#include "cache-node/cache/fill/long_request.h"
#include "cache-node/cache/fill/test_rig.h"
#include "common/base/lock.h"

#define SIZE (160 * MB + 13)

static struct cache_object *open_file(struct rig *rig)
{
	struct cache_object *o = rig_get(rig, "f", SIZE);

	cache_open(o);
	pthread_mutex_lock(&o->lock);
	plan_fetched(object_plan(o), 0, 1); /* the store is near, however slow this machine is */
	pthread_mutex_unlock(&o->lock);
	atomic_store(&rig->source->long_requests, 4);
	LOCK_GUARD(&rig->cache->scheduler->lock);
	rig->cache->scheduler->unread_max_ns = 3600 * NS_PER_S;
	return o;
}

static uint32_t open_requests(struct rig *rig)
{
	LOCK_GUARD(&rig->cache->scheduler->lock);
	return long_requests_count(rig->cache, NULL);
}

/* Only this thread starts fetches, so they start in order. */
static void read_in_step(struct rig *rig, struct cache_object *o, uint64_t from, uint64_t to)
{
	for (uint64_t at = from; at < to; at += MB) {
		rig_read(o, "f", at, MIN(MB, to - at));
		while (atomic_load(&rig->cache->fetching))
			sched_yield();
	}
}

static void a_scan_takes_one_request_for_each_block(void **state)
{
	struct rig *rig = *state;

	rig_reopen(rig, 256 * MB);
	CLEANUP(cache_put) struct cache_object *o = open_file(rig);
	read_in_step(rig, o, 0, 16 * MB);
	uint64_t before = fake_count(rig->source, &rig->source->requests);
	assert_in_range(fake_count(rig->source, &rig->source->delivered), 16 * MB, 64 * MB);
	read_in_step(rig, o, 16 * MB, SIZE);
	assert_int_equal(fake_count(rig->source, &rig->source->requests), before + 1);
	assert_int_equal(fake_count(rig->source, &rig->source->delivered), SIZE);
	cache_close(o);
}

static void a_pause_ends_the_request_and_no_other_follows(void **state)
{
	struct rig *rig = *state;
	CLEANUP(cache_put) struct cache_object *o = open_file(rig);

	read_in_step(rig, o, 0, 12 * MB);
	assert_true(open_requests(rig));
	(void)long_requests_expire(rig->cache, INT64_MAX);
	while (open_requests(rig))
		sched_yield();
	read_in_step(rig, o, 12 * MB, 48 * MB);
	assert_false(open_requests(rig));
	cache_close(o);
}

static void reads_are_right_through_jumps_failures_and_cancellations(void **state)
{
	const uint64_t seed = 62;
	struct rig *rig = *state;
	struct rng rng = rng_seeded(seed);
	CLEANUP(cache_put) struct cache_object *o = open_file(rig);
	struct test_read t;

	print_message("seed %llu\n", (unsigned long long)seed);
	for (uint64_t i = 0, at = 0; i < 200; i++, at++) {
		uint64_t event = rng_below(&rng, 40);
		if (event == 0)
			at += rng_below(&rng, 40);
		if (event == 1)
			fake_fail(rig->source, -EIO, 5 * MB, 1);
		test_read_start(&t, o, "f", at % (SIZE / MB) * MB, MB, 1);
		if (event == 2)
			cache_read_cancel(&t.r);
		int status = test_read_wait(&t);
		assert_true(t.good || status == -EIO || (event == 2 && status == -ECANCELED));
	}
	cache_source_gone(rig->cache, rig->source);
	assert_false(open_requests(rig));
	cache_close(o);
}

#define T(f) cmocka_unit_test_setup_teardown(f, rig_setup, rig_teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(a_scan_takes_one_request_for_each_block),
		T(a_pause_ends_the_request_and_no_other_follows),
		T(reads_are_right_through_jumps_failures_and_cancellations),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
