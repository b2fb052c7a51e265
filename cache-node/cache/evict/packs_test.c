/* Small objects that share a file: what becomes of them in the life of a cache, and from one process to the next. */
#include <dirent.h>
#include <linux/magic.h>
#include <sys/vfs.h>
#include <sys/wait.h>

#include "cache-node/cache/evict/packs.h"
#include "cache-node/cache/evict/restore.h"
#include "cache-node/cache/fill/test_rig.h"
#include "common/base/rng.h"

enum { N = 100 };

static uint64_t size_max = PACK_OBJECT_MAX;

static uint64_t size_of(uint64_t i)
{
	return 1 + i * 2603 % size_max;
}

static struct cache_object *get(struct rig *rig, uint64_t i)
{
	struct cache_object *o = rig_get(rig, rig_name("p", i), size_of(i));
	cache_share_files(o);
	return o;
}

static void fill(struct rig *rig, uint64_t count)
{
	struct test_load loads[N];
	struct cache_object *objects[N];
	assert_true(count <= N);
	for (uint64_t i = 0; i < count; i++) {
		objects[i] = get(rig, i);
		test_load_start(&loads[i], objects[i]);
	}
	for (uint64_t i = 0; i < count; i++) {
		assert_int_equal(test_load_wait(&loads[i]), 0);
		assert_true(objects[i]->body->place);
		cache_put(objects[i]);
	}
	rig_wait_for_nobody(rig);
}

static void assert_all_right(struct rig *rig, uint64_t count)
{
	for (uint64_t i = 0; i < count; i++) {
		struct cache_object *o = get(rig, i);
		uint64_t size = size_of(i), at = size / 3;
		rig_read(o, rig_name("p", i), 0, (uint32_t)size);
		rig_read(o, rig_name("p", i), at, (uint32_t)(size - at));
		cache_put(o);
	}
	rig_wait_for_nobody(rig);
}

static uint64_t fetched(struct rig *rig)
{
	return rig_stats(rig).fetched_bytes;
}

static struct cache_tier_stats tier_of(struct rig *rig)
{
	return rig_tier(rig, 0);
}

static void reopen(struct rig *rig)
{
	rig_close(rig);
	rig_open(rig);
	cache_settle(rig->cache);
}

/* The folder of packs; the string is reused by the next call. */
static const char *folder(const struct rig *rig)
{
	return test_dir_path(rig->dir, "objects", PACK_FOLDER);
}

struct packs {
	size_t count;
	uint64_t bytes;  /* of their records, on the disk */
	uint64_t blocks; /* bytes that the file system has given them */
	char last[4096];
};

static struct packs packs_of(const struct rig *rig)
{
	struct packs ret = {.count = 0};
	DIR *d = opendir(folder(rig));
	assert_non_null(d);
	for (struct dirent *e; (e = readdir(d));) {
		off_t at = 0, end;
		if (e->d_name[0] == '.')
			continue;
		int fd = openat(dirfd(d), e->d_name, O_RDONLY | O_CLOEXEC);
		assert_true(fd >= 0);
		for (; (at = lseek(fd, at, SEEK_DATA)) >= 0; at = end) {
			end = lseek(fd, at, SEEK_HOLE);
			ret.bytes += (uint64_t)(end - at);
		}
		struct stat st;
		assert_int_equal(fstat(fd, &st), 0);
		ret.blocks += (uint64_t)st.st_blocks * 512;
		close(fd);
		ret.count++;
		(void)snprintf(ret.last, sizeof ret.last, "%s/%s", folder(rig), e->d_name);
	}
	closedir(d);
	return ret;
}

static void small_objects_share_a_file_and_are_read_from_it(void **state)
{
	struct rig *rig = *state;
	fill(rig, N);
	uint64_t before = fetched(rig);
	assert_all_right(rig, N);
	assert_int_equal(fetched(rig), before);
	assert_int_equal(tier_of(rig).sealed, N);
	assert_true(packs_of(rig).count <= PACK_ENDS);
	assert_int_equal(packs_of(rig).bytes, tier_of(rig).bytes_used);
}

