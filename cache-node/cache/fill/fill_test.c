/* The fill engine with real files and a scripted source. */
#include <sched.h>

#include "cache-node/cache/internal.h"
#include "cache-node/cache/fill/fetch.h"
#include "cache-node/cache/table/ledger.h"
#include "cache-node/cache/fill/test_rig.h"
#include "common/base/clock.h"

static void a_read_of_an_absent_object_is_answered_and_the_rest_follows_by_a_load(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = rig_get(rig, "a", 10 * MB + 13);
	assert_int_equal(cache_object_state(o), CACHE_ABSENT);
	rig_read(o, "a", 5 * MB + 1, 100 * KB);
	assert_int_equal(cache_object_state(o), CACHE_PARTIAL);
	assert_int_equal(cache_object_file(o), -EAGAIN);
	assert_int_equal(rig_load(o), 0);
	assert_int_equal(cache_object_state(o), CACHE_COMPLETE);
	assert_int_equal(cache_object_cached_bytes(o), 10 * MB + 13);
	assert_string_equal(cache_object_tier(o), "disk");
	assert_int_equal(fake_count(rig->source, &rig->source->delivered), 10 * MB + 13);
	rig_read(o, "a", 0, 10 * MB + 13);
	int fd = cache_object_file(o);
	assert_true(fd >= 0);
	uint8_t buf[4096];
	assert_int_equal(pread(fd, buf, sizeof buf, 9 * MB + 5), sizeof buf);
	assert_true(fake_matches("a", 9 * MB + 5, buf, sizeof buf));
	close(fd);
	assert_int_equal(rig_load(o), 0);
	cache_put(o);
}

static void a_fetch_asks_for_what_its_source_says_a_request_is_worth(void **state)
{
	static const uint64_t worth[] = {1 * MB, 2 * MB, 8 * MB, 16 * MB};
	struct rig *rig = *state;
	for (size_t i = 0; i < LENGTH(worth); i++) {
		char key[] = "0";
		key[0] = (char)('0' + i);
		pthread_mutex_lock(&rig->source->lock);
		rig->source->request_bytes = worth[i];
		rig->source->requests = 0;
		pthread_mutex_unlock(&rig->source->lock);
		struct cache_object *o = rig_get(rig, key, 64 * MB);
		assert_int_equal(rig_load(o), 0);
		assert_int_equal(fake_count(rig->source, &rig->source->requests), 64 * MB / worth[i]);
		cache_put(o);
	}
	/* A load is over with its last byte, a moment before its last fetch. */
	while (fake_count(rig->source, &rig->source->took_bytes) < LENGTH(worth) * 64 * MB)
		sched_yield();
	assert_int_equal(fake_count(rig->source, &rig->source->took_bytes), LENGTH(worth) * 64 * MB);
	assert_int_equal(fake_count(rig->source, &rig->source->took_odd), 0);
}

static void a_far_store_is_not_read_by_four_fetches_that_fill_the_room(void **state)
{
	struct rig *rig = *state;
	atomic_store(&rig->source->reads_beside, 16); /* a request is worth 8 MiB */
	struct cache_object *o = rig_get(rig, "far", 64 * MB);
	assert_int_equal(rig_load(o), 0);
	assert_int_equal(fake_count(rig->source, &rig->source->requests), 32);
	cache_put(o);
}

static void an_empty_object_is_complete_without_a_fetch(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = rig_get(rig, "empty", 0);
	assert_int_equal(cache_object_state(o), CACHE_COMPLETE);
	int fd = cache_object_file(o);
	assert_true(fd >= 0);
	assert_int_equal(lseek(fd, 0, SEEK_END), 0);
	close(fd);
	assert_int_equal(rig_load(o), 0);
	assert_int_equal(fake_count(rig->source, &rig->source->requests), 0);
	cache_put(o);
}

static void a_waiter_is_answered_when_its_own_bytes_came_not_when_the_fetch_ends(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = rig_get(rig, "cut", 64 * MB);
	struct test_read first, second;
	fake_allow(rig->source, 128 * KB);
	test_read_start(&first, o, "cut", 0, 128 * KB, 1);
	assert_int_equal(test_read_wait(&first), 0); /* its block is not complete, and never was */
	assert_true(first.good);
	test_read_start(&second, o, "cut", 128 * KB, 64 * KB, 1);
	assert_false(test_read_is_done(&second));
	fake_allow(rig->source, UINT64_MAX);
	assert_int_equal(test_read_wait(&second), 0);
	assert_true(second.good);
	cache_put(o);
}

static void a_thousand_readers_of_one_cold_block_cost_one_fetch(void **state)
{
	enum { N = 1000 };
	static struct test_read reads[N];
	struct rig *rig = *state;
	struct cache_object *o = rig_get(rig, "herd", 64 * MB);
	fake_allow(rig->source, 0);
	for (size_t i = 0; i < N; i++)
		test_read_start(&reads[i], o, "herd", 9 * MB, 4 * KB, i + 1);
	fake_allow(rig->source, UINT64_MAX);
	for (size_t i = 0; i < N; i++) {
		assert_int_equal(test_read_wait(&reads[i]), 0);
		assert_true(reads[i].good);
	}
	assert_int_equal(fake_count(rig->source, &rig->source->requests), 1);
	cache_put(o);
}

