/*
 * A model of a file whose blobs are labeled and assembled again: the result has the file's bytes, or is not called exact.
 */
#include "cache-node/write/staging/assembly.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/mem.h"

#define FILE_MAX  1000u
#define BLOBS_MAX 40u
#define LEASE     5u

static struct model {
	uint8_t bytes[FILE_MAX];
	struct extent items[FILE_MAX + 2];
	size_t count, sealed;
	uint64_t size, sequence, random;
	struct model_blob {
		uint8_t bytes[FILE_MAX];
		uint64_t size;
		struct blob_label label;
		bool is_absent;
	} blobs[BLOBS_MAX];
} m;

static uint64_t below(uint64_t limit)
{
	m.random = m.random * UINT64_C(6364136223846793005) + 1;
	return (m.random >> 33) % limit;
}

/* Writes to the open blob, or punches a hole. */
static void change(uint64_t offset, uint64_t length, bool is_hole)
{
	struct model_blob *b = &m.blobs[m.sealed];
	struct extent merged[FILE_MAX + 2], x = {offset, length, {is_hole ? 0 : LEASE, m.sealed}, b->size};
	struct extents e = {merged, 0};

	for (uint64_t i = offset; i < offset + length; i++)
		m.bytes[i] = is_hole ? 0 : (b->bytes[b->size++] = (uint8_t)(1 + below(255)));
	extents_overlay(&e, &(struct extents){m.items, m.count}, m.size, &(struct extents){&x, 1});
	memcpy(m.items, merged, e.count * sizeof x);
	m.count = e.count;
	m.size = MAX(m.size, offset + length);
	m.sequence++;
}

static void resize(uint64_t size)
{
	struct extents e = {m.items, m.count};

	extents_truncate(&e, size);
	memset(m.bytes + size, 0, FILE_MAX - size);
	m.count = e.count;
	m.size = size;
	m.sequence++;
}

static void label_blob(size_t index)
{
	label_encode(
		&(struct labeled_file){"a/b:/c", m.size, m.sequence, &(struct extents){m.items, m.count}},
		(struct blob_id){LEASE, index}, &m.blobs[index].label);
}

static void seal(void)
{
	label_blob(m.sealed++);
}

/* Returns whether the saved bytes are those of the file. */
static bool assemble(struct assembly *a)
{
	uint8_t saved[2 * FILE_MAX] = {0};
	struct label label;

	for (size_t i = 0; i < m.sealed; i++) {
		const struct model_blob *b = &m.blobs[i];
		const struct blob_id id = {LEASE, i};
		bool has_label = label_decode(&b->label, id, b->size, &label);

		assert_int_equal(has_label, b->label.len != 0);
		if (!b->is_absent)
			assert_int_equal(assembly_add(a, id, b->size, has_label ? &label : NULL), 0);
	}
	assert_int_equal(assembly_finish(a), 0);
	for (size_t i = 0; i < a->map.count; i++) {
		const struct extent *x = &a->map.items[i];

		if (x->blob.lease)
			memcpy(saved + x->offset, m.blobs[x->blob.sequence].bytes + x->blob_offset,
			       x->length);
	}
	return a->size == m.size && memcmp(saved, m.bytes, FILE_MAX) == 0;
}

static bool is_live(size_t blob)
{
	for (size_t i = 0; i < m.count; i++)
		if (m.items[i].blob.sequence == blob)
			return true;
	return false;
}

static void the_result_is_exact_unless_a_live_blob_is_absent(UNUSED void **state)
{
	for (uint64_t seed = 0; seed < 300; seed++) {
		CLEANUP(assembly) struct assembly whole = {0};
		CLEANUP(assembly) struct assembly partial = {0};

		m = (struct model){.random = seed};
		while (m.sealed < BLOBS_MAX) {
			if (!below(8))
				resize(below(FILE_MAX));
			for (uint64_t n = 1 + below(4); n--;)
				change(below(FILE_MAX - 100), 1 + below(100), n && !below(4));
			seal();
		}
		for (size_t i = 0; i < BLOBS_MAX; i++)
			m.blobs[i].is_absent = !is_live(i) && below(2);
		assert_true(assemble(&whole) && whole.is_exact);
		size_t lost = below(BLOBS_MAX - 1);

		m.blobs[lost].is_absent = true;
		assert_true(assemble(&partial) || is_live(lost));
		assert_int_equal(partial.is_exact, !is_live(lost));
	}
}

static void the_label_that_was_made_last_has_the_size(UNUSED void **state)
{
	CLEANUP(assembly) struct assembly a = {0};

	m = (struct model){.random = 1};
	change(0, 10, false);
	m.sealed++;
	change(10, 10, false);
	seal();
	resize(15);
	label_blob(0);
	assert_true(assemble(&a) && a.is_exact);
}

static void an_unsealed_blob_continues_the_data(UNUSED void **state)
{
	CLEANUP(assembly) struct assembly a = {0};

	m = (struct model){.random = 1};
	change(0, 10, false);
	m.sealed++;
	change(10, 3, false);
	label_blob(0);
	change(13, 4, false);
	m.sealed++;
	assert_true(assemble(&a) && !a.is_exact);
	assert_int_equal(a.unplaced_bytes, 7);
}

static void too_many_extents_end_the_use_of_positions(UNUSED void **state)
{
	CLEANUP(assembly) struct assembly a = {0};

	m = (struct model){.random = 1};
	for (uint64_t i = 0; i <= LABEL_RANGES_MAX; i++)
		change(2 * i, 1, false);
	seal();
	change(0, 5, false);
	seal();
	assert_false(assemble(&a) || a.is_exact);
	assert_int_equal(a.size, LABEL_RANGES_MAX + 6);
	assert_int_equal(a.unplaced_bytes, a.size);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_result_is_exact_unless_a_live_blob_is_absent),
		cmocka_unit_test(the_label_that_was_made_last_has_the_size),
		cmocka_unit_test(an_unsealed_blob_continues_the_data),
		cmocka_unit_test(too_many_extents_end_the_use_of_positions),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
