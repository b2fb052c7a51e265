/*
 * channel - this node's channels to the namespaces of writable datasets, which the masters hold.
 *
 * Threads: all calls from any thread, without a lock of the datasets.
 */
#ifndef CACHE_NODE_DATASETS_CHANNEL_H
#define CACHE_NODE_DATASETS_CHANNEL_H

#include "cache-node/datasets/datasets.h"
#include "common/namespace/channel.h"

/* Calls wait for this within their timeout. @masters must outlive all calls. */
void datasets_attach_masters(struct datasets *all, struct masters *masters, const char *node);

/* This node's name; NULL before that call. */
const char *datasets_node_name(struct datasets *all);

/* The channel of @d, which lives as long as @d; NULL if it is read-only. A dataset that was deleted and created again while this
 * node was away keeps its struct, but gets another channel. */
struct namespace_channel *node_dataset_channel(struct node_dataset *d);

struct dataset_channel {
	struct namespace_channel base;
	struct datasets *all;
};

/* A channel to any namespace, such as that of a staging directory without a dataset. It holds no resources. */
struct dataset_channel datasets_open_channel(struct datasets *all, uint64_t id);

#endif
