#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "common/base/clock.h"
#include "common/kube/kube.h"
#include "operator-shim/cluster/next_sync.h"

#define DELAY(name) LARDER__V1__DATASET_STATUS__SYNC_DELAY__##name

/* Returns whether the status of @object has changed. */
static bool reconcile(cJSON *object, int64_t now_s, uint64_t version, int64_t due_s,
		      Larder__V1__DatasetStatus__SyncDelay delay)
{
	struct status s;

	status_init(&s, object, now_s * NS_PER_S);
	status_number(&s, "version", version);
	next_sync_report(&s,
			 &(Larder__V1__DatasetStatus){.next_sync_ns = due_s * NS_PER_S, .sync_delay = delay});
	bool has_changed = !cJSON_Compare(s.json, s.before, true);
	assert_true(json_put(object, "status", s.json));
	return has_changed;
}

static void only_news_changes_the_status(UNUSED void **state)
{
	CLEANUP(kube_json_free) cJSON *object = json_make("{'metadata': {'generation': 1}}");

	assert_true(reconcile(object, 1003, 1, 1060, DELAY(NO_DELAY)));
	assert_false(reconcile(object, 1004, 1, 1059, DELAY(NO_DELAY)));
	for (int64_t now_s = 1060; now_s < 2000; now_s += 60)
		assert_false(reconcile(object, now_s, 1, now_s + 61, DELAY(NO_DELAY)));
	assert_int_equal(json_number(object, "status.nextSync.withinSeconds"), 60);

	assert_true(reconcile(object, 2000, 1, 2120, DELAY(UNCHANGED)));
	assert_true(reconcile(object, 2120, 1, 3020, DELAY(UNCHANGED)));
	assert_int_equal(json_number(object, "status.nextSync.withinSeconds"), 900);
	assert_false(reconcile(object, 3020, 1, 3920, DELAY(UNCHANGED)));
	assert_true(reconcile(object, 3920, 1, 3950, DELAY(UPLOAD)));
	assert_string_equal(json_text(object, "status.nextSync.reason"), "StoreChanging");
	assert_true(reconcile(object, 3950, 2, 3980, DELAY(UPLOAD)));
	assert_int_equal(json_time(object, "status.nextSync.time"), 3980 * NS_PER_S);
	assert_true(reconcile(object, 3951, 2, 3960, DELAY(UPLOAD)));

	assert_true(reconcile(object, 4000, 2, 0, DELAY(NO_DELAY)));
	assert_null(json_at(object, "status.nextSync"));
}

static void the_node_that_listed_last_is_believed(UNUSED void **state)
{
	const Larder__V1__DatasetStatus idle = {.next_sync_ns = 900},
					synced = {.next_sync_ns = 60, .synced_ns = 1},
					holding = {.next_sync_ns = 90, .sync_delay = DELAY(UPLOAD)};

	assert_ptr_equal(next_sync_choose(NULL, &idle, 50), &idle);
	assert_ptr_equal(next_sync_choose(&idle, &synced, 50), &synced);
	assert_ptr_equal(next_sync_choose(&synced, &idle, 50), &synced);
	assert_ptr_equal(next_sync_choose(&synced, &holding, 70), &holding);
	assert_ptr_equal(next_sync_choose(&holding, &synced, 100), &synced);
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(only_news_changes_the_status),
					   cmocka_unit_test(the_node_that_listed_last_is_believed)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
