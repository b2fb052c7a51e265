/* The store on a real RocksDB against the map in memory, with checkpoints, crashes, slow reads and damaged tables. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <glob.h>
#include <inttypes.h>
#include <rocksdb/c.h>

#include "common/base/bytes.h"
#include "common/base/rng.h"
#include "common/base/test_folder.h"
#include "metadata/store/key.h"
#include "metadata/store/scrubber.h"
#include "metadata/store/store.h"
#include "metadata/store/tails.h"

#define KEY_BYTES (TAIL_PREFIX_BYTES + 4)
#define SEEDS     2u
#define STEPS     2500u
#define KEYS      20000u /* of the tests without a model */

struct world {
	char *dir;
	int dir_fd;
	struct rng rng;
	struct store *store;
	char name[DATABASE_NAME_BYTES]; /* "": no checkpoint yet */
	uint64_t label;                 /* of the last checkpoint */
	struct kv *model;
	struct kv_view *durable; /* the model as of that checkpoint */
	struct store_view *open; /* a checkpoint in progress */
	struct kv_view *open_model;
	unsigned stalls, crashes, last_id;
};

static struct world w;

static int set_up(void **state)
{
	w = (struct world){.dir = folder_new()};
	w.dir_fd = folder_open(w.dir);
	return kv_new(&w.model) || kv_view_new(w.model, &w.durable) || store_new(NULL, &w.store);
}

static int tear_down(void **state)
{
	(void)store_view_free(w.open);
	(void)store_free(w.store);
	(void)kv_view_free(w.open_model);
	(void)kv_view_free(w.durable);
	(void)kv_free(w.model);
	db_remove_others(w.dir_fd, "");
	(void)close(w.dir_fd);
	folder_free(w.dir);
	return 0;
}

static void assert_same(struct slice a, struct slice b)
{
	assert_int_equal(slice_compare(a, b), 0);
}

static void assert_same_totals(struct kv_totals a, struct kv_totals b)
{
	assert_memory_equal(&a, &b, sizeof a);
}

static void assert_view_is(struct store_view *view, const struct kv_view *model)
{
	struct kv_record expected = {.key = {"", 0}}, found;

	while (kv_next(model, expected.key, true, &expected) == 0) {
		assert_int_equal(store_view_next(view, &found), 0);
		assert_same(found.key, expected.key);
		assert_same(found.value, expected.value);
	}
	assert_int_equal(store_view_next(view, &found), -ENOENT);
	assert_same_totals(store_view_totals(view), kv_totals(model));
}

static void begin_checkpoint(void)
{
	assert_int_equal(store_view_new(w.store, &w.open), 0);
	assert_int_equal(kv_view_new(w.model, &w.open_model), 0);
}

static void write_checkpoint(void)
{
	w.label++;
	assert_int_equal(
		store_checkpoint(w.open, w.dir_fd, (struct slice){&w.label, sizeof w.label}, w.name, NULL),
		0);
	(void)kv_view_free(w.durable);
	w.durable = TAKE(w.open_model);
}

static void adopt_checkpoint(void)
{
	assert_int_equal(store_adopt(w.store, w.open), 0);
	assert_view_is(w.open, w.durable);
	w.open = store_view_free(w.open);
}

/* Loses all that no checkpoint has written. */
static void crash(void)
{
	CLEANUP(db_unref) struct db_snapshot *base = NULL;
	uint64_t label = 0;

	w.open = store_view_free(w.open);
	w.open_model = kv_view_free(w.open_model);
	w.store = store_free(w.store);
	if (w.name[0])
		assert_int_equal(db_open(w.dir_fd, w.name, false, &label, sizeof label, &base, NULL), 0);
	assert_int_equal(label, w.label);
	assert_int_equal(store_new(base, &w.store), 0);
	kv_revert(w.model, w.durable);
	w.crashes++;
}

/* ---- the property ---- */

