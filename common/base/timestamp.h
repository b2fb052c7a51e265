/*
 * timestamp - parses the times of RFC 3339, as stores and Kubernetes send them. Pure.
 */
#ifndef COMMON_BASE_TIMESTAMP_H
#define COMMON_BASE_TIMESTAMP_H

#include <stddef.h>
#include <stdint.h>

/* Converts the @len bytes of a text such as "2009-10-12T17:50:30.000Z" to nanoseconds since 1970. The fraction and the offset
 * from UTC are optional. Returns 0 for any other text, and for years before 1970 or after 2200. */
int64_t timestamp_parse(const char *text, size_t len);

#endif