static void a_hit_does_not_wait_behind_a_miss(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = rig_get(rig, "hit", 32 * MB);
	struct test_read hit, miss;
	rig_read(o, "hit", 20 * MB, 256 * KB);
	fake_allow(rig->source, 0);
	test_read_start(&miss, o, "hit", 10 * MB, 64 * KB, 0);
	test_read_start(&hit, o, "hit", 20 * MB + 5, 128 * KB, 0);
	assert_true(test_read_is_done(&hit)); /* inside the call */
	assert_int_equal(test_read_wait(&hit), 0);
	assert_true(hit.good);
	assert_false(test_read_is_done(&miss));
	fake_allow(rig->source, UINT64_MAX);
	assert_int_equal(test_read_wait(&miss), 0);
	cache_put(o);
}

struct reader {
	struct cache_object *o;
	const char *key;
	uint64_t size, seed;
	uint32_t reads; /* 0: all of it in order */
	bool good;
	pthread_t thread;
};

static void *reader_run(void *arg)
{
	struct reader *r = arg;
	struct rng rng = rng_seeded(r->seed);
	uint64_t at = 0;
	r->good = true;
	for (uint32_t i = 0; r->reads ? i < r->reads : at < r->size; i++) {
		struct test_read t;
		uint64_t n = 1 + rng_below(&rng, MB);
		if (r->reads)
			at = rng_below(&rng, r->size);
		n = MIN(n, r->size - at);
		test_read_start(&t, r->o, r->key, at, n, r->reads ? 0 : r->seed);
		r->good &= test_read_wait(&t) == 0 && t.good;
		at += n;
	}
	return NULL;
}

static void run_readers(struct reader *readers, size_t count)
{
	for (size_t i = 0; i < count; i++)
		assert_int_equal(pthread_create(&readers[i].thread, NULL, reader_run, &readers[i]), 0);
	for (size_t i = 0; i < count; i++)
		pthread_join(readers[i].thread, NULL);
	for (size_t i = 0; i < count; i++)
		assert_true(readers[i].good);
}

static void thirty_two_readers_of_one_object_fetch_each_byte_once(void **state)
{
	struct rig *rig = *state;
	uint64_t size = 64 * MB;
	struct reader readers[32];
	struct cache_object *o = rig_get(rig, "many", size);
	for (uint64_t i = 0; i < 32; i++)
		readers[i] = (struct reader){
			.o = o, .key = "many", .size = size, .seed = i + 1, .reads = i % 4 ? 0 : 40};
	run_readers(readers, 32);
	assert_int_equal(rig_load(o), 0);
	assert_int_equal(fake_count(rig->source, &rig->source->delivered), size);
	struct cache_stats s = rig_stats(rig);
	assert_int_equal(s.fetched_bytes, size);
	assert_int_equal(s.sealed, 1);
	assert_int_equal(s.corrupt_blocks, 0);
	assert_int_equal(s.hit_bytes + s.miss_bytes, s.read_bytes);
	cache_put(o);
}

static void random_readers_of_eight_objects_get_by_with_little_memory(void **state)
{
	struct rig *rig = *state;
	enum { N = 8 };
	static const char *const keys[N] = {"0", "1", "2", "3", "4", "5", "6", "7"};
	struct cache_object *o[N];
	struct reader readers[2 * N];
	struct test_load loads[N];
	rig_reopen(rig, 16 * MB);
	print_message("seeds 100 to 115\n");
	for (int i = 0; i < N; i++) {
		o[i] = rig_get(rig, keys[i], 12 * MB + 77);
		test_load_start(&loads[i], o[i]);
	}
	for (int i = 0; i < 2 * N; i++)
		readers[i] = (struct reader){.o = o[i % N],
					     .key = keys[i % N],
					     .size = 12 * MB + 77,
					     .seed = 100 + i,
					     .reads = i < N ? 0 : 30};
	run_readers(readers, 2 * N);
	for (int i = 0; i < N; i++) {
		assert_int_equal(test_load_wait(&loads[i]), 0);
		cache_put(o[i]);
	}
	assert_int_equal(rig_stats(rig).fetched_bytes, N * (12 * MB + 77));
	assert_int_equal(rig_stats(rig).buffers_max, 16 * MB);
}

static void a_foreground_read_gets_buffers_while_a_load_holds_the_pool(void **state)
{
	struct rig *rig = *state;
	struct test_load load;
	struct test_read t;
	rig_reopen(rig, 16 * MB);
	struct source *slow = rig->source, *fast = fake_new(5);
	struct cache_object *a = rig_get(rig, "loaded", 60 * MB);
	fake_allow(slow, 7 * MB + 100 * KB); /* stops with buffers half full */
	test_load_start(&load, a);
	rig->source = fast;
	struct cache_object *b = rig_get(rig, "read", 10 * MB);
	for (int i = 0; i < 10; i++) {
		test_read_start(&t, b, "read", (uint64_t)i * MB, MB, 9);
		assert_int_equal(test_read_wait(&t), 0);
		assert_true(t.good);
	}
	rig->source = slow;
	fake_allow(slow, UINT64_MAX);
	assert_int_equal(test_load_wait(&load), 0);
	cache_put(a);
	cache_source_gone(rig->cache, fast);
	cache_put(b);
	fake_free(fast);
}

