#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "cache-node/cache/table/plan.h"
#include "common/base/mem.h"
#include "common/base/rng.h"

#define KB       1024ull
#define MB       (1024ull * KB)
#define BLOCK    (256 * KB)
#define SPAN     (8 * MB)
#define ROOM_ALL (1ull << 40)

static struct plan *make(uint64_t size)
{
	struct plan *p = NULL;
	assert_int_equal(plan_new(size, BLOCK, &p), 0);
	plan_span_bytes(p, SPAN, SPAN);
	return p;
}

static void a_reader_that_jumps_fetches_only_its_own_blocks(void **state)
{
	static const struct {
		uint64_t offset, length, first, count;
	} cases[] = {
		{50 * MB, 4 * KB, 200, 1}, {10 * MB + 255 * KB, 2 * KB, 40, 2}, {90 * MB, 1 * MB, 360, 4}};
	struct plan *p = make(100 * MB);
	for (size_t i = 0; i < LENGTH(cases); i++) {
		struct plan_span s;
		bool more;
		plan_read(p, cases[i].offset, cases[i].length, 1);
		assert_true(plan_next_read(p, cases[i].offset, cases[i].length, ROOM_ALL, &s));
		assert_int_equal(s.first, cases[i].first);
		assert_int_equal(s.count, cases[i].count);
		assert_false(plan_next_read(p, cases[i].offset, cases[i].length, ROOM_ALL, &s));
		assert_false(plan_next(p, ROOM_ALL, &s, &more));
		plan_check(p);
	}
	plan_free(p);
}

/* Reads like a client whose fetches arrive at once. Returns the blocks that were fetched. */
static uint64_t read_at(struct plan *p, uint64_t at, uint64_t length)
{
	uint64_t blocks = 0;
	struct plan_span s;
	bool more;

	plan_read(p, at, length, 1);
	while (plan_next_read(p, at, length, ROOM_ALL, &s) || plan_next(p, ROOM_ALL, &s, &more)) {
		blocks += s.count;
		plan_here(p, s.first, s.count);
		plan_ended(p, &s);
	}
	plan_check(p);
	return blocks;
}

static void jumps_are_widened_only_while_neighbours_get_used(void **state)
{
	static const struct {
		uint64_t size, span;
		bool in_memory;
		uint64_t most; /* blocks of one read */
	} cases[] = {{4096 * MB, 16 * MB, false, 1},
		     {256 * MB, 16 * MB, false, 4},
		     {256 * MB, 8 * MB, false, 2},
		     {256 * MB, 4 * MB, false, 1},
		     {256 * MB, 16 * MB, true, 1}};
	for (size_t i = 0; i < LENGTH(cases); i++) {
		CLEANUP(plan_free) struct plan *p = make(cases[i].size);
		struct rng rng = rng_seeded(3);
		uint64_t most = 0, half = cases[i].size / 2;
		plan_span_bytes(p, cases[i].span, MIN(cases[i].span, 2 * MB));
		plan_in_memory(p, cases[i].in_memory);
		for (uint64_t k = 0; k < 200;
		     k++) { /* in alternate halves, so that no read continues another */
			uint64_t at = k % 2 * half + rng_below(&rng, (half - 4 * MB) / BLOCK) * BLOCK;
			uint64_t blocks = read_at(p, at, 4 * KB);
			most = MAX(most, blocks);
		}
		assert_int_equal(most, cases[i].most);
	}
}

static void a_header_costs_one_block_and_the_second_read_opens_a_window(void **state)
{
	CLEANUP(plan_free) struct plan *p = make(100 * MB);

	assert_int_equal(read_at(p, 0, 16 * KB), 1);
	assert_true(plan_is_random(p, 0, 1));
	(void)read_at(p, 16 * KB, 64 * KB);
	assert_false(plan_is_random(p, 16 * KB, 1));
	assert_true(plan_wants(p, 3, 1));
}

