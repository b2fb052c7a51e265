#include "common/base/escape.h"

#include <stdio.h>
#include <string.h>

#include "common/base/utf8.h"

/* C0, DEL or C1. @p is a well-formed character. */
static bool is_control(const uint8_t *p)
{
	return p[0] < 0x20 || p[0] == 0x7f || (p[0] == 0xc2 && p[1] < 0xa0);
}

unsigned escape_bidi_control(const void *text, size_t len)
{
	const uint8_t *p = text;
	unsigned code = len == 3 ? (p[0] & 0x0fu) << 12 | (p[1] & 0x3fu) << 6 | (p[2] & 0x3fu) : 0;

	return (code >= 0x202a && code <= 0x202e) || (code >= 0x2066 && code <= 0x2069) ? code : 0;
}

void escape_json(const void *text, size_t len, enum escape_mode mode, escape_write_fn *put, void *ctx)
{
	const uint8_t *p = text;
	char escaped[8];

	put(ctx, "\"", 1);
	for (size_t i = 0; i < len;) {
		size_t n = utf8_length(p + i, len - i);
		if (mode == ESCAPE_MASK && (!n || (p[i] >= 0x7f && is_control(p + i))))
			put(ctx, "?", 1);
		else if (!n)
			put(ctx, "\\ufffd", 6);
		else if (p[i] == '"' || p[i] == '\\')
			put(ctx, p[i] == '"' ? "\\\"" : "\\\\", 2);
		else if (escape_bidi_control(p + i, n))
			put(ctx, escaped,
			    (size_t)snprintf(escaped, sizeof escaped, "\\u%04x",
					     escape_bidi_control(p + i, n)));
		else if (is_control(p + i))
			put(ctx, escaped,
			    (size_t)snprintf(escaped, sizeof escaped, "\\u%04x", (unsigned)p[i + n - 1]));
		else
			put(ctx, (const char *)p + i, n);
		i += n ? n : 1;
	}
	put(ctx, "\"", 1);
}

char *escape_printable(char *text)
{
	uint8_t *p = (uint8_t *)text;

	for (size_t i = 0, len = text ? strlen(text) : 0; i < len;) {
		size_t n = utf8_length(p + i, len - i);
		if (n && !is_control(p + i) && !escape_bidi_control(p + i, n))
			i += n;
		else
			p[i++] = '?';
	}
	return text;
}
