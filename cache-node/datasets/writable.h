/*
 * writable - what the write path needs of a dataset, which has one source or none, and whose objects are in no manifest.
 *
 * Threads: all calls from any thread, without a lock of the datasets.
 */
#ifndef CACHE_NODE_DATASETS_WRITABLE_H
#define CACHE_NODE_DATASETS_WRITABLE_H

#include "cache-node/datasets/placement.h"

/* The newest spec, which lives as long as @d, and the hash of its sources unless @ret_config is NULL. */
const struct dataset *node_dataset_current_spec(struct node_dataset *d, uint64_t *ret_config);

/* Completes @object, which has a key, a validator and a size, with its cache id. 0, or -errno with a message. */
MUST_CHECK int node_dataset_identify(struct node_dataset *d, struct peer_request *object, struct err *err);

/* Whether all of it is cached on this node. */
bool node_dataset_has_object(struct node_dataset *d, const struct peer_request *object);

/* The cache object for it, charged to @d; the caller puts it. If @filler is not NULL, that replaces the other nodes. */
MUST_CHECK int node_dataset_key_object(struct node_dataset *d, const struct peer_request *object,
				       struct cache_remote *filler, struct cache_object **ret,
				       struct err *err);

/* The store no longer has it: drops it from this node's cache, and soon from those of the others.
 * Open files keep it until they close. */
void node_dataset_discard_object(struct node_dataset *d, const struct peer_request *object);

/* The store has it again: withdraws what node_dataset_discard_object() has not sent yet. */
void node_dataset_keep_object(struct node_dataset *d, const struct peer_request *object);

/* Has the owners of its stripes copy them from this node, which has it cached. Blocks; what fails is read from the store later. */
void node_dataset_offer_to_owners(struct node_dataset *d, const struct peer_request *object);

#endif
