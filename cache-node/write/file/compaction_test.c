/* A model of a file under seeded overwrites: its space, its extents and the bytes that are written again stay bounded. */
#include "cache-node/write/file/compaction.h"

#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "common/base/rng.h"

#define MIB       (UINT64_C(1) << 20)
#define BLOBS_MAX 4096u

static struct extent items[EXTENTS_MAX], planned[EXTENTS_MAX];
static struct blob_id ids[EXTENTS_MAX];
static struct blob_usage usage[BLOBS_MAX];
static struct model {
	struct extents file;
	uint32_t sizes[BLOBS_MAX];
	uint64_t blob, written;
} model;

static void write_range(uint64_t offset, uint64_t length)
{
	model.written += length;
	for (uint64_t n; length; offset += n, length -= n) {
		model.blob += model.sizes[model.blob] == BLOB_BYTES_MAX;
		assert_true(model.blob + 2 < BLOBS_MAX && model.file.count + 2 < EXTENTS_MAX);
		n = MIN(length, (uint64_t)BLOB_BYTES_MAX - model.sizes[model.blob]);
		extents_put(&model.file,
			    (struct extent){offset, n, {1, model.blob}, model.sizes[model.blob]});
		model.sizes[model.blob] += n;
	}
}

/* Fills `usage`, and returns the size of those blobs. */
static uint64_t staged_bytes(size_t *ret_count)
{
	uint64_t bytes = 0;

	*ret_count = extents_blobs(&model.file, ids);
	for (size_t i = 0; i < *ret_count; i++) {
		usage[i] = (struct blob_usage){.id = ids[i], .size = model.sizes[ids[i].sequence]};
		bytes += usage[i].size;
	}
	return bytes;
}

static void commit(void)
{
	struct compaction_budget budget = {1024 * MIB, 7000};
	size_t count;

	for (int for_space = 0; for_space <= 1; for_space++) {
		struct extents ranges = {planned, 0};

		(void)staged_bytes(&count);
		assert_int_equal(for_space
					 ? compaction_plan_space(&model.file, usage, count, &budget, &ranges)
					 : compaction_plan_extents(&model.file, &budget, &ranges),
				 0);
		model.blob++;
		for (size_t i = 0; i < ranges.count; i++)
			write_range(planned[i].offset, planned[i].length);
	}
	model.blob++;
	assert_true(staged_bytes(&count) <= extents_bytes(&model.file) / 4 * 5 + COMPACTION_SLACK_BYTES);
}

/* Returns how many bytes were staged for each that the program wrote. */
static double overwrite(uint64_t filled, uint64_t size, uint64_t piece, unsigned commits)
{
	const char *given = getenv("SEED");
	uint64_t seed = given ? strtoull(given, NULL, 10) : 1;
	struct rng rng = rng_seeded(seed);

	print_message("SEED=%" PRIu64 "\n", seed);
	model = (struct model){.file.items = items};
	write_range(0, filled);
	for (unsigned i = 0; i < commits; i++) {
		for (uint64_t done = 0; done < 4 * MIB; done += piece)
			write_range(rng_below(&rng, size / piece) * piece, piece);
		commit();
	}
	return (double)(model.written - filled) / (double)(commits * 4 * MIB);
}

static void large_overwrites_keep_space_close_to_the_live_bytes(void **state)
{
	assert_true(overwrite(64 * MIB, 64 * MIB, 128 << 10, 200) < 5);
}

static void small_overwrites_keep_the_extents_few(void **state)
{
	assert_true(overwrite(64 * MIB, 64 * MIB, 4096, 30) < 18);
	assert_true(model.file.count < 2200);
}

static void scattered_writes_leave_the_holes_of_a_large_file_alone(void **state)
{
	assert_true(overwrite(0, 10240 * MIB, 4096, 20) < 1.01);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(large_overwrites_keep_space_close_to_the_live_bytes),
		cmocka_unit_test(small_overwrites_keep_the_extents_few),
		cmocka_unit_test(scattered_writes_leave_the_holes_of_a_large_file_alone),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
