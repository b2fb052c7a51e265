/* What the policy of a tier is told by a cache at work, seen by who stays and who leaves. */
#include <pthread.h>
#include <sys/stat.h>

#include "cache-node/cache/table/ledger.h"
#include "cache-node/cache/fill/test_rig.h"

#define SIZE (512 * KB)

/* Opens, reads to the end, closes, forgets; then lets the evictor do what it has to. */
static void use(struct rig *rig, const char *key)
{
	struct cache_object *o = rig_get(rig, key, SIZE);
	cache_open(o);
	rig_read(o, key, 0, SIZE);
	assert_int_equal(rig_load(o), 0); /* waits until it is sealed, or has been for long */
	cache_close(o);
	cache_put(o);
	cache_settle(rig->cache);
}

/* The same without a load, which would say that it is wanted again. */
static void pass(struct rig *rig, const char *key)
{
	struct cache_object *o = rig_get(rig, key, SIZE);
	cache_open(o);
	rig_read(o, key, 0, SIZE);
	while (cache_object_state(o) != CACHE_COMPLETE && !rig_stats(rig).passed_by_bytes)
		sched_yield(); /* the writer ends it */
	cache_close(o);
	cache_put(o);
	cache_settle(rig->cache);
}

static bool is_here(struct rig *rig, const char *key)
{
	struct cache_object *o = rig_get(rig, key, SIZE);
	bool here = cache_object_state(o) == CACHE_COMPLETE;
	cache_put(o);
	return here;
}

static int here_of(struct rig *rig, const char *prefix, int count)
{
	int n = 0;
	for (int i = 0; i < count; i++)
		n += is_here(rig, rig_name(prefix, i));
	return n;
}

static void what_is_opened_again_stays_through_a_scan(void **state)
{
	struct rig *rig = *state;
	rig_resize(rig, 20 * MB);
	for (int round = 0; round < 2; round++)
		for (int i = 0; i < 10; i++)
			pass(rig, rig_name("hot", i));
	for (int i = 0; i < 100; i++)
		pass(rig, rig_name("scan", i));
	assert_int_equal(rig_stats(rig).passed_by_bytes, 0);
	assert_int_equal(here_of(rig, "hot", 10), 10);
	struct cache_tier_stats s = rig_tier(rig, 0);
	assert_true(s.evicted >= 60);
	assert_true(s.bytes_used <= s.bytes_high);
	assert_true(s.newcomers + s.residents + s.held == s.objects);
	assert_true(s.ghosts > 0);
}

static void what_is_loaded_takes_the_place_of_what_was_never_used(void **state)
{
	struct rig *rig = *state;
	rig_resize(rig, 20 * MB);
	for (int i = 0; i < 60; i++)
		pass(rig, rig_name("read once", i));
	for (int i = 0; i < 30; i++)
		use(rig, rig_name("loaded", i));
	assert_int_equal(here_of(rig, "loaded", 30), 30);
}

/* Otherwise the use of a load that finds the file complete would be lost. */
static void the_policy_knows_a_file_as_soon_as_it_is_complete(void **state)
{
	struct rig *rig = *state;
	for (int i = 0; i < 100; i++) {
		const char *key = rig_name("small", i);
		struct cache_object *o = rig_get(rig, key, 4 * KB);
		struct test_read request;
		bool sealed = false, listed = false;
		if (i % 2)
			cache_share_files(o); /* into a pack, not a file of its own */
		test_read_start(&request, o, key, 0, 4 * KB, 1);
		while (!sealed) {
			assert_int_equal(rig_stats(rig).passed_by_bytes, 0);
			assert_false(test_read_is_done(&request) && request.status != 0);
			sched_yield();
			(void)pthread_mutex_lock(&rig->cache->table->lock);
			sched_yield(); /* lets the writer run up to this lock */
			(void)pthread_mutex_lock(&o->lock);
			sealed = object_is_sealed(o);
			listed = o->listed != 0;
			(void)pthread_mutex_unlock(&o->lock);
			(void)pthread_mutex_unlock(&rig->cache->table->lock);
		}
		assert_int_equal(test_read_wait(&request), 0);
		cache_put(o);
		assert_true(listed);
	}
}

