/* Secrets of the API server, which must be read like those of a Dataset file. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "common/dataset/secret.h"
#include "common/kube/json.h"
#include "common/kube/objects.h"

#define VALUE(key) "\"" key "\": \"YQ==\""
#define AWS_KEYS   VALUE("AWS_ACCESS_KEY_ID") "," VALUE("AWS_SECRET_ACCESS_KEY")

static void format_secret(const char *data, char out[1024])
{
	(void)snprintf(out, 1024,
		       "{\"apiVersion\": \"v1\", \"kind\": \"Secret\", \"metadata\": {\"namespace\": \"n\", "
		       "\"name\": \"s\", \"labels\": {\"" KUBE_CREDENTIALS_LABEL
		       "\": \"\"}}, \"data\": {%s}}",
		       data);
}

static int read_from_api(const char *text, struct secret **ret, struct err *err)
{
	cJSON *answer = cJSON_Parse(text);
	int r = kube_secret_read(answer, ret, err);

	cJSON_Delete(answer);
	return r;
}

static size_t count_values(const struct secret *s)
{
	size_t count = 0;

	for (size_t i = 0; i < SECRET_KEY_COUNT; i++)
		count += s->value[i] != NULL;
	return count;
}

static void keys_of_other_programs_are_left_out(void **state)
{
	static const struct {
		const char *data;
		size_t kept;
	} rows[] = {
		{VALUE("AWS_DEFAULT_REGION") "," AWS_KEYS "," VALUE("AWS_REGION"), 2},
		{AWS_KEYS "," VALUE("GH_TOKEN") "," VALUE("DB_PASSWORD"), 2},
		{AWS_KEYS ", \"AWS_SESSION_TOKEN\": \"\", \"binary\": \"AAA=\"", 2},
		{VALUE("AWS_REGION") "," VALUE("ca.crt"), 1},
	};
	char text[1024];

	for (size_t i = 0; i < LENGTH(rows); i++) {
		CLEANUP(secret_free) struct secret *s = NULL;
		CLEANUP(dataset_file_free) struct dataset_file *f = NULL;
		format_secret(rows[i].data, text);
		assert_int_equal(read_from_api(text, &s, NULL), 0);
		assert_int_equal(count_values(s), rows[i].kept);
		assert_int_equal(dataset_file_parse("f", text, strlen(text), &f, NULL), 0);
		assert_int_equal(count_values(f->secrets[0]), rows[i].kept);
	}
}

static void mistyped_credentials_are_refused(void **state)
{
	static const char *const rows[][2] = {
		{VALUE("AWS_REGION") "," VALUE("AWS_ACCES_KEY_ID"), "did you mean \"AWS_ACCESS_KEY_ID\"?"},
		{AWS_KEYS "," VALUE("AWS_SESION_TOKEN"), "did you mean \"AWS_SESSION_TOKEN\"?"},
		{AWS_KEYS "," VALUE("HF_TOKNE"), "did you mean \"HF_TOKEN\"?"},
		{VALUE("AWS_ACCESS_KEY_ID") "," VALUE("AWS_SECRET"), "without \"AWS_SECRET_ACCESS_KEY\""},
		{VALUE("AWS_REGION"), "Larder expects credentials under the keys AWS_ACCESS_KEY_ID, "},
		{VALUE("HF_TOKEN") "," VALUE("AWS_SECRET_KEY"), "unknown key \"AWS_SECRET_KEY\""},
		{VALUE("accesskey") "," VALUE("ca.crt"), "unknown key \"accesskey\""},
		{VALUE("AWS_SESSION_TOKEN") "," VALUE("id"), "unknown key \"id\""},
		{VALUE("ca.crt") ", \"AWS_ACCESS_KEY_ID\": \"\"", "is empty"},
	};
	char text[1024];

	for (size_t i = 0; i < LENGTH(rows); i++) {
		struct secret *s = NULL;
		struct dataset_file *f = NULL;
		struct err of_api = {0}, of_file = {0};
		format_secret(rows[i][0], text);
		assert_int_equal(read_from_api(text, &s, &of_api), -EINVAL);
		assert_non_null(strstr(of_api.text, rows[i][1]));
		assert_int_equal(dataset_file_parse("f", text, strlen(text), &f, &of_file), -EINVAL);
		assert_non_null(strstr(of_file.text, rows[i][1]));
	}
}

static void string_data_may_hold_the_credentials(void **state)
{
	static const char text[] = "{apiVersion: v1, kind: Secret, metadata: {name: s},"
				   " data: {AWS_REGION: YQ==}, stringData: {token: a}}";
	CLEANUP(dataset_file_free) struct dataset_file *f = NULL;

	assert_int_equal(dataset_file_parse("f", text, strlen(text), &f, NULL), 0);
	assert_string_equal(f->secrets[0]->value[SECRET_TOKEN], "a");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(keys_of_other_programs_are_left_out),
		cmocka_unit_test(mistyped_credentials_are_refused),
		cmocka_unit_test(string_data_may_hold_the_credentials),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
