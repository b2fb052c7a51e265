#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>
#include <errno.h>

#include "common/base/base64.h"
#include "common/base/etag.h"

#define MD5 "d41d8cd98f00b204e9800998ecf8427e"

static void only_exact_forms_are_kept(void **state)
{
	static const char *const kept[] = {MD5, MD5 "-1", MD5 "-10000", MD5 "-65535", NULL};
	static const char *const unknown[] = {
		"",       "d41d",    MD5 "-",      MD5 "-0", MD5 "-01",
		MD5 "+1", MD5 "-1x", MD5 "-65537", MD5 MD5,  "D41D8CD98F00B204E9800998ECF8427E",
		NULL};
	char text[ETAG_TEXT_SIZE];

	for (size_t i = 0; kept[i]; i++) {
		const struct etag e = etag_parse(kept[i], strlen(kept[i]));
		etag_format(&e, text);
		assert_string_equal(text, kept[i]);
	}
	for (size_t i = 0; unknown[i]; i++) {
		const struct etag e = etag_parse(unknown[i], strlen(unknown[i]));
		assert_false(etag_is_known(&e));
	}
}

static void base64_must_hold_an_md5(void **state)
{
	const struct etag expected = etag_parse(MD5, 32),
			  right = etag_from_base64("1B2M2Y8AsgTpgAmY7PhCfg=="),
			  too_long = etag_from_base64("1B2M2Y8AsgTpgAmY7PhCfgAA");

	assert_true(etag_equal(&right, &expected));
	assert_false(etag_is_known(&too_long));
}

static void base64_is_decoded_whole_or_refused(void **state)
{
	static const char *const bad[] = {
		"QQ", "QQ=", "Q===", "QQ==QQ==", "QUJD-QUJD", "QU_D", "QUJ\xc3", "=QUJ"};
	char out[BASE64_DECODED_MAX(16)];
	size_t len;

	assert_int_equal(base64_decode(" QU\r\nJD\tRA==\n", out, &len), 0);
	assert_int_equal(len, 4);
	assert_memory_equal(out, "ABCD", 4);
	assert_int_equal(base64_decode("", out, &len), 0);
	assert_int_equal(len, 0);
	for (size_t i = 0; i < LENGTH(bad); i++)
		assert_int_equal(base64_decode(bad[i], out, &len), -EINVAL);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(only_exact_forms_are_kept),
		cmocka_unit_test(base64_must_hold_an_md5),
		cmocka_unit_test(base64_is_decoded_whole_or_refused),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