static void short_runs_stop_getting_windows_and_a_long_one_gets_one_again(void **state)
{
	CLEANUP(plan_free) struct plan *p = make(1024 * MB);
	uint64_t blocks = 0, at = 0;

	for (uint64_t group = 1; group <= 50;
	     group++) { /* two columns of each row group, whose sizes differ */
		at += 6 * MB + group % 3 * BLOCK;
		blocks += read_at(p, at, 64 * KB);
		blocks += read_at(p, at + 2 * BLOCK, 64 * KB);
	}
	assert_in_range(blocks, 100, 110);
	for (at = 600 * MB; at < 608 * MB; at += BLOCK)
		(void)read_at(p, at, BLOCK);
	assert_true(plan_is_here(p, 612 * MB / BLOCK));
}

static void cursors_that_alternate_on_one_handle_each_keep_a_window(void **state)
{
	for (uint64_t cursors = 2; cursors <= 4; cursors++) {
		CLEANUP(plan_free) struct plan *p = make(1024 * MB);
		for (uint64_t at = 0; at < 32 * MB; at += MB)
			for (uint64_t k = 0; k < cursors; k++)
				(void)read_at(p, k * (200 + k) * MB + at, MB);
		for (uint64_t k = 0; k < cursors; k++)
			assert_true(plan_is_here(p, (k * (200 + k) + 44) * MB / BLOCK));
	}
}

static void a_window_in_memory_stays_small_while_its_reader_never_waits(void **state)
{
	CLEANUP(plan_free) struct plan *p = make(1024 * MB);

	plan_span_bytes(p, 2 * MB, 2 * MB);
	plan_in_memory(p, true);
	for (uint64_t at = 0; at < 100 * MB; at += BLOCK)
		(void)read_at(p, at, BLOCK);
	assert_true(plan_is_here(p, 101 * MB / BLOCK));
	assert_false(plan_is_here(p, 105 * MB / BLOCK));
	for (uint64_t at = 100 * MB; at < 140 * MB; at += BLOCK) /* nothing arrives any more */
		plan_read(p, at, BLOCK, 1);
	assert_true(plan_wants(p, 170 * MB / BLOCK, 1));
}

/* Reads all of an object in order; every span arrives at once. Returns the number of spans. */
static int read_through(struct plan *p, uint64_t size, uint64_t step, uint64_t stream,
			uint64_t *longest_ahead)
{
	int spans = 0;
	uint64_t high = 0;
	for (uint64_t at = 0; at < size; at += step) {
		struct plan_span s;
		bool more;
		uint64_t len = MIN(step, size - at);
		plan_read(p, at, len, stream);
		while (plan_next_read(p, at, len, ROOM_ALL, &s) || plan_next(p, ROOM_ALL, &s, &more)) {
			spans++;
			high = MAX(high, (s.first + s.count) * BLOCK);
			plan_here(p, s.first, s.count);
			plan_ended(p, &s);
		}
		*longest_ahead = MAX(*longest_ahead, high > at ? high - at : 0);
		plan_check(p);
	}
	return spans;
}

static void a_sequential_reader_gets_a_window_that_grows_to_its_limit(void **state)
{
	uint64_t size = 1024 * MB, ahead = 0;
	struct plan *p = make(size);
	int spans = read_through(p, size, 128 * KB, 5, &ahead);
	assert_true(ahead >= 60 * MB && ahead <= 97 * MB);
	assert_in_range(spans, 128, 160);
	plan_free(p);
}

static void the_window_doubles(void **state)
{
	struct plan *p = make(1024 * MB);
	uint64_t window = 0;

	for (uint64_t at = 0; window < PLAN_WINDOW_BASE; at += 128 * KB) {
		plan_read(p, at, 128 * KB, 1);
		uint64_t wanted = 0; /* whole blocks behind the read */
		while (plan_wants(p, (at + 128 * KB + wanted) / (256 * KB), 1))
			wanted += 256 * KB;
		if (wanted < window + window / 2)
			continue;
		window = window ? 2 * window : PLAN_WINDOW_MIN;
		assert_in_range(wanted, window, window + window / 2 + MB);
		assert_true(at <= window);
	}
	plan_free(p);
}

