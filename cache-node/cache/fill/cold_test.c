/* First reads of large files: the inherited window, the deferred read-back, trust after a reboot, and outages. */
#include <sched.h>

#include "cache-node/cache/fill/prefetcher.h"
#include "cache-node/cache/fill/fetch.h"
#include "cache-node/cache/fill/seal.h"
#include "cache-node/cache/fill/test_rig.h"
#include "cache-node/cache/table/code_name.h"
#include "cache-node/cache/table/weights_name.h"

#define SIZE (16 * MB)

static void expect_readers_until(struct rig *rig, int64_t until_ns)
{
	pthread_mutex_lock(&rig->cache->scheduler->lock);
	rig->cache->scheduler->readers_until_ns = until_ns;
	pthread_mutex_unlock(&rig->cache->scheduler->lock);
}

/* The bytes that are requested ahead of the first read of a new file. */
static uint64_t ahead_of_first_read(struct rig *rig, const char *key, uint64_t length)
{
	CLEANUP(cache_put) struct cache_object *o = rig_get(rig, key, 4 * SIZE);
	uint64_t before = rig_stats(rig).ahead_bytes;

	rig_read(o, key, 0, length);
	return rig_stats(rig).ahead_bytes - before;
}

static void a_finished_scan_gives_its_window_to_one_later_scan(void **state)
{
	struct rig *rig = *state;
	CLEANUP(cache_put) struct cache_object *o = rig_get(rig, "whole", SIZE);

	expect_readers_until(rig, INT64_MAX); /* the seal must not overtake the reader */
	cache_open(o);
	rig_read(o, "whole", 0, SIZE);
	cache_close(o);
	assert_int_equal(ahead_of_first_read(rig, "header", 16 * KB), 0);
	assert_in_range(ahead_of_first_read(rig, "next", MB), 4 * MB, SIZE);
	assert_in_range(ahead_of_first_read(rig, "third", MB), 0, MB);
}

static struct cache_object *read_until_deferred(struct rig *rig, const char *key)
{
	struct cache_object *o = rig_get(rig, key, 5 * MB);

	rig_read(o, key, 0, 5 * MB);
	while (!atomic_load(&o->is_seal_deferred))
		sched_yield();
	assert_int_equal(cache_object_file(o), -EAGAIN);
	return o;
}

static void the_read_back_waits_until_it_is_needed_or_readers_pause(void **state)
{
	enum { OPEN, LOAD, EVICTION, DEADLINE, PAUSE, CAUSES };
	struct rig *rig = *state;
	uint64_t freed;

	for (unsigned cause = 0; cause < CAUSES; cause++) {
		expect_readers_until(rig, INT64_MAX);
		CLEANUP(cache_put) struct cache_object *o = read_until_deferred(rig, rig_name("f", cause));
		if (cause == OPEN) {
			cache_open(o);
			cache_close(o);
		} else if (cause == LOAD) {
			assert_int_equal(rig_load(o), 0);
		} else if (cause == EVICTION) {
			assert_int_equal(cache_evict(o, true, &freed), 0);
		} else if (cause == DEADLINE) {
			(void)seal_resume(rig->cache, clock_mono_ns() + 60 * NS_PER_S);
		} else {
			while (atomic_load(&rig->cache->fetching))
				sched_yield();
			expect_readers_until(rig, 0);
			(void)seal_resume(rig->cache, clock_mono_ns() + 10 * NS_PER_S);
		}
		assert_false(atomic_load(&o->is_seal_deferred));
		while (cause != EVICTION && cache_object_state(o) != CACHE_COMPLETE)
			sched_yield();
	}
	expect_readers_until(rig, INT64_MAX);
	(void)cache_put(read_until_deferred(rig, "left for the shutdown"));
}

static void start(struct test_read *t, struct cache_object *o, struct cache_read how)
{
	*t = (struct test_read){.r = how, .key = o->key};
	pthread_mutex_init(&t->lock, NULL);
	pthread_cond_init(&t->wake, NULL);
	t->r.length = 100;
	t->r.done = test_read_done;
	t->r.ctx = t;
	cache_read_start(o, &t->r);
}

static uint64_t bytes_from_tier(struct rig *rig, struct cache_read how)
{
	uint64_t before = rig_stats(rig).reread_bytes;
	struct cache_object *o = rig_get(rig, "f", SIZE);
	struct test_read t;

	start(&t, o, how);
	assert_int_equal(test_read_wait(&t), 0);
	assert_true(t.good);
	(void)cache_put(o);
	rig_wait_for_nobody(rig);
	return rig_stats(rig).reread_bytes - before;
}

