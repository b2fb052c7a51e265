#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "common/base/attr.h"
#include "common/master/way_back.h"

static void the_survivor_with_the_shorter_log_is_not_named(void **state)
{
	static const struct {
		uint64_t committed, logged, logged_term;
		bool better;
	} survivors[] = {
		{0, 0, 0, true},                         /* any is better than none */
		{90, 100, 2, true},  {95, 95, 2, false}, /* it has heard of more commits, and lacks entries */
		{90, 100, 2, false}, {90, 200, 1, false}, /* what a deposed leader took */
		{90, 91, 3, true},
	};
	struct way_best best = {.any = false};

	for (size_t i = 0; i < LENGTH(survivors); i++) {
		Larder__V1__GroupReply g = LARDER__V1__GROUP_REPLY__INIT;
		g.committed = survivors[i].committed;
		g.logged = survivors[i].logged;
		g.logged_term = survivors[i].logged_term;
		assert_int_equal(way_back_is_better(&g, &best), survivors[i].better);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_survivor_with_the_shorter_log_is_not_named),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
