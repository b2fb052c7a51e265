/*
 * Properties of part plans for random edits.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/base/rng.h"
#include "common/source/write/part_plan.h"

#define MIB (UINT64_C(1) << 20)

static struct planned_part parts[SOURCE_PARTS_MAX];

static uint64_t sent_bytes(size_t count)
{
	uint64_t sum = 0;

	for (size_t i = 0; i < count; i++)
		sum += parts[i].copied ? 0 : parts[i].size;
	return sum;
}

static void small_edits_of_a_large_object_send_little(void **state)
{
	const struct source_range around[] = {{.offset = 0, .length = 500 * MIB},
					      {.offset = 500 * MIB + 1, .length = 524 * MIB - 1}};

	assert_int_equal(sent_bytes(part_plan(1024 * MIB + 80, &(struct source_range){.length = 1024 * MIB},
					      1, false, parts)),
			 80);
	assert_int_equal(sent_bytes(part_plan(1024 * MIB, around, 2, false, parts)), PART_BYTES_MIN);
	assert_int_equal(part_plan(0, NULL, 0, false, parts), 1);
	assert_in_range(part_plan(UINT64_C(5) << 40, NULL, 0, false, NULL), 1, SOURCE_PARTS_MAX);
}

static bool is_within(const struct planned_part *p, const struct source_range *ranges, size_t count)
{
	for (const struct source_range *r = ranges; r < ranges + count; r++)
		if (r->offset <= p->offset && p->offset + p->size <= r->offset + r->length)
			return true;
	return false;
}

static void parts_are_contiguous_large_enough_and_copy_only_unchanged_bytes(void **state)
{
	struct rng rng = rng_seeded(1);

	for (int round = 0; round < 5000; round++) {
		struct source_range ranges[6];
		size_t range_count = rng_below(&rng, LENGTH(ranges) + 1);
		uint64_t size = 0, at = 0;
		for (size_t i = 0; i < range_count; i++) {
			size += rng_below(&rng, 2) * rng_below(&rng, 20 * MIB);
			ranges[i] = (struct source_range){
				.offset = size,
				.length = 1 + rng_below(&rng, (rng_below(&rng, 2) ? 8 : 140) * MIB)};
			size += ranges[i].length;
		}
		size += rng_below(&rng, 2) * rng_below(&rng, 40 * MIB);
		size_t count = part_plan(size, ranges, range_count, false, parts);
		for (size_t i = 0; i < count; i++) {
			assert_true(parts[i].offset == at && parts[i].index == i);
			assert_true(parts[i].size >= PART_BYTES_MIN || i + 1 == count);
			assert_true(!parts[i].copied || is_within(&parts[i], ranges, range_count));
			at += parts[i].size;
		}
		assert_int_equal(at, size);
	}
}

static void equal_parts_are_copied_only_if_wholly_unchanged(void **state)
{
	const struct source_range ranges[] = {{.offset = 0, .length = 20 * MIB},
					      {.offset = 32 * MIB, .length = 40 * MIB}};
	const bool copied[] = {true, false, true, true, false};
	struct planned_part equal[LENGTH(copied)];

	assert_int_equal(part_plan(72 * MIB + 1, NULL, 0, false, equal), LENGTH(equal));
	part_plan_mark_copies(equal, LENGTH(equal), ranges, LENGTH(ranges));
	for (size_t i = 0; i < LENGTH(equal); i++)
		assert_true(equal[i].offset == i * SOURCE_PART_BYTES && equal[i].copied == copied[i]);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(equal_parts_are_copied_only_if_wholly_unchanged),
		cmocka_unit_test(small_edits_of_a_large_object_send_little),
		cmocka_unit_test(parts_are_contiguous_large_enough_and_copy_only_unchanged_bytes)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