static void the_next_process_has_them_by_its_log_and_without_it(void **state)
{
	struct rig *rig = *state;
	fill(rig, N);
	uint64_t used = tier_of(rig).bytes_used;
	for (int without_log = 0; without_log < 2; without_log++) {
		rig_close(rig);
		if (without_log)
			assert_int_equal(unlink(test_dir_path(rig->dir, ".", "index")), 0);
		rig_open(rig);
		cache_settle(rig->cache);
		assert_int_equal(tier_of(rig).claimed, without_log ? 0 : N);
		assert_int_equal(tier_of(rig).sealed, N);
		assert_int_equal(tier_of(rig).bytes_used, used);
		assert_all_right(rig, N);
		assert_int_equal(fetched(rig), 0);
	}
}

static void who_leaves_gives_its_room_back_and_an_empty_pack_goes(void **state)
{
	struct rig *rig = *state;
	fill(rig, N);
	for (uint64_t i = 0; i < N; i++) {
		struct cache_object *o = get(rig, i);
		uint64_t freed, bytes = o->body->record_bytes;
		assert_int_equal(cache_evict(o, false, &freed), 0);
		assert_int_equal(freed, bytes);
		cache_put(o);
		if (i % 10 == 0)
			assert_int_equal(packs_of(rig).bytes, tier_of(rig).bytes_used);
	}
	assert_int_equal(tier_of(rig).bytes_used, 0);
	rig_close(rig);
	assert_int_equal(packs_of(rig).count, 0);
	rig_open(rig);
}

static void what_is_read_while_it_leaves_is_there_to_the_end(void **state)
{
	struct rig *rig = *state;
	fill(rig, 1);
	struct cache_object *o = get(rig, 0);
	struct body *b = body_ref(o->body);
	uint8_t buf[16];
	uint64_t freed, bad;
	assert_int_equal(cache_evict(o, true, &freed), 0);
	assert_int_equal(body_read(b, 0, buf, size_of(0), &bad), 0);
	assert_true(fake_matches(rig_name("p", 0), 0, buf, size_of(0)));
	(void)body_unref(b);
	assert_int_equal(packs_of(rig).bytes, 0);
	cache_put(o);
}

/* Turns a bit of record @i, @at bytes into it. The object's bytes count from PACK_BLOCK on. */
static void rot(struct rig *rig, uint64_t i, uint64_t at)
{
	struct cache_object *o = get(rig, i);
	pack_place place = o->body->place;
	cache_put(o);
	uint8_t byte;
	if (at >= PACK_BLOCK)
		at -= PACK_BLOCK - (pack_data_offset(place) - pack_offset(place));
	int fd = pack_open(&rig->cache->storage.tiers[0], pack_number(place), O_RDWR);
	assert_true(fd >= 0);
	assert_int_equal(pread(fd, &byte, 1, (off_t)(pack_offset(place) + at)), 1);
	byte ^= 4;
	assert_int_equal(pwrite(fd, &byte, 1, (off_t)(pack_offset(place) + at)), 1);
	close(fd);
}

static void a_flipped_bit_is_found_by_the_reader_of_the_next_boot(void **state)
{
	struct rig *rig = *state;
	fill(rig, N);
	rot(rig, 30, PACK_BLOCK + size_of(30) / 2);
	rot(rig, 40, 50);
	rig->boot++;
	reopen(rig);
	assert_all_right(rig, N);
	assert_int_equal(fetched(rig), size_of(30) + size_of(40));
}

static void a_flipped_bit_is_found_by_the_scrubber(void **state)
{
	struct rig *rig = *state;
	struct cache_scrub s = {.bytes_per_second = 0};
	fill(rig, N);
	rot(rig, 30, PACK_BLOCK + size_of(30) / 2);
	rot(rig, 40, 50);
	rot(rig, 50, SIDECAR_HEADER_BYTES + 9);
	assert_int_equal(cache_scrub(rig->cache, &s), 0);
	assert_int_equal(s.objects, N);
	assert_int_equal(s.bad, 3);
	assert_int_equal(tier_of(rig).sealed, N - 3);
	uint64_t before = fetched(rig);
	assert_all_right(rig, N);
	assert_int_equal(fetched(rig), before + size_of(30) + size_of(40) + size_of(50));
}

static void what_a_log_claims_and_no_pack_has_is_forgotten(void **state)
{
	struct rig *rig = *state;
	fill(rig, N);
	struct cache_object *o = get(rig, 7);
	pack_place place = o->body->place;
	pack_release(&rig->cache->storage.tiers[0], place, o->body->record_bytes);
	cache_put(o);
	rig_wait_for_nobody(rig);
	reopen(rig);
	assert_int_equal(tier_of(rig).sealed, N - 1);
	assert_int_equal(packs_of(rig).bytes, tier_of(rig).bytes_used);
	rig_close(rig);
	assert_int_equal(unlink(packs_of(rig).last), 0);
	rig_open(rig);
	cache_settle(rig->cache);
	assert_int_equal(packs_of(rig).bytes, tier_of(rig).bytes_used);
	assert_all_right(rig, N);
}

