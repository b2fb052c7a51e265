/*
 * reservation - the place on a tier that a load has before its first byte is fetched (docs/design/fetching.md).
 *
 * Objects that are being filled cannot be evicted. Loads that together need more than a tier holds would fill it with halves, and
 * none would end. So a load of a large object waits until all of it has room, and that room is made meanwhile; one that found none
 * all the same, since others were faster, waits again. Who reads does not wait: what finds no room passes by.
 * The loads of a read order reserve room whatever their size, and end at a write that finds none.
 *
 * Threads: the object's lock.
 */
#ifndef CACHE_NODE_CACHE_FILL_RESERVATION_H
#define CACHE_NODE_CACHE_FILL_RESERVATION_H

#include <stdint.h>

#include "common/base/attr.h"

struct cache_object;

/* Whether the loads of @o may fetch: they have their place, need none, or wait in vain. */
MUST_CHECK bool reservation_take(struct cache_object *o);

/* A write ended with @code. Whether that was for want of room, on a tier or in a quota, and its loads wait for some: then what was
 * fetched is fetched again. */
MUST_CHECK bool reservation_lost(struct cache_object *o, int code);

/* No load is left. */
void reservation_leave(struct cache_object *o);

#endif
