/*
 * resync - when a dataset is listed again because a read found that an object has changed in the store. Pure.
 *
 * The first such sync starts at once. After it comes a pause of ten times its duration, at least RESYNC_PAUSE_NS. While these
 * syncs find nothing new (a reader retries an old descriptor, or the store contradicts its listing) the least pause doubles.
 */
#ifndef CACHE_NODE_DATASETS_VERSIONS_RESYNC_H
#define CACHE_NODE_DATASETS_VERSIONS_RESYNC_H

#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/backoff.h"
#include "common/base/clock.h"

#define RESYNC_PAUSE_NS     (5 * NS_PER_S)
#define RESYNC_PAUSE_MAX_NS (300 * NS_PER_S)

struct resync {
	uint64_t stale_version; /* the newest version when a read last found a changed object; 0: none did */
	int64_t allowed_ns, pause_ns;
};

/* When the sync is due (CLOCK_MONOTONIC); 0: none is needed. A @newest version that another node made meanwhile will do. */
static inline int64_t resync_due(const struct resync *r, uint64_t newest)
{
	return newest && r->stale_version == newest ? MAX(r->allowed_ns, (int64_t)1) : 0;
}

/* Starts the pause after such a sync. */
static inline void resync_ended(struct resync *r, int64_t began_ns, int64_t now_ns, bool found_changes)
{
	r->pause_ns = backoff_next(found_changes ? 0 : r->pause_ns, RESYNC_PAUSE_NS, RESYNC_PAUSE_MAX_NS);
	r->allowed_ns = now_ns + MAX(r->pause_ns, 10 * (now_ns - began_ns));
}

#endif
