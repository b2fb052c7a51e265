/*
 * connections - how many requests a source can run at once, for callers that size their own queues by that.
 */
#ifndef COMMON_SOURCE_CONNECTIONS_H
#define COMMON_SOURCE_CONNECTIONS_H

#include <stdint.h>

struct source;

/* The limit for all threads of @s together; a nominal number for a source without connections. Any thread. */
uint32_t source_connections(const struct source *s);

#endif