/* Simulates a reader that is faster than its link, round trip by round trip. Returns the most bytes that were in flight. */
static uint64_t most_in_flight(uint64_t limit, uint64_t link_bytes_per_trip)
{
	static struct plan_span flying[2048];
	struct plan *p = make(16384 * MB);
	uint64_t at = 0, most = 0;
	bool more;

	plan_window_limit(p, limit);
	plan_read(p, 0, MB, 1);
	for (int trip = 0; trip < 16; trip++) {
		uint64_t bytes = 0;
		size_t count = 0;
		while (plan_next_read(p, at, MB, ROOM_ALL, &flying[count]) ||
		       plan_next(p, ROOM_ALL, &flying[count], &more))
			bytes += flying[count++].count * BLOCK;
		most = MAX(most, bytes);
		for (size_t i = 0; i < count; i++) {
			plan_here(p, flying[i].first, flying[i].count);
			plan_ended(p, &flying[i]);
		}
		plan_fetched(p, bytes, (int64_t)MAX(1000000 * bytes / link_bytes_per_trip, 1000000u));
		while (plan_is_here(p, at / BLOCK)) {
			at += MB;
			plan_read(p, at, MB, 1);
		}
		plan_check(p);
	}
	plan_free(p);
	return most;
}

static void the_window_follows_rate_times_delay_within_its_limit(void **state)
{
	assert_in_range(most_in_flight(32 * MB, 4096 * MB), 32 * MB, 65 * MB);
	assert_in_range(most_in_flight(768 * MB, 4096 * MB), 700 * MB, 769 * MB);
	assert_in_range(most_in_flight(768 * MB, 50 * MB), 100 * MB, 201 * MB);
}

/* What is fetched beyond the first @bytes of a file, for a reader that never waits. */
static uint64_t ahead_of_scan(int64_t delay_ms, uint64_t bytes)
{
	CLEANUP(plan_free) struct plan *p = make(1024 * MB);
	uint64_t blocks = 0;

	plan_window_limit(p, 96 * MB);
	plan_fetched(p, MB, delay_ms * 1000000);
	for (uint64_t at = 0; at < bytes; at += MB)
		blocks += read_at(p, at, MB);
	return blocks * BLOCK - bytes;
}

static void a_scan_from_a_distant_store_opens_its_window_by_the_delay(void **state)
{
	assert_in_range(ahead_of_scan(120, 3 * MB), 0, 4 * MB);
	assert_in_range(ahead_of_scan(120, 18 * MB), 88 * MB, 96 * MB);
	assert_in_range(ahead_of_scan(20, 8 * MB), 24 * MB, 32 * MB);
	assert_in_range(ahead_of_scan(20, 200 * MB), 24 * MB, 32 * MB);
}

static void each_of_many_handles_keeps_its_window(void **state)
{
	enum { HANDLES = 100 };
	struct plan *p = make(HANDLES * 100 * MB);

	for (uint64_t round = 0; round < 4; round++)
		for (uint64_t i = 0; i < HANDLES; i++)
			plan_read(p, (100 * i + round) * MB, MB, i + 1);
	for (uint64_t i = 0; i < HANDLES; i++)
		assert_true(plan_wants(p, (100 * i + 4) * MB / BLOCK, 1));
	plan_check(p);
	plan_free(p);
}

struct steps_cost {
	int waited, spans; /* reads that had to fetch themselves; fetches in all */
	uint64_t blocks;
};

