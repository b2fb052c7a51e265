/*
 * Rates and ratios from the counters of two overviews.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "cli/console/view.h"

static cJSON *derive(uint64_t epoch, uint64_t read, uint64_t peer, uint64_t store, uint64_t load)
{
	cJSON *before = json_make("{'time_ms':1000,'epoch':7,'datasets':[{'name':'a/b'}]}");
	cJSON *now = json_make(
		"{'time_ms':3000,'epoch':$u,'datasets':[{'name':'a/b','read_bytes':$u,'peer_bytes':$u,"
		"'store_bytes':$u,'load_bytes':$u}]}",
		epoch, read, peer, store, load);

	view_derive(now, before);
	view_restrict(now, NULL);
	cJSON_Delete(before);
	return now;
}

static void a_load_costs_savings_but_is_no_miss(void **state)
{
	cJSON *v = derive(7, 1000, 200, 300, 200);

	assert_int_equal(json_number(v, "total.rates.local"), 350);
	assert_int_equal(json_number(v, "total.rates.peer"), 100);
	assert_int_equal(json_number(v, "total.rates.store"), 150);
	assert_int_equal(json_number(v, "total.hit_percent"), 90);
	assert_int_equal(json_number(v, "total.saved_bytes"), 700);
	cJSON_Delete(v);
}

static void read_ahead_makes_nothing_negative(void **state)
{
	cJSON *v = derive(7, 10, 0, 4000, 0);

	assert_int_equal(json_number(v, "total.rates.local") | json_number(v, "total.hit_percent") |
				 json_number(v, "total.saved_bytes"),
			 0);
	cJSON_Delete(v);
}

static void a_changed_set_of_nodes_gives_no_rate_and_one_miss_no_100_percent(void **state)
{
	cJSON *v = derive(8, UINT64_C(1) << 50, 0, 1, 0);

	assert_null(json_at(v, "total.rates"));
	assert_int_equal(json_number(v, "total.hit_percent"), 99);
	cJSON_Delete(v);
}

static void gateway_latency_is_of_the_last_interval_and_a_tenant_sees_only_its_rows(void **state)
{
	cJSON *before = json_make(
		"{'time_ms':1000,'epoch':7,'gateway':[{'name':'a/b k','requests':10,'waited_us':90000}]}");
	cJSON *now = json_make(
		"{'time_ms':3000,'epoch':7,'gateway':[{'name':'c/d k','dataset':'c/d','requests':1},"
		"{'name':'a/b k','dataset':'a/b','requests':30,'waited_us':92000}]}");
	char tenant[] = "a";

	view_derive(now, before);
	view_restrict(now, &(struct access_key){.namespace_ = tenant});
	const cJSON *uses = json_at(now, "gateway");
	assert_int_equal(cJSON_GetArraySize(uses), 1);
	assert_int_equal(json_number(uses->child, "latency_us"), 100);
	assert_int_equal(json_number(uses->child, "rates.requests"), 10);
	cJSON_Delete(before);
	cJSON_Delete(now);
}

static void a_tenant_learns_that_the_masters_are_down_but_not_where_they_are(void **state)
{
	cJSON *now =
		json_make("{'lacks_masters':true,'problems':[{'dataset':'','message':'10.0.0.1 is down'}]}");
	char tenant[] = "a";

	view_filter(now, &(struct access_key){.namespace_ = tenant});
	view_restrict(now, &(struct access_key){.namespace_ = tenant});
	assert_int_equal(cJSON_GetArraySize(json_at(now, "problems")), 1);
	assert_true(json_is(json_at(now, "problems")->child, "remedy",
			    "Cached reads go on. Tell your administrator."));
	cJSON_Delete(now);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_load_costs_savings_but_is_no_miss),
		cmocka_unit_test(gateway_latency_is_of_the_last_interval_and_a_tenant_sees_only_its_rows),
		cmocka_unit_test(a_tenant_learns_that_the_masters_are_down_but_not_where_they_are),
		cmocka_unit_test(read_ahead_makes_nothing_negative),
		cmocka_unit_test(a_changed_set_of_nodes_gives_no_rate_and_one_miss_no_100_percent),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
