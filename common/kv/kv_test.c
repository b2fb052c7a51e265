/* The map against an array that holds the same, with transactions, views, threads and failing memory. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include <errno.h>
#include <pthread.h>

#include "common/base/mem.h"
#include "common/base/rng.h"
#include "common/kv/kv.h"

#define TOPS 24u
#define KEYS (TOPS * TOPS)

/* Key @k of all there are, in their order: "a", "a" and a byte, "b"... */
static struct slice key_of(uint32_t k, uint8_t bytes[2])
{
	bytes[0] = (uint8_t)(k / TOPS * 10);
	bytes[1] = (uint8_t)(k % TOPS - 1);
	return (struct slice){bytes, k % TOPS ? 2 : 1};
}

/* What the map should hold: of each key its value, 0: none. */
struct model {
	uint32_t value[KEYS];
};

static void compare(const struct kv_view *v, const struct model *m)
{
	uint64_t count = 0, bytes = 0;
	struct kv_record r = {{"", 0}, {NULL, 0}};

	kv_check(v);
	for (uint32_t k = 0; k < KEYS; k++) {
		uint8_t b[2];
		struct slice key = key_of(k, b), value;
		int rc = kv_get(v, key, &value);
		assert_int_equal(rc, m->value[k] ? 0 : -ENOENT);
		if (rc != 0)
			continue;
		assert_int_equal(value.len, sizeof m->value[k]);
		assert_memory_equal(value.p, &m->value[k], sizeof m->value[k]);
		assert_int_equal(kv_next(v, r.key, count > 0, &r), 0);
		assert_int_equal(r.key.len, key.len);
		assert_memory_equal(r.key.p, key.p, key.len);
		count++;
		bytes += KV_RECORD_BYTES + key.len + value.len;
	}
	assert_int_equal(kv_next(v, r.key, count > 0, &r), -ENOENT);
	assert_int_equal(kv_count(v), count);
	assert_int_equal(kv_bytes(v), bytes);
}

static void change(struct kv *kv, struct model *m, struct rng *rng)
{
	uint32_t k = (uint32_t)rng_below(rng, KEYS), value = 1 + (uint32_t)rng_below(rng, 1000000);
	uint8_t b[2];
	struct slice key = key_of(k, b);

	if (rng_below(rng, 100) < 55) {
		assert_int_equal(kv_put(kv, key, (struct slice){&value, sizeof value}), 0);
		m->value[k] = value;
	} else {
		assert_int_equal(kv_delete(kv, key), m->value[k] ? 0 : -ENOENT);
		m->value[k] = 0;
	}
}

static void test_random_changes_and_views(void **state)
{
	const char *text = getenv("SEED");
	uint64_t seed = text ? strtoull(text, NULL, 10) : 1;
	struct rng rng = rng_seeded(seed);
	struct model committed = {{0}}, now = {{0}}, old[4] = {{{0}}};
	struct kv_view *view[4] = {NULL};
	CLEANUP(kv_free) struct kv *kv = NULL;

	print_message("seed %llu: SEED=%llu repeats it\n", (unsigned long long)seed,
		      (unsigned long long)seed);
	assert_int_equal(kv_new(&kv), 0);
	for (uint32_t round = 0; round < 3000; round++) {
		for (uint64_t n = rng_below(&rng, 30); n > 0; n--)
			change(kv, &now, &rng);
		if (round % 16 == 0)
			compare(kv_now(kv), &now);
		if (rng_below(&rng, 3) > 0) {
			assert_int_equal(kv_commit(kv), 0);
			committed = now;
		} else {
			kv_abort(kv);
			now = committed;
		}
		uint64_t at = rng_below(&rng, LENGTH(view));
		if (view[at] && round % 16 == 1)
			compare(view[at], &old[at]);
		view[at] = kv_view_free(view[at]);
		assert_int_equal(kv_view_new(kv, &view[at]), 0);
		old[at] = committed;
	}
	kv = kv_free(kv); /* views outlive the map */
	for (uint32_t i = 0; i < LENGTH(view); i++) {
		if (view[i])
			compare(view[i], &old[i]);
		(void)kv_view_free(view[i]);
	}
}