/* Reads @count records from @from on by equal steps, a MiB at most at once; every span arrives at once. */
static struct steps_cost read_steps(struct plan *p, uint64_t from, int64_t by, uint64_t record, int count)
{
	struct steps_cost cost = {0};
	struct plan_span s;
	bool more;
	uint64_t pieces = (record + MB - 1) / MB, length = MIN(record, MB);

	for (uint64_t i = 0; i < (uint64_t)count * pieces; i++) {
		uint64_t at = from + i / pieces * (uint64_t)by + i % pieces * MB;
		plan_read(p, at, length, 9);
		bool missed = plan_next_read(p, at, length, ROOM_ALL, &s);
		cost.waited += missed;
		for (bool some = missed; some || plan_next(p, ROOM_ALL, &s, &more);
		     some = plan_next_read(p, at, length, ROOM_ALL, &s)) {
			assert_true(s.kind == PLAN_READ || plan_wants(p, s.first, s.count));
			assert_true(s.kind == PLAN_READ || plan_reads_soon(p, s.first, s.count));
			plan_here(p, s.first, s.count);
			plan_ended(p, &s);
			cost.spans++;
			cost.blocks += s.count;
		}
		plan_check(p);
	}
	return cost;
}

static void who_goes_by_equal_steps_waits_for_the_first_few_alone(void **state)
{
	static const struct {
		uint64_t at;
		int64_t by;
		uint64_t length;
		int count, spans_max;
		uint64_t blocks_max; /* that are read, and as many as were read ahead */
	} cases[] = {
		{0, 5 * MB, 256 * KB, 100, 140, 140},                 /* columns of a table */
		{900 * MB, -5 * (int64_t)MB, 64 * KB, 100, 140, 140}, /* the same backwards */
		{0, 20 * MB, 3 * MB, 45, 200, 700},                   /* records of several reads */
		{990 * MB, -20 * (int64_t)MB, 3 * MB, 45, 200, 700},
		{900 * MB, -(int64_t)MB, 4 * KB, 20, 40, 40},             /* some, not far apart */
		{700 * MB, -128 * (int64_t)KB, 128 * KB, 1200, 60, 1200}, /* a file read from its end */
		{700 * MB, -4 * (int64_t)KB, 4 * KB, 20000, 40, 640},
	};

	for (size_t i = 0; i < LENGTH(cases); i++) {
		struct plan *p = make(1024 * MB);
		struct steps_cost cost =
			read_steps(p, cases[i].at, cases[i].by, cases[i].length, cases[i].count);
		print_message("case %zu: waited %d times, %d fetches, %llu blocks\n", i, cost.waited,
			      cost.spans, (unsigned long long)cost.blocks);
		assert_in_range(cost.waited, 1, 5 * MAX(cases[i].length / MB, 1));
		assert_in_range(cost.spans, 1, cases[i].spans_max);
		assert_in_range(cost.blocks, 1, cases[i].blocks_max);
		plan_free(p);
	}
}

static void steps_that_differ_fetch_nothing_ahead(void **state)
{
	static const uint64_t places[] = {10, 20, 30, 45, 55, 65, 40, 30, 10, 90, 80, 60};
	struct plan *p = make(100 * MB);
	struct plan_span s;
	bool more;

	for (size_t i = 0; i < LENGTH(places); i++) {
		plan_read(p, places[i] * MB, 4 * KB, 1);
		(void)!plan_next_read(p, places[i] * MB, 4 * KB, ROOM_ALL, &s);
		assert_false(plan_next(p, ROOM_ALL, &s, &more));
	}
	plan_free(p);
}