static void a_load_goes_behind_others_until_somebody_waits_for_it(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = rig_get(rig, "wanted", 20 * MB);
	struct test_load load;
	struct test_read t;

	fake_allow(rig->source, 0);
	test_load_start(&load, o);
	uint64_t behind = fake_count(rig->source, &rig->source->behind);
	assert_true(behind > 0 && behind == fake_count(rig->source, &rig->source->requests));
	assert_int_equal(fake_count(rig->source, &rig->source->hurried), 0);
	test_read_start(&t, o, "wanted", 3 * MB, 4 * KB, 1);
	assert_int_equal(fake_count(rig->source, &rig->source->hurried), 1);
	fake_allow(rig->source, UINT64_MAX);
	assert_int_equal(test_read_wait(&t), 0);
	assert_int_equal(test_load_wait(&load), 0);
	cache_put(o);
}

/* The first fetch that fails is told at once. Others may be about to, and would fail whoever joins them. */
static void mend_source(struct rig *rig)
{
	pthread_mutex_lock(&rig->cache->scheduler->lock);
	while (fetch_uses_source(rig->cache, rig->source))
		pthread_cond_wait(&rig->cache->scheduler->fetch_idle, &rig->cache->scheduler->lock);
	pthread_mutex_unlock(&rig->cache->scheduler->lock);
	fake_fail(rig->source, 0, 0, 0);
}

static void a_failed_fetch_is_told_to_each_waiter_once_and_the_next_read_tries_anew(void **state)
{
	static const struct {
		int status, seen;
	} cases[] = {{-EACCES, -EACCES},
		     {-ESTALE, -ESTALE},
		     {-ERR_UNREACHABLE, -EIO},
		     {-ERR_CORRUPT, -EIO},
		     {-ETIMEDOUT, -EIO}};
	struct rig *rig = *state;
	struct cache_object *o = rig_get(rig, "bad", 40 * MB);
	for (size_t i = 0; i < LENGTH(cases); i++) {
		struct test_read t[3];
		uint64_t at = i * 4 * MB + MB;
		fake_allow(rig->source, 0);
		for (int k = 0; k < 3; k++)
			test_read_start(&t[k], o, "bad", at, MB, 0);
		fake_fail(rig->source, cases[i].status, 300 * KB, UINT64_MAX);
		fake_allow(rig->source, UINT64_MAX);
		for (int k = 0; k < 3; k++) {
			assert_int_equal(test_read_wait(&t[k]), cases[i].seen);
			assert_non_null(strstr(t[k].words, "fake: bad: status"));
		}
		mend_source(rig);
		rig_read(o, "bad", at, MB);
	}
	cache_put(o);
}

static void loads_that_share_a_pace_take_no_more_than_it_together(void **state)
{
	struct rig *rig = *state;
	struct cache_pace pace;
	struct test_load loads[4];
	struct cache_object *o[4];
	cache_pace_init(&pace, 16 * MB);
	for (uint64_t i = 0; i < 4; i++)
		o[i] = rig_get(rig, rig_name("paced", i), 2 * MB);
	rig_read(o[3], rig_name("paced", 3), 0, 2 * MB);
	assert_int_equal(rig_load(o[3]), 0);
	int64_t began = clock_mono_ns();
	for (uint64_t i = 0; i < 4; i++)
		test_load_begin(&loads[i], o[i], (struct cache_load){.pace = &pace});
	for (uint64_t i = 0; i < 4; i++) {
		assert_int_equal(test_load_wait(&loads[i]), 0);
		cache_put(o[i]);
	}
	/* 6 MiB, less the last fetch and what may come at once after a pause. */
	assert_true(clock_mono_ns() - began >= 190 * NS_PER_MS);
	assert_int_equal(rig_stats(rig).fetched_bytes, 8 * MB);
	cache_pace_init(&pace, 1);
	for (uint64_t i = 0; i < 4; i++) {
		o[i] = rig_get(rig, rig_name("paced", i), 2 * MB);
		test_load_begin(&loads[i], o[i], (struct cache_load){.pace = &pace});
		assert_int_equal(test_load_wait(&loads[i]), 0); /* what is here costs nothing */
		cache_put(o[i]);
	}
	assert_int_equal(rig_stats(rig).fetched_bytes, 8 * MB);
}

static uint64_t running(struct source *s)
{
	pthread_mutex_lock(&s->lock);
	uint64_t n = s->running;
	pthread_mutex_unlock(&s->lock);
	return n;
}

static void loads_start_with_one_fetch_while_somebody_reads(void **state)
{
	struct rig *rig = *state;
	struct test_load loads[4];
	struct cache_object *o[4], *other = rig_get(rig, "read", 40 * MB);
	struct test_read t;
	fake_allow(rig->source, 0);
	test_read_start(&t, other, "read", 20 * MB, MB, 1);
	uint64_t readers = running(rig->source);
	assert_true(readers > 0);
	for (uint64_t i = 0; i < 4; i++) {
		o[i] = rig_get(rig, rig_name("behind", i), 6 * MB);
		test_load_start(&loads[i], o[i]);
		assert_int_equal(running(rig->source), readers + 1);
	}
	fake_allow(rig->source, UINT64_MAX);
	assert_int_equal(test_read_wait(&t), 0);
	for (uint64_t i = 0; i < 4; i++) {
		assert_int_equal(test_load_wait(&loads[i]), 0);
		cache_put(o[i]);
	}
	cache_put(other);
}

/* An object of a dataset and a source of its own. */
static struct cache_object *get_of(struct rig *rig, uint32_t dataset, struct source *s, const char *key,
				   uint64_t size)
{
	struct cache_object_spec spec = {.size = size, .source = s, .key = key, .dataset = dataset};
	struct cache_object *o = NULL;
	spec.id = cache_object_id("domain", key, strlen(key), &spec.validator, size);
	assert_int_equal(cache_get(rig->cache, &spec, &o), 0);
	return o;
}

