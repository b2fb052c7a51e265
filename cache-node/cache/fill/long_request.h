/*
 * long_request - serves consecutive fetches of a file from one request to the store (docs/design/fetching.md).
 *
 * The fetches keep their own ranges, budgets and callbacks. The request asks for more than they cover, and pauses when it has
 * served them all, until the next one joins.
 */
#ifndef CACHE_NODE_CACHE_FILL_LONG_REQUEST_H
#define CACHE_NODE_CACHE_FILL_LONG_REQUEST_H

#include "cache-node/cache/fill/op.h"

struct long_request;

/* Serves @read, the range of @op, from a long request. NULL: it needs a request of its own. The result is valid until the sink's
 * done() returns. Under no lock. */
struct long_request *long_request_read(struct op *op, const struct source_read_request *read);

/* The source's handle, to resume or hurry. Under scheduler.lock. */
struct source_op *long_request_handle(const struct long_request *r);

/* Cancels all of its fetches; those that are still wanted are planned again. Under scheduler.lock. */
void long_request_cancel(struct long_request *r);

/* Cancels the requests for @o that serve no fetch. Takes scheduler.lock. */
void long_requests_cancel_idle(const struct cache_object *o);

/* Cancels those that have served none for too long. Returns when to call it again, or INT64_MAX. Under no lock. */
int64_t long_requests_expire(struct cache *c, int64_t now_ns);

/* How many are open at @source (NULL: at any). Under scheduler.lock. */
uint32_t long_requests_count(const struct cache *c, const struct source *source);

#endif