static void a_file_that_is_mostly_here_is_completed_also_when_its_reader_left(void **state)
{
	for (int left = 0; left < 2; left++) {
		struct plan *p = make(100 * MB);
		struct plan_span s;
		bool more;
		plan_read(p, 90 * MB, 4 * KB, 1);
		plan_here(p, 0, 299);
		assert_false(plan_next(p, ROOM_ALL, &s, &more));
		plan_here(p, 299, 1);
		if (left)
			plan_left(p);
		uint64_t came = 0;
		for (; plan_next(p, ROOM_ALL, &s, &more); came += s.count) {
			assert_true(plan_wants(p, s.first, s.count));
			plan_here(p, s.first, s.count);
			plan_ended(p, &s);
		}
		assert_int_equal(came, 100);
		assert_false(plan_wants_rest(p)); /* there is none */
		plan_lost(p, 7, 1);
		assert_true(plan_wants_rest(p));
		plan_calm(p); /* a fetch failed */
		assert_false(plan_next(p, ROOM_ALL, &s, &more));
		plan_check(p);
		plan_free(p);
	}
}

static void a_reader_without_a_stream_number_is_recognised_by_its_offsets(void **state)
{
	uint64_t ahead = 0;
	struct plan *p = make(256 * MB);
	assert_in_range(read_through(p, 256 * MB, 64 * KB, 0, &ahead), 32, 60);
	assert_true(ahead >= 32 * MB);
	plan_free(p);
}

static void two_readers_in_one_object_do_not_disturb_each_other(void **state)
{
	struct plan *p = make(512 * MB);
	struct plan_span s;
	bool more;
	int spans = 0;
	for (uint64_t at = 0; at < 200 * MB; at += MB)
		for (uint64_t k = 0; k < 2; k++) {
			uint64_t offset = at + k * 256 * MB;
			plan_read(p, offset, MB, 1 + k);
			while (plan_next_read(p, offset, MB, ROOM_ALL, &s) ||
			       plan_next(p, ROOM_ALL, &s, &more)) {
				spans++;
				plan_here(p, s.first, s.count);
				plan_ended(p, &s);
			}
		}
	assert_in_range(spans, 50, 100);
	plan_free(p);
}

static void a_block_in_flight_is_not_fetched_again_until_its_fetch_failed(void **state)
{
	struct plan *p = make(10 * MB);
	struct plan_span s, again;
	assert_true(plan_next_read(p, 5 * MB, MB, 0, &s));
	assert_false(plan_next_read(p, 5 * MB, MB, 0, &again));
	plan_here(p, s.first, 1);
	plan_ended(p, &s);
	assert_true(plan_next_read(p, 5 * MB, MB, 0, &again));
	assert_int_equal(again.first, s.first + 1);
	assert_int_equal(again.count, s.count - 1);
	plan_free(p);
}

static void a_load_takes_all_that_is_absent_with_few_fetches_at_once(void **state)
{
	uint64_t size = 100 * MB + 1;
	struct plan *p = make(size);
	struct plan_span s, flying[PLAN_LOAD_BYTES / SPAN];
	bool more;
	plan_here(p, 3, 5);
	assert_false(plan_next(p, ROOM_ALL, &s, &more));
	plan_loads(p, 1);
	for (uint64_t i = 0; i < PLAN_LOAD_BYTES / SPAN; i++)
		assert_true(plan_next(p, ROOM_ALL, &flying[i], &more));
	assert_false(plan_next(p, ROOM_ALL, &s, &more));
	assert_false(more);
	for (uint64_t i = 0; i < PLAN_LOAD_BYTES / SPAN; i++) {
		plan_here(p, flying[i].first, flying[i].count);
		plan_ended(p, &flying[i]);
	}
	while (plan_next(p, ROOM_ALL, &s, &more)) {
		plan_here(p, s.first, s.count);
		plan_ended(p, &s);
	}
	for (uint64_t b = 0; b <= 400; b++)
		assert_true(plan_is_here(p, b));
	plan_lost(p, 7, 2);
	assert_true(plan_next(p, ROOM_ALL, &s, &more));
	assert_int_equal(s.first, 7);
	assert_int_equal(s.count, 2);
	plan_free(p);
}