static void test_a_group_is_kept_or_undone_as_a_whole(void **state)
{
	struct rng rng = rng_seeded(13);
	struct model now = {{0}}, old = {{0}};
	CLEANUP(kv_view_free) struct kv_view *view = NULL;
	CLEANUP(kv_free) struct kv *kv = NULL;

	assert_int_equal(kv_new(&kv), 0);
	for (uint32_t round = 0; round < 1500; round++) {
		const struct model before = now;
		struct model committed = now;
		if (rng_below(&rng, 10) == 0) {
			view = kv_view_free(view);
			assert_int_equal(kv_view_new(kv, &view), 0);
			old = now;
		}
		kv_begin_group(kv);
		for (uint64_t n = rng_below(&rng, 60); n > 0; n--) {
			uint64_t next = rng_below(&rng, 100);
			change(kv, &now, &rng);
			if (next < 20) {
				assert_int_equal(kv_commit(kv), 0);
				committed = now;
			} else if (next < 25) {
				kv_abort(kv);
				now = committed;
			} else if (next ==
				   25) { /* its nodes become the map's own in the middle of a transaction */
				view = kv_view_free(view);
			}
		}
		bool keep = rng_below(&rng, 3) > 0;
		kv_end_group(kv, keep);
		now = keep ? committed : before;
		compare(kv_now(kv), &now);
		if (view)
			compare(view, &old);
	}
}

/* Most changes here are new values while no view is near, which the map makes in place. */
static void test_values_that_are_replaced_come_back_by_an_abort_and_stay_in_views(void **state)
{
	struct rng rng = rng_seeded(11);
	struct model committed = {{0}}, now = {{0}}, old = {{0}};
	CLEANUP(kv_view_free) struct kv_view *view = NULL;
	CLEANUP(kv_free) struct kv *kv = NULL;

	assert_int_equal(kv_new(&kv), 0);
	for (uint32_t round = 0; round < 3000; round++) {
		uint32_t k = (uint32_t)rng_below(&rng, 40);
		struct slice value;
		uint8_t b[2];
		if (rng_below(&rng, 20) == 0) { /* between a look and a change of the same record */
			assert_int_equal(kv_get(kv_now(kv), key_of(k, b), &value),
					 now.value[k] ? 0 : -ENOENT);
			view = kv_view_free(view);
			assert_int_equal(kv_view_new(kv, &view), 0);
			old = now;
		}
		for (uint64_t n = rng_below(&rng, 12); n > 0;
		     n--, k = (k + (uint32_t)rng_below(&rng, 3)) % 40) {
			if (rng_below(&rng, 20) == 0)
				change(kv, &now, &rng);
			now.value[k] = 1 + (uint32_t)rng_below(&rng, 1000000);
			assert_int_equal(kv_put(kv, key_of(k, b), (struct slice){&now.value[k], 4}), 0);
		}
		if (rng_below(&rng, 3) > 0) {
			assert_int_equal(kv_commit(kv), 0);
			committed = now;
		} else {
			kv_abort(kv);
			now = committed;
		}
		if (round % 8 == 0)
			compare(kv_now(kv), &now);
		if (round % 8 == 0 && view)
			compare(view, &old);
	}
}

static void test_keys_sort_as_bytes_wherever_they_differ(void **state)
{
	CLEANUP(kv_free) struct kv *kv = NULL;
	struct kv_record r = {{"", 0}, {NULL, 0}};
	uint32_t count = 0;

	assert_int_equal(kv_new(&kv), 0);
	for (uint32_t len = 1; len <= 25; len++)
		for (uint32_t at = 0; at < len; at++, count++) {
			uint8_t key[25] = {0};
			key[at] = 0x80;
			assert_int_equal(kv_put(kv, (struct slice){key, len}, (struct slice){NULL, 0}), 0);
		}
	for (struct slice last = r.key; kv_next(kv_now(kv), last, true, &r) == 0; last = r.key, count--) {
		int order = memcmp(last.p, r.key.p, MIN(last.len, r.key.len));
		assert_true(order < 0 || (order == 0 && last.len < r.key.len));
	}
	assert_int_equal(count, 0);
}

