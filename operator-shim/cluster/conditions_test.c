#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/base/clock.h"
#include "common/kube/kube.h"
#include "operator-shim/cluster/conditions.h"

static void a_transition_is_a_change_of_truth_alone(UNUSED void **state)
{
	CLEANUP(kube_json_free)
	cJSON *object = json_make("{'metadata': {'generation': 3}, 'status': 'nonsense'}");
	struct status s;

	status_init(&s, object, 60 * NS_PER_S);
	status_condition(&s, "Ready", false, REASON_Listing, "%d so far", 1);
	status_condition(&s, "Stalled", true, REASON_Invalid, "no");
	assert_true(json_put(object, "status", s.json));

	const cJSON *before = json_at(object, "status");
	status_init(&s, object, 120 * NS_PER_S);
	status_condition(&s, "Ready", false, REASON_Listing, "%d so far", 2);
	assert_false(condition_is_news(condition_find(s.json, "Ready"), before));
	status_condition(&s, "Ready", false, REASON_SourceDenied, "403");
	assert_true(condition_is_news(condition_find(s.json, "Ready"), before));
	assert_int_equal(json_time(condition_find(s.json, "Ready"), "lastTransitionTime"), 60 * NS_PER_S);
	status_condition(&s, "Ready", true, REASON_Committed, "yes");
	status_no_condition(&s, "Stalled");
	assert_int_equal(json_time(condition_find(s.json, "Ready"), "lastTransitionTime"), 120 * NS_PER_S);
	assert_int_equal(json_number(condition_find(s.json, "Ready"), "observedGeneration"), 3);
	assert_int_equal(cJSON_GetArraySize(json_at(s.json, "conditions")), 1);
	assert_true(condition_holds(s.json, "Ready") && !s.failed);
	status_done(&s);
}

static void what_is_set_twice_is_no_transition(UNUSED void **state)
{
	CLEANUP(kube_json_free) cJSON *object = json_make("{'metadata': {'generation': 1}}");
	struct status s;

	status_init(&s, object, 60 * NS_PER_S);
	status_condition(&s, "Degraded", true, REASON_ClaimTaken, "taken");
	assert_true(json_put(object, "status", s.json));

	status_init(&s, object, 120 * NS_PER_S);
	status_condition(&s, "Degraded", false, REASON_Healthy, "%s", "");
	status_condition(&s, "Degraded", true, REASON_ClaimTaken, "taken");
	assert_true(cJSON_Compare(s.json, json_at(object, "status"), true));
	status_done(&s);
}

static void sizes_are_quantities_of_few_digits(UNUSED void **state)
{
	static const struct {
		uint64_t bytes;
		const char *text;
	} rows[] = {{0, "0"},
		    {1023, "1023"},
		    {1536, "1.5Ki"},
		    {(1 << 20) - 1, "1Mi"},
		    {10444, "10Ki"},
		    {UINT64_C(137) << 30, "137Gi"},
		    {UINT64_MAX, "16Ei"}};
	struct status s;

	status_init(&s, NULL, 0);
	for (size_t i = 0; i < LENGTH(rows); i++) {
		status_size(&s, "size", rows[i].bytes);
		assert_string_equal(json_text(s.json, "size"), rows[i].text);
	}
	status_done(&s);
}

/* A key of a store ends up in messages, and the API server reads what is applied as YAML. */
static void any_bytes_make_a_message(UNUSED void **state)
{
	struct status s;

	status_init(&s, NULL, 0);
	status_condition(&s, "Ready", false, REASON_SourceFailed, "%s", "'$s\" \xff \x7f \xc3\xa4");
	assert_string_equal(json_text(condition_find(s.json, "Ready"), "message"), "'$s\" ? ? \xc3\xa4");
	status_done(&s);
}

static bool is_same_message(const char *a, const char *b)
{
	return memcmp(event_note_hash(a).bytes, event_note_hash(b).bytes, sizeof(struct hash256)) == 0;
}

static void request_ids_do_not_make_another_message(UNUSED void **state)
{
	assert_true(
		is_same_message("HTTP 403 (request id A1); retrying", "HTTP 403 (request id B22); retrying"));
	assert_true(is_same_message("HTTP 403; request a-1", "HTTP 403; request b-22"));
	assert_true(is_same_message("HTTP 403 (request id A", "HTTP 403 (request id "));
	assert_false(is_same_message("HTTP 403 (request id A1)", "HTTP 503 (request id A1)"));
	assert_false(is_same_message("HTTP 403; request a-1; on n1", "HTTP 403; request a-1; on n2"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_transition_is_a_change_of_truth_alone),
		cmocka_unit_test(what_is_set_twice_is_no_transition),
		cmocka_unit_test(sizes_are_quantities_of_few_digits),
		cmocka_unit_test(any_bytes_make_a_message),
		cmocka_unit_test(request_ids_do_not_make_another_message),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
