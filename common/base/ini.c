#include "common/base/ini.h"

#include <stdint.h>
#include <string.h>

#include "common/base/text.h"

/* The first *len bytes of @p without the characters of @set at either end. */
static const char *trim(const char *p, size_t *len, const char *set)
{
	for (; *len && strchr(set, *p); --*len)
		p++;
	while (*len && strchr(set, p[*len - 1]))
		--*len;
	return p;
}

/* @p follows the opening bracket. */
static bool is_section(const char *p, const struct ini_query *q)
{
	if (q->type) {
		p = text_after(p + strspn(p, " \t"), q->type);
		if (!p || !strspn(p, " \t"))
			return false;
	}
	size_t len = strcspn(p, "]\n");
	p = trim(p, &len, " \t\"'");
	return len == strlen(q->name) && memcmp(p, q->name, len) == 0;
}

static bool has_key(const char *line, const char *key)
{
	size_t len = strcspn(line, "=:\n");

	line = trim(line, &len, " \t");
	return key && len == strlen(key) && strncasecmp(line, key, len) == 0;
}

const char *ini_find(const char *text, const struct ini_query *query, size_t *ret_len)
{
	bool in_section = false, in_parent = false;
	size_t top_indent = SIZE_MAX;

	*ret_len = 0;
	for (const char *line = text, *end; *line; line = end + (*end != 0)) {
		size_t indent = strspn(line, " \t");
		end = line + strcspn(line, "\n");
		line += indent;
		if (*line == '[') {
			in_section = is_section(line + 1, query);
			top_indent = SIZE_MAX;
			if (in_section && !query->key)
				return line;
		}
		const char *separator = line + strcspn(line, "=:\n");
		if (!in_section || separator == end || strchr("[#;", *line))
			continue;
		bool nested = indent > top_indent;
		if (!nested) {
			top_indent = indent;
			in_parent = has_key(line, query->parent);
		}
		if ((nested ? in_parent : !query->parent) && has_key(line, query->key)) {
			*ret_len = (size_t)(end - separator) - 1;
			const char *value = trim(separator + 1, ret_len, " \t");
			return *ret_len ? value : NULL;
		}
	}
	return NULL;
}
