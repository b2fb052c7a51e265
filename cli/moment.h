/*
 * moment - points in time as people type and read them, in the local time zone unless they name another.
 */
#ifndef CLI_MOMENT_H
#define CLI_MOMENT_H

#include <stdint.h>

#include "common/base/err.h"

#define MOMENT_TEXT_BYTES 32

/* Parses a relative time ("10m ago", "1h30m ago", "an hour ago", "yesterday", "now"), or a day with an optional time and zone
 * ("2027-01-04", "2027-01-04T15:04:05.123Z", "yesterday 9:05", "15:04", the output of date and of date -R). A day alone means its
 * start. *ret is in nanoseconds since 1970, and positive. 0, or -EINVAL with a message. */
MUST_CHECK int moment_parse(const char *text, int64_t now_ns, int64_t *ret, struct err *err);

/* Whether @text means the same in every zone, and something else each second. */
bool moment_is_relative(const char *text);

/* With @is_exact it has milliseconds, rounded up, so that moment_parse() gives no earlier time. In UTC it then ends
 * in Z, because a pod prints it for a user in another zone. Returns @out. */
const char *moment_format(int64_t ns, bool is_exact, char out[MOMENT_TEXT_BYTES]);

/* The same with milliseconds, in RFC 3339, which has no blank and means the same on every machine. */
const char *moment_format_utc(int64_t ns, char out[MOMENT_TEXT_BYTES]);

#endif
