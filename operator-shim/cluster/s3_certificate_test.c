#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "common/base/base64.h"
#include "common/base/mem.h"
#include "operator-shim/cluster/internal.h"

#define START_S INT64_C(1800000000)

static const char *file(const cJSON *values, const char *name)
{
	return json_string(json_member(values, name));
}

/* The values after a round of the operator on a Secret with the values @before, but without @removed. */
static cJSON *after_round(const cJSON *before, const char *removed, int64_t seconds)
{
	CLEANUP(kube_json_free) cJSON *secret = json_make("{'data': {}}");
	cJSON *values = cJSON_CreateObject();

	json_for_each (one, before) {
		CLEANUP(free_str)
		char *encoded = base64_encode(one->valuestring, strlen(one->valuestring), false);

		if (strcmp(one->string, removed) != 0)
			assert_true(json_put(cJSON_GetObjectItem(secret, "data"), one->string,
					     cJSON_CreateString(encoded)));
	}
	assert_int_equal(s3_certificate_keep("larder", START_S + seconds, secret, values, NULL), 0);
	return values;
}

static void the_bundle_has_both_authorities_before_and_after_the_switch(UNUSED void **state)
{
	CLEANUP(kube_json_free) cJSON *first = after_round(NULL, "", 0);
	CLEANUP(kube_json_free) cJSON *same = after_round(first, "", 1000);
	CLEANUP(kube_json_free) cJSON *announced = after_round(same, "tls.key", 2000);
	CLEANUP(kube_json_free) cJSON *asked_again = after_round(announced, "tls.key", 2100);
	CLEANUP(kube_json_free) cJSON *waiting = after_round(asked_again, "", 2179);
	CLEANUP(kube_json_free) cJSON *switched = after_round(waiting, "", 2180);
	CLEANUP(kube_json_free) cJSON *done = after_round(switched, "", 2480);
	CLEANUP(free_str) char *both = mem_printf("%s%s", file(first, "ca.crt"), file(done, "ca.crt"));

	assert_true(cJSON_Compare(first, same, true) && cJSON_Compare(announced, waiting, true));
	assert_string_equal(file(waiting, "tls.key"), file(first, "tls.key"));
	assert_string_equal(file(waiting, "tls.crt"), file(first, "tls.crt"));
	assert_string_equal(file(waiting, "ca.crt"), both);
	assert_string_equal(file(switched, "ca.crt"), both);
	assert_string_not_equal(file(switched, "tls.key"), file(first, "tls.key"));
	assert_string_equal(file(done, "tls.crt"), file(switched, "tls.crt"));
	json_for_each (one, done)
		assert_string_not_equal(one->valuestring, file(first, "tls.key"));
}

static void without_the_certificate_all_is_replaced_at_once(UNUSED void **state)
{
	CLEANUP(kube_json_free) cJSON *first = after_round(NULL, "", 0);
	CLEANUP(kube_json_free) cJSON *second = after_round(first, "tls.crt", 10);

	assert_null(strstr(file(second, "ca.crt"), file(first, "ca.crt")));
	assert_string_not_equal(file(second, "tls.key"), file(first, "tls.key"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_bundle_has_both_authorities_before_and_after_the_switch),
		cmocka_unit_test(without_the_certificate_all_is_replaced_at_once),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
