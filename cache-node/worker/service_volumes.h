/*
 * service_volumes - the gRPC calls LimitSize, Lost, Leftovers and FileVersions, once their dataset is found, and HandOver. They
 * block, and answer @call.
 */
#ifndef CACHE_NODE_WORKER_SERVICE_VOLUMES_H
#define CACHE_NODE_WORKER_SERVICE_VOLUMES_H

#include "api/larder/v1/node.pb-c.h"
#include "cache-node/write/volume.h"
#include "common/rpc/rpc.h"

/* Sets the limit of a claim's directory, or measures it. */
void service_limit_size(struct volumes *all, struct node_dataset *d, const Larder__V1__SizeRequest *q,
			struct rpc_call *call);

/* Sends one message for each lost file. */
void service_lost(struct volumes *all, struct node_dataset *d, const Larder__V1__LostRequest *q,
		  struct rpc_call *call);

/* Sends one message for each leftover. */
void service_leftovers(struct volumes *all, struct node_dataset *d, const Larder__V1__LeftoversRequest *q,
		       struct rpc_call *call);

/* Lists the versions that the bucket has of a file. */
void service_file_versions(struct node_dataset *d, const Larder__V1__PathRequest *q, struct rpc_call *call);

/* Takes up to 20 seconds. */
void service_hand_over(struct volumes *all, struct rpc_call *call);

/* What larder doctor says about the leftovers of @d, which the caller owns; or NULL. */
MUST_CHECK char *service_leftovers_warning(struct volumes *all, struct node_dataset *d);

#endif
