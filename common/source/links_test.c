#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "common/base/attr.h"
#include "common/source/links.h"

enum { GREEDY = 1, CALM = 2, REQUESTS = 16 };

/* The calm dataset receives some bytes. Returns when that period ends. */
static int64_t pass_period(int64_t now_ns)
{
	links_count(SHARE_DOWNLOADS, CALM, 1000, now_ns + LINKS_PERIOD_NS);
	return now_ns + LINKS_PERIOD_NS;
}

static void a_limit_outlasts_a_period_without_downloads_but_ends(UNUSED void **state)
{
	int64_t now_ns = NS_PER_S;

	links_begin(SHARE_DOWNLOADS, CALM, now_ns);
	for (int i = 0; i < REQUESTS; i++)
		links_begin(SHARE_DOWNLOADS, GREEDY, now_ns);
	links_count(SHARE_DOWNLOADS, GREEDY, UINT64_C(1000) * REQUESTS, now_ns);
	now_ns = pass_period(now_ns);
	assert_in_range(links_limit(SHARE_DOWNLOADS, GREEDY), 1, REQUESTS / 2);

	for (int i = 0; i < REQUESTS; i++)
		links_end(SHARE_DOWNLOADS, GREEDY, now_ns);
	now_ns = pass_period(now_ns);
	assert_in_range(links_limit(SHARE_DOWNLOADS, GREEDY), 1, REQUESTS / 2);

	for (int period = 0; period < 20; period++)
		now_ns = pass_period(now_ns);
	assert_int_equal(links_limit(SHARE_DOWNLOADS, GREEDY), UINT32_MAX);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_limit_outlasts_a_period_without_downloads_but_ends)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
