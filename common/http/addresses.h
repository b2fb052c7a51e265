/*
 * addresses - the addresses of host names, shared for a few seconds by all connections of the process.
 *
 * A job opens hundreds of connections at once, and in a pod each lookup costs up to eight DNS queries. libcurl's own cache would
 * not do: it belongs to one loop, does not merge concurrent lookups, and shuffles once for all connections.
 *
 * Threads: any, and nothing blocks. The lock is a leaf. Times are CLOCK_MONOTONIC. Memory: 64 names.
 */
#ifndef COMMON_HTTP_ADDRESSES_H
#define COMMON_HTTP_ADDRESSES_H

#include <stdint.h>

#include "common/base/clock.h"

#define HTTP_ADDRESSES_KEPT_NS (3 * NS_PER_S)
/* After this time each connection looks the name up for itself, so that one lost query does not hold up all. */
#define HTTP_ADDRESSES_WAIT_NS (500 * NS_PER_MS)

struct http_host {
	char name[254];
	uint16_t port;
};

/* False if @url has no name for DNS, as with an address or localhost. Pure. */
bool http_host_of(const char *url, struct http_host *ret);

/* A line for CURLOPT_RESOLVE with the current addresses of @host, which the caller frees; NULL if they are not known. */
char *http_addresses_find(const struct http_host *host, int64_t now_ns);

/* Starts a lookup of @host unless there is a current one. True while it is worth waiting for. */
bool http_addresses_look_up(const struct http_host *host, int64_t now_ns);

#endif
