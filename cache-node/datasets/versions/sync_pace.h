/*
 * sync_pace - the pause between the automatic syncs of a dataset. Pure.
 */
#ifndef CACHE_NODE_DATASETS_VERSIONS_SYNC_PACE_H
#define CACHE_NODE_DATASETS_VERSIONS_SYNC_PACE_H

#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/clock.h"

#define PACE_MIN_NS         (60 * NS_PER_S)
#define PACE_MAX_NS         (900 * NS_PER_S) /* unless the cost asks for more */
#define PACE_PER_REQUEST_NS (10 * NS_PER_S)
#define PACE_PER_WALK       100 /* times the duration of walking a directory */

struct sync_cost {
	uint64_t requests;
	int64_t walk_ns;
};

/* Returns the pause after a sync. *@idle_ns starts as 0, and doubles while syncs find nothing or fail; their cost then
 * counts twice. */
static inline int64_t sync_pace_next(int64_t *idle_ns, struct sync_cost cost, bool found_changes)
{
	int64_t budget_ns = MAX((int64_t)MIN(cost.requests, (uint64_t)1 << 24) * PACE_PER_REQUEST_NS,
				cost.walk_ns * PACE_PER_WALK);

	*idle_ns = found_changes || !*idle_ns ? PACE_MIN_NS : MIN(2 * *idle_ns, PACE_MAX_NS);
	return MAX(*idle_ns, *idle_ns > PACE_MIN_NS ? 2 * budget_ns : budget_ns);
}

#endif
