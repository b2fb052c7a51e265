/*
 * metrics - the figures of a node, for Prometheus.
 */
#ifndef CACHE_NODE_WORKER_METRICS_H
#define CACHE_NODE_WORKER_METRICS_H

#include "cache-node/cache/cache.h"
#include "cache-node/catalog/catalog.h"
#include "cache-node/cluster/member.h"
#include "cache-node/datasets/datasets.h"
#include "cache-node/job/jobs.h"
#include "cache-node/worker/mounts.h"
#include "cache-node/worker/staging_places.h"
#include "cache-node/supervisor/node_memory.h"
#include "common/monitor/monitor.h"

struct metrics_config {
	struct cache *cache;
	struct peers *peers; /* NULL: no peer cache */
	struct catalog *catalog;
	struct datasets *datasets;
	struct jobs *jobs;
	struct mounts *mounts;
	struct volumes *volumes;
	const struct stranded_disk *stranded;
	struct node_memory *memory;
	struct member *member; /* may be NULL */
};

/* Writes them all; as monitor_config.fill, with a struct metrics_config. */
void metrics_fill(void *config, struct page *p);

#endif