/* Bytes on their way for the loads of a dataset. */
static uint64_t on_their_way(struct rig *rig, uint32_t dataset)
{
	pthread_mutex_lock(&rig->cache->scheduler->lock);
	uint64_t bytes = rig->cache->scheduler->fair.parties[fair_party(dataset, true)].taken;
	pthread_mutex_unlock(&rig->cache->scheduler->lock);
	return bytes;
}

static void a_dataset_with_one_load_gets_its_part_beside_one_with_many(void **state)
{
	enum { MANY = 12 };
	static const uint32_t weights[] = {1, 3};
	struct rig *rig = *state;
	for (size_t i = 0; i < LENGTH(weights); i++) {
		const struct cache_limits limits = {.weight = weights[i]};
		const uint32_t busy = 20, quiet = 21;
		struct source *sources[2] = {fake_new(1), fake_new(2)};
		struct cache_object *many[MANY],
			*one = get_of(rig, quiet, sources[1], rig_name("one", i), 60 * MB);
		struct test_load loads[MANY], load;
		assert_int_equal(cache_dataset_tell(rig->cache, quiet, "default/quiet", &limits), 0);
		fake_allow(sources[0], 0);
		fake_allow(sources[1], 0);
		for (uint64_t k = 0; k < MANY; k++) {
			many[k] = get_of(rig, busy, sources[0], rig_name("many", i * MANY + k), 24 * MB);
			test_load_start(&loads[k], many[k]);
		}
		assert_int_equal(on_their_way(rig, busy), 32 * MB); /* all that may be fetched ahead */
		test_load_start(&load, one);
		assert_int_equal(on_their_way(rig, quiet), 0);
		/* Nothing comes of its own, so it keeps what it gets; those of the other go on. */
		fake_allow(sources[0], 80 * MB);
		uint64_t part = 32 * MB * weights[i] / (weights[i] + 1);
		while (fake_count(sources[0], &sources[0]->delivered) < 80 * MB ||
		       on_their_way(rig, quiet) < part - 4 * MB)
			sched_yield();
		assert_true(on_their_way(rig, quiet) <= part);
		fake_allow(sources[0], UINT64_MAX);
		fake_allow(sources[1], UINT64_MAX);
		assert_int_equal(test_load_wait(&load), 0);
		cache_put(one);
		for (uint64_t k = 0; k < MANY; k++) {
			assert_int_equal(test_load_wait(&loads[k]), 0);
			cache_put(many[k]);
		}
		for (int k = 0; k < 2; k++) {
			cache_source_gone(rig->cache, sources[k]);
			fake_free(sources[k]);
		}
	}
}

static void a_load_that_waits_for_its_pace_delays_no_reader_and_can_be_cancelled(void **state)
{
	struct rig *rig = *state;
	struct cache_pace pace;
	struct test_load load, other;
	struct cache_object *o = rig_get(rig, "slow", 40 * MB);
	cache_pace_init(&pace, 1); /* the first fetch is the last for an hour */
	test_load_begin(&load, o, (struct cache_load){.pace = &pace});
	rig_read(o, "slow", 10 * MB, 5 * MB);
	test_load_begin(&other, o, (struct cache_load){.pace = &pace});
	cache_load_cancel(o, &load.l);
	assert_int_equal(test_load_wait(&load), -ECANCELED);
	cache_load_cancel(o, &load.l);    /* it is over */
	assert_int_equal(rig_load(o), 0); /* one without a pace has it come, for the other too */
	assert_int_equal(test_load_wait(&other), 0);
	rig_read(o, "slow", 0, 40 * MB);
	cache_put(o);
	rig_wait_for_nobody(rig);
}

static void a_load_that_fails_says_so_and_can_be_started_again(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = rig_get(rig, "load", 40 * MB);
	fake_fail(rig->source, -ERR_UNREACHABLE, 3 * MB, UINT64_MAX);
	assert_int_equal(rig_load(o), -EIO);
	mend_source(rig);
	assert_int_equal(rig_load(o), 0);
	rig_read(o, "load", 0, 40 * MB);
	cache_put(o);
}

static void a_read_ends_at_its_deadline_with_words(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = rig_get_for(rig, "late", 4 * MB, 20 * NS_PER_MS);
	struct test_read t;
	fake_allow(rig->source, 0);
	test_read_start(&t, o, "late", MB + 1, MB, 0);
	assert_int_equal(test_read_wait(&t), -EIO);
	assert_non_null(strstr(t.words, "late: the source did not deliver the bytes within 20 ms"));
	fake_allow(rig->source, UINT64_MAX);
	cache_put(o);
	rig_close(rig); /* the fetch nobody wanted was cancelled, or is now */
	assert_int_equal(fake_count(rig->source, &rig->source->running), 0);
	rig_open(rig);
}

static void a_cancelled_read_ends_once_and_others_of_the_same_bytes_go_on(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = rig_get(rig, "cancel", 4 * MB);
	struct test_read a, b;
	fake_allow(rig->source, 0);
	test_read_start(&a, o, "cancel", MB, MB, 0);
	test_read_start(&b, o, "cancel", MB + 5, 1000, 0);
	cache_read_cancel(&a.r);
	assert_true(test_read_is_done(&a));
	assert_int_equal(test_read_wait(&a), -ECANCELED);
	cache_read_cancel(&a.r); /* too late: nothing happens */
	assert_int_equal(fake_count(rig->source, &rig->source->cancelled), 0);
	fake_allow(rig->source, UINT64_MAX);
	assert_int_equal(test_read_wait(&b), 0);
	assert_true(b.good);
	cache_put(o);
}