/* A process that is killed may have written what it did not note. */
static void what_a_killed_process_wrote_and_did_not_note_is_verified_or_goes(void **state)
{
	struct rig *rig = *state;
	rig_close(rig);
	fake_free(rig->source); /* no thread at the fork */
	pid_t pid = fork();
	if (pid == 0) {
		rig->source = fake_new(4711);
		rig_open(rig);
		fill(rig, N);
		_exit(0);
	}
	int status;
	rig->source = fake_new(4711);
	assert_int_equal(waitpid(pid, &status, 0), pid);
	assert_int_equal(status, 0);
	/* Half of the log is lost, and with it who is there. */
	struct stat st;
	const char *log = test_dir_path(rig->dir, ".", "index");
	assert_int_equal(stat(log, &st), 0);
	assert_int_equal(truncate(log, st.st_size / JOURNAL_RECORD_BYTES / 2 * JOURNAL_RECORD_BYTES), 0);
	rig_open(rig);
	cache_settle(rig->cache);
	assert_in_range(tier_of(rig).claimed, 1, N - 1);
	assert_int_equal(tier_of(rig).sealed, N);
	assert_int_equal(packs_of(rig).bytes, tier_of(rig).bytes_used);
	assert_all_right(rig, N);
	assert_int_equal(fetched(rig), 0);
}

/* Appends a record of a block, of which the cache is not told. */
static void append_unnoted(struct tier *t, size_t end, const struct hash256 *id)
{
	alignas(PACK_BLOCK) static uint8_t head[PACK_BLOCK], bytes[PACK_BLOCK];
	struct body_spec spec = {.id = *id, .size = sizeof bytes, .key = "unnoted"};
	body_encode_packed(t, &spec, crc32c(0, bytes, sizeof bytes), head);
	struct pack_record r = {.head = head, .bytes = bytes, .size = sizeof bytes};
	assert_int_equal(pack_append(t, &t->ends[end], &r, 1), 0);
}

static void a_lost_record_does_not_hide_an_unknown_one_of_its_size(void **state)
{
	struct rig *rig = *state;
	struct tier *t = &rig->cache->storage.tiers[0];
	cache_settle(rig->cache);
	fill(rig, 1);
	struct cache_object *o = get(rig, 0);
	append_unnoted(t, 2 * disk_writer(o, 0)->number + 1, &(struct hash256){{1}});
	pack_release(t, o->body->place, o->body->record_bytes);
	cache_put(o);
	reopen(rig);
	cache_put(get(rig, 0));
	assert_int_equal(packs_of(rig).bytes, tier_of(rig).bytes_used);
}

static void an_unknown_record_whose_object_is_being_looked_for_does_not_stay_uncounted(void **state)
{
	struct rig *rig = *state;
	struct tier *t = &rig->cache->storage.tiers[0];
	cache_settle(rig->cache);
	struct cache_object *o = get(rig, 0);
	append_unnoted(t, 0, &o->id);
	pack_disown(t);
	atomic_store(&o->opened, false);
	assert_true(packs_look(rig->cache, 0));
	assert_int_equal(packs_of(rig).bytes, tier_of(rig).bytes_used);
	cache_put(o);
}

/* Objects are other people's bytes: one may hold what looks like the record of somebody else's. */
static void bytes_that_look_like_a_record_are_not_taken_for_one(void **state)
{
	alignas(PACK_BLOCK) static uint8_t head[PACK_BLOCK], forged[2 * PACK_BLOCK], other[PACK_BLOCK];
	struct rig *rig = *state;
	struct tier *t = &rig->cache->storage.tiers[0];
	struct body_spec spec = {.size = PACK_BLOCK, .key = "victim"},
			 own = {.size = sizeof forged, .key = "own"};
	spec.id.bytes[0] = 1;
	own.id.bytes[0] = 2;
	memset(other, 'x', sizeof other);
	body_encode_packed(t, &spec, crc32c(0, other, sizeof other), forged);
	memcpy(forged + PACK_BLOCK, other, PACK_BLOCK);
	body_encode_packed(t, &own, crc32c(0, forged, sizeof forged), head);
	struct pack_record r = {.head = head, .bytes = forged, .size = sizeof forged};
	assert_int_equal(pack_append(t, &t->ends[0], &r, 1), 0);
	pack_release(t, r.place, PACK_BLOCK); /* its own head is lost: a forged one stands first */
	reopen(rig);
	assert_int_equal(tier_of(rig).objects, 0);
	assert_int_equal(packs_of(rig).count, 0);
}

