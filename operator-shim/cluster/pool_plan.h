/*
 * pool_plan - how many pods the pool on claims needs, and which of its members are gone. Pure.
 */
#ifndef OPERATOR_SHIM_CLUSTER_POOL_PLAN_H
#define OPERATOR_SHIM_CLUSTER_POOL_PLAN_H

#include <stdint.h>

struct pool_size {
	uint32_t wanted, replicas;
};

/* One that the masters know. */
struct pool_member {
	uint32_t ordinal; /* if it has a claim */
	bool has_claim, has_cache_node, is_live;
	bool is_drained; /* when it was last heard */
};

/* The replicas that must run for the sake of @m. */
uint32_t pool_plan_needs(const struct pool_member *m);

/* Whether the masters should forget @m, which gives up any data that only it has. */
bool pool_plan_is_gone(struct pool_size size, const struct pool_member *m);

#endif
