/*
 * long_requests - whether a store is better read by a few long requests than by many ranges.
 */
#ifndef COMMON_SOURCE_LONG_REQUESTS_H
#define COMMON_SOURCE_LONG_REQUESTS_H

#include "common/source/source.h"

/* How many long requests @s may have open; 0 if it gains nothing by them. Any thread. */
MUST_CHECK uint32_t source_long_requests(const struct source *s);

#endif