static void a_load_takes_no_more_at_once_than_it_may(void **state)
{
	struct plan *p = make(100 * MB);
	struct plan_span s;
	bool more;
	plan_loads(p, 1);
	plan_load_most(p, 0);
	assert_false(plan_next(p, ROOM_ALL, &s, &more));
	assert_false(more); /* more room would not help */
	plan_load_most(p, 2 * BLOCK);
	for (uint64_t i = 0; i < 3; i++) {
		assert_true(plan_next(p, ROOM_ALL, &s, &more));
		assert_int_equal(s.first, i * 2);
		assert_int_equal(s.count, 2);
	}
	plan_load_most(p, PLAN_SPAN_MAX);
	assert_true(plan_next(p, ROOM_ALL, &s, &more));
	assert_int_equal((s.first + s.count) * BLOCK % SPAN, 0);
	plan_free(p);
}

static void what_is_fetched_ahead_stays_within_the_room(void **state)
{
	struct plan *p = make(100 * MB);
	struct plan_span s;
	bool more;
	plan_loads(p, 1);
	assert_false(plan_next(p, 0, &s, &more));
	assert_true(more);
	assert_false(plan_next(p, SPAN - 1, &s, &more)); /* rather later than in small pieces */
	assert_true(more);
	assert_true(plan_next(p, SPAN, &s, &more));
	assert_int_equal(s.count, SPAN / BLOCK);
	plan_read(p, 50 * MB, MB, 1);
	plan_read(p, 51 * MB, MB, 1);
	assert_true(plan_next_read(p, 51 * MB, MB, 0, &s));
	assert_int_equal(s.count, 4);
	plan_free(p);
}

static void after_a_failure_nothing_is_read_ahead_until_somebody_reads(void **state)
{
	struct plan *p = make(100 * MB);
	struct plan_span s;
	bool more;
	plan_read(p, 0, MB, 1);
	plan_read(p, MB, MB, 1);
	assert_true(plan_wants(p, 8, 4));
	plan_calm(p);
	assert_false(plan_wants(p, 8, 4));
	assert_false(plan_next(p, ROOM_ALL, &s, &more));
	plan_free(p);
}

static void blocks_are_read_soon_from_just_behind_a_stream_to_the_end_of_its_window(void **state)
{
	struct plan *p = make(100 * MB);
	plan_read(p, 10 * MB, MB, 1); /* begins in the middle: not known to go on */
	assert_false(plan_reads_soon(p, 11 * 4, 4));
	plan_read(p, 11 * MB, MB, 1); /* next 12 MB, window 1 MB */
	assert_true(plan_reads_soon(p, 12 * 4, 4));
	assert_true(plan_reads_soon(p, 10 * 4 + 1, 4)); /* late requests */
	assert_false(plan_reads_soon(p, 9 * 4, 4));
	assert_false(plan_reads_soon(p, 13 * 4, 4));
	plan_calm(p);
	assert_false(plan_reads_soon(p, 12 * 4, 4));
	plan_free(p);
}

static void running_out_of_memory_is_an_error_and_leaks_nothing(void **state)
{
	for (int n = 0; n < 3; n++) {
		struct plan *p = NULL;
		mem_fail_after(n, 0);
		assert_int_equal(plan_new(MB, BLOCK, &p), -ENOMEM);
		mem_fail_after(-1, 0);
	}
}

struct history {
	struct plan *p;
	struct rng rng;
	uint64_t size, blocks;
	struct plan_span flying[64];
	unsigned count;
	uint8_t covered[4096]; /* spans in flight over each block: never more than one */
};

static void add(struct history *h, const struct plan_span *s)
{
	assert_true(h->count < LENGTH(h->flying));
	assert_true(s->count >= 1 && s->first + s->count <= h->blocks);
	assert_true(s->count * BLOCK <= SPAN);
	for (uint64_t b = s->first; b < s->first + s->count; b++) {
		assert_int_equal(h->covered[b]++, 0);
		assert_false(plan_is_here(h->p, b));
	}
	h->flying[h->count++] = *s;
}

