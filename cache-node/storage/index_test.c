#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "cache-node/storage/index.h"
#include "common/base/rng.h"

/* Few distinct leading bytes, so that probes run into each other. */
static struct hash256 id_of(uint32_t n)
{
	struct hash256 h = {{0}};
	h.bytes[0] = (uint8_t)(n % 7);
	memcpy(h.bytes + 20, &n, sizeof n);
	return h;
}

static void random_puts_and_takes_agree_with_a_plain_array(void **state)
{
	enum { N = 300 };
	static uint64_t model[N];
	struct index x = {.count = 0};
	struct rng r = rng_seeded(11);
	size_t count = 0;
	print_message("seed 11\n");
	for (int i = 0; i < 50000; i++) {
		uint32_t n = (uint32_t)rng_below(&r, N);
		struct index_entry e = {.id = id_of(n), .bytes = 1 + rng_below(&r, 1000)}, got;
		if (rng_below(&r, 2)) {
			assert_int_equal(index_put(&x, &e), 0);
			count += model[n] == 0;
			model[n] = e.bytes;
		} else {
			assert_int_equal(index_take(&x, &e.id, &got), model[n] != 0);
			if (model[n])
				assert_int_equal(got.bytes, model[n]);
			count -= model[n] != 0;
			model[n] = 0;
		}
		assert_int_equal(x.count, count);
		n = (uint32_t)rng_below(&r, N);
		e.id = id_of(n);
		const struct index_entry *found = index_find(&x, &e.id);
		assert_int_equal(found ? found->bytes : 0, model[n]);
		found = index_find_key(&x, index_key(&e.id)); /* another may share the key */
		assert_true(model[n] == 0 || found);
		assert_true(!found || index_key(&found->id) == index_key(&e.id));
	}
	index_done(&x);
}

static int count_entry(void *ctx, const struct index_entry *e)
{
	++*(size_t *)ctx;
	return 0;
}

static struct placement_key key_of(uint32_t n)
{
	return (struct placement_key){.file = id_of(n), .first = n, .count = 1};
}

static void a_growing_index_keeps_its_entries_and_their_keys_up_to_its_limit(void **state)
{
	enum { N = 1000000, KEYS = 1000 };
	struct index x = {.count_max = N};
	size_t slots = 0, seen = 0;
	for (uint32_t i = 0; i <= N; i++) {
		const struct index_entry e = {.id = hash256_of(&i, sizeof i), .bytes = 1};
		const struct placement_key key = key_of(i);
		assert_int_equal(index_put(&x, &e), i < N ? 0 : -EBUSY);
		if (i < KEYS)
			index_set_placement(&x, &e.id, &key);
	}
	for (size_t i = 0; i < INDEX_SEGMENTS; i++) {
		assert_in_range(x.segments[i].count, 1, 2 * N / INDEX_SEGMENTS);
		slots += x.segments[i].slot_count;
	}
	assert_in_range(slots, N, N * 5 / 3);
	for (uint64_t i = 0; i < 4369; i++) /* which divides 2^64 - 1, and does not fit the segments */
		(void)index_visit_range(&x, i * (UINT64_MAX / 4369), (i + 1) * (UINT64_MAX / 4369) - 1,
					count_entry, &seen);
	assert_int_equal(seen, N);
	for (uint32_t i = 0; i < 2 * KEYS; i++) { /* the later ones reuse the memory of the earlier ones */
		const struct hash256 id = hash256_of(&i, sizeof i);
		const struct placement_key key = key_of(i);
		if (i >= KEYS) {
			assert_int_equal(index_placement(&x, index_find(&x, &id)).count, 0);
			index_set_placement(&x, &id, &key);
		}
		const struct placement_key got = index_placement(&x, index_find(&x, &id));
		assert_memory_equal(&got, &key, sizeof key);
		assert_true(i >= KEYS || index_take(&x, &id, NULL));
	}
	assert_int_equal(x.key_count, KEYS);
	index_done(&x);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(random_puts_and_takes_agree_with_a_plain_array),
		cmocka_unit_test(a_growing_index_keeps_its_entries_and_their_keys_up_to_its_limit),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
