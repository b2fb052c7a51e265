/*
 * sizing - looks at how well the node's settings fit its machine, for its status and for larder doctor.
 */
#ifndef CACHE_NODE_WORKER_SIZING_H
#define CACHE_NODE_WORKER_SIZING_H

#include "api/larder/v1/node.pb-c.h"
#include "cache-node/cache/cache.h"
#include "cache-node/worker/node_config.h"
#include "csi-driver/mounter_client.h"

/* Looks again, if the node has --local-disks. @tier_fds are those of its disks. Returns whether the mounter offers a disk that is
 * no tier yet. */
bool sizing_look(const struct node_config *c, const int *tier_fds, struct mounter_client *mounter);

/* Whether a fallback disk has shrunk for local disks, none of which takes data now. */
bool sizing_needs_fallback(const struct node_config *c, struct cache *cache);

/* Adds what the last look found to @status, which owns it. Without memory some is left out. */
void sizing_describe(Larder__V1__NodeStatus *status);

#endif