struct differences {
	const struct model *from, *to;
	uint32_t next; /* key that was not looked at yet */
	uint32_t left; /* to be told before it stops */
};

static bool is_value(const struct kv_record *r, uint32_t value)
{
	return r ? r->value.len == sizeof value && memcmp(r->value.p, &value, sizeof value) == 0 : value == 0;
}

static bool on_difference(void *arg, const struct kv_record *was, const struct kv_record *is)
{
	struct differences *d = arg;

	while (d->next < KEYS && d->from->value[d->next] == d->to->value[d->next])
		d->next++;
	assert_true(d->next < KEYS);
	assert_true(is_value(was, d->from->value[d->next]) && is_value(is, d->to->value[d->next]));
	d->next++;
	return --d->left > 0;
}

/* All differences, in pieces of random length. */
static void compare_differences(const struct kv_view *a, const struct kv_view *b, const struct model *from,
				const struct model *to, struct rng *rng)
{
	struct differences d = {from, to, 0, 0};
	uint8_t after[2];

	do {
		uint32_t pieces = 1 + (uint32_t)rng_below(rng, 50);
		d.left = pieces;
		kv_diff(a, b, d.next ? key_of(d.next - 1, after) : (struct slice){NULL, 0}, on_difference,
			&d);
	} while (d.left == 0);
	while (d.next < KEYS && from->value[d.next] == to->value[d.next])
		d.next++;
	assert_int_equal(d.next, KEYS);
}

static void test_differences_of_views_are_told_in_order(void **state)
{
	static const struct model none;
	struct rng rng = rng_seeded(7);
	struct model old = {{0}}, now = {{0}};
	CLEANUP(kv_free) struct kv *kv = NULL;

	assert_int_equal(kv_new(&kv), 0);
	for (uint32_t round = 0; round < 1000; round++) {
		struct kv_view *v = NULL;
		assert_int_equal(kv_view_new(kv, &v), 0);
		for (uint64_t n = rng_below(&rng, round % 8 ? 8 : 300); n > 0; n--)
			change(kv, &now, &rng);
		compare_differences(v, kv_now(kv), &old, &now, &rng);
		compare_differences(kv_now(kv), v, &now, &old, &rng);
		compare_differences(NULL, v, &none, &old, &rng);
		assert_int_equal(kv_commit(kv), 0);
		old = now;
		(void)kv_view_free(v);
	}
}

static void test_a_walk_can_begin_anywhere(void **state)
{
	CLEANUP(kv_free) struct kv *kv = NULL;
	struct kv_record r;
	uint8_t b[2];

	assert_int_equal(kv_new(&kv), 0);
	assert_int_equal(kv_next(kv_now(kv), (struct slice){"", 0}, false, &r), -ENOENT);
	for (uint32_t k = 0; k < KEYS; k += 2)
		assert_int_equal(kv_put(kv, key_of(k, b), (struct slice){NULL, 0}), 0);
	for (uint32_t k = 0; k < KEYS - 2; k++)
		for (int after = 0; after < 2; after++) {
			uint8_t want[2];
			struct slice next = key_of(k % 2 ? k + 1 : k + (after ? 2 : 0), want);
			assert_int_equal(kv_next(kv_now(kv), key_of(k, b), after, &r), 0);
			assert_int_equal(r.key.len, next.len);
			assert_memory_equal(r.key.p, next.p, next.len);
			assert_int_equal(r.value.len, 0);
		}
}