static void parts_of_blocks_are_read_only_from_files_verified_in_this_boot(void **state)
{
	const struct cache_read mount = {.offset = 3 * MB + 4090, .pages = CACHE_PAGES_MOVE, .lend = true};
	struct rig *rig = *state;
	struct cache_object *o = rig_get(rig, "f", SIZE);

	assert_int_equal(rig_load(o), 0);
	(void)cache_put(o);
	rig_wait_for_nobody(rig);
	assert_int_equal(bytes_from_tier(rig, mount), 100);
	assert_int_equal(bytes_from_tier(rig, (struct cache_read){.for_peer = true}), BLOCK);
	rig->boot++;
	rig_reopen(rig, rig->memory_max);
	assert_int_equal(bytes_from_tier(rig, mount), BLOCK);
	assert_int_equal(bytes_from_tier(rig, mount), 100);
}

static void a_patient_read_outlasts_the_fetch_that_it_joined(void **state)
{
	struct rig *rig = *state;
	CLEANUP(cache_put) struct cache_object *o = rig_get(rig, "f", SIZE);
	struct test_read hasty, patient;

	o->outage_ns = 600 * NS_PER_S;
	fake_allow(rig->source, 0);
	start(&hasty, o, (struct cache_read){.offset = MB, .stream = 1});
	start(&patient, o, (struct cache_read){.offset = MB, .stream = 2, .patient = true});
	fake_fail(rig->source, -ERR_UNREACHABLE, 0, 1);
	fake_allow(rig->source, UINT64_MAX);
	assert_int_equal(test_read_wait(&hasty), -EIO);
	assert_int_equal(test_read_wait(&patient), 0);
	assert_true(patient.good);
}

static void patience_outlasts_the_timeout_and_has_an_end(void **state)
{
	struct rig *rig = *state;
	CLEANUP(cache_put) struct cache_object *o = rig_get_for(rig, "f", SIZE, NS_PER_MS);
	int64_t began_ns = clock_mono_ns();
	struct test_read t;

	o->outage_ns = 100 * NS_PER_MS;
	fake_allow(rig->source, 0);
	start(&t, o, (struct cache_read){.patient = true});
	assert_int_equal(test_read_wait(&t), -EIO);
	assert_true(clock_mono_ns() - began_ns >= o->outage_ns);
}

#define T(f) cmocka_unit_test_setup_teardown(f, rig_setup, rig_teardown)

static bool is_on_tier(struct cache_object *o, uint64_t offset)
{
	pthread_mutex_lock(&o->lock);
	bool has = o->body && body_has(o->body, offset / BLOCK);
	pthread_mutex_unlock(&o->lock);
	return has;
}

static void a_slow_reader_keeps_its_window_in_memory(void **state)
{
	struct rig *rig = *state;
	pthread_mutex_lock(&rig->cache->scheduler->lock);
	rig->cache->scheduler->unread_max_ns = 3600 * NS_PER_S;
	pthread_mutex_unlock(&rig->cache->scheduler->lock);
	struct cache_object *o = rig_get(rig, "slow", 32 * MB);
	cache_open(o);
	rig_read(o, "slow", 0, 2 * MB);
	while (!is_on_tier(o, 2 * MB) || rig_is_writing(o))
		sched_yield();
	(void)segments_expire(rig->cache, clock_mono_ns() + rig->cache->scheduler->unread_max_ns);
	rig_read(o, "slow", 2 * MB, BLOCK);
	assert_int_equal(rig_stats(rig).reread_bytes, 0);
	cache_close(o);
	cache_put(o);
}

static void read_for_job(struct test_read *t, struct cache_object *o, const char *key)
{
	*t = (struct test_read){
		.key = key, .lock = PTHREAD_MUTEX_INITIALIZER, .wake = PTHREAD_COND_INITIALIZER};
	t->r = (struct cache_read){.length = MB,
				   .stream = 1,
				   .until = MB,
				   .for_peer = true,
				   .for_job = true,
				   .done = test_read_done,
				   .ctx = t};
	cache_read_start(o, &t->r);
}

