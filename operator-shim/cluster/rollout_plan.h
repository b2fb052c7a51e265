/*
 * rollout_plan - decides which outdated larder-mounter pods can be deleted now (docs/design/kubernetes.md). Pure.
 */
#ifndef OPERATOR_SHIM_CLUSTER_ROLLOUT_PLAN_H
#define OPERATOR_SHIM_CLUSTER_ROLLOUT_PLAN_H

#include <stddef.h>

#include "common/kube/json.h"

/* All false: the pod does not exist or is terminating. */
struct rollout_pod {
	bool exists;
	bool current; /* made from its DaemonSet's newest template */
	bool ready;
	bool failing; /* its container is not running, or has been unready for a long time */
};

/* Larder's pods on one node. */
struct rollout_node {
	struct rollout_pod mounter, node, csi;
	bool replace; /* the result */
};

/* Sets .replace so that at most @max_unavailable serving nodes lack a ready mounter. */
void rollout_plan(struct rollout_node *nodes, size_t count, size_t max_unavailable);

/* Resolves a DaemonSet's maxUnavailable, a number or a percentage, for @count nodes. At least 1. */
size_t rollout_budget(const cJSON *max_unavailable, size_t count);

#endif
