#include "common/base/json.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "common/base/escape.h"
#include "common/base/mem.h"
#include "common/base/timestamp.h"

#define NS_PER_SECOND INT64_C(1000000000)

/* ---- looking ---- */

const cJSON *json_first(const cJSON *json)
{
	return cJSON_IsArray(json) || cJSON_IsObject(json) ? json->child : NULL;
}

static const cJSON *member_named(const cJSON *object, const char *name, size_t len)
{
	for (const cJSON *m = cJSON_IsObject(object) ? object->child : NULL; m; m = m->next)
		if (strncmp(m->string, name, len) == 0 && !m->string[len])
			return m;
	return NULL;
}

const cJSON *json_member(const cJSON *object, const char *name)
{
	return member_named(object, name, strlen(name));
}

const cJSON *json_at(const cJSON *object, const char *path)
{
	for (size_t len; *path; path += len + (path[len] != 0)) {
		len = strcspn(path, ".");
		object = member_named(object, path, len);
	}
	return object;
}

const char *json_string(const cJSON *json)
{
	const char *text = cJSON_GetStringValue(json);

	return text ? text : "";
}

const char *json_text(const cJSON *object, const char *path)
{
	return json_string(json_at(object, path));
}

bool json_is(const cJSON *object, const char *path, const char *text)
{
	return strcmp(json_text(object, path), text) == 0;
}

uint64_t json_number(const cJSON *object, const char *path)
{
	const cJSON *json = json_at(object, path);
	double value = cJSON_IsNumber(json) ? json->valuedouble : 0;

	return value > 0 ? (uint64_t)MIN(value, 0x1p63) : 0;
}

bool json_lists(const cJSON *list, const char *text)
{
	for (const cJSON *item = cJSON_IsArray(list) ? list->child : NULL; item; item = item->next)
		if (strcmp(json_string(item), text) == 0)
			return true;
	return false;
}

/* ---- making ---- */

struct text {
	char *bytes;
	size_t len, room;
	bool failed;
};

static void add(struct text *t, const char *bytes, size_t len)
{
	if (!t->failed && t->len + len > t->room) {
		char *more = mem_resize(t->bytes, t->len + len + 256, 2);
		t->failed = !more;
		t->bytes = more ? more : t->bytes;
		t->room = 2 * (t->len + len + 256);
	}
	if (t->failed || !t->bytes)
		return;
	memcpy(t->bytes + t->len, bytes, len);
	t->len += len;
}

static void add_bytes(void *text, const char *bytes, size_t len)
{
	add(text, bytes, len);
}

/* Keys of stores are any bytes, and words are cut anywhere; what is no UTF-8 the API server refuses. */
static void add_string(struct text *t, const char *string)
{
	escape_json(string, strlen(string), ESCAPE_MASK, add_bytes, t);
}

static void add_number(struct text *t, uint64_t number)
{
	char digits[24];

	add(t, digits, (size_t)snprintf(digits, sizeof digits, "%" PRIu64, number));
}

static void add_json(struct text *t, const cJSON *json)
{
	char *text = json ? cJSON_PrintUnformatted(json) : NULL;

	t->failed = t->failed || (json && !text);
	add(t, text ? text : "null", text ? strlen(text) : 4);
	cJSON_free(text);
}

cJSON *json_make(const char *form, ...)
{
	struct text t = {0};
	va_list args;

	va_start(args, form);
	for (const char *at = form; *at; at++) {
		if (*at != '$')
			add(&t, *at == '\'' ? "\"" : at, 1);
		else if (*++at == 's')
			add_string(&t, va_arg(args, const char *));
		else if (*at == 'u')
			add_number(&t, va_arg(args, uint64_t));
		else
			add_json(&t, va_arg(args, const cJSON *));
	}
	va_end(args);
	cJSON *json = t.failed ? NULL : cJSON_ParseWithLength(t.bytes, t.len);
	if (t.bytes)
		explicit_bzero(t.bytes, t.len);
	(void)mem_free(t.bytes);
	return json;
}

bool json_put(cJSON *object, const char *name, cJSON *item)
{
	if (object && name)
		cJSON_DeleteItemFromObjectCaseSensitive(object, name);
	if (object && item &&
	    (name ? cJSON_AddItemToObject(object, name, item) : cJSON_AddItemToArray(object, item)))
		return true;
	cJSON_Delete(item);
	return false;
}

/* No deeper than the parser went, which has a limit. */
static void wipe(cJSON *json)
{
	for (; json; json = json->next) {
		if (json->valuestring)
			explicit_bzero(json->valuestring, strlen(json->valuestring));
		wipe(json->child);
	}
}

cJSON *json_free(cJSON *json)
{
	wipe(json);
	cJSON_Delete(json);
	return NULL;
}

/* ---- times ---- */

const char *json_time_format(int64_t ns, bool micro, char out[JSON_TIME_MAX])
{
	time_t s = (time_t)(ns / NS_PER_SECOND);
	struct tm tm = {0};

	(void)gmtime_r(&s, &tm);
	size_t len = strftime(out, JSON_TIME_MAX, "%Y-%m-%dT%H:%M:%SZ", &tm);
	if (micro && len)
		(void)snprintf(out + len - 1, JSON_TIME_MAX - len, ".%06dZ",
			       (int)(ns % NS_PER_SECOND / 1000));
	return out;
}

int64_t json_time(const cJSON *object, const char *path)
{
	const char *text = json_text(object, path);

	return timestamp_parse(text, strlen(text)) / NS_PER_SECOND * NS_PER_SECOND;
}
