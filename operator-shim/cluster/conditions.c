#include "operator-shim/cluster/conditions.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "common/base/text.h"

#define MESSAGE_MAX 1000 /* the note of an event has no more */

static const struct {
	const char *name;
	bool warns;
} reasons[] = {
#define X(name, warns, meaning, remedy) {#name, warns},
	REASONS(X)
#undef X
};

bool reason_warns(const char *name)
{
	for (size_t i = 0; i < LENGTH(reasons); i++)
		if (strcmp(reasons[i].name, name) == 0)
			return reasons[i].warns;
	return false;
}

void status_put(struct status *s, const char *name, cJSON *item)
{
	s->failed = !json_put(s->json, name, item) || s->failed;
}

void status_init(struct status *s, const cJSON *object, int64_t now_ns)
{
	const cJSON *before = json_at(object, "status");

	*s = (struct status){.json = cJSON_IsObject(before) ? cJSON_Duplicate(before, true)
							    : cJSON_CreateObject(),
			     .before = before,
			     .generation = json_number(object, "metadata.generation"),
			     .now_ns = now_ns};
	status_number(s, "observedGeneration", s->generation);
	if (!cJSON_IsArray(json_at(s->json, "conditions")))
		status_put(s, "conditions", cJSON_CreateArray());
}

void status_done(struct status *s)
{
	cJSON_Delete(s->json);
	s->json = NULL;
}

void status_number(struct status *s, const char *name, uint64_t value)
{
	status_put(s, name, cJSON_CreateNumber((double)value));
}

void status_text(struct status *s, const char *name, const char *text)
{
	status_put(s, name, json_make("$s", text));
}

void status_time(struct status *s, const char *name, int64_t ns)
{
	char text[JSON_TIME_MAX];

	if (ns)
		status_text(s, name, json_time_format(ns, false, text));
	else
		cJSON_DeleteItemFromObjectCaseSensitive(s->json, name);
}

void status_size(struct status *s, const char *name, uint64_t bytes)
{
	static const char *const units[] = {"", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"};
	double value = (double)bytes;
	size_t unit = 0;
	char text[32];

	for (; value >= 1023.5; unit++)
		value /= 1024;
	unsigned tenths = (unsigned)(value * 10 + 0.5);
	if (tenths < 100 && tenths % 10)
		(void)snprintf(text, sizeof text, "%u.%u%s", tenths / 10, tenths % 10, units[unit]);
	else
		(void)snprintf(text, sizeof text, "%u%s", (unsigned)(value + 0.5), units[unit]);
	status_text(s, name, text);
}

/* ---- conditions ---- */

static cJSON *own(const cJSON *of_status)
{
	return (cJSON *)(uintptr_t)of_status;
}

void status_condition(struct status *s, const char *type, bool holds, enum reason reason, const char *fmt,
		      ...)
{
	const cJSON *before = condition_find(s->before, type), *present = condition_find(s->json, type);
	const char *truth = holds ? "True" : "False";
	char message[MESSAGE_MAX], now[JSON_TIME_MAX];
	va_list args;

	va_start(args, fmt);
	(void)vsnprintf(message, sizeof message, fmt, args);
	va_end(args);
	cJSON *all = own(json_at(s->json, "conditions"));
	cJSON *c =
		json_make("{'type': $s, 'status': $s, 'observedGeneration': $u, 'reason': $s, 'message': $s,"
			  " 'lastTransitionTime': $s}",
			  type, truth, s->generation, reasons[reason].name, message,
			  json_is(before, "status", truth) ? json_text(before, "lastTransitionTime")
							   : json_time_format(s->now_ns, false, now));
	if (present && c)
		(void)cJSON_ReplaceItemViaPointer(all, own(present), c);
	else
		s->failed = !json_put(all, NULL, c) || s->failed;
}

void status_no_condition(struct status *s, const char *type)
{
	const cJSON *c = condition_find(s->json, type);

	if (c)
		cJSON_Delete(cJSON_DetachItemViaPointer(own(json_at(s->json, "conditions")), own(c)));
}

bool condition_is_news(const cJSON *is, const cJSON *before)
{
	const cJSON *was = condition_find(before, json_text(is, "type"));

	return !json_is(was, "status", json_text(is, "status")) ||
	       !json_is(was, "reason", json_text(is, "reason"));
}

bool status_has_version(const cJSON *status)
{
	const cJSON *ready = condition_find(status, "Ready");

	return json_is(ready, "status", "True") || json_is(ready, "reason", "ClaimTaken") ||
	       json_is(ready, "reason", "ClaimTerminating") || json_is(ready, "reason", "ClaimRejected");
}

/* The forms are those of s3_error_words() and of common/source/rest. A message may be cut off within an id. */
struct hash256 event_note_hash(const char *message)
{
	struct hash256 hash = {0};

	for (const char *start = message, *at = message;; at++) {
		const char *id = *at == ';' ? text_after(at, "; request ") : text_after(at, " (request id ");
		if (*at && !id)
			continue;
		const struct hash_part parts[] = {{&hash, sizeof hash}, {start, (size_t)(at - start)}};
		hash = hash256_of_parts(parts, LENGTH(parts));
		if (!id)
			return hash;
		start = id + strcspn(id, " ),;");
		at = start - 1;
	}
}