static void reads_of_an_open_file_beyond_the_first_pass_are_uses(void **state)
{
	struct rig *rig = *state;
	struct cache_object *o = rig_get(rig, "x", SIZE);
	struct {
		int passes;
		bool used;
	} rows[] = {{0, false}, {1, false}, {1, true}, {1, true}};
	for (size_t i = 0; i < LENGTH(rows); i++) {
		uint64_t key = 0;
		for (int k = 0; k < rows[i].passes; k++)
			rig_read(o, "x", 0, SIZE);
		while (rows[i].passes && cache_object_state(o) != CACHE_COMPLETE)
			sched_yield();
		(void)pthread_mutex_lock(&rig->cache->table->lock);
		uint32_t next = policy_peek(rig->cache->table->ledger.pools[0].policies[0], &key,
					    1); /* passes over what was used */
		(void)pthread_mutex_unlock(&rig->cache->table->lock);
		assert_int_equal(next, rows[i].passes && !rows[i].used);
	}
	cache_put(o);
}

static void age(struct rig *rig, const char *key, int seconds)
{
	struct validator none = {.kind = VALIDATOR_NONE};
	struct hash256 id = cache_object_id("domain", key, strlen(key), &none, SIZE);
	char path[TIER_PATH_BYTES];
	tier_path(&id, TIER_DATA, path);
	struct timespec times[2] = {{.tv_sec = 1000000 + seconds}, {.tv_sec = 1000000 + seconds}};
	assert_int_equal(utimensat(AT_FDCWD, test_dir_path(rig->dir, "objects", path), times, 0), 0);
}

static void after_a_restart_the_oldest_go_first(void **state)
{
	enum { N = 30 };
	struct rig *rig = *state;
	for (int i = 0; i < N; i++)
		use(rig, rig_name("old", i));
	for (int i = 0; i < N; i++)
		age(rig, rig_name("old", i), i * 7 % N);
	cache_settle(rig->cache);
	rig_close(rig);
	assert_int_equal(unlink(test_dir_path(rig->dir, ".", "index")), 0); /* which would know better */
	rig->bytes_max = 12 * MB;                                           /* room for about 20 of them */
	rig_open(rig);
	cache_settle(rig->cache);
	assert_int_equal(rig_tier(rig, 0).objects, here_of(rig, "old", N));
	int gone = N - here_of(rig, "old", N);
	assert_true(gone >= 8 && gone <= 14);
	for (int i = 0; i < N; i++)
		assert_int_equal(is_here(rig, rig_name("old", i)), i * 7 % N >= gone);
}

static void after_a_restart_those_not_used_for_longest_go_first_whatever_their_files_say(void **state)
{
	enum { N = 30 };
	struct rig *rig = *state;
	cache_settle(rig->cache); /* so that there is a log */
	for (int i = 0; i < N; i++)
		use(rig, rig_name("old", i * 7 % N));
	for (int i = 0; i < N; i++)
		age(rig, rig_name("old", i), i);
	rig_resize(rig, 12 * MB); /* room for about 20 of them */
	cache_settle(rig->cache);
	int gone = N - here_of(rig, "old", N);
	assert_true(gone >= 8 && gone <= 14);
	for (int i = 0; i < N; i++)
		assert_int_equal(is_here(rig, rig_name("old", i * 7 % N)), i >= gone);
}

static void an_index_that_is_full_makes_room_although_the_tier_has_some(void **state)
{
	struct rig *rig = *state;
	pthread_mutex_lock(&rig->cache->table->lock);
	rig->cache->table->objects_max = 10;
	pthread_mutex_unlock(&rig->cache->table->lock);
	for (int i = 0; i < 30; i++)
		pass(rig, rig_name("many", i));
	rig_wait_for_nobody(rig);
	cache_settle(rig->cache);
	assert_in_range(rig_tier(rig, 0).objects, 9, 10);
	assert_in_range(rig_stats(rig).left[CACHE_CAUSE_ROOM], 20, 21);
}

