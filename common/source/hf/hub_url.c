#include "common/source/hf/hub_url.h"

#include <string.h>

#include "common/base/percent.h"
#include "common/base/text.h"

static const char *const verbs[HUB_CALLS] = {"/revision/", "/tree/", "/paths-info/", "/resolve/"};

/* Sets the call whose verb is at @text, and returns the length of that verb, or 0. */
static size_t match_verb(const char *text, bool is_api, struct hub_url *ret)
{
	for (enum hub_call call = 0; call < HUB_CALLS; call++)
		if (is_api == (call != HUB_RESOLVE) && text_after(text, verbs[call])) {
			ret->call = call;
			return strlen(verbs[call]);
		}
	return 0;
}

static const char *decode(char *text)
{
	size_t len = percent_decode(text, strlen(text));

	text[len - (len && text[len - 1] == '/')] = '\0';
	return text;
}

bool hub_url_parse(char *text, struct hub_url *ret)
{
	const char *api = text_after(text, "api/"), *id = api ? api : text, *type = hub_take_type(&id);
	char *first = strchrnul(text + (id - text), '/'), *end = *first ? strchrnul(first + 1, '/') : first;

	*ret = (struct hub_url){.revision = HUB_DEFAULT_REVISION, .path = ""};
	if (*end && !match_verb(end, api != NULL, ret)) /* an id without an owner */
		end = first;
	size_t verb_len = match_verb(end, api != NULL, ret);
	if (id == api || !hub_repo_init(&ret->repo, type, id, (size_t)(end - id)))
		return false;
	if (!verb_len)
		return api && !*end;
	char *rest = end + verb_len;
	ret->revision = decode(strsep(&rest, ret->call == HUB_INFO ? "" : "/"));
	ret->path = rest ? decode(rest) : "";
	return true;
}
