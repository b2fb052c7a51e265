#include "cli/kubectl/browser.h"
#include "cli/kubectl/refusal.h"
#include "cli/kubectl/test_words.h"
#include "common/base/mem.h"

static void a_response_has_output_warnings_and_an_error(void **state)
{
	static const struct {
		const char *response;
		int result;
		const char *output, *shown, *error;
	} rows[] = {
		{"0\nout\n", 0, "out\n", "", ""},
		{"1\nlarder: no\nmore\n", REFUSAL_SHOWN, NULL, "kubectl larder: no\nmore\n", "no"},
		{"0 0\nout\n", 0, "out\n", "", ""},
		{"0 6\nwarn\x1b\nout\n", 0, "out\n", "warn?\n", ""},
		{"1 21\nplan\nlarder: no\nhint\nout\n", REFUSAL_SHOWN, "out\n",
		 "plan\nkubectl larder: no\nhint\n", "no"},
		{"1 24\nlarder: no:\n  larder cp\n", REFUSAL_SHOWN, "",
		 "kubectl larder: no:\n  kubectl larder cp\n", "no:"},
		{"1 7\nplan\nno", -EREMOTE, "", "plan\n", "no"},
		{"1 0\n", -EREMOTE, "", "", "larder has failed"},
		{"0 9\nshort", -EPROTO, NULL, "", "larder-browser returned \"0 9\nshort\""},
		{"", -EPROTO, NULL, "", "larder-browser returned \"\""},
	};

	for (size_t i = 0; i < LENGTH(rows); i++) {
		CLEANUP(free_str) char *output = NULL;
		struct err err = {0};
		FILE *shown = test_catch();
		assert_int_equal(browser_read_response(rows[i].response, shown, &output, &err),
				 rows[i].result);
		assert_string_equal(test_close(shown), rows[i].shown);
		assert_string_equal(output ? output : "(none)", rows[i].output ? rows[i].output : "(none)");
		assert_string_equal(err.text, rows[i].error);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(a_response_has_output_warnings_and_an_error)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