static void when_the_last_reader_gives_up_the_fetch_is_cancelled(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = rig_get(rig, "alone", 4 * MB);
	struct test_read t;
	fake_allow(rig->source, 0);
	test_read_start(&t, o, "alone", MB, MB, 0);
	cache_read_cancel(&t.r);
	assert_int_equal(test_read_wait(&t), -ECANCELED);
	cache_source_gone(rig->cache, rig->source);
	assert_int_equal(fake_count(rig->source, &rig->source->cancelled), 1);
	fake_allow(rig->source, UINT64_MAX);
	test_read_start(&t, o, "alone", MB, MB, 0);
	assert_int_equal(test_read_wait(&t), -EIO); /* its source is gone */
	struct cache_object *again = rig_get(rig, "alone", 4 * MB);
	assert_ptr_equal(again, o);
	rig_read(again, "alone", MB, MB); /* and came back with cache_get() */
	cache_put(again);
	cache_put(o);
}

static void a_reader_in_order_that_gives_up_leaves_no_fetch_running_but_those_of_another(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = rig_get(rig, "in order", 64 * MB);
	struct test_read a, b;
	fake_allow(rig->source, 0);
	test_read_start(&a, o, "in order", 0, 4 * KB, 1);
	test_read_start(&b, o, "in order", 0, 4 * KB, 2);
	cache_read_cancel(&a.r);
	assert_int_equal(test_read_wait(&a), -ECANCELED);
	assert_int_equal(fake_count(rig->source, &rig->source->cancelled), 0);
	cache_read_cancel(&b.r);
	assert_int_equal(test_read_wait(&b), -ECANCELED);
	for (int64_t from = clock_mono_ns(); rig_stats(rig).cancelled < rig_stats(rig).fetches; sched_yield())
		assert_true(clock_mono_ns() - from < 30 * NS_PER_S);
	cache_put(o);
}

static void a_reader_gets_no_eio_when_the_dataset_that_first_had_its_object_is_deleted(void **state)
{
	struct rig *rig = *state;
	struct source *first = rig->source;
	struct cache_object *o = rig_get(rig, "shared", 16 * MB);
	struct test_read t;
	rig->source = fake_new(4712);
	assert_ptr_equal(rig_get(rig, "shared", 16 * MB), o);
	cache_put(o);
	fake_allow(first, 0);
	test_read_start(&t, o, "shared", MB, MB, 0);
	cache_source_gone(rig->cache, first);
	fake_free(first);
	assert_int_equal(test_read_wait(&t), 0);
	assert_true(t.good);
	rig_read(o, "shared", 9 * MB, MB);
	cache_put(o);
}

static void an_open_that_waits_for_its_file_is_no_use_of_it(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = rig_get(rig, "awaited", 4 * MB);
	struct test_load t;
	cache_open(o);
	test_load_begin(&t, o, (struct cache_load){.guess = true, .by_opener = true});
	assert_int_equal(test_load_wait(&t), 0);
	cache_close(o);
	cache_open(o);
	assert_int_equal(ledger_touch(o), 1);
	cache_close(o);
	cache_put(o);
}

static void a_doubt_about_a_disk_costs_no_file_that_is_half_there(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = rig_get(rig, "half", 30 * MB);
	rig_read(o, "half", 9 * MB, MB);
	while (cache_object_cached_bytes(o) < MB)
		sched_yield();                                           /* the writer has it */
	atomic_store(&rig->cache->storage.tiers[0].state, TIER_DOUBTED); /* until its next look */
	assert_int_equal(rig_load(o), 0);
	assert_int_equal(rig_stats(rig).left[CACHE_CAUSE_DEVICE], 0);
	cache_put(o);
}

static void random_cancels_never_lose_or_repeat_an_answer(void **state)
{
	struct rig *rig = *state;
	enum { N = 24 };
	static struct test_read t[N];
	struct rng rng = rng_seeded(99);
	print_message("seed 99\n");
	for (int round = 0; round < 30; round++) {
		struct cache_object *o = rig_get(rig, "storm", 30 * MB);
		uint64_t freed;
		if (round % 3 == 0)
			assert_int_equal(cache_evict(o, true, &freed), 0);
		for (int i = 0; i < N; i++)
			test_read_start(&t[i], o, "storm", rng_below(&rng, 29 * MB), 1 + rng_below(&rng, MB),
					rng_below(&rng, 3));
		for (int i = 0; i < N; i++)
			if (rng_below(&rng, 2))
				cache_read_cancel(&t[i].r);
		if (round % 5 == 0)
			assert_int_equal(cache_evict(o, true, &freed), 0);
		for (int i = 0; i < N; i++) {
			int status = test_read_wait(&t[i]);
			assert_true(status == -ECANCELED || (status == 0 && t[i].good));
		}
		cache_put(o);
	}
}