static void reads_for_jobs_yield_to_readers_and_not_to_each_other(void **state)
{
	static const char *const keys[] = {"a", "b", "c", "d"};
	struct rig *rig = *state;
	struct cache_object *objects[LENGTH(keys)];
	struct test_read jobs[LENGTH(keys)], reader;

	fake_allow(rig->source, 0);
	for (size_t i = 0; i < LENGTH(keys); i++) {
		expect_readers_until(rig, i < 2 ? 0 : INT64_MAX);
		objects[i] = rig_get(rig, keys[i], MB);
		read_for_job(&jobs[i], objects[i], keys[i]);
	}
	assert_int_equal(rig_stats(rig).fetches, 2);
	test_read_start(&reader, objects[3], keys[3], 0, MB, 2);
	assert_int_equal(rig_stats(rig).fetches, 3);
	fake_allow(rig->source, UINT64_MAX);
	assert_int_equal(test_read_wait(&reader), 0);
	for (size_t i = 0; i < LENGTH(keys); i++) {
		assert_int_equal(test_read_wait(&jobs[i]), 0);
		cache_put(objects[i]);
	}
	assert_int_equal(fake_count(rig->source, &rig->source->behind), 3);
}

static void a_load_with_credit_continues_after_the_reader_and_waits_for_more(void **state)
{
	struct rig *rig = *state;
	CLEANUP(cache_put) struct cache_object *o = rig_get(rig, "weights", 2 * SIZE);
	_Atomic int64_t credit = 1;
	struct test_load load;

	rig_read(o, "weights", SIZE, BLOCK);
	test_load_begin(&load, o, (struct cache_load){.guess = true, .credit = &credit});
	while (!cache_has_range(o, SIZE + BLOCK, BLOCK))
		sched_yield();
	assert_int_equal(rig_stats(rig).fetches, 2);
	credit = 2 * SIZE;
	assert_int_equal(test_load_wait(&load), 0);
	assert_int_equal(rig_stats(rig).fetched_bytes, 2 * SIZE);
}

static void the_prefetchers_of_a_dataset_share_its_space(void **state)
{
	struct cache *c = ((struct rig *)*state)->cache;
	struct prefetcher model = {.kind = PREFETCH_MODEL}, shuffle = {.kind = PREFETCH_SHUFFLE},
			  order = {.kind = PREFETCH_ORDER};

	assert_false(prefetcher_reserve(&model, c, 0, 101, 100));
	assert_true(prefetcher_reserve(&model, c, 0, 70, 100));
	assert_true(prefetcher_reserve(&model, c, 0, 60, 100));
	assert_true(prefetcher_reserve(&shuffle, c, 1, 100, 100));
	assert_false(prefetcher_reserve(&shuffle, c, 0, 410, 1000));
	assert_true(prefetcher_reserve(&shuffle, c, 0, 400, 1000));
	assert_true(prefetcher_reserve(&order, c, 0, 10, 100));
	prefetcher_release(&shuffle);
	assert_false(prefetcher_reserve(&model, c, 0, 91, 100));
	prefetcher_release(&model);
	prefetcher_release(&order);
	assert_int_equal(c->datasets[0].prefetch_shares + c->datasets[1].prefetch_shares, 0);
}

static void prefetch_whole(struct rig *rig, const char *key, enum prefetch_kind kind)
{
	CLEANUP(cache_put) struct cache_object *o = rig_get(rig, key, MB);
	struct test_load load;

	test_load_begin(&load, o, (struct cache_load){.guess = true});
	prefetcher_note_guess(kind, o, MB);
	assert_int_equal(test_load_wait(&load), 0);
}

static void read_whole(struct rig *rig, const char *key)
{
	CLEANUP(cache_put) struct cache_object *o = rig_get(rig, key, MB);
	struct test_load load;

	rig_read(o, key, 0, MB);
	test_load_begin(&load, o, (struct cache_load){.guess = true}); /* waits until it is stored */
	assert_int_equal(test_load_wait(&load), 0);
}

static unsigned count_cached(struct rig *rig, const char *prefix, unsigned count)
{
	unsigned cached = 0;

	for (unsigned i = 0; i < count; i++) {
		CLEANUP(cache_put) struct cache_object *o = rig_get(rig, rig_name(prefix, i), MB);
		cached += cache_object_state(o) == CACHE_COMPLETE;
	}
	return cached;
}

static void unread_guesses_are_evicted_before_what_was_read_since(void **state)
{
	struct rig *rig = *state;

	rig_resize(rig, 64 * MB);
	cache_settle(rig->cache);
	for (unsigned i = 0; i < 30; i++)
		prefetch_whole(rig, rig_name("guessed", i), PREFETCH_NEXT_FILE);
	for (unsigned i = 0; i < 5; i++)
		read_whole(rig, rig_name("guessed", i));
	for (unsigned i = 0; i < 40; i++) {
		read_whole(rig, rig_name("read", i));
		rig_wait_for_nobody(rig);
		cache_settle(rig->cache);
	}
	assert_int_equal(count_cached(rig, "read", 40), 40);
	assert_int_equal(count_cached(rig, "guessed", 5), 5);
	assert_true(count_cached(rig, "guessed", 30) < 30);
}

