/*
 * placement - where the bytes of datasets are cached in the cluster: stripes, how much is cached, and moves between nodes.
 *
 * Threads: all calls from any thread, without a lock of the datasets.
 */
#ifndef CACHE_NODE_DATASETS_PLACEMENT_H
#define CACHE_NODE_DATASETS_PLACEMENT_H

#include <errno.h>

#include "cache-node/datasets/datasets.h"
#include "cache-node/peer/peers.h"
#include "cache-node/cache/table/stripe.h"

#define STRIPE_WHOLE UINT64_MAX

/* The ring of @d; the caller unrefs it. NULL without a peer cache. */
struct ring *node_dataset_ring(struct node_dataset *d);

/* Its cache.placement. */
Larder__V1__CachePolicy__Placement node_dataset_placement(struct node_dataset *d);

/* A number that changes with the division of a load among the nodes; 0 if @ring is NULL. */
uint64_t node_dataset_placement_mark(const struct ring *ring, Larder__V1__CachePolicy__Placement placement);

/* The same for the ring and the spec that @d has now. */
uint64_t node_dataset_current_placement(struct node_dataset *d);

/* The cache id of a file, and whether nodes may share its bytes. 0, or -ESTALE if the sources of @config are unknown. */
MUST_CHECK int node_dataset_file_id(struct node_dataset *d, uint64_t config,
				    const struct manifest_found *entry, struct hash256 *ret,
				    bool *ret_shared);

/* As node_dataset_object(), for one stripe; if this node has the whole file, that stands for the stripe. */
MUST_CHECK int node_dataset_stripe(struct node_dataset *d, uint64_t config,
				   const struct manifest_found *entry, uint64_t stripe,
				   struct cache_object **ret, struct err *err);

/* Evicts a file that is not empty, and its stripes; with @spare_shared, not what another dataset is charged for. 0, -EBUSY if it
 * is open, or an error of node_dataset_object(). Adds the bytes of data that it removes to *@freed. */
MUST_CHECK int node_dataset_evict(struct node_dataset *d, uint64_t config, const struct manifest_found *entry,
				  bool spare_shared, uint64_t *freed, struct err *err);

/* For struct peer_handler, whose ctx is the struct datasets. */
enum peer_result datasets_peer_open(void *ctx, const struct peer_request *q, struct cache_object **ret,
				    uint64_t *ret_base);
size_t datasets_peer_usage(void *ctx, uint8_t out[PEER_CHUNK_BYTES]);

/* The membership changed: recomputes this node's part of quotas and floors. */
void datasets_peers_changed(struct datasets *all);

/* Recounts what is cached where that may have changed, and waits for the result up to @timeout_ns. node_dataset_status()
 * reports the last count. */
void datasets_refresh_usage(struct datasets *all, int64_t timeout_ns);

/* Asks the other nodes, and adds what they hold to these statuses. A node that does not answer counts as holding nothing. */
void datasets_add_cluster_usage(struct datasets *all, Larder__V1__DatasetStatus *const *statuses,
				size_t count);

/* How far this node has handed its stripes over. */
void datasets_drain_status(struct datasets *all, Larder__V1__DrainReply *ret);

/* The node's peer cache; NULL if it has none. */
struct peers *node_dataset_peers(const struct node_dataset *d);

/* Describes a whole file as node_dataset_object() would get it. *ret borrows the key of @entry, and a source that lives as long
 * as @d. */
MUST_CHECK int node_dataset_describe(struct node_dataset *d, uint64_t config,
				     const struct manifest_found *entry, struct cache_object_spec *ret,
				     struct err *err);

#endif
