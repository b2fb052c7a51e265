/*
 * The OTEL_* variables, traceparent and the sampler.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "common/base/bytes.h"
#include "common/base/rng.h"
#include "common/trace/settings.h"

#define IDS "4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7"

static struct trace_settings settings;
static struct err err;

static int read_with(const char *name, const char *value)
{
	assert_false(clearenv() || setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://c:4318/", 1) ||
		     setenv(name, value, 1));
	return trace_settings_read(getenv, &settings, &err);
}

static void only_the_general_endpoint_gets_a_path(void **state)
{
	static const char *const cases[][3] = {
		{"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "", "http://c:4318/v1/traces"},
		{"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "https://t/in", "https://t/in"},
		{"OTEL_EXPORTER_OTLP_ENDPOINT", "https://t/otlp", "https://t/otlp/v1/traces"},
		{"OTEL_EXPORTER_OTLP_ENDPOINT", "", ""},
		{"OTEL_SDK_DISABLED", "TRUE", ""},
		{"OTEL_TRACES_EXPORTER", "none", ""},
	};

	for (size_t i = 0; i < LENGTH(cases); i++) {
		assert_int_equal(read_with(cases[i][0], cases[i][1]), 0);
		assert_string_equal(settings.url, cases[i][2]);
	}
}

static void a_wrong_value_is_refused_by_its_name_and_not_shown(void **state)
{
	static const char *const cases[][2] = {
		{"OTEL_EXPORTER_OTLP_ENDPOINT", "file:///x"},
		{"OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"},
		{"OTEL_EXPORTER_OTLP_HEADERS", "key=a%0D%0Ab"},
		{"OTEL_EXPORTER_OTLP_HEADERS", "hunter2"},
		{"OTEL_RESOURCE_ATTRIBUTES", "=x"},
		{"OTEL_BSP_MAX_QUEUE_SIZE", "0"},
		{"OTEL_BSP_SCHEDULE_DELAY", "5s"},
	};

	for (size_t i = 0; i < LENGTH(cases); i++) {
		assert_true(read_with(cases[i][0], cases[i][1]) < 0);
		assert_non_null(strstr(err.text, cases[i][0]));
		assert_null(strstr(err.text, cases[i][1]));
	}
}

static void headers_are_trimmed_and_decoded(void **state)
{
	assert_int_equal(read_with("OTEL_EXPORTER_OTLP_HEADERS", " a = Basic%20eA== ,,b=%2C%\n"), 0);
	assert_int_equal(settings.headers.count, 2);
	assert_string_equal(settings.headers.keys[0], "a");
	assert_string_equal(settings.headers.values[0], "Basic eA==");
	assert_string_equal(settings.headers.values[1], ",%");
}

static void traceparent_follows_the_standard(void **state)
{
	static const char *const invalid[] = {"",
					      "00",
					      "00-" IDS,
					      "ff-" IDS "-01",
					      "00-" IDS "-01-",
					      "00-" IDS "-0A",
					      "01-" IDS "-01x",
					      "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
					      "00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01"};

	for (size_t i = 0; i < LENGTH(invalid); i++)
		assert_int_equal(traceparent_parse(invalid[i]).state, TRACE_NONE);
	assert_int_equal(traceparent_parse("00-" IDS "-02").state, TRACE_DROPPED);
	assert_int_equal(traceparent_parse("00-" IDS "-03").state, TRACE_SAMPLED);
	assert_int_equal(traceparent_parse("01-" IDS "-01-more").state, TRACE_SAMPLED);
}

static void the_sampler_keeps_its_share(void **state)
{
	struct trace_context c = {.state = TRACE_NONE};
	struct rng rng = rng_seeded(1);
	unsigned kept = 0;

	for (int i = 0; i < 100000; i++) {
		put_le64(c.trace_id + 8, rng_next(&rng));
		kept += trace_is_sampled(&c, 0.01);
		assert_true(trace_is_sampled(&c, 1) && !trace_is_sampled(&c, 0));
	}
	assert_in_range(kept, 900, 1100);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(only_the_general_endpoint_gets_a_path),
		cmocka_unit_test(a_wrong_value_is_refused_by_its_name_and_not_shown),
		cmocka_unit_test(headers_are_trimmed_and_decoded),
		cmocka_unit_test(traceparent_follows_the_standard),
		cmocka_unit_test(the_sampler_keeps_its_share),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
