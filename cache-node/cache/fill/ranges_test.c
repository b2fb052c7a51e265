/* Reads of parts of objects: what they fetch, verify and count as a use. */
#include <sched.h>

#include "cache-node/cache/fill/test_rig.h"
#include "cache-node/cache/table/ledger.h"

static struct source *peer;

static int peer_read(const struct cache_route *route, const struct source_read_request *request, void **ret)
{
	return source_read(peer, request, (struct source_op **)ret);
}

static void peer_cancel(void *handle)
{
	source_op_cancel(handle);
}

static void peer_resume(void *handle)
{
	source_op_resume(handle);
}

static struct cache_remote remote = {
	.read = peer_read, .cancel = peer_cancel, .resume = peer_resume, .is_optional = true};

/* An open object that is read from `peer`, and of which no copy is kept. */
static struct cache_object *open_streamed(struct rig *rig, const char *key, uint64_t size)
{
	struct cache_object_spec spec = {.size = size,
					 .source = rig->source,
					 .key = key,
					 .route = {.remote = &remote},
					 .keep = CACHE_KEEP_NEVER};
	struct cache_object *o = NULL;

	spec.id = cache_object_id("domain", key, strlen(key), &spec.validator, size);
	assert_int_equal(cache_get(rig->cache, &spec, &o), 0);
	cache_open(o);
	return o;
}

static void close_and_put(struct cache_object *o)
{
	cache_close(o);
	cache_put(o);
}

static int setup(void **state)
{
	peer = fake_new(7);
	return rig_setup(state);
}

static int teardown(void **state)
{
	rig_teardown(state);
	fake_free(peer);
	return 0;
}

/* Offsets that follow no pattern and lie in no block boundary. */
static uint64_t row(uint64_t i)
{
	return (i * i * 37 % 199 + i % 2 * 300) * MB + 250 * KB + i;
}

static void random_reads_of_a_streamed_file_take_only_their_bytes_from_a_peer(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = open_streamed(rig, "table", 512 * MB);

	for (uint64_t i = 0; i < 50; i++)
		rig_read(o, "table", row(i), 10 * KB);
	assert_int_equal(fake_count(peer, &peer->delivered), 500 * KB);
	close_and_put(o);
}

static void an_exact_range_that_no_peer_completes_comes_from_the_store(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = open_streamed(rig, "table", 512 * MB);
	struct test_read t;

	fake_fail(peer, -EREMOTE, 1000, UINT64_MAX);
	rig_read(o, "table", row(1), 10 * KB);
	assert_int_equal(fake_count(rig->source, &rig->source->delivered), 10 * KB);
	fake_fail(rig->source, -EACCES, 0, 1);
	test_read_start(&t, o, "table", row(2), 10 * KB, 1);
	assert_int_equal(test_read_wait(&t), -EACCES);
	close_and_put(o);
}

static void overlapping_and_cancelled_exact_reads_all_end_with_right_bytes(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = open_streamed(rig, "table", 64 * MB);

	for (uint64_t seed = 1; seed <= 20; seed++) {
		struct rng rng = rng_seeded(seed);
		struct test_read reads[24];
		print_message("seed %llu\n", (unsigned long long)seed);
		for (uint64_t i = 0; i < LENGTH(reads); i++) {
			test_read_start(&reads[i], o, "table", 15 * MB + rng_below(&rng, 6) * 200 * KB,
					(1 + rng_below(&rng, 3)) * 300 * KB, 1 + rng_below(&rng, 40));
			if (i % 3 == 0)
				cache_read_cancel(&reads[i].r);
		}
		for (uint64_t i = 0; i < LENGTH(reads); i++) {
			int r = test_read_wait(&reads[i]);
			assert_true(reads[i].good || (r == -ECANCELED && i % 3 == 0));
		}
	}
	close_and_put(o);
}

static void read_ahead_without_a_tier_waits_for_a_reader_that_pauses(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = open_streamed(rig, "shard", 40 * MB);

	for (uint64_t at = 0; at < 40 * MB; at += 8 * MB) {
		rig_read(o, "shard", at, 8 * MB);
		while (atomic_load(&rig->cache->fetching))
			sched_yield();
		for (int64_t second = 2; second < 60; second += 2)
			(void)segments_expire(rig->cache, clock_mono_ns() + second * NS_PER_S);
	}
	assert_int_equal(fake_count(peer, &peer->delivered), 40 * MB);
	close_and_put(o);
}

static void wait_cached(struct cache_object *o, uint64_t offset, uint64_t length)
{
	while (!cache_has_range(o, offset, length) || rig_is_writing(o))
		sched_yield();
}

