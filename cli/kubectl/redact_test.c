/*
 * No credential survives in a support bundle, and its JSON stays valid.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "cli/kubectl/redact.h"

static void credentials_go_and_the_rest_stays(void **state)
{
	cJSON *pod = json_make(
		"{'annotations':{'last-applied':'hunter2','larder.dev/x':'kept1'},'containers':["
		"{'image':'r/larder-node:1','args':['--kept2'],'env':[{'name':'kept3','value':'hunter2'}]},"
		"{'image':'r/sidecar','args':['-p','hunter2']}],'message':$s,'url':$s}",
		"GET \"https://me:hun/hunter2@kept4/f?X-Amz-Signature=hunter2\" kept5 "
		"Bearer hunter2 AWS_SECRET_ACCESS_KEY=\"hunter2\"",
		"http://kept6/?a\"hunter2\\");

	redact_objects(pod);
	char *text = cJSON_Print(pod), kept[] = "kept1";
	redact_text(text);
	cJSON *again = cJSON_Parse(text);
	assert_non_null(again);
	assert_null(strstr(text, "hunter2"));
	for (; kept[4] <= '6'; kept[4]++)
		assert_non_null(strstr(text, kept));
	cJSON_Delete(again);
	cJSON_Delete(pod);
	cJSON_free(text);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(credentials_go_and_the_rest_stays),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
