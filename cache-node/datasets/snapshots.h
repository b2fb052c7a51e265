/*
 * snapshots - the destinations and schedules of spec.snapshots.
 *
 * Threads: all calls from any thread, without a lock of the datasets. A policy is one of a spec of @d.
 */
#ifndef CACHE_NODE_DATASETS_SNAPSHOTS_H
#define CACHE_NODE_DATASETS_SNAPSHOTS_H

#include "cache-node/datasets/datasets.h"
#include "cache-node/snapshot/index.h"

/* Creates a source for the destination of @policy, which the caller frees. 0, or -errno with a message. */
MUST_CHECK int node_dataset_open_destination(struct node_dataset *d, const struct snapshot_policy *policy,
					     struct source **ret, struct err *err);

/* Gives that source the current credentials, if they are newer than *@generation, which starts as 0. */
void node_dataset_renew_destination(struct node_dataset *d, const struct snapshot_policy *policy,
				    struct source *s, uint64_t *generation);

/* Writes what tells @d from a dataset of the same name in another cluster, or from one that was deleted. */
void node_dataset_origin(struct node_dataset *d, char ret[SNAPSHOT_ORIGIN_BYTES]);

/* The job that a schedule has asked for has ended. @error is NULL after a success. */
void node_dataset_note_scheduled(struct node_dataset *d, const Larder__V1__SnapshotSpec *job,
				 const char *error);

#endif
