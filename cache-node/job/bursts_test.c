#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "cache-node/job/bursts.h"
#include "common/base/clock.h"
#include "common/base/mem.h"

static void deletions_stand_apart_from_a_steady_writer(void **state)
{
	CLEANUP(bursts_free) struct bursts *b = bursts_new();
	Larder__V1__FileVersionsReply *reply = mem_alloc(sizeof *reply);

	larder__v1__file_versions_reply__init(reply);
	for (int64_t second = 100; second < 110; second++)
		assert_int_equal(bursts_add(b, "log", second * NS_PER_S, FILE_REPLACED), 0);
	assert_int_equal(bursts_add(b, "run/ab/2", 111 * NS_PER_S, FILE_DELETED), 0);
	assert_int_equal(bursts_add(b, "run/a/1", 110 * NS_PER_S + 5 * NS_PER_MS, FILE_DELETED), 0);
	assert_int_equal(bursts_add(b, "run/empty", 110 * NS_PER_S + 3 * NS_PER_MS, DIRECTORY_DELETED), 0);
	assert_int_equal(bursts_add(b, "alone", 120 * NS_PER_S, DIRECTORY_DELETED), 0);
	assert_int_equal(bursts_add(b, "old", 7 * NS_PER_S, FILE_DELETED), 0);
	assert_int_equal(bursts_report(b, 2, reply), 0);
	assert_true(reply->n_bursts == 2 && reply->more);
	const Larder__V1__ChangeBurst *newest = reply->bursts[0];
	assert_true(newest->deleted == 2 && !newest->replaced && reply->bursts[1]->replaced == 10);
	assert_int_equal(newest->before_ns, 110 * NS_PER_S + 2 * NS_PER_MS);
	assert_int_equal(newest->path.len, 3);
	larder__v1__file_versions_reply__free_unpacked(reply, NULL);
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(deletions_stand_apart_from_a_steady_writer)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