static void end_one(struct history *h)
{
	if (!h->count)
		return;
	unsigned i = (unsigned)rng_below(&h->rng, h->count);
	struct plan_span s = h->flying[i];
	h->flying[i] = h->flying[--h->count];
	uint64_t arrived = rng_below(&h->rng, 3) ? s.count : rng_below(&h->rng, s.count + 1);
	for (uint64_t b = s.first; b < s.first + s.count; b++)
		h->covered[b]--;
	plan_here(h->p, s.first, arrived);
	plan_ended(h->p, &s);
}

static void one_event(struct history *h, uint64_t *at)
{
	struct plan_span s;
	bool more;
	switch (rng_below(&h->rng, 8)) {
	case 0:
		plan_lost(h->p, rng_below(&h->rng, h->blocks), 1);
		break;
	case 1:
		plan_loads(h->p, (uint32_t)rng_below(&h->rng, 2));
		break;
	case 2:
		*at = rng_below(&h->rng, h->size);
		break;
	case 3:
	case 4:
		end_one(h);
		break;
	default: {
		uint64_t len = 1 + rng_below(&h->rng, MB);
		len = MIN(len, h->size - *at);
		plan_read(h->p, *at, len, rng_below(&h->rng, 4));
		while (h->count < 50 && plan_next_read(h->p, *at, len, rng_below(&h->rng, 10 * MB), &s))
			add(h, &s);
		*at = (*at + len) % h->size;
	}
	}
	if (h->count < 50 && plan_next(h->p, rng_below(&h->rng, 32 * MB), &s, &more))
		add(h, &s);
	plan_check(h->p);
}

static void random_histories_keep_single_flight_and_end_complete(void **state)
{
	for (uint64_t seed = 1; seed <= 40; seed++) {
		struct history h = {.rng = rng_seeded(seed)};
		h.size = 1 + rng_below(&h.rng, 200 * MB);
		h.blocks = (h.size + BLOCK - 1) / BLOCK;
		h.p = make(h.size);
		uint64_t at = 0;
		print_message("seed %llu\n", (unsigned long long)seed);
		for (int i = 0; i < 3000; i++)
			one_event(&h, &at);
		plan_loads(h.p, 1);
		for (;;) { /* left alone, a load completes the object */
			struct plan_span s;
			bool more;
			while (h.count < 50 && plan_next(h.p, ROOM_ALL, &s, &more))
				add(&h, &s);
			if (!h.count)
				break;
			end_one(&h);
		}
		for (uint64_t b = 0; b < h.blocks; b++)
			assert_true(plan_is_here(h.p, b));
		plan_free(h.p);
	}
}

static void contended_readers_fetch_each_block_once_from_many_stripes(void **state)
{
	const uint64_t size = 1100 * MB + 5;

	for (uint32_t group = 0; group < 4; group++) {
		CLEANUP(plan_free) struct plan *p = make(size);
		uint64_t blocks = 0, spans = 0;
		struct plan_span s;
		bool more;
		for (uint64_t at = 0; at < 8 * MB; at += MB)
			plan_read(p, at, MB, 1);
		plan_spread(p, group);
		for (; plan_next(p, ROOM_ALL, &s, &more); spans++) {
			if (spans < 64)
				assert_int_equal(s.first * BLOCK == spans * PLAN_SPAN_MAX, group == 0);
			blocks += s.count;
			plan_here(p, s.first, s.count);
			plan_ended(p, &s);
		}
		assert_int_equal(blocks, size / BLOCK + 1);
		plan_check(p);
	}
}

