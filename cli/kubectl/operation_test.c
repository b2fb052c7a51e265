#include "cli/kubectl/operation.h"

#include "cli/commands.h"
#include "cli/kubectl/test_words.h"
#include "common/base/mem.h"

static const struct path_list no_list;

static int make(const char *line, const struct path_list *list, cJSON **ret, struct err *err)
{
	struct words w;

	assert_int_equal(test_words(line, &w, NULL), 0);
	return operation_make(&w, list, ret, err);
}

static void assert_spec(const char *line, const struct path_list *list, const char *spec)
{
	cJSON *made = NULL, *wanted = json_make(spec);

	assert_int_equal(make(line, list, &made, NULL), 0);
	assert_true(cJSON_Compare(json_at(made, "spec"), wanted, true));
	assert_string_equal(operation_kind(made), line[0] == 'l' ? "dataload" : "dataevict");
	cJSON_Delete(made);
	cJSON_Delete(wanted);
}

static void words_become_a_spec(void **state)
{
	ProtobufCBinaryData paths[] = {{3, (uint8_t *)"a/*\n"}, {1, (uint8_t *)"\""}};

	assert_spec("load d", &no_list, "{'dataset': 'd', 'ttlAfterFinished': '1d'}");
	assert_spec("evict d:/a/ *.jpg / --ttl none", &no_list,
		    "{'dataset': 'd', 'paths': ['a', 'a/**', '*.jpg', '**']}");
	assert_spec("load d --bandwidth 2MiB/s --backoff-limit 0 --node-selector a.b/c=d,e= --ttl 0 --detach",
		    &no_list,
		    "{'dataset': 'd', 'bandwidth': '2Mi', 'backoffLimit': 0, 'nodeSelector': "
		    "{'a.b/c': 'd', 'e': ''}, 'ttlAfterFinished': '0'}");
	assert_spec("load d --list f --bandwidth 0 --ttl none",
		    &(struct path_list){.paths = paths, .count = 2},
		    "{'dataset': 'd', 'list': ['a/*', '\\'']}");
}

static void wrong_values_are_refused_before_the_cluster_is_asked(void **state)
{
	static const struct {
		const char *line, *words;
	} rows[] = {
		{"load d --bandwidth fast", "is not a size"},
		{"load d --bandwidth 9Ei", "is too large"},
		{"load d --backoff-limit 101", "from 0 to 100"},
		{"load d --ttl soon", "must be a duration"},
		{"load d --ttl 9999d", "at most ten years"},
		{"load d --ttl 9s", "use 10s or more, or --detach"},
		{"evict d --node-selector gpu", "like pool=gpu"},
		{"evict d --node-selector a!=b", "like pool=gpu"},
		{"evict d --node-selector a=b,", "like pool=gpu"},
		{"evict d --node-selector=", "like pool=gpu"},
		{"evict d a[", "\"a[\": "},
		{"evict d a\xff", "use a glob"},
	};
	struct err err = {0};
	cJSON *made = NULL;

	for (size_t i = 0; i < LENGTH(rows); i++) {
		assert_int_equal(make(rows[i].line, &no_list, &made, &err), -EINVAL);
		if (!strstr(err.text, rows[i].words))
			fail_msg("%s: %s", rows[i].line, err.text);
	}
	assert_int_equal(make("load d --list f", &(struct path_list){.count = 4097}, &made, &err), -EINVAL);
	assert_non_null(strstr(err.text, "the limit is 4096"));
	assert_null(made);
}

/* An eviction that had lost its paths would be of everything. */
static void without_memory_nothing_is_made(void **state)
{
	cJSON *made = NULL;
	int r = -ENOMEM;

	for (int64_t n = 0; r == -ENOMEM; n++) {
		mem_fail_after(n, 0);
		r = make("evict d a --node-selector b=c", &no_list, &made, NULL);
		mem_fail_after(-1, 0);
	}
	assert_int_equal(r, 0);
	assert_int_equal(cJSON_GetArraySize(json_at(made, "spec.paths")), 2);
	assert_true(json_is(made, "spec.nodeSelector.b", "c"));
	cJSON_Delete(made);
}

static void a_status_tells_progress_and_outcome(void **state)
{
	static const struct {
		const char *kind, *status;
		int outcome;
		const char *progress;
	} rows[] = {
		{"DataLoad", "null", -1, ""},
		{"DataLoad",
		 "{'objects': 4, 'objectsDone': 1, 'bytes': 4096, 'bytesDone': 1024, 'bytesPerSecond': 512}",
		 -1, "1.0 KiB of 4.0 KiB (25%), 1 of 4 files, 512 B/s, 6s left"},
		{"DataEvict", "{'objects': 4, 'objectsDone': 1, 'bytesFreed': 7}", -1,
		 "1 of 4 files (25%), 7 B evicted"},
		{"DataLoad",
		 "{'objectsDone': 2, 'bytesDone': 9, 'conditions': [{'type': 'Complete', 'status': 'True'}]}",
		 EXIT_GOOD, "2 files, 9 B cached"},
		{"DataEvict", "{'objectsDone': 2, 'conditions': [{'type': 'Failed', 'status': 'True'}]}",
		 EXIT_PARTLY, "2 files, 0 B evicted"},
		{"DataLoad", "{'objectsDone': -2, 'conditions': [7, {'type': 'Failed', 'status': 'True'}]}",
		 EXIT_FAILED, "0 files, 0 B cached"},
	};
	char line[OPERATION_LINE_MAX];

	for (size_t i = 0; i < LENGTH(rows); i++) {
		cJSON *status = json_make(rows[i].status),
		      *object = json_make("{'kind': $s, 'status': $j}", rows[i].kind, status);
		assert_int_equal(operation_outcome(object), rows[i].outcome);
		assert_string_equal(operation_progress(object, line), rows[i].progress);
		cJSON_Delete(status);
		cJSON_Delete(object);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(words_become_a_spec),
		cmocka_unit_test(wrong_values_are_refused_before_the_cluster_is_asked),
		cmocka_unit_test(without_memory_nothing_is_made),
		cmocka_unit_test(a_status_tells_progress_and_outcome),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
