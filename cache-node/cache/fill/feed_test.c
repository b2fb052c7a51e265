/* A model's bytes on their way to a mount, and the passes of several threads over a large file. */
#include <sched.h>

#include "cache-node/cache/fill/feed.h"
#include "cache-node/cache/fill/test_rig.h"
#include "common/base/lock.h"

#define SIZE (100 * MB + 1000)

struct test_borrower {
	struct cache_borrower base;
	pthread_mutex_t lock;
	struct list loans;
	_Atomic uint64_t bytes; /* of all offers */
};

static bool take_loan(struct cache_borrower *base, struct cache_loan *loan)
{
	struct test_borrower *b = CONTAINER_OF(base, struct test_borrower, base);

	LOCK_GUARD(&b->lock);
	list_push_back(&b->loans, &loan->link);
	b->bytes += loan->length;
	return true;
}

static void attach(struct test_borrower *b, struct cache_object *o)
{
	*b = (struct test_borrower){.base.offer = take_loan, .lock = PTHREAD_MUTEX_INITIALIZER};
	list_init(&b->loans);
	cache_feed_attach(o, &b->base);
}

static void check_and_return(struct test_borrower *b)
{
	LOCK_GUARD(&b->lock);
	list_for_each_safe (l, next, &b->loans) {
		struct cache_loan *loan = LIST_ENTRY(l, struct cache_loan, link);
		assert_true(fake_matches("f", loan->offset, loan->bytes, loan->length));
		list_remove(l);
		cache_loan_return(loan, true);
	}
}

static void loans_slow_the_load_and_no_read(void **state)
{
	struct rig *rig = *state;
	CLEANUP(cache_put) struct cache_object *o = rig_get(rig, "f", SIZE);
	struct test_borrower b;
	struct test_load load;
	struct test_read read;

	attach(&b, o);
	cache_feed_enable(o, true);
	test_load_start(&load, o);
	while (!b.bytes || !atomic_load(&o->lacks_budget) || atomic_load(&rig->cache->fetching))
		sched_yield();
	assert_in_range(b.bytes, 1, rig_stats(rig).read_ahead_max);
	test_read_start(&read, o, "f", 90 * MB, BLOCK, 1);
	assert_int_equal(test_read_wait(&read), 0);
	assert_true(read.good);
	while (cache_object_state(o) != CACHE_COMPLETE) {
		check_and_return(&b);
		sched_yield();
	}
	check_and_return(&b);
	assert_int_equal(test_load_wait(&load), 0);
	assert_int_equal(b.bytes, SIZE);
	cache_feed_detach(o, &b.base);
	while (rig_stats(rig).buffers_used)
		sched_yield();
	assert_int_equal(atomic_load(&rig->cache->scheduler->fair.taken), 0);
}

static void only_the_last_borrower_of_a_fed_object_gets_offers(void **state)
{
	struct rig *rig = *state;
	CLEANUP(cache_put) struct cache_object *o = rig_get(rig, "f", SIZE);
	struct test_borrower first, last;

	attach(&first, o);
	rig_read(o, "f", 10 * MB, BLOCK);
	attach(&last,
	       o); /* this takes the object's lock, under which a read is woken and its segment offered */
	cache_feed_enable(o, true);
	cache_feed_detach(o, &first.base);
	rig_read(o, "f", 50 * MB, BLOCK);
	cache_feed_detach(o, &last.base);
	assert_int_equal(last.bytes, BLOCK);
	rig_read(o, "f", 20 * MB, BLOCK);
	assert_int_equal(first.bytes + last.bytes, BLOCK);
	check_and_return(&last);
	while (rig_is_writing(o))
		sched_yield();
}

static void a_file_with_a_checksum_is_not_offered(void **state)
{
	struct rig *rig = *state;
	CLEANUP(cache_put) struct cache_object *o = rig_get(rig, "f", SIZE);
	struct test_borrower b;

	o->has_checksum = true;
	attach(&b, o);
	cache_feed_enable(o, true);
	rig_read(o, "f", 50 * MB, BLOCK);
	cache_feed_detach(o, &b.base);
	assert_int_equal(b.bytes, 0);
	while (rig_is_writing(o))
		sched_yield();
}

static void damage(struct rig *rig, enum tier_file file, uint64_t offset)
{
	const char *path = rig_path(rig, "f", SIZE, file);
	uint8_t byte;

	assert_int_equal(chmod(path, 0600), 0);
	int fd = open(path, O_WRONLY | O_CLOEXEC);
	fake_bytes("f", offset, &byte, 1);
	byte ^= 1;
	assert_int_equal(pwrite(fd, &byte, 1, (off_t)offset), 1);
	close(fd);
}

static void the_read_back_finds_damage_in_each_range(void **state)
{
	const uint64_t offsets[] = {0, 32 * MB - 1, 32 * MB, 70 * MB, 99 * MB};
	struct rig *rig = *state;
	CLEANUP(cache_put) struct cache_object *o = rig_get(rig, "f", SIZE);

	for (size_t i = 0; i < LENGTH(offsets); i++) {
		struct test_read read;
		test_read_start(&read, o, "f", offsets[i], 1, i + 1);
		assert_int_equal(test_read_wait(&read), 0);
		while (!cache_has_range(o, offsets[i], 1) || atomic_load(&rig->cache->fetching) ||
		       rig_is_writing(o))
			sched_yield();
	}
	for (size_t i = 0; i < LENGTH(offsets); i++)
		damage(rig, TIER_PART, offsets[i]);
	assert_int_equal(rig_load(o), 0);
	assert_int_equal(rig_stats(rig).corrupt_blocks, LENGTH(offsets));
	for (size_t i = 0; i < LENGTH(offsets); i++)
		rig_read(o, "f", offsets[i], 1);
}

static void after_a_reboot_no_file_with_a_damaged_range_is_handed_out(void **state)
{
	const uint64_t offsets[] = {40 * MB, SIZE - 1};
	struct rig *rig = *state;

	for (size_t i = 0; i < LENGTH(offsets); i++) {
		struct cache_object *o = rig_get(rig, "f", SIZE);
		assert_int_equal(rig_load(o), 0);
		(void)cache_put(o);
		rig_wait_for_nobody(rig);
		damage(rig, TIER_DATA, offsets[i]);
		rig->boot++;
		rig_reopen(rig, rig->memory_max);
		o = rig_get(rig, "f", SIZE);
		assert_int_equal(cache_object_state(o), CACHE_COMPLETE);
		while (cache_object_state(o) == CACHE_COMPLETE) {
			assert_int_equal(cache_object_file(o), -EAGAIN);
			sched_yield();
		}
		(void)cache_put(o);
		rig_wait_for_nobody(rig);
	}
}

#define T(f) cmocka_unit_test_setup_teardown(f, rig_setup, rig_teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(loans_slow_the_load_and_no_read),
		T(only_the_last_borrower_of_a_fed_object_gets_offers),
		T(a_file_with_a_checksum_is_not_offered),
		T(the_read_back_finds_damage_in_each_range),
		T(after_a_reboot_no_file_with_a_damaged_range_is_handed_out),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