/* The tier is looked through again and again, as after it failed, while its packs grow. */
static void records_that_are_being_written_are_not_taken_for_those_of_a_former_process(void **state)
{
	struct rig *rig = *state;
	struct cache *c = rig->cache;
	for (int round = 0; round < 8; round++) {
		struct test_load loads[N];
		struct cache_object *objects[N];
		if (round % 2)
			pack_disown(&c->storage.tiers[0]); /* as when all was forgotten */
		for (uint64_t i = 0; i < N; i++) {
			objects[i] = get(rig, i);
			test_load_start(&loads[i], objects[i]);
			atomic_store(&c->storage.tiers[0].look, true);
			evictor_wake(c);
		}
		for (uint64_t i = 0; i < N; i++)
			assert_int_equal(test_load_wait(&loads[i]), 0);
		for (uint64_t i = 0; i < N; i++) {
			uint64_t at = size_of(i) / 2; /* of a part nobody sums the bytes */
			rig_read(objects[i], rig_name("p", i), at, size_of(i) - at);
			uint64_t freed;
			assert_int_equal(cache_evict(objects[i], true, &freed), 0);
			cache_put(objects[i]);
		}
		rig_wait_for_nobody(rig);
	}
	cache_settle(c);
	assert_int_equal(packs_of(rig).bytes, tier_of(rig).bytes_used);
}

/* A tier that failed keeps the files of what it held; when it works again the objects may lie in packs. */
static void files_from_before_an_object_came_to_a_pack_are_removed(void **state)
{
	struct rig *rig = *state;
	fill(rig, 1);
	uint64_t used = tier_of(rig).bytes_used;
	const char *path = rig_path(rig, rig_name("p", 0), size_of(0), TIER_DATA);
	char folder_of[4096];
	(void)snprintf(folder_of, sizeof folder_of, "%.*s", (int)(strrchr(path, '/') - path), path);
	(void)mkdir(folder_of, 0700);
	int fd = open(path, O_RDWR | O_CREAT, 0400);
	assert_true(fd >= 0);
	assert_int_equal(write(fd, "x", size_of(0)), size_of(0));
	close(fd);
	reopen(rig);
	assert_int_equal(access(rig_path(rig, rig_name("p", 0), size_of(0), TIER_DATA), F_OK), -1);
	assert_int_equal(tier_of(rig).bytes_used, used);
	assert_all_right(rig, 1);
	assert_int_equal(fetched(rig), 0);
}

static void larger_objects_and_those_whose_file_is_wanted_have_their_own(void **state)
{
	struct rig *rig = *state;
	struct cache_object *large = rig_get(rig, "large", PACK_OBJECT_MAX + 1),
			    *own = rig_get(rig, "own", 1000);
	cache_share_files(large);
	assert_int_equal(rig_load(large), 0);
	assert_int_equal(rig_load(own), 0);
	int fds[] = {cache_object_file(large), cache_object_file(own)};
	for (size_t i = 0; i < LENGTH(fds); i++) {
		assert_true(fds[i] >= 0);
		close(fds[i]);
	}
	cache_put(large);
	cache_put(own);
	fill(rig, 1);
	struct cache_object *small = get(rig, 0);
	assert_int_equal(cache_object_file(small), -EAGAIN);
	cache_put(small);
}

static void a_full_tier_makes_room_by_punching_them_out(void **state)
{
	struct rig *rig = *state;
	rig_resize(rig, 8 * MB);
	cache_settle(rig->cache);
	for (int round = 0; round < 3; round++)
		for (uint64_t i = 0; i < N; i++) {
			struct cache_object *o = get(rig, i);
			struct test_read t;
			test_read_start(&t, o, rig_name("p", i), 0, size_of(i), 1);
			assert_int_equal(test_read_wait(&t), 0);
			assert_true(t.good);
			cache_put(o);
		}
	rig_wait_for_nobody(rig);
	cache_settle(rig->cache);
	assert_true(tier_of(rig).evicted > 0);
	assert_true(tier_of(rig).bytes_used <= 8 * MB);
	assert_in_range(packs_of(rig).bytes, 1,
			tier_of(rig).bytes_used); /* who found no room at once has its own files */
}

