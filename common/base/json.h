/*
 * json - reads cJSON values without checks at each step, and builds them from a template. Pure.
 *
 * Whatever is looked into may be NULL or of any type: what is not there is NULL, "", 0 or false. A path is names with dots between
 * them. Results are borrowed from the object.
 */
#ifndef COMMON_BASE_JSON_H
#define COMMON_BASE_JSON_H

#include <cjson/cJSON.h>
#include <stdint.h>

#include "common/base/attr.h"

/* The member of that @name, which may have dots; what stands at @path. */
const cJSON *json_member(const cJSON *object, const char *name);
const cJSON *json_at(const cJSON *object, const char *path);

/* The string that @json is; the one at @path; whether that is @text. */
const char *json_string(const cJSON *json);
const char *json_text(const cJSON *object, const char *path);
bool json_is(const cJSON *object, const char *path, const char *text);

/* The number at @path; 0 where it is negative. */
uint64_t json_number(const cJSON *object, const char *path);

/* Whether @list has the string @text. */
bool json_lists(const cJSON *list, const char *text);

/* The first item of a list or member of an object. */
const cJSON *json_first(const cJSON *json);

/* NOLINTNEXTLINE(bugprone-macro-parentheses): @item names the variable of the loop. */
#define json_for_each(item, json) for (const cJSON *item = json_first(json); item; item = item->next)

/* Makes what @form says in JSON whose strings stand in single quotes, and where $s is the next argument as a string, $u a uint64_t
 * and $j a copy of a const cJSON * (null for NULL). What is no UTF-8 in a string, or what YAML cannot have, becomes a question
 * mark. Owned by the caller; NULL: out of memory. */
MUST_CHECK cJSON *json_make(const char *form, ...);

/* Gives @object the member @name in the place of any before, or with NULL for that appends to a list. Takes @item. False: one of
 * the two is NULL, or out of memory. */
MUST_CHECK bool json_put(cJSON *object, const char *name, cJSON *item);

/* Wipes the strings of @json, which may be NULL, and frees it. Returns NULL. */
cJSON *json_free(cJSON *json);
DEFINE_CLEANUP(cJSON *, json_free)

/* RFC 3339 in UTC, of nanoseconds since 1970; with @micro as Kubernetes' MicroTime. Returns @out. */
#define JSON_TIME_MAX 40
const char *json_time_format(int64_t ns, bool micro, char out[JSON_TIME_MAX]);

/* The time at @path, in whole seconds, as nanoseconds since 1970. */
int64_t json_time(const cJSON *object, const char *path);

#endif
