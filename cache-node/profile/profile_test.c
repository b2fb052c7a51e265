#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <cmocka.h>

#include "cache-node/profile/profile.h"
#include "common/kube/json.h"

static void totals_outlast_the_room_for_paths(UNUSED void **state)
{
	char key[32];

	assert_int_equal(profile_start(1, "a/data", 600, NULL), 0);
	for (int i = 0; i < 10000; i++) {
		(void)snprintf(key, sizeof key, "%d/file", i);
		profile_note_request("a/data", key, SOURCE_REQUEST_GET);
		profile_note_request("b/data", key, SOURCE_REQUEST_GET);
	}
	struct profile_op *unfinished = profile_begin("a/data", "read", "", "file");
	cJSON *datasets = profile_collect(1);
	profile_end(unfinished);
	assert_int_equal(cJSON_GetArraySize(datasets), 1);
	assert_int_equal(json_number(json_first(datasets), "requests.GET"), 10000);
	assert_int_equal(json_number(json_first(datasets), "calls"), 1);
	assert_true(cJSON_IsTrue(json_at(json_first(datasets), "omitsPaths")));
	assert_false(profile_is_on);
	cJSON_Delete(datasets);
}

static void one_namespace_leaves_room_for_another(UNUSED void **state)
{
	for (uint64_t id = 1; id <= 4; id++)
		assert_int_equal(profile_start(id, "a/data", 600, NULL), id < 4 ? 0 : -EBUSY);
	assert_int_equal(profile_start(4, "b/data", 600, NULL), 0);
	for (uint64_t id = 1; id <= 4; id++)
		cJSON_Delete(profile_collect(id));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(totals_outlast_the_room_for_paths),
		cmocka_unit_test(one_namespace_leaves_room_for_another),
	};
	return cmocka_run_group_tests_name("profile", tests, NULL, NULL);
}
