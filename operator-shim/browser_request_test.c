#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "common/kube/json.h"
#include "operator-shim/browser_request.h"

static void a_request_is_about_one_dataset_and_names_no_file(UNUSED void **state)
{
	static const struct {
		const char *args, *namespace_; /* NULL: it is refused */
	} rows[] = {
		{"'ls', 'a/data:/dir/x', '--long', '--output=json'", "a"},
		{"'where', 'b/data:/', '--after=--instance'", "b"},
		{"'du', 'b/data:/'", "b"},
		{"'top', '--namespace=b'", "b"},
		{"'lost', 'a/data', '--remove'", "a"},
		{"'cat', 'a/data:/x'", NULL},
		{"'stat', 'a/data@1:/x'", "a"},
		{"'load', 'a/data@1:/x', '--bandwidth=1Mi'", "a"},
		{"'load', 'a/data@1:/x', '--list=/etc/passwd'", NULL},
		{"'snapshot', 'restore', 'a/data@daily-1:/x', '--to=a/new:/'", "a"},
		{"'snapshot', 'restore', 'a/data@daily-1:/x', 'new'", NULL},
		{"'snapshot', 'restore', 'a/data@daily-1:/x', 'b/new:/'", NULL},
		{"'ls'", NULL},
		{"'ls', 'data:/a/x'", NULL},
		{"'ls', 'a/../b/data'", NULL},
		{"'ls', 'a/data', 'b/data'", NULL},
		{"'ls', 'a/data', '--instance=other'", NULL},
		{"'pending', 'a/data:/x', '--save=-'", NULL},
		{"'ls', 'a/data', []", NULL},
		{"'cp', 'a/data:/x', 'a/other:/y', '--recursive', '--yes'", "a"},
		{"'cp', 'a/data:/x', 'b/other:/y'", NULL},
		{"'cp', 'a/data:/x', 'other'", NULL},
		{"'undelete', 'a/data:/x', '--at=1h ago', '--to=a/data:/y'", "a"},
		{"'undelete', 'a/data:/x', '--to=data:/y'", NULL},
		{"'snapshot', 'restore', 'a/data', 'daily-1', 'a/new:/', '--path=x'", "a"},
		{"'snapshot', 'restore', 'a/data', 'daily-1', 'new'", NULL},
		{"'snapshot', '--instance=x', 'a/data'", NULL},
		{"'snapshot', 'list'", NULL},
		{"'ls', 'a/data@2027-01-04 15:04:/x'", "a"},
		{"'cp', 'a/data@daily-1:/x', 'a/data:/y', '--merge', '--dry-run'", "a"},
		{"'diff', 'a/data', '2027-01-04T15:04:05Z', 'snapshot=Daily'", "a"},
		{"'diff', 'a/data@1:/x', '--output=json'", "a"},
		{"'diff', 'a/data@1', '--output=json', 'other'", NULL},
		{"'diff', 'a/data@1', 'other'", NULL},
		{"'diff', 'a/data:/', 'other'", NULL},
		{"'diff', 'a/data', 'other@1'", NULL},
		{"'diff', 'a/data', 'other:/x'", NULL},
		{"'snapshot', 'create', 'a/data', 'b/other'", NULL},
	};
	char form[128], text[128];

	for (size_t i = 0; i < LENGTH(rows); i++) {
		struct browser_request q;
		(void)snprintf(form, sizeof form, "{'args': [%s]}", rows[i].args);
		CLEANUP(kube_json_free) cJSON *json = json_make(form);
		assert_true(cJSON_PrintPreallocated(json, text, sizeof text, false));
		assert_int_equal(browser_request_parse(text, strlen(text), &q, NULL),
				 rows[i].namespace_ ? 0 : -EINVAL);
		if (rows[i].namespace_)
			assert_string_equal(q.namespace_, rows[i].namespace_);
		(void)kube_json_free(q.json);
	}
}

static int check(const char *user, const char *audience, bool authenticated)
{
	CLEANUP(kube_json_free)
	cJSON *review =
		json_make("{'status': {'authenticated': $j, 'audiences': [$s], 'user': {'username': $s}}}",
			  &(const cJSON){.type = authenticated ? cJSON_True : cJSON_False}, audience, user);

	return browser_check_review(review, "a", NULL);
}

static void only_an_account_of_the_namespace_is_let_in(UNUSED void **state)
{
	assert_int_equal(check("system:serviceaccount:a:default", "larder-browser", true), 0);
	assert_int_equal(check("system:serviceaccount:a:default", "larder-browser", false), -EACCES);
	assert_int_equal(check("system:serviceaccount:a:default", "larder", true), -EACCES);
	assert_int_equal(check("system:serviceaccount:ab:default", "larder-browser", true), -EACCES);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_request_is_about_one_dataset_and_names_no_file),
		cmocka_unit_test(only_an_account_of_the_namespace_is_let_in),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