static void open_objects_stay_until_they_are_let_go(void **state)
{
	struct rig *rig = *state;
	rig_resize(rig, 20 * MB);
	struct cache_object *held[4];
	for (int i = 0; i < 4; i++) {
		pass(rig, rig_name("held", i));
		held[i] = rig_get(rig, rig_name("held", i), SIZE);
		cache_open(held[i]);
	}
	for (int round = 0; round < 3; round++)
		for (int i = 0; i < 60; i++)
			use(rig, rig_name("others", i));
	for (int i = 0; i < 4; i++)
		assert_int_equal(cache_object_state(held[i]), CACHE_COMPLETE);
	for (int i = 0; i < 4; i++) {
		cache_close(held[i]);
		cache_put(held[i]);
	}
	assert_int_equal(rig_tier(rig, 0).held, 0);
	for (int round = 0; round < 6; round++)
		for (int i = 0; i < 60; i++)
			use(rig, rig_name("others", i));
	assert_true(here_of(rig, "held", 4) < 4);
}

/* When an object that nobody has was used last. */
static int64_t last_use(struct rig *rig, const char *key)
{
	struct validator none = {.kind = VALIDATOR_NONE};
	struct hash256 id = cache_object_id("domain", key, strlen(key), &none, SIZE);
	rig_wait_for_nobody(rig);
	pthread_mutex_lock(&rig->cache->table->lock);
	const struct index_entry *e = index_find(&rig->cache->table->index, &id);
	int64_t used_ns = e ? e->used_ns : 0;
	pthread_mutex_unlock(&rig->cache->table->lock);
	assert_true(used_ns > 0);
	return used_ns;
}

static void who_looks_at_an_object_does_not_use_it(void **state)
{
	struct rig *rig = *state;
	struct stat st;
	pass(rig, "one");
	int64_t used_ns = last_use(rig, "one");
	assert_true(is_here(rig, "one"));
	assert_true(last_use(rig, "one") == used_ns);
	rig_close(rig);
	assert_int_equal(unlink(test_dir_path(rig->dir, ".", "index")), 0);
	rig_open(rig);
	assert_true(is_here(rig, "one")); /* before its file was looked at, or after */
	cache_settle(rig->cache);
	assert_int_equal(stat(rig_path(rig, "one", SIZE, TIER_DATA), &st), 0);
	assert_true(last_use(rig, "one") == tier_time(&st));
	use(rig, "one");
	assert_true(last_use(rig, "one") > used_ns);
}

static void what_left_is_told_with_its_name_and_why(void **state)
{
	struct rig *rig = *state;
	struct cache_departure left[CACHE_DEPARTURES], next[CACHE_NEXT_MAX];
	assert_int_equal(cache_departures(rig->cache, left), 0);
	use(rig, "asked");
	use(rig, "bad");
	struct cache_object *o = rig_get(rig, "asked", SIZE);
	uint64_t freed;
	assert_int_equal(cache_evict(o, false, &freed), 0);
	assert_int_equal(cache_evict(o, false, &freed), 0); /* nothing left: not told */
	cache_put(o);
	struct validator none = {.kind = VALIDATOR_NONE};
	struct hash256 id = cache_object_id("domain", "bad", 3, &none, SIZE);
	char path[TIER_PATH_BYTES];
	tier_path(&id, TIER_SIDE, path);
	assert_int_equal(truncate(test_dir_path(rig->dir, "objects", path), 100), 0);
	rig_wait_for_nobody(rig); /* else it would still be open */
	assert_false(is_here(rig, "bad"));
	assert_int_equal(cache_departures(rig->cache, left), 2);
	assert_string_equal(left[0].key, "bad");
	assert_int_equal(left[0].cause, CACHE_CAUSE_BAD);
	assert_string_equal(left[1].key, "asked");
	assert_int_equal(left[1].cause, CACHE_CAUSE_ASKED);
	assert_int_equal(left[1].bytes, freed ? freed : left[1].bytes);
	assert_int_equal(left[1].dataset, 3);
	assert_true(left[1].when_ns >= left[1].used_ns && left[1].used_ns > 0);

	for (int i = 0; i < 30; i++)
		pass(rig, rig_name("fill", i));
	size_t n = cache_next(rig->cache, 0, next);
	assert_int_equal(n, CACHE_NEXT_MAX);
	rig_resize(rig, 12 * MB); /* restarted: all of it is indexed, and known by its sidecars */
	cache_settle(rig->cache);
	n = cache_departures(rig->cache, left);
	assert_true(n >= 8);
	for (size_t i = 0; i < n; i++) {
		assert_int_equal(left[i].cause, CACHE_CAUSE_ROOM);
		assert_memory_equal(left[i].key, "fill/", 5);
		assert_int_equal(left[i].dataset, CACHE_NO_DATASET);
	}
	assert_true(cache_next(rig->cache, 0, next) > 0);
	assert_memory_equal(next[0].key, "fill/", 5);
	for (int i = 0; i < 300; i++)
		pass(rig, rig_name("more", i));
	assert_int_equal(cache_departures(rig->cache, left), CACHE_DEPARTURES);
}