static void a_prefetcher_needs_more_evidence_until_its_guesses_are_read(void **state)
{
	struct rig *rig = *state;
	CLEANUP(cache_put) struct cache_object *o = rig_get(rig, "next", MB);
	const struct prefetcher model = {.kind = PREFETCH_MODEL};

	assert_true(prefetcher_is_trusted(&model, o, 0));
	for (unsigned i = 0; i < 6; i++)
		prefetch_whole(rig, rig_name("guessed", i), PREFETCH_MODEL);
	assert_false(prefetcher_is_trusted(&model, o, MB / 8));
	assert_true(prefetcher_is_trusted(&model, o, MB / 4));
	for (unsigned i = 0; i < 5; i++) /* only the first read counts */
		read_whole(rig, rig_name("guessed", 0));
	assert_false(prefetcher_is_trusted(&model, o, MB / 8));
	read_whole(rig, rig_name("guessed", 1));
	read_whole(rig, rig_name("guessed", 2));
	assert_true(prefetcher_is_trusted(&model, o, 0));
}

static void code_is_told_by_its_name(void **state)
{
	static const char *const names[][6] = {
		[CODE_NONE] = {"a.jpg", "a.py/b", "a.sox", "a.so.txt", "bin/a.npy", "cabin/a"},
		[CODE_MODULE] = {"a.py", "p/__pycache__/a.cpython-313.pyc", "a.js", "bin/a.rb", "a.so.h",
				 ".py"},
		[CODE_LIBRARY] = {"a.so", "lib/a.so.1.2", "a.solve.so", "bin/gcc", "env/bin/python3.13",
				  "a.abi3.so"},
	};

	(void)state;
	for (size_t kind = 0; kind < LENGTH(names); kind++)
		for (size_t i = 0; i < LENGTH(names[kind]); i++)
			assert_int_equal(code_kind_of(names[kind][i]), kind);
}

static void shards_of_one_model_differ_only_in_their_number(void **state)
{
	static const char *const first = "a-1-of-2/m-09-of-12.gguf";
	static const char *const others[] = {"a-2-of-2/m-09-of-12.gguf", "a-1-of-2/n-09-of-12.gguf",
					     "a-1-of-2/m-09-of-13.gguf", "a-1-of-2/m-10-of-12.q4.gguf",
					     "a-1-of-2/m--of-12.gguf",   ""};
	struct weights_name name;

	(void)state;
	assert_true(weights_name_same_model(first, "a-1-of-2/m-10-of-12.gguf"));
	for (size_t i = 0; i < LENGTH(others); i++)
		assert_false(weights_name_same_model(first, others[i]));
	assert_false(weights_name_parse("pytorch_model/tokens.bin", &name));
	assert_true(weights_name_parse("pytorch_model-1-of-99999999999999999999.bin", &name));
	assert_int_equal(name.shards, 1);
	assert_false(weights_name_same_model("train-1-of-2.arrow", "train-2-of-2.arrow"));
	assert_true(weights_name_sniff((const uint8_t *)"\x10\1\0\0\0\0\0\0{\"a", 11, &name));
	assert_true(weights_name_sniff((const uint8_t *)"GGUF\3\0\0\0\1\0", 10, &name));
	assert_false(weights_name_sniff((const uint8_t *)"{\"name\":{\"a\":1}}", 16, &name));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(a_finished_scan_gives_its_window_to_one_later_scan),
		T(the_read_back_waits_until_it_is_needed_or_readers_pause),
		T(parts_of_blocks_are_read_only_from_files_verified_in_this_boot),
		T(a_patient_read_outlasts_the_fetch_that_it_joined),
		T(patience_outlasts_the_timeout_and_has_an_end),
		T(a_slow_reader_keeps_its_window_in_memory),
		T(reads_for_jobs_yield_to_readers_and_not_to_each_other),
		T(a_load_with_credit_continues_after_the_reader_and_waits_for_more),
		T(the_prefetchers_of_a_dataset_share_its_space),
		T(unread_guesses_are_evicted_before_what_was_read_since),
		T(a_prefetcher_needs_more_evidence_until_its_guesses_are_read),
		cmocka_unit_test(code_is_told_by_its_name),
		cmocka_unit_test(shards_of_one_model_differ_only_in_their_number),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
