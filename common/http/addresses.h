/*
 * addresses - the addresses of host names, shared for a few seconds by all connections of the process.
 *
 * A job opens hundreds of connections at once, and in a pod each lookup costs up to eight DNS queries. libcurl's own cache would
 * not do: it belongs to one loop, does not merge concurrent lookups, and shuffles once for all connections.
 *
 * An address that has failed is offered last for a minute, so that one broken server of a store gets no new connections.
 *
 * Threads: any, and nothing blocks. The lock is a leaf. Times are CLOCK_MONOTONIC. Memory: 64 names.
 */
#ifndef COMMON_HTTP_ADDRESSES_H
#define COMMON_HTTP_ADDRESSES_H

#include <stdint.h>

#include "common/base/clock.h"

#define HTTP_ADDRESSES_KEPT_NS (3 * NS_PER_S)
/* After this time each connection looks the name up for itself, so that one lost query does not hold up all. */
#define HTTP_ADDRESSES_WAIT_NS  (500 * NS_PER_MS)
#define HTTP_ADDRESSES_AVOID_NS (60 * NS_PER_S)

struct http_host {
	char name[254];
	uint16_t port;
};

/* False if @url has no name for DNS, as with an address or localhost. Pure. */
bool http_host_of(const char *url, struct http_host *ret);

/* A line for CURLOPT_RESOLVE with the current addresses of @host, which the caller frees; NULL if they are not known. They
 * are shuffled, and those that have failed come last, in the order of their failures. */
char *http_addresses_find(const struct http_host *host, int64_t now_ns);

/* Starts a lookup of @host unless there is a current one. True while it is worth waiting for. */
bool http_addresses_look_up(const struct http_host *host, int64_t now_ns);

/* Whether the last lookup of @host, of any age, had an address other than @address that has not failed. */
bool http_addresses_has_spare(const struct http_host *host, const char *address, int64_t now_ns);

/* Records that the server at @address has failed. True if @host has other addresses, and no other one has failed. */
bool http_addresses_note_failure(const struct http_host *host, const char *address, int64_t now_ns);

#endif
