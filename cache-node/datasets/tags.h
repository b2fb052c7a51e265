/*
 * tags - this node's copy of the tags of a dataset, which the masters' watch delivers. From any thread.
 */
#ifndef CACHE_NODE_DATASETS_TAGS_H
#define CACHE_NODE_DATASETS_TAGS_H

#include "cache-node/datasets/datasets.h"

/* Gets the version of a tag, without asking the masters. Returns 0; or with a message -EINVAL for a bad name, -ENOENT, -ESTALE if
 * the sources have changed, or -EAGAIN while this node lacks the tags or that version. */
MUST_CHECK int node_dataset_resolve_tag(struct node_dataset *d, const char *name, uint64_t *ret,
					struct err *err);

/* Returns 0 if @tag is of the present sources, or -ESTALE with a message. */
MUST_CHECK int node_dataset_check_tag(struct node_dataset *d, const Larder__V1__Tag *tag, struct err *err);

/* Visits the tags by version, under the dataset's lock. Their expiry may be outdated. */
void node_dataset_each_tag(struct node_dataset *d, void (*visit)(void *ctx, const Larder__V1__Tag *tag),
			   void *ctx);

/* Waits until this node knows that the tag has @version, or with 0 that it is gone, at most until @deadline_ns. */
void node_dataset_await_tag(struct node_dataset *d, const char *name, uint64_t version, int64_t deadline_ns);

/* Like node_dataset_version(), but waits until @deadline_ns for a version that is newer than all that this node has. */
MUST_CHECK int node_dataset_await_version(struct node_dataset *d, uint64_t version, int64_t deadline_ns,
					  struct catalog_head *ret, struct err *err);

#endif
