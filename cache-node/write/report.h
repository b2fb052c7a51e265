/*
 * report - what a node's volumes add to its status. Threads: any. Only the first three calls ask the masters, briefly.
 */
#ifndef CACHE_NODE_WRITE_REPORT_H
#define CACHE_NODE_WRITE_REPORT_H

#include "api/larder/v1/node.pb-c.h"
#include "cache-node/write/volume.h"

/* Fetches the cluster-wide numbers of the writable dataset @name, or with NULL of all. @all may be NULL, as below. */
void volumes_refresh_status(struct volumes *all, const char *name);

/* The same for the datasets that this node reports on. If they @may_be_old, a node without an open volume asks every 30 s. */
void volumes_refresh_reported(struct volumes *all, bool may_be_old);

/* As pending_find_staged(). It asks only about the datasets that have a staging directory here, or that the masters want open. */
bool volumes_find_staged(struct volumes *all, struct datasets *datasets, bool or_mounted,
			 char ret[DATASET_FULL_MAX]);

/* As of volumes_refresh_reported(): whether the node has the dataset open, or is the one that reports on it in any case. */
bool volumes_report_on(struct volumes *all, uint64_t namespace_id);

/* Adds this node's view of the dataset's space and copies to @status, if it is writable. */
void volumes_describe(struct volumes *all, Larder__V1__DatasetStatus *status);

/* The bytes that this node has staged, and the most that it may stage (0: as much as the disk takes). */
void volumes_usage(struct volumes *all, uint64_t *ret_bytes, uint64_t *ret_limit);

/* The staged bytes that this process has copied to other nodes while it was draining. */
uint64_t volumes_handed_over_bytes(void);

/* These visit counters of the whole process: the files that have left the staging area by reason, and the requests to the masters
 * by operation. */
typedef void volumes_count_fn(void *ctx, const char *label, uint64_t count);
void volumes_count_deletions(volumes_count_fn *visit, void *ctx);
void volumes_count_requests(volumes_count_fn *visit, void *ctx);

#endif
