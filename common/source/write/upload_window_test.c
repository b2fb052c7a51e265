#include "common/source/write/upload_window.h"

#include <stdlib.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

/* Runs @rounds against a store that serves @capacity uploads at once and queues the rest. Returns the mean size of the window. */
static uint32_t run(struct upload_window *w, uint32_t capacity, uint32_t rounds, unsigned *seed)
{
	uint32_t sum = 0;

	for (uint32_t round = 0; round < rounds; round++) {
		int64_t began_ns = w->changed_ns;
		uint32_t size = w->size, queued = size > capacity ? size : capacity;
		for (uint32_t i = 0; i < size; i++)
			upload_window_note(w, began_ns,
					   began_ns + (int64_t)(900 + rand_r(seed) % 200) * queued / capacity,
					   1);
		assert_in_range(w->size, w->least, w->most);
		sum += size;
	}
	return sum / rounds;
}

static void the_window_settles_near_what_the_store_can_take(void **state)
{
	(void)state;
	for (unsigned capacity = 8; capacity <= 256; capacity++) {
		struct upload_window w = {.size = 8, .least = 8, .most = 256};
		unsigned seed = capacity;
		(void)run(&w, capacity, 6, &seed);
		assert_in_range(run(&w, capacity, 50, &seed), capacity * 3 / 4, capacity * 9 / 4);
	}
}

static void it_shrinks_when_uploads_slow_down_and_once_for_a_burst_of_failures(void **state)
{
	struct upload_window w = {.size = 8, .least = 8, .most = 256};
	unsigned seed = 1;

	(void)state;
	(void)run(&w, 256, 10, &seed);
	(void)run(&w, 16, 1, &seed);
	assert_int_equal(w.size, 128);
	int64_t began_ns = w.changed_ns;
	for (int i = 1; i < 100; i++)
		upload_window_back_off(&w, began_ns, began_ns + i);
	assert_int_equal(w.size, 64);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_window_settles_near_what_the_store_can_take),
		cmocka_unit_test(it_shrinks_when_uploads_slow_down_and_once_for_a_burst_of_failures),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
