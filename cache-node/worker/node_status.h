/*
 * node_status - how the node is, as one message: for people who ask, and by the masters for the operator.
 */
#ifndef CACHE_NODE_WORKER_NODE_STATUS_H
#define CACHE_NODE_WORKER_NODE_STATUS_H

#include "cache-node/cluster/member.h"
#include "cache-node/worker/mounts.h"
#include "cache-node/worker/node_config.h"
#include "cache-node/worker/staging_places.h"
#include "cache-node/supervisor/node_memory.h"

struct status_sources {
	const struct node_config *node;
	struct datasets *datasets;
	struct mounts *mounts;
	struct volumes *volumes;
	const struct stranded_disk *stranded; /* may be NULL */
	struct peers *peers;                  /* NULL: no peer cache */
	struct cache *cache;
	struct jobs *jobs;
	struct node_memory *memory;
	int64_t started_ns; /* wall clock */
};

/* Of the dataset @only ("namespace/name"), or with NULL of all. 0 with *ret owned by the caller; -ENOMEM. */
MUST_CHECK int node_status_make(const struct status_sources *c, struct member *member, const char *only,
				const Larder__V1__StatusRequest *q, Larder__V1__StatusReply **ret);

/* Sets version, files and bytes of each dataset in @reply to those that mounts show. */
void node_status_use_shown(struct datasets *all, Larder__V1__StatusReply *reply);

/* As member_config.report, of a struct status_sources: without mounts, and without datasets that other nodes tell the same of.
 * Version, files and bytes of a dataset are those that mounts show. */
MUST_CHECK int node_status_report(void *sources, struct member *member, Larder__V1__StatusReply **ret);

/* The same, but a node that has no writable dataset open asks the masters about them only now and then. */
MUST_CHECK int node_status_for_heartbeat(void *sources, struct member *member, Larder__V1__StatusReply **ret);

#endif
