/*
 * benchmark - measures this node's disks, its peers, a dataset's store, and cold and warm reads, for `larder bench`.
 *
 * It evicts nothing and sends only reads to the store. Each step is bounded in time and in bytes.
 */
#ifndef CACHE_NODE_BENCHMARK_BENCHMARK_H
#define CACHE_NODE_BENCHMARK_BENCHMARK_H

#include "cache-node/tree/tree.h"
#include "common/master/masters.h"

struct benchmark_config {
	struct cache *cache;
	struct volumes *volumes;      /* may be NULL */
	struct node_dataset *dataset; /* NULL: only the disks are measured */
	struct masters *masters;      /* tell how full the other nodes are; may be NULL */
	/* Borrows @step. False ends the benchmark. */
	bool (*send)(void *ctx, const Larder__V1__BenchStep *step);
	void *ctx;
};

/* Runs all steps on the calling thread. A step that fails says so itself. 0; -EINVAL, -ENOENT, -EBUSY (another one runs) or
 * -ECANCELED, with a message. */
MUST_CHECK int benchmark_run(const struct benchmark_config *config, const Larder__V1__BenchRequest *request,
			     struct err *err);

#endif
