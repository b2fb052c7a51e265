/*
 * pending - written data that is not in the store yet: its status, flushing it, and whether this node holds any.
 *
 * Threads: any. Calls ask the masters and are made without a lock of the datasets, unless stated otherwise.
 */
#ifndef CACHE_NODE_DATASETS_PENDING_H
#define CACHE_NODE_DATASETS_PENDING_H

#include "cache-node/datasets/datasets.h"

/* Updates the numbers that node_dataset_status() reports for the namespaces with these sorted @ids. It waits briefly. Returns
 * whether all of them are available. */
bool pending_refresh(struct datasets *all, uint64_t *ids, size_t count);

/* Two of those numbers. It asks nobody, and may be called from datasets_each(). */
void pending_usage(struct node_dataset *d, uint64_t *ret_staged_bytes, uint64_t *ret_metadata_bytes);

/* Visits the namespace of each writable dataset whose builder this node is. */
void pending_each_built(struct datasets *all, void (*visit)(void *ctx, uint64_t id), void *ctx);

/* The last known status, owned by the caller; NULL if @d is read-only or memory ran out. node_dataset.lock is held. */
Larder__V1__WriteStatus *pending_describe(const struct node_dataset *d);

/* Starts a flush of @path ("": everything) if reply->started_ns is 0, and fills in the progress of all changes. The caller
 * frees reply->status. 0; with a message: -EROFS (the dataset is read-only), -ETIMEDOUT, -ENOMEM. */
MUST_CHECK int pending_flush(struct node_dataset *d, const char *path, Larder__V1__FlushReply *reply,
			     struct err *err);

/* Names a dataset whose written data this node holds or, if the masters do not respond, may hold. It asks only about the
 * namespaces that @may_hold accepts. With @or_mounted, a mounted writable dataset counts too. False if there is none. */
bool pending_find_staged(struct datasets *all, bool or_mounted, bool (*may_hold)(void *ctx, uint64_t id),
			 void *ctx, char ret[DATASET_FULL_MAX]);

#endif
