/*
 * base64 - RFC 4648, by OpenSSL.
 */
#ifndef COMMON_BASE_BASE64_H
#define COMMON_BASE_BASE64_H

#include <stddef.h>

#include "common/base/attr.h"

/* With @url, the URL-safe form without padding. Owned by the caller; NULL: out of memory. */
MUST_CHECK char *base64_encode(const void *bytes, size_t len, bool url);

/* Ignores blanks and line breaks. @out holds BASE64_DECODED_MAX of the length of @text. 0, -EINVAL or -ENOMEM. */
#define BASE64_DECODED_MAX(len) ((len) / 4 * 3 + 3)
MUST_CHECK int base64_decode(const char *text, char *out, size_t *ret_len);

#endif