static void where_the_disk_does_not_keep_up_packs_go_through_the_page_cache(void **state)
{
	enum { WAITING = 1 << 30 }; /* bytes, for the disk, the writers are told */
	struct rig *rig = *state;
	struct behind *b = &rig->cache->storage.tiers[0].behind;
	b->bytes_max = 8 * MB;
	(void)atomic_fetch_add(&rig->cache->scheduler->unwritten, WAITING);
	fill(rig, N);
	(void)atomic_fetch_sub(&rig->cache->scheduler->unwritten, WAITING);
	assert_true(tier_of(rig).bytes_used > b->bytes_max);
	assert_in_range(behind_bytes(b), 1, b->bytes_max);
	assert_int_equal(packs_of(rig).bytes, tier_of(rig).bytes_used);
	assert_true(packs_of(rig).blocks <= tier_of(rig).bytes_used + 256 * KB); /* lists of their pieces */
	uint64_t used = tier_of(rig).bytes_used;
	reopen(rig);
	assert_all_right(rig, N);
	assert_int_equal(fetched(rig), 0);
	assert_int_equal(tier_of(rig).bytes_used, used);
}

static void a_load_of_small_objects_does_not_wait_for_their_batch_to_fill(void **state)
{
	struct rig *rig = *state;
	for (size_t i = 0; i < PACK_WRITERS; i++) /* who waited would do so for ever */
		disk_of(rig->cache, 0)->writers[i].packing.written_ns = INT64_MAX / 2;
	fill(rig, 1);
}

static void tiny_objects_take_little_more_than_their_size(void **state)
{
	struct rig *rig = *state;
	for (uint64_t i = 0; i < 3 * N; i++) { /* one at a time, so that no batch helps */
		struct cache_object *o = rig_get(rig, rig_name("tiny", i), KB);
		cache_share_files(o);
		assert_int_equal(rig_load(o), 0);
		cache_put(o);
	}
	assert_in_range(packs_of(rig).bytes, N * PACK_BLOCK, (N + PACK_WRITERS) * PACK_BLOCK);
}

static void blocks_are_charged_until_their_last_record_leaves(void **state)
{
	struct rig *rig = *state;
	struct rng rng = rng_seeded(1);
	uint64_t left[N];
	fill(rig, N);
	for (uint64_t i = 0; i < N; i++)
		left[i] = i;
	for (uint64_t count = N; count; count--) {
		uint64_t at = rng_below(&rng, count), freed, before = fetched(rig);
		struct cache_object *o = get(rig, left[at]);
		rig_read(o, rig_name("p", left[at]), 0, (uint32_t)size_of(left[at]));
		assert_int_equal(fetched(rig), before);
		assert_int_equal(cache_evict(o, false, &freed), 0);
		cache_put(o);
		left[at] = left[count - 1];
		rig_wait_for_nobody(rig);
		if (count % 40 == 0)
			reopen(rig);
		assert_int_equal(packs_of(rig).bytes, tier_of(rig).bytes_used);
	}
	assert_int_equal(tier_of(rig).bytes_used, 0);
}

static int has_key(void *ctx, const struct cache_entry *e)
{
	return strcmp(e->key, ctx) == 0;
}

static void a_tiny_object_keeps_a_long_key(void **state)
{
	struct rig *rig = *state;
	char key[100] = {0};
	memset(key, 'k', sizeof key - 1);
	struct cache_object *o = rig_get(rig, key, KB);
	const struct hash256 id = o->id;
	cache_share_files(o);
	assert_int_equal(rig_load(o), 0);
	assert_true(pack_in_cells(o->body->place));
	cache_put(o);
	reopen(rig);
	assert_int_equal(cache_visit(rig->cache, &id, has_key, key), 1);
}

