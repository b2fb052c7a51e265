/*
 * text - what <string.h> lacks.
 */
#ifndef COMMON_BASE_TEXT_H
#define COMMON_BASE_TEXT_H

#include <string.h>

/* What follows @start in @text, borrowed from it; NULL: it does not begin so. */
static inline const char *text_after(const char *text, const char *start)
{
	size_t len = strlen(start);

	return strnlen(text, len) == len && memcmp(text, start, len) == 0 ? text + len : NULL;
}

#endif