static void a_block_of_a_reopened_partial_file_is_verified_once(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = rig_get(rig, "partial", 64 * MB);

	rig_read(o, "partial", 8 * MB, BLOCK);
	wait_cached(o, 8 * MB, BLOCK);
	cache_put(o);
	rig_reopen(rig, 64 * MB);
	o = rig_get(rig, "partial", 64 * MB);
	for (uint64_t i = 0; i < 9; i++)
		rig_read(o, "partial", 8 * MB + i * 4 * KB, 4 * KB);
	assert_int_equal(rig_stats(rig).reread_bytes, BLOCK + 32 * KB);
	cache_put(o);
}

/* Reads an object in ranges, as another node does. */
static void serve_pass(struct cache_object *o, const char *key, uint64_t size)
{
	for (uint64_t at = 0; at < size; at += MB) {
		struct test_read t = {
			.key = key, .lock = PTHREAD_MUTEX_INITIALIZER, .wake = PTHREAD_COND_INITIALIZER};
		t.r = (struct cache_read){.offset = at,
					  .length = MB,
					  .stream = 1,
					  .until = at + MB,
					  .for_peer = true,
					  .done = test_read_done,
					  .ctx = &t};
		(void)cache_open_range(o, at, MB);
		cache_read_start(o, &t.r);
		assert_int_equal(test_read_wait(&t), 0);
		wait_cached(o, at, MB);
		cache_close(o);
	}
}

static uint32_t uses_of(struct cache_object *o)
{
	pthread_mutex_lock(&o->cache->table->lock);
	uint32_t uses = policy_uses(o->cache->table->ledger.pools[0].policies[0], index_key(&o->id));
	pthread_mutex_unlock(&o->cache->table->lock);
	return uses;
}

static void the_pass_in_which_a_peer_fetches_an_object_is_no_use(void **state)
{
	struct rig *rig = *state;
	CLEANUP(cache_put) struct cache_object *o = rig_get(rig, "scanned", 8 * MB);

	serve_pass(o, "scanned", 3 * MB);
	assert_int_equal(uses_of(o), 0);
	serve_pass(o, "scanned", 3 * MB);
	assert_int_equal(uses_of(o), 1);
}

static void a_read_that_peers_stall_comes_from_the_store_which_gets_its_whole_timeout(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = open_streamed(rig, "table", 512 * MB);
	struct test_read t;

	o->timeout_ns = 300 * NS_PER_MS;
	fake_allow(peer, 0);
	rig_read(o, "table", row(1), 10 * KB); /* an exact range */
	rig_read(o, "table", 0, MB);           /* whole blocks */
	assert_int_equal(fake_count(peer, &peer->delivered), 0);
	close_and_put(o);

	o = open_streamed(rig, "lost", 512 * MB);
	o->timeout_ns = 20 * NS_PER_MS;
	fake_allow(rig->source, 0);
	int64_t began_ns = clock_mono_ns();
	test_read_start(&t, o, "lost", row(2), 10 * KB, 1);
	assert_int_equal(test_read_wait(&t), -EIO);
	assert_true(clock_mono_ns() - began_ns >= 2 * o->timeout_ns);
	fake_allow(rig->source, UINT64_MAX);
	fake_allow(peer, UINT64_MAX);
	close_and_put(o);
}

static void a_fetch_that_gets_to_the_store_after_a_reroute_starts_again(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = open_streamed(rig, "table", 512 * MB);
	struct test_read t;

	fake_allow(peer, 0);
	fake_allow(rig->source, 0);
	test_read_start(&t, o, "table", row(1), 10 * KB, 1);
	while (!fake_count(peer, &peer->requests))
		sched_yield();
	cache_reroute(rig->cache, 0);
	fake_fail(peer, -EREMOTE, 0, 1);
	fake_allow(peer, UINT64_MAX);
	assert_int_equal(test_read_wait(&t), 0);
	assert_int_equal(fake_count(rig->source, &rig->source->cancelled), 1);
	fake_allow(rig->source, UINT64_MAX);
	close_and_put(o);
}

#define T(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(random_reads_of_a_streamed_file_take_only_their_bytes_from_a_peer),
		T(an_exact_range_that_no_peer_completes_comes_from_the_store),
		T(a_read_that_peers_stall_comes_from_the_store_which_gets_its_whole_timeout),
		T(a_fetch_that_gets_to_the_store_after_a_reroute_starts_again),
		T(overlapping_and_cancelled_exact_reads_all_end_with_right_bytes),
		T(read_ahead_without_a_tier_waits_for_a_reader_that_pauses),
		T(a_block_of_a_reopened_partial_file_is_verified_once),
		T(the_pass_in_which_a_peer_fetches_an_object_is_no_use),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
