/*
 * status - tells how this node is connected to its peers.
 */
#ifndef CACHE_NODE_PEER_STATUS_H
#define CACHE_NODE_PEER_STATUS_H

#include "api/larder/v1/node.pb-c.h"
#include "cache-node/peer/peers.h"

/* Fills in `rdma` and the errors of @n, and with @with_links `peer_links`, for which it waits for each network thread. @n owns
 * what is added. If memory is exhausted, some of it is left out. Accepts a NULL @p. */
void peers_describe(struct peers *p, bool with_links, Larder__V1__NodeStatus *n);

#endif
