/*
 * locations - the owners of an object's spans, as a listing with x-larder-locations shows them (docs/guides/s3-gateway.md).
 */
#ifndef CACHE_NODE_GATEWAY_LOCATIONS_H
#define CACHE_NODE_GATEWAY_LOCATIONS_H

#include "cache-node/gateway/markup.h"
#include "cache-node/tree/tree.h"

/* Of one object, and after which a page ends. Ranking a span hashes every node. */
#define LOCATIONS_SPANS_MAX 8192u

/* Appends a Span element for each span of the file @a of @d, and returns how many. A file that is staged, or that nodes do not
 * share, has none. It asks no other node. */
size_t locations_describe(struct node_dataset *d, const struct tree_attr *a, struct markup *out);

#endif
