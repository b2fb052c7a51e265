#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "cache-node/cache/table/coverage.h"
#include "common/base/mem.h"

static constexpr uint64_t MIB = UINT64_C(1) << 20;

/* Returns whether the gaps counted as filled at any time. */
static bool read_run(struct coverage *c, uint64_t offset, uint64_t length)
{
	bool fills = false;

	for (uint64_t done = 0; done < length; done += MIB) {
		coverage_note(c, offset + done, MIN(MIB, length - done), !done);
		fills |= coverage_fills_gaps(c);
	}
	return fills;
}

/* As torch.load() does: first the directory at the end of the archive. */
static bool read_archive(struct coverage *c, uint64_t offset, uint64_t length)
{
	coverage_note(c, offset + length - 100, 100, true);
	return read_run(c, offset, length);
}

static void a_checkpoint_that_is_sorted_by_size_is_recognized_in_its_first_layers(UNUSED void **state)
{
	CLEANUP(mem_free) void *c = coverage_new(4000 * MIB);

	for (uint64_t layer = 0; layer < 2; layer++) {
		(void)read_archive(c, layer * 8 * MIB, 8 * MIB);
		(void)read_archive(c, 200 * MIB + layer * 32 * MIB, 32 * MIB);
		(void)read_archive(c, 1000 * MIB + layer * 112 * MIB, 112 * MIB);
	}
	assert_true(coverage_fills_gaps(c));
}

static void a_column_a_slice_and_a_scan_are_not(UNUSED void **state)
{
	CLEANUP(mem_free) void *column = coverage_new(4000 * MIB);
	CLEANUP(mem_free) void *slices = coverage_new(4000 * MIB);
	CLEANUP(mem_free) void *scan = coverage_new(4000 * MIB);

	for (uint64_t group = 0; group < 100; group++) {
		assert_false(read_run(column, group * 40 * MIB + 12345, 39 * MIB));
		assert_false(read_archive(slices, group * 40 * MIB, 5 * MIB));
	}
	assert_false(read_run(scan, 0, 4000 * MIB));
}

static void both_ends_of_any_file_can_be_read(UNUSED void **state)
{
	for (uint64_t size = 1; size < UINT64_C(1) << 62; size += size / 3 + 1) {
		CLEANUP(mem_free) void *c = coverage_new(size);

		coverage_note(c, size - 1, 1, true);
		coverage_note(c, 0, 1, true);
		assert_false(coverage_fills_gaps(c));
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_checkpoint_that_is_sorted_by_size_is_recognized_in_its_first_layers),
		cmocka_unit_test(a_column_a_slice_and_a_scan_are_not),
		cmocka_unit_test(both_ends_of_any_file_can_be_read),
	};

	return cmocka_run_group_tests(tests, nullptr, nullptr);
}