/* The kernel reads a mapped slice in requests of 1 MiB, which overtake each other. */
static void long_records_keep_their_stride_when_requests_come_out_of_order(void **state)
{
	static const uint64_t order[] = {0, 1, 2, 4, 3, 5};
	const uint64_t mib = 1 << 20, block = 256 << 10;
	struct plan *p;

	assert_int_equal(plan_new(1024 * mib, (uint32_t)block, &p), 0);
	plan_in_memory(p, true);
	for (uint64_t record = 1; record < 10; record++)
		for (uint64_t i = 0; i < LENGTH(order); i++) {
			uint64_t start = record * 16 * mib;
			plan_read(p, start + (record < 5 ? i : order[i]) * mib, mib, 1);
			if (record < 5)
				continue;
			assert_true(plan_reads_soon(p, (start + 5 * mib) / block, 1));
			assert_true(plan_reads_soon(p, (start + 16 * mib) / block, 1));
			assert_false(plan_wants(p, (start + 6 * mib) / block, 10 * mib / block));
		}
	plan_free(p);
}

static void fetches_may_grow_while_no_read_misses(void **state)
{
	struct plan *p = make(1024 * MB);
	uint64_t at = 0;

	plan_here(p, 0, 200 * MB / BLOCK);
	for (; at < 200 * MB; at += MB) {
		assert_int_equal(plan_doublings(p), at < 32 * MB ? 0 : at < 64 * MB ? 1 : 2);
		plan_read(p, at, MB, 1);
	}
	plan_in_memory(p, true);
	assert_int_equal(plan_doublings(p), 0);
	plan_in_memory(p, false);
	plan_read(p, at, MB, 1);
	assert_int_equal(plan_doublings(p), 0);
	plan_free(p);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_reader_that_jumps_fetches_only_its_own_blocks),
		cmocka_unit_test(jumps_are_widened_only_while_neighbours_get_used),
		cmocka_unit_test(a_sequential_reader_gets_a_window_that_grows_to_its_limit),
		cmocka_unit_test(the_window_doubles),
		cmocka_unit_test(the_window_follows_rate_times_delay_within_its_limit),
		cmocka_unit_test(a_scan_from_a_distant_store_opens_its_window_by_the_delay),
		cmocka_unit_test(each_of_many_handles_keeps_its_window),
		cmocka_unit_test(who_goes_by_equal_steps_waits_for_the_first_few_alone),
		cmocka_unit_test(steps_that_differ_fetch_nothing_ahead),
		cmocka_unit_test(a_file_that_is_mostly_here_is_completed_also_when_its_reader_left),
		cmocka_unit_test(a_reader_without_a_stream_number_is_recognised_by_its_offsets),
		cmocka_unit_test(two_readers_in_one_object_do_not_disturb_each_other),
		cmocka_unit_test(a_block_in_flight_is_not_fetched_again_until_its_fetch_failed),
		cmocka_unit_test(a_load_takes_all_that_is_absent_with_few_fetches_at_once),
		cmocka_unit_test(a_load_takes_no_more_at_once_than_it_may),
		cmocka_unit_test(what_is_fetched_ahead_stays_within_the_room),
		cmocka_unit_test(after_a_failure_nothing_is_read_ahead_until_somebody_reads),
		cmocka_unit_test(blocks_are_read_soon_from_just_behind_a_stream_to_the_end_of_its_window),
		cmocka_unit_test(running_out_of_memory_is_an_error_and_leaks_nothing),
		cmocka_unit_test(contended_readers_fetch_each_block_once_from_many_stripes),
		cmocka_unit_test(random_histories_keep_single_flight_and_end_complete),
		cmocka_unit_test(fetches_may_grow_while_no_read_misses),
		cmocka_unit_test(a_header_costs_one_block_and_the_second_read_opens_a_window),
		cmocka_unit_test(short_runs_stop_getting_windows_and_a_long_one_gets_one_again),
		cmocka_unit_test(cursors_that_alternate_on_one_handle_each_keep_a_window),
		cmocka_unit_test(a_window_in_memory_stays_small_while_its_reader_never_waits),
		cmocka_unit_test(long_records_keep_their_stride_when_requests_come_out_of_order),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