/* ---- many objects ---- */

#ifdef LARDER_SANITIZE
enum { MANY = 100000 };
#else
enum { MANY = 1000000 };
#endif

struct prober {
	struct cache *cache;
	atomic_bool stop;
	int64_t worst_ns;
};

static void *probe(void *arg)
{
	struct prober *p = arg;
	while (!atomic_load(&p->stop)) {
		int64_t from = clock_mono_ns();
		(void)pthread_mutex_lock(&p->cache->table->lock);
		(void)pthread_mutex_unlock(&p->cache->table->lock);
		p->worst_ns = MAX(p->worst_ns, clock_mono_ns() - from);
	}
	return NULL;
}

/* Entries of the index without files behind them: what eviction costs beyond the file system. */
static void eviction_among_many_objects_holds_the_lock_for_moments(void **state)
{
	struct rig *rig = *state;
	struct cache *c = rig->cache;
	struct prober p = {.cache = c};
	pthread_t thread;
	cache_settle(c);
	(void)pthread_mutex_lock(&c->table->lock);
	for (uint64_t i = 0; i < MANY; i++) {
		struct index_entry e = {.id = hash256_of(&i, sizeof i), .bytes = 1024};
		assert_int_equal(index_put(&c->table->index, &e), 0);
		tier_add(&c->storage.tiers[0], SHARE_NOBODYS, e.bytes);
		tier_came(&c->storage.tiers[0], SHARE_NOBODYS, false);
		assert_int_equal(
			policy_restore(c->table->ledger.pools[0].policies[0], index_key(&e.id), e.bytes), 0);
	}
	c->storage.tiers[0].bytes_max = MANY * 1024ull;
	(void)pthread_mutex_unlock(&c->table->lock);
	assert_int_equal(pthread_create(&thread, NULL, probe, &p), 0);
	int64_t from = clock_mono_ns();
	evictor_wake(c);
	cache_settle(c);
	int64_t took = clock_mono_ns() - from;
	atomic_store(&p.stop, true);
	pthread_join(thread, NULL);
	struct cache_tier_stats s = rig_tier(rig, 0);
	print_message("%d objects: %d evicted in %d ms, the lock was waited for %d us at most\n", MANY,
		      (int)s.evicted, (int)(took / NS_PER_MS), (int)(p.worst_ns / 1000));
	assert_true(s.evicted > 0);
	assert_true(s.bytes_used <= s.bytes_low);
	tier_give(&c->storage.tiers[0], SHARE_NOBODYS, s.objects * 1024); /* they never were */
}

#define MIGRANTS 40000u

struct churn {
	struct cache *cache;
	uint16_t share;
	atomic_bool stop;
	_Atomic uint64_t during_migrations, victims, pinned_victims;
};

/* The even ones belong to the share. */
static struct index_entry churn_entry(const struct churn *ch, uint64_t i)
{
	return (struct index_entry){.id = hash256_of(&i, sizeof i),
				    .bytes = 1,
				    .used_ns = (int64_t)i + 1,
				    .share = i % 2 ? SHARE_NOBODYS : ch->share};
}