/* Whether the record was read with O_DIRECT. */
static bool read_for_peer(struct rig *rig, uint64_t i)
{
	struct cache_object_spec spec = {.size = size_of(i),
					 .source = rig->source,
					 .key = rig_name("p", i),
					 .dataset = 3,
					 .reads_all = true};
	struct cache_object *o = get(rig, i);
	int pack = pack_open(o->body->tier, pack_number(o->body->place), O_RDONLY);

	spec.id = o->id;
	cache_put(o);
	rig_wait_for_nobody(rig);
	assert_int_equal(fsync(pack) | posix_fadvise(pack, 0, 0, POSIX_FADV_DONTNEED) | close(pack), 0);
	assert_int_equal(cache_get(rig->cache, &spec, &o), 0);
	bool is_direct = o->body->record != NULL;
	rig_read(o, spec.key, 0, spec.size);
	assert_null(o->body->record);
	cache_put(o);
	return is_direct;
}

static void only_a_peers_first_read_of_a_record_bypasses_the_page_cache(void **state)
{
	struct rig *rig = *state;
	struct statfs fs;

	fill(rig, 10);
	uint64_t before = fetched(rig);
	assert_int_equal(statfs(rig->dir, &fs), 0);
	assert_int_equal(read_for_peer(rig, 9), fs.f_type != TMPFS_MAGIC);
	assert_false(read_for_peer(rig, 9));
	assert_int_equal(fetched(rig), before);
}

static void a_pack_stays_open_until_it_is_removed_or_disowned(void **state)
{
	struct rig *rig = *state;
	uint64_t freed;

	fill(rig, 1);
	reopen(rig);
	struct cache_object *o = get(rig, 0);
	struct tier *t = o->body->tier;
	uint64_t number = pack_number(o->body->place);
	CLEANUP(open_pack_put)
	struct open_pack *first = open_pack_get(t, number), *again = open_pack_get(t, number);
	assert_ptr_equal(first, again);
	pack_disown(t);
	assert_int_equal(first->refs, 2);
	CLEANUP(open_pack_put) struct open_pack *last = open_pack_get(t, number);
	assert_int_equal(last->refs, 2);
	assert_int_equal(cache_evict(o, true, &freed), 0);
	cache_put(o);
	while (last->refs > 1)
		sched_yield();
	assert_null(open_pack_get(t, number));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, rig_setup, rig_teardown)
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(only_a_peers_first_read_of_a_record_bypasses_the_page_cache,
						rig_setup, rig_teardown),
		TEST(small_objects_share_a_file_and_are_read_from_it),
		TEST(a_pack_stays_open_until_it_is_removed_or_disowned),
		TEST(the_next_process_has_them_by_its_log_and_without_it),
		TEST(who_leaves_gives_its_room_back_and_an_empty_pack_goes),
		TEST(what_is_read_while_it_leaves_is_there_to_the_end),
		TEST(a_flipped_bit_is_found_by_the_reader_of_the_next_boot),
		TEST(a_flipped_bit_is_found_by_the_scrubber),
		TEST(what_a_log_claims_and_no_pack_has_is_forgotten),
		TEST(what_a_killed_process_wrote_and_did_not_note_is_verified_or_goes),
		TEST(a_lost_record_does_not_hide_an_unknown_one_of_its_size),
		TEST(an_unknown_record_whose_object_is_being_looked_for_does_not_stay_uncounted),
		TEST(bytes_that_look_like_a_record_are_not_taken_for_one),
		TEST(records_that_are_being_written_are_not_taken_for_those_of_a_former_process),
		TEST(files_from_before_an_object_came_to_a_pack_are_removed),
		TEST(larger_objects_and_those_whose_file_is_wanted_have_their_own),
		TEST(a_full_tier_makes_room_by_punching_them_out),
		TEST(where_the_disk_does_not_keep_up_packs_go_through_the_page_cache),
		TEST(a_load_of_small_objects_does_not_wait_for_their_batch_to_fill),
	};
	const struct CMUnitTest in_cells[] = {
		TEST(small_objects_share_a_file_and_are_read_from_it),
		TEST(the_next_process_has_them_by_its_log_and_without_it),
		TEST(a_flipped_bit_is_found_by_the_reader_of_the_next_boot),
		TEST(a_flipped_bit_is_found_by_the_scrubber),
		TEST(what_a_log_claims_and_no_pack_has_is_forgotten),
		TEST(what_a_killed_process_wrote_and_did_not_note_is_verified_or_goes),
		TEST(tiny_objects_take_little_more_than_their_size),
		TEST(blocks_are_charged_until_their_last_record_leaves),
		TEST(a_tiny_object_keeps_a_long_key),
	};
	int failed = cmocka_run_group_tests(tests, NULL, NULL);
	size_max = 1500;
	return failed + cmocka_run_group_tests(in_cells, NULL, NULL);
}
