#include "cli/kubectl/redact.h"

#include <string.h>

#define VALUE_ENDS " \t\r\n\""

bool container_is_larder(const cJSON *container)
{
	const char *image = json_text(container, "image"), *slash = strrchr(image, '/');

	return strncmp(slash ? slash + 1 : image, "larder-", 7) == 0;
}

static bool is_named(const cJSON *json, const char *name)
{
	return json->string && strcmp(json->string, name) == 0;
}

static bool must_go(const cJSON *parent, const cJSON *item)
{
	if (is_named(parent, "annotations"))
		return !item->string || strncmp(item->string, "larder.dev/", 11) != 0;
	if (is_named(item, "args") || is_named(item, "command"))
		return !container_is_larder(parent);
	return is_named(item, "managedFields") || (is_named(item, "value") && json_member(parent, "name"));
}

/* cJSON's parser limits the depth. */
void redact_objects(cJSON *json)
{
	for (cJSON *item = json ? json->child : NULL, *next; item; item = next) {
		next = item->next;
		if (must_go(json, item))
			cJSON_Delete(cJSON_DetachItemViaPointer(json, item));
		else
			redact_objects(item);
	}
}

/* Masks up to the end of the value, with its escape sequences. Returns that end. */
static char *mask(char *at, const char *ends)
{
	for (; *at && !strchr(ends, *at); at++) {
		if (at[0] == '\\' && at[1])
			*at++ = '*';
		*at = '*';
	}
	return at;
}

/* @at follows "://". Returns the end of the URL. */
static char *mask_url(char *at)
{
	char *query = at + strcspn(at, "?" VALUE_ENDS), *user_end = memrchr(at, '@', (size_t)(query - at));

	if (user_end)
		memset(at, '*', (size_t)(user_end - at));
	return *query == '?' ? mask(query + 1, VALUE_ENDS) : query;
}

void redact_text(char *text)
{
	static const char *const names[] = {"password=",  "secret=", "token=",      "_key=",  "accountkey=",
					    "signature=", "sig=",    "credential=", "bearer "};

	for (char *at = text; (at = strstr(at, "://")) != NULL;)
		at = mask_url(at + 3);
	for (size_t i = 0; i < LENGTH(names); i++)
		for (char *at = text; (at = strcasestr(at, names[i])) != NULL;)
			at = mask(at + strlen(names[i]), VALUE_ENDS);
}
