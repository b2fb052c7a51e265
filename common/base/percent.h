/*
 * percent - decodes the percent-encoding of URLs (RFC 3986) and of forms. Pure.
 */
#ifndef COMMON_BASE_PERCENT_H
#define COMMON_BASE_PERCENT_H

#include <stddef.h>

/* Decodes @len bytes in place, and returns how many are left. A '%' without two hex digits stays, and "%00" becomes a NUL. */
size_t percent_decode(char *s, size_t len);

/* The same for a form, in which '+' stands for a space. */
size_t percent_decode_form(char *s, size_t len);

/* Whether two hexadecimal digits follow each '%' of the string @text. */
bool percent_is_valid(const char *text);

#endif