static void when_no_tier_has_room_bytes_pass_by(void **state)
{
	struct rig *rig = *state;
	struct reader readers[6];
	rig_close(rig);
	rig->bytes_max = 1 * MB;
	rig->memory_max = 16 * MB;
	rig_open(rig);
	struct cache_object *o = rig_get(rig, "big", 20 * MB);
	rig_read(o, "big", 0, 20 * MB);
	for (uint64_t i = 0; i < LENGTH(readers); i++)
		readers[i] =
			(struct reader){.o = o, .key = "big", .size = 20 * MB, .seed = i + 1, .reads = 20};
	run_readers(readers, LENGTH(readers));
	assert_int_equal(rig_load(o), -ENOSPC);
	struct cache_stats s = rig_stats(rig);
	assert_true(s.passed_by_bytes >= 20 * MB);
	assert_int_equal(rig_tier(rig, 0).bytes_used, 0);
	cache_put(o);
}

static void loads_side_by_side_of_more_than_the_tier_holds_are_all_done(void **state)
{
	enum { N = 8 };
	struct rig *rig = *state;
	struct cache_object *o[N];
	struct test_load loads[N];
	rig_resize(rig, 64 * MB);
	for (int round = 0; round < 2; round++) {
		for (uint64_t i = 0; i < N; i++) {
			o[i] = rig_get(rig, rig_name("side", i), 20 * MB);
			test_load_start(&loads[i], o[i]);
		}
		for (uint64_t i = 0; i < N; i++) {
			assert_int_equal(test_load_wait(&loads[i]), 0);
			cache_put(o[i]);
		}
	}
	assert_int_equal(rig_stats(rig).passed_by_bytes, 0); /* nothing was fetched for nothing */
}

static void a_load_that_only_what_is_open_leaves_no_room_for_says_so(void **state)
{
	struct rig *rig = *state;
	struct cache_object *open[3];
	rig_resize(rig, 64 * MB);
	for (uint64_t i = 0; i < 3; i++) {
		open[i] = rig_get(rig, rig_name("open", i), 18 * MB);
		assert_int_equal(rig_load(open[i]), 0);
		cache_open(open[i]);
	}
	struct cache_object *o = rig_get(rig, "more", 20 * MB);
	assert_int_equal(rig_load(o), -ENOSPC);
	cache_close(open[0]);
	assert_int_equal(rig_load(o), 0);
	cache_close(open[1]);
	cache_close(open[2]);
	for (uint64_t i = 0; i < 3; i++)
		cache_put(open[i]);
	cache_put(o);
}

/* The writers' disk does not answer until that is over. */
struct stuck {
	struct work_item jobs[WRITERS_MAX];
	atomic_bool over;
};
static atomic_bool *stuck_over;

static void stay_stuck(struct work_item *job)
{
	(void)job;
	while (!atomic_load(stuck_over))
		sched_yield();
}

static void get_stuck(struct rig *rig, struct stuck *s)
{
	*s = (struct stuck){.over = false};
	stuck_over = &s->over;
	for (unsigned i = 0; i < rig->cache->scheduler->writer_count; i++) {
		s->jobs[i].run = stay_stuck;
		io_add(disk_of(rig->cache, 0)->writers[i].io, &s->jobs[i]);
	}
}

static void what_a_slow_disk_keeps_from_readers_passes_by_and_a_load_goes_on(void **state)
{
	struct rig *rig = *state;
	struct stuck stuck;
	struct test_load load;
	rig_reopen(rig, 16 * MB);
	rig->cache->scheduler->late_ns = 0;
	struct cache_object *loaded = rig_get(rig, "loaded", 40 * MB), *o = rig_get(rig, "read", 40 * MB);
	struct reader reader = {.o = o, .key = "read", .size = 40 * MB, .seed = 3};
	get_stuck(rig, &stuck);
	test_load_start(&load, loaded);
	assert_int_equal(pthread_create(&reader.thread, NULL, reader_run, &reader), 0);
	pthread_join(reader.thread, NULL); /* while the disk keeps all that it was given */
	assert_true(reader.good);
	atomic_store(&stuck.over, true);
	assert_int_equal(test_load_wait(&load), 0);
	assert_true(rig_stats(rig).passed_by_bytes > 0);
	assert_int_equal(rig_load(o), 0);
	cache_put(loaded);
	cache_put(o);
}

static void what_was_mostly_read_is_completed_when_its_reader_left(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = rig_get(rig, "most", 40 * MB);

	cache_open(o);
	for (uint64_t i = 0; i < 29; i++) /* all over the file */
		rig_read(o, "most", i * 11 % 40 * MB, MB);
	assert_int_equal(cache_object_state(o), CACHE_PARTIAL);
	rig_read(o, "most", 29 * 11 % 40 * MB, MB);
	cache_close(o);
	while (atomic_load(&rig->sealed) == 0)
		sched_yield();
	assert_int_equal(cache_object_state(o), CACHE_COMPLETE);
	cache_put(o);
}

static bool is_here(struct cache_object *o, uint64_t offset)
{
	pthread_mutex_lock(&o->lock);
	bool here = plan_is_here(o->plan, offset / BLOCK);
	pthread_mutex_unlock(&o->lock);
	return here;
}

static void who_reads_backwards_or_by_steps_has_its_bytes_before_it_asks(void **state)
{
	static const int64_t steps[] = {-(int64_t)BLOCK, 3 * (int64_t)MB};
	struct rig *rig = *state;

	for (size_t i = 0; i < LENGTH(steps); i++) {
		const char *key = rig_name("steps", i);
		struct cache_object *o = rig_get(rig, key, 200 * MB);
		uint64_t at = steps[i] < 0 ? 150 * MB : 0;
		cache_open(o);
		for (int k = 0; k < 60; k++, at += (uint64_t)steps[i]) {
			while (k > 4 && !is_here(o, at)) /* it comes without a read */
				sched_yield();
			rig_read(o, key, at, BLOCK);
		}
		cache_close(o);
		cache_put(o);
	}
}

