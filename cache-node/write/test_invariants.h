/*
 * test_invariants - checks the tables of the namespace after every mutation of a simulation.
 */
#ifndef CACHE_NODE_WRITE_TEST_INVARIANTS_H
#define CACHE_NODE_WRITE_TEST_INVARIANTS_H

#include <stdio.h>
#include <stdlib.h>

#include "common/namespace/check.h"

static struct {
	struct namespace_checker checker;
	struct kv_view *checked;   /* the records that it has */
	uint64_t since_full_check; /* mutations */
} invariants;

static void fail_on_defect(UNUSED uint64_t dataset, const char *defect)
{
	if (!defect)
		return;
	(void)fflush(stdout);
	(void)fprintf(stderr, "%s; the store has:\n", defect);
	abort();
}

static bool check_difference(void *checker, const struct kv_record *before, const struct kv_record *after)
{
	if (before)
		namespace_checker_remove(checker, before);
	if (after)
		namespace_checker_add(checker, after);
	return true;
}

/* Only a full check finds an unchanged record that refers to a deleted one. Its frequency keeps the cost per mutation constant. */
static void check_invariants(struct kv *kv, uint64_t dataset)
{
	CLEANUP(kv_view_free) struct kv_view *before = invariants.checked;

	CHECK(kv_view_new(kv, &invariants.checked) == 0);
	invariants.checker.view = invariants.checked;
	kv_diff(before, invariants.checked, (struct slice){"", 0}, check_difference, &invariants.checker);
	fail_on_defect(dataset, namespace_checker_result(&invariants.checker));
	if (++invariants.since_full_check < kv_count(invariants.checked))
		return;
	invariants.since_full_check = 0;
	fail_on_defect(dataset, namespace_check(invariants.checked, dataset));
}

#endif
