/* Every state that an open file can reach keeps the promises of a write and of a sync. */
#include "cache-node/write/file/state.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

static struct file_state reached[256];
static size_t reached_count;

static int explore(void **unused)
{
	reached_count = 1;
	for (size_t i = 0; i < reached_count; i++) {
		for (int event = 0; event < FILE_EVENTS; event++) {
			struct file_state s = reached[i];
			size_t k = 0;

			(void)file_state_apply(&s, event);
			while (k < reached_count && memcmp(&reached[k], &s, sizeof s) != 0)
				k++;
			if (k == reached_count)
				reached[reached_count++] = s;
		}
	}
	return 0;
}

static bool is_uncommitted(struct file_state s)
{
	return s.data == DATA_DIRTY || s.data == DATA_IN_DOUBT;
}

static void uncommitted_writes_and_failures_are_never_forgotten(void **unused)
{
	for (const struct file_state *before = reached; before < reached + reached_count; before++) {
		for (int event = 0; event < FILE_EVENTS; event++) {
			struct file_state s = *before;

			if (!file_state_apply(&s, event) || event == FILE_WRITERS_GONE)
				continue;
			assert_true(before->data != DATA_FAILED || s.data == DATA_FAILED);
			assert_true(!is_uncommitted(*before) || is_uncommitted(s) || s.data == DATA_FAILED ||
				    event == FILE_COMMITTED);
			assert_true(!is_uncommitted(s) || s.lease != LEASE_NONE);
		}
	}
}

static void a_write_is_possible_exactly_when_no_step_is_left(void **unused)
{
	for (size_t i = 0; i < reached_count; i++) {
		struct file_state s = reached[i];
		bool is_ready = file_step_for_write(s) == FILE_PROCEED;

		if (s.data == DATA_FAILED)
			assert_int_equal(file_step_for_write(s), FILE_FAIL);
		else if (s.data != DATA_SPILLING)
			assert_int_equal(file_state_apply(&s, FILE_WRITTEN), is_ready);
	}
}

static void a_sync_skips_only_writes_that_nobody_else_can_read(void **unused)
{
	for (const struct file_state *s = reached; s < reached + reached_count; s++) {
		for (unsigned bits = 0; bits < 3u << 5; bits++) {
			const struct sync_context c = {bits >> 5, bits & 1, bits & 2,
						       bits & 4,  bits & 8, bits & 16};
			enum file_step step = file_step_for_sync(*s, c);

			assert_int_equal(step == FILE_FAIL, s->data == DATA_FAILED);
			if (!is_uncommitted(*s))
				continue;
			assert_int_equal(step == FILE_PROCEED,
					 s->name == NAME_REMOVED && !c.has_other_readers);
			assert_int_equal(step == FILE_UPLOAD, s->name == NAME_LINKED && c.writes_through &&
								      c.reason != COMMIT_PERIODIC);
		}
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(uncommitted_writes_and_failures_are_never_forgotten),
		cmocka_unit_test(a_write_is_possible_exactly_when_no_step_is_left),
		cmocka_unit_test(a_sync_skips_only_writes_that_nobody_else_can_read),
	};

	return cmocka_run_group_tests(tests, explore, NULL);
}