static void a_cache_that_ends_tells_those_who_wait(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = rig_get(rig, "end", 40 * MB);
	struct test_read t;
	struct test_load load;
	fake_allow(rig->source, 0);
	test_read_start(&t, o, "end", MB, MB, 0);
	test_load_start(&load, o);
	cache_put(o);
	rig_close(rig);
	assert_int_equal(test_read_wait(&t), -ECANCELED);
	assert_int_equal(test_load_wait(&load), -ECANCELED);
	rig_open(rig);
}

/* What stays for a reader stays as long as the reader is slow. */
static void be_patient(struct rig *rig)
{
	pthread_mutex_lock(&rig->cache->scheduler->lock);
	rig->cache->scheduler->unread_max_ns = NS_PER_S * 3600;
	pthread_mutex_unlock(&rig->cache->scheduler->lock);
}

/* Waits until so many bytes of buffers are out: whoever answered a reader gives its back after that reader was told. */
static void wait_buffers(struct rig *rig, uint64_t bytes)
{
	int64_t deadline = clock_mono_ns() + 20 * NS_PER_S;
	while (rig_stats(rig).buffers_used != bytes) {
		assert_true(clock_mono_ns() < deadline);
		sched_yield();
	}
}

/* Waits until all of a small object was fetched and stands on the tier, while its reader has read little. */
static struct cache_object *fetch_before_its_reader(struct rig *rig, const char *key, uint64_t size)
{
	struct cache_object *o = rig_get(rig, key, size);
	uint64_t sealed = atomic_load(&rig->sealed);
	cache_open(o);
	rig_read(o, key, 0, 2 * MB); /* goes forward: the rest is read ahead */
	assert_int_equal(rig_load(o), 0);
	while (atomic_load(&rig->sealed) == sealed)
		sched_yield();
	return o;
}

static void a_reader_behind_the_fetch_is_answered_from_memory_not_from_the_tier(void **state)
{
	struct rig *rig = *state;
	be_patient(rig);
	struct cache_object *o = fetch_before_its_reader(rig, "behind", 4 * MB);
	rig_read(o, "behind", 2 * MB, 2 * MB);
	assert_int_equal(rig_stats(rig).reread_bytes, 0);
	wait_buffers(rig, 0); /* served whole: nothing stays */
	rig_read(o, "behind", 0, MB);
	assert_int_equal(rig_stats(rig).reread_bytes, MB);
	cache_close(o);
	cache_put(o);
}

static void what_arrives_of_a_small_object_takes_a_small_buffer(void **state)
{
	struct rig *rig = *state;
	struct test_read t;
	struct cache_object *o = rig_get(rig, "small", BLOCK);
	fake_allow(rig->source, 100);
	test_read_start(&t, o, "small", 0, BLOCK, 1);
	wait_buffers(rig, BLOCK);
	fake_allow(rig->source, UINT64_MAX);
	assert_int_equal(test_read_wait(&t), 0);
	wait_buffers(rig, 0);
	cache_put(o);
}

static void what_no_reader_comes_for_does_not_stay_in_memory(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = fetch_before_its_reader(rig, "expires", 4 * MB);
	wait_buffers(rig, 0); /* UNREAD_NS later */
	rig_read(o, "expires", 2 * MB, 2 * MB);
	assert_int_equal(rig_stats(rig).reread_bytes, 2 * MB);
	cache_close(o);
	cache_put(o);
}

static void what_stays_for_a_reader_goes_with_its_last_opener(void **state)
{
	struct rig *rig = *state;
	be_patient(rig);
	struct cache_object *o = fetch_before_its_reader(rig, "closed", 4 * MB);
	cache_close(o);
	wait_buffers(rig, 0);
	cache_put(o);
}

static void what_stays_for_slow_readers_is_given_up_when_others_need_buffers(void **state)
{
	struct rig *rig = *state;
	rig_reopen(rig, 16 * MB);
	be_patient(rig);
	struct cache_object *slow[2] = {fetch_before_its_reader(rig, "slow", 4 * MB),
					fetch_before_its_reader(rig, "slower", 4 * MB)};
	struct reader readers[16];
	struct cache_object *o = rig_get(rig, "others", 60 * MB);
	for (uint64_t i = 0; i < 16; i++)
		readers[i] =
			(struct reader){.o = o, .key = "others", .size = 60 * MB, .seed = i + 1, .reads = 20};
	run_readers(readers, 16);
	for (int i = 0; i < 2; i++) {
		cache_close(slow[i]);
		cache_put(slow[i]);
	}
	cache_put(o);
}

static void evicting_an_object_lets_go_what_stays_of_it(void **state)
{
	struct rig *rig = *state;
	uint64_t freed = 0;
	be_patient(rig);
	struct cache_object *o = fetch_before_its_reader(rig, "evicted", 4 * MB);
	assert_int_equal(cache_evict(o, true, &freed), 0);
	wait_buffers(rig, 0);
	rig_read(o, "evicted", 0, 4 * MB);
	cache_close(o);
	cache_put(o);
}

