#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "common/kube/kube.h"
#include "operator-shim/cluster/resources.h"

static bool advances(const char *first, const char *second)
{
	CLEANUP(kube_json_free) cJSON *a = cJSON_Parse(first);
	CLEANUP(kube_json_free) cJSON *b = cJSON_Parse(second);
	CLEANUP(kube_json_free)
	cJSON *pod = json_make("{'status': {'initContainerStatuses': [{'state': $j}, {'state': $j}]}}", a, b);

	assert_non_null(pod);
	return resource_init_advances(pod);
}

static void any_failed_init_container_stops_a_pod(UNUSED void **state)
{
	const char *running = "{\"running\": {}}", *done = "{\"terminated\": {\"reason\": \"Completed\"}}",
		   *next = "{\"waiting\": {\"reason\": \"PodInitializing\"}}",
		   *failed = "{\"terminated\": {\"reason\": \"Error\"}}",
		   *loops = "{\"waiting\": {\"reason\": \"CrashLoopBackOff\"}}";

	assert_true(advances(running, next));
	assert_true(advances(done, next));
	assert_true(advances(done, running));
	assert_true(advances(done, done));
	assert_false(advances(next, next));
	assert_false(advances(loops, next));
	assert_false(advances(done, failed));
	assert_false(advances(done, loops));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(any_failed_init_container_stops_a_pod),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