/* Asks for a victim while the share is leaving the common pool, and puts it back. */
static void try_eviction(struct churn *ch)
{
	struct cache *c = ch->cache;
	uint64_t key;

	if (c->table->ledger.migration.from != c->table->ledger.pools[0].policies ||
	    ledger_victim(c, 0, 64, &key) != 0)
		return;
	ch->victims++;
	ch->pinned_victims += index_find_key(&c->table->index, key)->share == ch->share;
	CHECK(ledger_again(c, 0, key));
}

/* Takes entries out of the index, and puts each back in its next turn. */
static void *run_churn(void *arg)
{
	struct churn *ch = arg;
	struct cache *c = ch->cache;

	for (uint64_t i = 0; !atomic_load(&ch->stop) || i % 2; i++) {
		const struct index_entry e = churn_entry(ch, i / 2 * 7919 % MIGRANTS);

		(void)pthread_mutex_lock(&c->table->lock);
		ch->during_migrations += c->table->ledger.migration.from != NULL;
		CHECK(i % 2 ? index_put(&c->table->index, &e) == 0
			    : index_take(&c->table->index, &e.id, NULL));
		(i % 2 ? ledger_restore_indexed : ledger_remove_indexed)(c, &e);
		try_eviction(ch);
		(void)pthread_mutex_unlock(&c->table->lock);
		(void)usleep(10);
	}
	return NULL;
}

static uint64_t objects_in_pool(struct cache *c, size_t pool)
{
	struct policy_stats s;

	policy_stats_get(c->table->ledger.pools[pool].policies[0], &s);
	return s.small + s.main;
}

static void a_pin_comes_and_goes_while_the_index_is_in_use(void **state)
{
	struct cache *c = ((struct rig *)*state)->cache;
	struct churn ch = {.cache = c};

	cache_settle(c);
	assert_int_equal(cache_dataset_tell(c, 1, "many", &(struct cache_limits){0}), 0);
	ch.share = cache_share_of(c, 1);
	(void)pthread_mutex_lock(&c->table->lock);
	for (uint64_t i = 0; i < MIGRANTS; i++) {
		const struct index_entry e = churn_entry(&ch, i);

		assert_int_equal(index_put(&c->table->index, &e), 0);
		tier_came(&c->storage.tiers[0], e.share, false);
		ledger_restore_indexed(c, &e);
	}
	(void)pthread_mutex_unlock(&c->table->lock);
	for (unsigned round = 0; round < 6 || ch.during_migrations < 20 || ch.victims < 10; round++) {
		bool pin = round % 2 == 0;
		pthread_t thread;

		assert_true(round < 5000);
		ch.stop = false;
		assert_int_equal(pthread_create(&thread, NULL, run_churn, &ch), 0);
		assert_int_equal(cache_dataset_tell(c, 1, "many", &(struct cache_limits){.pin = pin}), 0);
		ch.stop = true;
		pthread_join(thread, NULL);
		cache_settle(c);
		assert_int_equal(ch.pinned_victims, 0);
		assert_int_equal(c->table->ledger.count, 1 + pin);
		assert_int_equal(objects_in_pool(c, 0), pin ? MIGRANTS / 2 : MIGRANTS);
		if (pin)
			assert_int_equal(objects_in_pool(c, 1), MIGRANTS / 2);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
#define T(f) cmocka_unit_test_setup_teardown(f, rig_setup, rig_teardown)
		T(what_is_opened_again_stays_through_a_scan),
		T(what_is_loaded_takes_the_place_of_what_was_never_used),
		T(the_policy_knows_a_file_as_soon_as_it_is_complete),
		T(reads_of_an_open_file_beyond_the_first_pass_are_uses),
		T(after_a_restart_the_oldest_go_first),
		T(after_a_restart_those_not_used_for_longest_go_first_whatever_their_files_say),
		T(an_index_that_is_full_makes_room_although_the_tier_has_some),
		T(a_pin_comes_and_goes_while_the_index_is_in_use),
		T(open_objects_stay_until_they_are_let_go),
		T(who_looks_at_an_object_does_not_use_it),
		T(what_left_is_told_with_its_name_and_why),
		T(eviction_among_many_objects_holds_the_lock_for_moments),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