/* Few enough to collide, and with the bytes at which bounds are special. Half of them are in tables. */
static struct slice random_key(uint8_t bytes[KEY_BYTES])
{
	static const uint8_t letters[] = {0, 1, 'a', 0xfe, 0xff};
	size_t prefix_len = rng_below(&w.rng, 2) ? TAIL_PREFIX_BYTES : 0,
	       len = prefix_len + 1 + rng_below(&w.rng, 4);

	memset(bytes, 'a', prefix_len);
	if (prefix_len &&
	    rng_below(&w.rng, 2)) { /* in one that has ascending keys, or in one with the same slot */
		bytes[prefix_len - 1] = 'b';
		bytes[0] = rng_below(&w.rng, 20) ? 'a' : 'b';
		put_le32(bytes + prefix_len,
			 __builtin_bswap32(w.last_id++ / 4 - rng_below(&w.rng, 1u << rng_below(&w.rng, 6)) +
					   32));
		return (struct slice){bytes, KEY_BYTES};
	}
	for (size_t i = prefix_len; i < len; i++)
		bytes[i] = letters[rng_below(&w.rng, LENGTH(letters))];
	return (struct slice){bytes, len};
}

/* Returns whether the store has answered, and then checks that it agrees. */
static bool agrees(int found, int expected)
{
	if (found == -EINPROGRESS)
		return false;
	assert_int_equal(found, expected);
	return true;
}

/* With @consumes it deletes what it finds, as in a queue. */
static bool scan(struct slice from, bool consumes)
{
	struct kv *kv = store_kv(w.store);
	size_t prefix_len = rng_below(&w.rng, from.len + 1);
	bool after = rng_below(&w.rng, 2);
	struct kv_record found, expected;
	struct bound at;

	bound_set(&at, (struct slice){from.p, consumes ? prefix_len : from.len}, false);
	for (uint64_t left = 1 + rng_below(&w.rng, 6); left; left--, after = true) {
		int r = kv_next_within(kv_now(w.model), bound_slice(&at), prefix_len, after, &expected);
		if (!agrees(kv_next_within(kv_now(kv), bound_slice(&at), prefix_len, after, &found), r))
			return false;
		if (r)
			break;
		assert_same(found.key, expected.key);
		assert_same(found.value, expected.value);
		bound_set(&at, expected.key, false);
		if (consumes &&
		    !agrees(kv_delete(kv, bound_slice(&at)), kv_delete(w.model, bound_slice(&at))))
			return false;
	}
	return true;
}

static bool operate(void)
{
	struct kv *kv = store_kv(w.store);
	uint8_t bytes[KEY_BYTES];
	uint64_t number = rng_below(&w.rng, 3), kind = rng_below(&w.rng, 16);
	const struct slice key = random_key(bytes), value = {&number, rng_below(&w.rng, 3)};
	struct slice found, expected;

	if (kind < 7)
		return agrees(kv_put(kv, key, value), kv_put(w.model, key, value));
	if (kind < 9)
		return agrees(kv_delete(kv, key), kv_delete(w.model, key));
	if (kind < 13)
		return scan(key, kind == 9);
	int r = kv_get(kv_now(w.model), key, &expected);
	if (!agrees(kv_get(kv_now(kv), key, &found), r))
		return false;
	if (!r)
		assert_same(found, expected);
	return true;
}

static bool transact(void)
{
	for (uint64_t left = 1 + rng_below(&w.rng, 5); left; left--)
		if (!operate()) {
			assert_int_equal(kv_commit(store_kv(w.store)), -EINPROGRESS);
			w.stalls++;
			kv_abort(w.model);
			return false;
		}
	assert_same_totals(kv_totals(kv_now(store_kv(w.store))), kv_totals(kv_now(w.model)));
	if (rng_below(&w.rng, 5) == 0) {
		kv_abort(store_kv(w.store));
		kv_abort(w.model);
	}
	assert_int_equal(kv_commit(store_kv(w.store)), 0);
	assert_int_equal(kv_commit(w.model), 0);
	return true;
}

