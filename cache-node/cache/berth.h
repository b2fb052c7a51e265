/*
 * berth - the place on a tier that a load has before its first byte is fetched (docs/decisions/0075).
 *
 * Objects that are being filled cannot be evicted. Loads that together need more than a tier holds would fill it with halves, and
 * none would end. So a load of a large object waits until all of it has room, and that room is made meanwhile; one that found none
 * all the same, since others were faster, waits again. Who reads does not wait: what finds no room passes by.
 *
 * Threads: the object's lock, but for berth_tier().
 */
#ifndef CACHE_NODE_CACHE_BERTH_H
#define CACHE_NODE_CACHE_BERTH_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/attr.h"

struct cache_object;

struct berth {
	_Atomic uint16_t tier; /* 1 + its number; 0: none */
	uint64_t due;          /* promised of it, and not yet its body's */
	uint8_t losses;        /* times that it found no room all the same */
	bool lacks;            /* it did, and waits */
	bool asked;            /* room is being made for it ... */
	bool alone;            /* ... since a moment when no other load was under way there */
	uint32_t vain;         /* times that nothing came of that, one after the other ... */
	int64_t vain_ns;       /* ... since then; CLOCK_MONOTONIC */
	int64_t refused_ns; /* when a quota refused a write, for which it waits; CLOCK_MONOTONIC; 0: none did */
	bool hopeless;      /* none can be */
};

/* Whether the loads of @o may fetch: they have their place, need none, or wait in vain. */
MUST_CHECK bool berth_take(struct cache_object *o);

/* A write ended with @code. Whether that was for want of room, on a tier or in a quota, and its loads wait for some: then what was
 * fetched is fetched again. */
MUST_CHECK bool berth_lost(struct cache_object *o, int code);

/* No load is left. */
void berth_leave(struct cache_object *o);

/* Where a body is to be made; 0: anywhere, else 1 + the number of a tier. Once it was, berth_used() follows. Any thread. */
uint16_t berth_tier(const struct cache_object *o);
void berth_used(struct cache_object *o);

#endif