/* Whichever allocation fails, the map is as it was, and the next try succeeds. */
static void test_nothing_changes_without_memory(void **state)
{
	struct rng rng = rng_seeded(3);
	struct model m = {{0}};
	CLEANUP(kv_free) struct kv *kv = NULL;
	uint32_t failures = 0;

	assert_int_equal(kv_new(&kv), 0);
	for (uint32_t i = 0; i < 400; i++)
		change(kv, &m, &rng);
	for (uint32_t round = 0; round < 300; round++) {
		uint32_t k = (uint32_t)rng_below(&rng, KEYS), value = round + 1;
		uint8_t b[2];
		struct slice key = key_of(k, b);
		CLEANUP(kv_view_free) struct kv_view *view = NULL; /* so that nodes are copied */
		assert_int_equal(kv_commit(kv), 0);
		if (round % 4 != 0)
			assert_int_equal(kv_view_new(kv, &view), 0);
		int rc = -ENOMEM;
		for (int64_t n = 0; rc == -ENOMEM; n++) {
			mem_fail_after(n, (int)(round % 2));
			rc = m.value[k] ? kv_delete(kv, key)
					: kv_put(kv, key, (struct slice){&value, sizeof value});
			mem_fail_after(-1, 0);
			if (rc == -ENOMEM)
				compare(kv_now(kv), &m);
			failures += rc == -ENOMEM;
		}
		assert_int_equal(rc, 0);
		m.value[k] = m.value[k] ? 0 : value;
	}
	compare(kv_now(kv), &m);
	assert_true(failures > 1000);
}

static void *read_views(void *arg)
{
	struct kv_view **views = arg;

	for (uint32_t i = 0; i < 50; i++) {
		struct kv_record r = {{"", 0}, {NULL, 0}};
		uint64_t count = 0;
		while (kv_next(views[i], r.key, count > 0, &r) == 0)
			count++;
		if (count != kv_count(views[i]))
			abort();
		views[i] = kv_view_free(views[i]);
	}
	return NULL;
}

static void test_views_are_read_while_the_owner_writes(void **state)
{
	struct rng rng = rng_seeded(5);
	struct model m = {{0}};
	struct kv_view *views[50];
	CLEANUP(kv_free) struct kv *kv = NULL;
	pthread_t reader;

	assert_int_equal(kv_new(&kv), 0);
	for (uint32_t i = 0; i < LENGTH(views); i++) {
		for (uint32_t n = 0; n < 20; n++)
			change(kv, &m, &rng);
		assert_int_equal(kv_commit(kv), 0);
		assert_int_equal(kv_view_new(kv, &views[i]), 0);
	}
	assert_int_equal(pthread_create(&reader, NULL, read_views, views), 0);
	for (uint32_t i = 0; i < 20000; i++) {
		change(kv, &m, &rng);
		assert_int_equal(kv_commit(kv), 0);
	}
	assert_int_equal(pthread_join(reader, NULL), 0);
	compare(kv_now(kv), &m);
}

static void test_keys_in_order_do_not_make_a_list(void **state)
{
	CLEANUP(kv_free) struct kv *kv = NULL;

	assert_int_equal(kv_new(&kv), 0);
	for (uint32_t i = 0; i < 100000; i++) {
		uint8_t key[3] = {(uint8_t)(i >> 16), (uint8_t)(i >> 8), (uint8_t)i};
		assert_int_equal(kv_put(kv, (struct slice){key, 3}, (struct slice){NULL, 0}), 0);
	}
	kv_check(kv_now(kv)); /* sides differ by one level at most */
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_random_changes_and_views),
		cmocka_unit_test(test_a_group_is_kept_or_undone_as_a_whole),
		cmocka_unit_test(test_values_that_are_replaced_come_back_by_an_abort_and_stay_in_views),
		cmocka_unit_test(test_keys_sort_as_bytes_wherever_they_differ),
		cmocka_unit_test(test_differences_of_views_are_told_in_order),
		cmocka_unit_test(test_a_walk_can_begin_anywhere),
		cmocka_unit_test(test_nothing_changes_without_memory),
		cmocka_unit_test(test_views_are_read_while_the_owner_writes),
		cmocka_unit_test(test_keys_in_order_do_not_make_a_list),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