static void transact_as_group(void)
{
	CLEANUP(kv_view_free) struct kv_view *before = NULL;

	assert_int_equal(kv_view_new(w.model, &before), 0);
	assert_int_equal(store_begin(w.store), 0);
	bool keep = true;
	for (unsigned i = 0; keep && i < 3; i++)
		keep = transact();
	keep = keep && (!store_base(w.store) || rng_below(&w.rng, 4));
	store_end(w.store, keep);
	if (!keep)
		kv_revert(w.model, before);
}

static void step(void)
{
	static const int64_t budgets[] = {0, 1000000000, INT64_MAX};
	uint64_t kind = rng_below(&w.rng, 400);

	store_release(w.store);
	store_set_budget(w.store, budgets[rng_below(&w.rng, LENGTH(budgets))]);
	if (kind == 0)
		crash();
	else if (kind < 12 && !w.open)
		begin_checkpoint();
	else if (kind < 12 && w.open_model)
		write_checkpoint();
	else if (kind < 12)
		adopt_checkpoint();
	else if (kind % 2)
		transact_as_group();
	else
		(void)transact();
	assert_same_totals(kv_totals(kv_now(store_kv(w.store))), kv_totals(kv_now(w.model)));
}

static void the_store_agrees_with_the_map_in_memory(void **state)
{
	const char *given = getenv("SEED");
	uint64_t first = given ? strtoull(given, NULL, 10) : 1;

	for (uint64_t seed = first; seed < first + SEEDS; seed++) {
		CLEANUP(store_view_free) struct store_view *view = NULL;
		print_message("seed %" PRIu64 "\n", seed);
		w.rng = rng_seeded(seed);
		for (unsigned i = 0; i < STEPS; i++)
			step();
		assert_int_equal(store_view_new(w.store, &view), 0);
		assert_view_is(view, kv_now(w.model));
	}
	assert_true(w.stalls > 0 && w.crashes > 0 && w.label > 0);
}

static unsigned database_reads;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
char *__real_rocksdb_get(rocksdb_t *db, const rocksdb_readoptions_t *options, const char *key, size_t len,
			 size_t *ret_len, char **ret_status);
char *__wrap_rocksdb_get(rocksdb_t *db, const rocksdb_readoptions_t *options, const char *key, size_t len,
			 size_t *ret_len, char **ret_status);