/* A reader of an object of its own whose segments take all the room to read ahead, with nothing on its way any more. */
static struct cache_object *fill_the_room(struct rig *rig, const char *key)
{
	struct cache_object *o = rig_get(rig, key, 13 * MB);
	uint64_t sealed = atomic_load(&rig->sealed);
	cache_open(o);
	rig_read(o, key, 0, 5 * MB); /* its window is 8 MiB now, which is half of the memory */
	while (atomic_load(&rig->sealed) == sealed)
		sched_yield();
	wait_buffers(rig, 8 * MB);
	return o;
}

static void a_load_that_waits_for_room_goes_on_when_what_a_reader_left_is_let_go(void **state)
{
	struct rig *rig = *state;
	struct test_load load;
	rig_reopen(rig, 16 * MB);
	be_patient(rig);
	struct cache_object *slow = fill_the_room(rig, "slow"), *o = rig_get(rig, "loaded", 4 * MB);
	test_load_start(&load, o);
	cache_close(slow); /* its segments go, and nothing else ends */
	assert_int_equal(test_load_wait(&load), 0);
	cache_put(slow);
	cache_put(o);
}

static void a_load_that_waits_for_room_is_not_forgotten_behind_readers_that_left(void **state)
{
	enum { N = 6 };
	static const char *const keys[N] = {"0", "1", "2", "3", "4", "5"};
	struct rig *rig = *state;
	struct test_load load;
	struct cache_object *left[N];
	rig_reopen(rig, 16 * MB);
	be_patient(rig);
	struct cache_object *slow = fill_the_room(rig, "slow"), *o = rig_get(rig, "loaded", 4 * MB);
	for (int i = 0; i < N; i++) {
		left[i] = rig_get(rig, keys[i], 20 * MB);
		cache_open(left[i]);
		rig_read(left[i], keys[i], 0, 256 * KB); /* would read ahead, had it room */
	}
	for (int i = 0; i < N; i++)
		cache_close(left[i]);
	test_load_start(&load, o);
	cache_close(slow);
	assert_int_equal(test_load_wait(&load), 0);
	for (int i = 0; i < N; i++)
		cache_put(left[i]);
	cache_put(slow);
	cache_put(o);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
#define T(f) cmocka_unit_test_setup_teardown(f, rig_setup, rig_teardown)
		T(a_read_of_an_absent_object_is_answered_and_the_rest_follows_by_a_load),
		T(a_fetch_asks_for_what_its_source_says_a_request_is_worth),
		T(a_far_store_is_not_read_by_four_fetches_that_fill_the_room),
		T(an_empty_object_is_complete_without_a_fetch),
		T(a_waiter_is_answered_when_its_own_bytes_came_not_when_the_fetch_ends),
		T(a_thousand_readers_of_one_cold_block_cost_one_fetch),
		T(a_hit_does_not_wait_behind_a_miss),
		T(thirty_two_readers_of_one_object_fetch_each_byte_once),
		T(random_readers_of_eight_objects_get_by_with_little_memory),
		T(a_foreground_read_gets_buffers_while_a_load_holds_the_pool),
		T(a_load_goes_behind_others_until_somebody_waits_for_it),
		T(a_failed_fetch_is_told_to_each_waiter_once_and_the_next_read_tries_anew),
		T(loads_that_share_a_pace_take_no_more_than_it_together),
		T(loads_start_with_one_fetch_while_somebody_reads),
		T(a_dataset_with_one_load_gets_its_part_beside_one_with_many),
		T(a_load_that_waits_for_its_pace_delays_no_reader_and_can_be_cancelled),
		T(a_load_that_fails_says_so_and_can_be_started_again),
		T(a_read_ends_at_its_deadline_with_words),
		T(a_cancelled_read_ends_once_and_others_of_the_same_bytes_go_on),
		T(when_the_last_reader_gives_up_the_fetch_is_cancelled),
		T(a_reader_in_order_that_gives_up_leaves_no_fetch_running_but_those_of_another),
		T(a_reader_gets_no_eio_when_the_dataset_that_first_had_its_object_is_deleted),
		T(an_open_that_waits_for_its_file_is_no_use_of_it),
		T(a_doubt_about_a_disk_costs_no_file_that_is_half_there),
		T(random_cancels_never_lose_or_repeat_an_answer),
		T(when_no_tier_has_room_bytes_pass_by),
		T(loads_side_by_side_of_more_than_the_tier_holds_are_all_done),
		T(a_load_that_only_what_is_open_leaves_no_room_for_says_so),
		T(what_a_slow_disk_keeps_from_readers_passes_by_and_a_load_goes_on),
		T(what_was_mostly_read_is_completed_when_its_reader_left),
		T(who_reads_backwards_or_by_steps_has_its_bytes_before_it_asks),
		T(a_cache_that_ends_tells_those_who_wait),
		T(a_reader_behind_the_fetch_is_answered_from_memory_not_from_the_tier),
		T(what_arrives_of_a_small_object_takes_a_small_buffer),
		T(what_no_reader_comes_for_does_not_stay_in_memory),
		T(what_stays_for_a_reader_goes_with_its_last_opener),
		T(what_stays_for_slow_readers_is_given_up_when_others_need_buffers),
		T(evicting_an_object_lets_go_what_stays_of_it),
		T(a_load_that_waits_for_room_goes_on_when_what_a_reader_left_is_let_go),
		T(a_load_that_waits_for_room_is_not_forgotten_behind_readers_that_left),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
