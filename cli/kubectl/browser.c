#include "cli/kubectl/browser.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "api/browser.h"
#include "api/volume.h"
#include "cli/kubectl/refusal.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/base/text_file.h"

#define SPARE_S 30 /* so that the browser's own timeout is reported */

/* Whoever may create it could also run a pod that mounts the namespace's datasets. No other service accepts it. */
static int create_token(const struct words *w, const struct target *t, char **ret, struct err *err)
{
	static const char audience[] = "--audience=" BROWSER_NAME;
	const struct kubectl_call call = {
		.namespace_ = t->tenant, .args = {"create", "token", t->account, audience, "--duration=10m"}};
	int r = kubectl_text(w, &call, ret, err);

	if (!r)
		(*ret)[strcspn(*ret, "\n")] = 0;
	return r;
}

/* The caller wipes it; NULL: out of memory. Not by json_make(), which changes paths that are not UTF-8. */
static char *format_request(const struct target *t, const char *token, const char *const *args)
{
	CLEANUP(cJSON_Delete)
	cJSON *request = json_make("{'token': $s, 'tenant': $s, 'volume': $s, 'stderr': true, 'args': []}",
				   token, t->tenant, t->volume);

	for (; *args; args++)
		if (!json_put(cJSON_GetObjectItem(request, "args"), NULL, cJSON_CreateString(*args)))
			return NULL;
	char *printed = cJSON_PrintUnformatted(request), *text = printed ? mem_strdup(printed) : NULL;
	cJSON_free(printed);
	return text;
}

/* A refused request, and any request to an older browser, gets a response without the length of the standard error. */
int browser_read_response(const char *response, FILE *errors, char **ret, struct err *err)
{
	bool has_failed = *response == '1';
	char *end = NULL;

	if (text_after(response, "0\n"))
		return (*ret = mem_strdup(response + 2)) ? 0 : -ENOMEM;
	if (text_after(response, "1\n"))
		return refusal_relay(errors, response + 2, 0, err);
	size_t len = text_after(response, has_failed ? "1 " : "0 ") ? strtoul(response + 2, &end, 10) : 0;
	if (!end || *end != '\n' || len > strlen(end + 1))
		return err_set(err, -EPROTO, BROWSER_NAME " returned \"%.80s\"", response);
	CLEANUP(free_str) char *said = mem_strndup(end + 1, len);
	if (!said || !(*ret = mem_strdup(end + 1 + len)))
		return -ENOMEM;
	if (has_failed)
		return refusal_relay(errors, said, 0, err);
	refusal_show(errors, said, len);
	return 0;
}

int browser_ask(const struct words *w, const char *home, const struct target *t, const char *const *args,
		char **ret, struct err *err)
{
	CLEANUP(text_wipe) char *token = NULL;
	CLEANUP(free_str) char *response = NULL;

	int r = create_token(w, t, &token, err);
	if (r)
		return r;
	CLEANUP(text_wipe) char *request = format_request(t, token, args);
	CLEANUP(free_str)
	char *url = mem_printf("/api/v1/namespaces/%s/services/https:" BROWSER_NAME ":443/proxy/run", home);
	const struct kubectl_call call = {.args = {"create", "--raw", url, "--filename=-"},
					  .input = request,
					  .lasts = true,
					  .timeout_ns = (browser_run_seconds(args[0]) + SPARE_S) * NS_PER_S};
	r = request && url ? kubectl_text(w, &call, &response, err) : -ENOMEM;
	if (r)
		return r == -EACCES
			       ? r
			       : err_wrap(err, r, "cannot reach the Service " BROWSER_NAME " in namespace %s",
					  home);
	return browser_read_response(response, stderr, ret, err);
}