char *__wrap_rocksdb_get(rocksdb_t *db, const rocksdb_readoptions_t *options, const char *key, size_t len,
			 size_t *ret_len, char **ret_status)
{
	(void)__atomic_fetch_add(&database_reads, 1, __ATOMIC_RELAXED);
	return __real_rocksdb_get(db, options, key, len, ret_len, ret_status);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static void ascending_keys_are_not_looked_for_in_the_database(void **state)
{
	uint8_t bytes[KEY_BYTES] = "Nnamespace";
	const struct slice key = {bytes, sizeof bytes};
	struct slice found;

	for (uint32_t id = 0; id < 3000; id++) {
		put_le32(bytes + TAIL_PREFIX_BYTES, __builtin_bswap32(id));
		assert_int_equal(kv_put(store_kv(w.store), key, key) || kv_put(w.model, key, key), 0);
		assert_int_equal(kv_commit(store_kv(w.store)) || kv_commit(w.model), 0);
		if (id % 1000 != 999)
			continue;
		assert_true(id < 1000 || database_reads < 50);
		begin_checkpoint();
		write_checkpoint();
		adopt_checkpoint();
		database_reads = 0;
		assert_int_equal(kv_get(kv_now(store_kv(w.store)), key, &found), 0);
	}
}

/* ---- damage ---- */

static struct slice numbered_key(uint32_t number, uint8_t bytes[4])
{
	put_le32(bytes, __builtin_bswap32(number));
	return (struct slice){bytes, 4};
}

/* Leaves one table with KEYS records, and returns its path in @ret. */
static void fill(char ret[PATH_MAX])
{
	uint8_t key[4];
	glob_t tables;

	for (uint32_t i = 0; i < KEYS; i++) {
		assert_int_equal(
			kv_put(store_kv(w.store), numbered_key(i, key), (struct slice){&i, sizeof i}), 0);
		assert_int_equal(kv_put(w.model, numbered_key(i, key), (struct slice){&i, sizeof i}), 0);
	}
	assert_int_equal(kv_commit(store_kv(w.store)) || kv_commit(w.model), 0);
	begin_checkpoint();
	write_checkpoint();
	crash();
	(void)snprintf(ret, PATH_MAX, "%s/%s/*.sst", w.dir, w.name);
	assert_int_equal(glob(ret, 0, NULL, &tables), 0);
	assert_int_equal(tables.gl_pathc, 1);
	(void)snprintf(ret, PATH_MAX, "%s", tables.gl_pathv[0]);
	globfree(&tables);
}

static void damage(const char *table)
{
	int fd = open(table, O_WRONLY | O_CLOEXEC);

	assert_int_equal(pwrite(fd, "damage", 6, 50000), 6);
	(void)close(fd);
}

static int scrub(struct store_scrubber *s)
{
	int64_t now_ns = s->due_ns;

	do {
		store_scrubber_tick(s, w.store, now_ns);
		(void)usleep(1000);
	} while (s->view);
	return store_failure(w.store, NULL);
}

static void a_scrub_finds_damage_that_no_request_reads(void **state)
{
	struct store_scrubber scrubber = {0};
	char table[PATH_MAX];

	fill(table);
	store_scrubber_tick(&scrubber, w.store, 0);
	assert_int_equal(scrub(&scrubber), 0);
	damage(table);
	assert_int_equal(scrub(&scrubber), -ERR_CORRUPT);
}

static void a_damaged_table_fails_the_store_and_hides_no_record(void **state)
{
	CLEANUP(store_view_free) struct store_view *view = NULL;
	char table[PATH_MAX];
	struct kv_record record;
	uint8_t key[4];
	int r = 0;

	fill(table);
	damage(table);
	struct kv *kv = store_kv(w.store);
	assert_int_equal(store_view_new(w.store, &view), 0);
	while (!r)
		r = store_view_next(view, &record);
	assert_int_equal(r, -ERR_CORRUPT);
	assert_int_equal(store_failure(w.store, NULL), -ERR_CORRUPT);
	r = 0;
	for (uint32_t i = 0; !r && i < KEYS; i++)
		r = kv_get(kv_now(kv), numbered_key(i, key), &record.value);
	assert_int_equal(r, -ERR_CORRUPT);
	store_release(w.store);
	assert_int_equal(kv_put(kv, numbered_key(KEYS, key), (struct slice){0}), -ERR_CORRUPT);
	assert_int_equal(kv_commit(kv), -ERR_CORRUPT);
}

/* ---- cold reads ---- */

static rocksdb_cache_t *block_cache;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
rocksdb_cache_t *__real_rocksdb_cache_create_lru(size_t bytes);
rocksdb_cache_t *__wrap_rocksdb_cache_create_lru(size_t bytes);

rocksdb_cache_t *__wrap_rocksdb_cache_create_lru(size_t bytes)
{
	block_cache = __real_rocksdb_cache_create_lru(bytes);
	return block_cache;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* It belongs to the process, so it outlasts crash(). */
static void empty_block_cache(void)
{
	size_t bytes = rocksdb_cache_get_capacity(block_cache);

	rocksdb_cache_set_capacity(block_cache, 0);
	rocksdb_cache_set_capacity(block_cache, bytes);
}

/* The read system calls of this thread before this one. */
static unsigned long count_reads(void)
{
	char text[256] = "";
	int fd = open("/proc/thread-self/io", O_RDONLY | O_CLOEXEC);

	assert_true(read(fd, text, sizeof text - 1) > 0);
	(void)close(fd);
	const char *count = strstr(text, "syscr:");
	return count ? strtoul(count + strlen("syscr:"), NULL, 10) : 0;
}

/* Only even keys exist. Returns whether the block cache was enough for the seek. */
static bool read_cached(struct db_cursor *cached, uint32_t number)
{
	uint8_t key[4], next[4];
	struct kv_record found;
	unsigned long before = count_reads();

	int r = db_get(cached, numbered_key(number, key), &found);
	assert_true(r == -EINPROGRESS || r == (number % 2 ? -ENOENT : 0));
	r = db_seek(cached, numbered_key(number, key), (struct slice){"\xff", 1}, &found);
	assert_int_equal(count_reads(), before + 1);
	assert_true(!r || r == -EINPROGRESS);
	if (!r)
		assert_same(found.key, numbered_key(number + number % 2, next));
	return !r;
}

/* Each record fills a block, so the index has several partitions. */
static void a_cached_cursor_reads_no_disk_and_skips_no_record(void **state)
{
	static const uint8_t value[8192];
	const uint32_t last = 4000;
	struct kv_record found;
	uint8_t key[4];

	for (uint32_t i = 0; i <= last; i += 2)
		assert_int_equal(
			kv_put(store_kv(w.store), numbered_key(i, key), (struct slice){value, sizeof value}),
			0);
	assert_int_equal(kv_commit(store_kv(w.store)), 0);
	begin_checkpoint();
	write_checkpoint();
	crash();
	empty_block_cache();
	CLEANUP(db_cursor_free) struct db_cursor *cached = db_cursor_new(store_base(w.store), DB_CACHED);
	CLEANUP(db_cursor_free) struct db_cursor *blocking = db_cursor_new(store_base(w.store), DB_BLOCKING);
	for (uint32_t i = 0; i < last; i += 2) {
		assert_false(read_cached(cached, i));
		assert_int_equal(db_get(blocking, numbered_key(i, key), &found), 0);
		assert_true(read_cached(cached, i));
		assert_false(read_cached(cached, i + 1));
	}
	assert_int_equal(store_failure(w.store, NULL), 0);
}

static void a_missing_table_or_directory_is_corruption(void **state)
{
	struct db_snapshot *base = NULL;
	char table[PATH_MAX];

	fill(table);
	w.store = store_free(w.store);
	assert_int_equal(unlink(table), 0);
	assert_int_equal(db_open(w.dir_fd, w.name, false, &w.label, sizeof w.label, &base, NULL),
			 -ERR_CORRUPT);
	db_remove(w.dir_fd, w.name);
	assert_int_equal(db_open(w.dir_fd, w.name, false, &w.label, sizeof w.label, &base, NULL),
			 -ERR_CORRUPT);
}

/* RocksDB ingests a batch by a hard link, and removes the first name afterwards. */
static void a_batch_file_left_by_a_crash_is_not_overwritten(void **state)
{
	char table[PATH_MAX], leftover[PATH_MAX];

	fill(table);
	(void)snprintf(leftover, sizeof leftover, "%s/%s/batch.tmp", w.dir, w.name);
	assert_int_equal(link(table, leftover), 0);
	begin_checkpoint();
	write_checkpoint();
	adopt_checkpoint();
}

static void only_databases_are_removed(void **state)
{
	assert_int_equal(mkdirat(w.dir_fd, "store-0123456789abcdef", 0700), 0);
	assert_int_equal(mkdirat(w.dir_fd, "store-2024", 0700), 0);
	db_remove_others(w.dir_fd, "");
	assert_int_equal(faccessat(w.dir_fd, "store-0123456789abcdef", F_OK, 0), -1);
	assert_int_equal(unlinkat(w.dir_fd, "store-2024", AT_REMOVEDIR), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(the_store_agrees_with_the_map_in_memory, set_up, tear_down),
		cmocka_unit_test_setup_teardown(ascending_keys_are_not_looked_for_in_the_database, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(a_damaged_table_fails_the_store_and_hides_no_record, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(a_scrub_finds_damage_that_no_request_reads, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(a_cached_cursor_reads_no_disk_and_skips_no_record, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(a_missing_table_or_directory_is_corruption, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(a_batch_file_left_by_a_crash_is_not_overwritten, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(only_databases_are_removed, set_up, tear_down),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
