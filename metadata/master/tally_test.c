/* Shares of jobs, and what they are together. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "metadata/master/tally.h"
#include "metadata/state/fields.h"

#define STATE(name) LARDER__V1__JOB_PROGRESS__STATE__##name
#define S(text)     slice_of(text)

static void hear(struct tally *t, uint64_t job, const char *node, Larder__V1__JobProgress__State state,
		 uint64_t done)
{
	Larder__V1__JobProgress p = LARDER__V1__JOB_PROGRESS__INIT;

	p.state = state;
	p.objects_total = 10;
	p.objects_done = done;
	assert_int_equal(tally_hear(t, job, S("vision/set"), S(node), &p), 0);
}

static void shares_add_up(void **state)
{
	CLEANUP(tally_free) struct tally *t = NULL;
	struct tally_job j = {.job = 0};
	uint32_t nodes;

	assert_int_equal(tally_new(&t), 0);
	assert_false(tally_next(t, &j));
	assert_null(tally_sum(t, 7, false, &nodes));
	hear(t, 7, "a", STATE(RUNNING), 3);
	hear(t, 7, "b", STATE(COMPLETE), 10);
	hear(t, 9, "a", STATE(FAILED), 1);
	hear(t, 7, "a", STATE(RUNNING), 4); /* not added to what it said before */
	Larder__V1__JobProgress *sum = tally_sum(t, 7, false, &nodes);
	assert_int_equal(nodes, 2);
	assert_int_equal(sum->objects_total, 20);
	assert_int_equal(sum->objects_done, 14);
	assert_int_equal(sum->state, STATE(RUNNING));
	larder__v1__job_progress__free_unpacked(sum, NULL);
	sum = tally_sum(t, 7, true, NULL);
	assert_int_equal(sum->objects_total, 10);
	assert_int_equal(sum->objects_done, 4);
	larder__v1__job_progress__free_unpacked(sum, NULL);

	assert_true(tally_next(t, &j));
	assert_int_equal(j.job, 7);
	assert_int_equal(j.ended, 1);
	assert_true(slice_equal(j.dataset, S("vision/set")));
	assert_true(tally_next(t, &j));
	assert_int_equal(j.job, 9);
	assert_false(tally_next(t, &j));
	assert_true(tally_has_ended(t, 7, S("b")));
	assert_false(tally_has_ended(t, 7, S("a")) || tally_has_ended(t, 7, S("c")));

	hear(t, 7, "b", STATE(RUNNING), 5); /* it begins anew */
	tally_forget(t, 9);
	j.job = 0;
	assert_true(tally_next(t, &j));
	assert_int_equal(j.ended, 0);
	assert_false(tally_next(t, &j));
}

static void a_job_ended_as_its_shares_did(void **state)
{
	static const struct {
		Larder__V1__JobProgress__State a, b, sum;
	} rows[] = {
		{STATE(COMPLETE), STATE(COMPLETE), STATE(COMPLETE)},
		{STATE(COMPLETE), STATE(FAILED), STATE(PARTLY)},
		{STATE(FAILED), STATE(FAILED), STATE(FAILED)},
		{STATE(PARTLY), STATE(COMPLETE), STATE(PARTLY)},
		{STATE(CANCELLED), STATE(COMPLETE), STATE(CANCELLED)},
		{STATE(WAITING), STATE(COMPLETE), STATE(RUNNING)},
	};
	CLEANUP(tally_free) struct tally *t = NULL;

	assert_int_equal(tally_new(&t), 0);
	for (uint64_t i = 0; i < LENGTH(rows); i++) {
		hear(t, i + 1, "a", rows[i].a, 0);
		hear(t, i + 1, "b", rows[i].b, 0);
		Larder__V1__JobProgress *sum = tally_sum(t, i + 1, false, NULL);
		assert_int_equal(sum->state, rows[i].sum);
		larder__v1__job_progress__free_unpacked(sum, NULL);
	}
}

/* However much nodes complain, a sum stays within its bounds. */
static void failures_are_bounded(void **state)
{
	CLEANUP(tally_free) struct tally *t = NULL;
	Larder__V1__JobProgress p = LARDER__V1__JOB_PROGRESS__INIT;
	Larder__V1__Failure f = LARDER__V1__FAILURE__INIT, *list[1000];
	char words[400], name[8];

	memset(words, 'x', sizeof words - 1);
	words[sizeof words - 1] = 0;
	f.message = words;
	for (size_t i = 0; i < LENGTH(list); i++)
		list[i] = &f;
	p.failures = list;
	p.n_failures = LENGTH(list);
	assert_int_equal(tally_new(&t), 0);
	for (int i = 0; i < 40; i++) {
		(void)snprintf(name, sizeof name, "n%d", i);
		assert_int_equal(tally_hear(t, 1, S("vision/set"), S(name), &p), 0);
	}
	Larder__V1__JobProgress *sum = tally_sum(t, 1, false, NULL);
	assert_true(sum->n_failures > 10 && sum->n_failures <= TALLY_FAILURES);
	assert_true(protobuf_c_message_get_packed_size(&sum->base) <= TALLY_BYTES + 1024);
	larder__v1__job_progress__free_unpacked(sum, NULL);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(shares_add_up),
		cmocka_unit_test(a_job_ended_as_its_shares_did),
		cmocka_unit_test(failures_are_bounded),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
