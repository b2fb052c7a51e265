#include "cli/kubectl/report.h"

#include "cli/kubectl/test_words.h"

static const char *reported(void (*report)(FILE *, const cJSON *), const char *form)
{
	cJSON *object = json_make(form);
	FILE *f = test_catch();

	assert_non_null(object);
	report(f, object);
	cJSON_Delete(object);
	return test_close(f);
}

static void a_dataset_has_figures_and_conditions(void **state)
{
	assert_string_equal(
		reported(
			report_dataset,
			"{'metadata': {'namespace': 'v', 'name': 'd', 'generation': 2, "
			"'deletionTimestamp': 't'}, 'status': {'version': 3,"
			" 'files': 1200, 'bytes': 2048, 'cachedPercent': 50,"
			" 'bytesFrom': {'source': 1024, 'peer': 5}, 'conditions': ["
			"{'type': 'Ready', 'status': 'True', 'reason': 'Committed', 'observedGeneration': 2},"
			"{'type': 'Synced', 'status': 'False', 'reason': 'SourceDenied', "
			"'message': 'a\\u001b[2J\\nb\\u009b', 'observedGeneration': 1}]}}"),
		"v/d: version 3, 1,200 files, 2.0 KiB, 50% cached; it is being deleted\n"
		"  1.0 KiB came from the sources, 5 B from peers, 0 B from the cache\n"
		"  Ready       True  Committed\n"
		"  Synced      False SourceDenied: a?[2J?b? (of an earlier spec)\n");
}

static void a_dataset_says_when_its_next_sync_is_due(void **state)
{
	assert_string_equal(reported(report_dataset,
				     "{'metadata': {'namespace': 'v', 'name': 'd'}, 'status': {'nextSync': "
				     "{'reason': 'Unchanged', 'withinSeconds': 240}}}"),
			    "v/d: no version yet\n"
			    "  next sync within 4m00s if it is in use; the last syncs found no change\n");
	assert_non_null(strstr(reported(report_dataset, "{'status': {'nextSync': {'reason': 'OnRequest'}}}"),
			       "only kubectl larder sync"));
}

static void a_cache_volume_shows_its_hits_and_evictions(void **state)
{
	assert_string_equal(
		reported(
			report_dataset,
			"{'metadata': {'namespace': 'v', 'name': 'd'}, 'spec': {'write': {'mode': 'Cache'}},"
			" 'status': {'files': 1, 'bytes': 5, 'write': {'cache': {'opens': 3, 'storedFiles': 9,"
			" 'evictedFiles': 5, 'evictedBytes': 2048, 'evictedAgeSeconds': 200, 'expiredFiles': 2,"
			" 'lostFiles': 1}}}}"),
		"v/d: Cache, 1 file, 5 B\n"
		"  hit ratio: 25% (3 opens, 9 files stored)\n"
		"  evicted: 5 files, 2.0 KiB; the last had been unused for 3m20s\n"
		"  expired: 2; lost with their node, data or writer: 1\n");
}

static void a_load_names_what_failed_with_status_and_key(void **state)
{
	assert_string_equal(
		reported(
			report_operation,
			"{'kind': 'DataLoad', 'metadata': {'namespace': 'v', 'name': 'l'}, 'spec': "
			"{'dataset': 'd'}, 'status': {'objectsFailed': 5,"
			" 'conditions': [{'type': 'Complete', 'reason': 'BackOff', 'message': 'attempt 1'}], 'failures': ["
			"{'node': 'n', 'path': 'a\\r', 'key': 'k/a', 'httpStatus': 403, 'message': 'no'},"
			"{'node': 'n', 'path': 'b', 'httpStatus': 404, 'message': 'HTTP 404'}]}}"),
		"dataload/l of v/d: BackOff: attempt 1\n"
		"  /a?: HTTP 403: no (key k/a, node n)\n"
		"  /b: HTTP 404 (node n)\n"
		"  and 3 more\n");
}

static void a_node_tells_what_is_wrong(void **state)
{
	assert_string_equal(
		reported(
			report_node,
			"{'metadata': {'name': 'n'}, 'status': {'bytes': 2048, 'usedBytes': 1024, "
			"'usedPercent': 50, 'version': '1',"
			" 'without': ['a', 'b'], 'conditions': [{'type': 'Ready', 'status': 'True', 'reason': 'Serving'},"
			"{'type': 'Degraded', 'status': 'True', 'reason': 'TierFailed', 'message': '/d'}]}}"),
		"node n: Serving, 1.0 KiB of 2.0 KiB used (50%), version 1, without a, b\n"
		"  Degraded    True  TierFailed: /d\n");
}

static void objects_of_any_shape_are_borne(void **state)
{
	static const char *const forms[] = {
		"null", "[]", "{'status': 1, 'metadata': []}",
		"{'status': {'version': 1e300, 'bytes': 1e300, 'conditions': {'a': 1}, 'without': [1], 'failures': [1]}}"};

	for (size_t i = 0; i < LENGTH(forms); i++) {
		assert_non_null(strchr(reported(report_dataset, forms[i]), '\n'));
		assert_non_null(strchr(reported(report_operation, forms[i]), '\n'));
		assert_non_null(strchr(reported(report_node, forms[i]), '\n'));
	}
}

static void many_names_are_counted(void **state)
{
	cJSON *names = json_make("['one', 'two', 'three']");
	char out[32];

	assert_string_equal(report_names(names, 1, out, sizeof out), "one and 2 more");
	assert_string_equal(report_names(names, 2, out, 7), "one, t");
	cJSON_Delete(names);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_dataset_has_figures_and_conditions),
		cmocka_unit_test(a_dataset_says_when_its_next_sync_is_due),
		cmocka_unit_test(a_cache_volume_shows_its_hits_and_evictions),
		cmocka_unit_test(a_load_names_what_failed_with_status_and_key),
		cmocka_unit_test(a_node_tells_what_is_wrong),
		cmocka_unit_test(objects_of_any_shape_are_borne),
		cmocka_unit_test(many_names_are_counted),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
