/*
 * escape - makes arbitrary bytes, such as object keys, safe for JSON and for terminals. Pure.
 */
#ifndef COMMON_BASE_ESCAPE_H
#define COMMON_BASE_ESCAPE_H

#include <stddef.h>

typedef void escape_write_fn(void *ctx, const char *bytes, size_t len);

enum escape_mode {
	ESCAPE_EXACT, /* a byte that is not UTF-8 becomes U+FFFD */
	ESCAPE_MASK, /* it becomes '?', as do DEL and C1 controls, which cJSON would print raw and YAML forbids */
};

/* Writes @text as a quoted JSON string, with control characters escaped. */
void escape_json(const void *text, size_t len, enum escape_mode mode, escape_write_fn *put, void *ctx);

/* Replaces controls, also bidirectional ones, and bytes that are not UTF-8 by '?', in place. NULL is fine. Returns @text. */
char *escape_printable(char *text);

/* The code point of the well-formed character of @len bytes at @text if it reorders the text around it; else 0. */
unsigned escape_bidi_control(const void *text, size_t len);

#endif
