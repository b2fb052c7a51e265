/*
 * routes - the datasets that share a bucket name by spec.gateway.bucket, each below its own prefix. The longest prefix has a key.
 *
 * Any tenant can choose any name, so an access key sees only the routes of datasets that it may read. A route of another
 * namespace counts only if it overlaps no route of a different namespace, so that it cannot capture anybody's requests.
 *
 * Threads: all calls from any thread.
 */
#ifndef CACHE_NODE_GATEWAY_ROUTES_H
#define CACHE_NODE_GATEWAY_ROUTES_H

#include <errno.h>
#include <pthread.h>

#include "cache-node/datasets/datasets.h"
#include "common/access_keys.h"

/* Its strings belong to the table of its struct routes. */
struct route {
	const char *bucket;
	const char *prefix;  /* "", or text that ends in a slash */
	const char *dataset; /* "namespace/name" */
	bool writable;
	const char *rival; /* another dataset of that namespace with the same prefix; NULL if there is none */
};

/* The routes of one bucket for one access key. Zero it before its first use. */
struct routes {
	struct route_table *table; /* a reference */
	struct route *items;       /* owned; sorted by prefix */
	size_t count;
	bool at_home; /* one is of the key's own namespace */
};

/* The routes of all datasets, as of their last change. */
struct route_cache {
	pthread_mutex_t lock; /* guards the table; taken before the locks of the datasets */
	struct route_table *table;
};

/* Starts with no table. */
void route_cache_init(struct route_cache *cache);

/* Finds the routes of @bucket for @key, whose namespace is @home. 0 or -ENOMEM; routes_done() follows in either case. */
MUST_CHECK int routes_find(struct route_cache *cache, struct datasets *datasets, const char *bucket,
			   const struct access_key *key, const char *home, struct routes *ret);

/* Frees what @r holds. */
void routes_done(struct routes *r);

/* The route with the longest prefix of @key, or NULL. */
const struct route *routes_owner(const struct routes *r, const char *key);

/* The route for a request about @key, or with "" about the bucket; NULL if there is none. *ret_inner is the key in that dataset,
 * inside @key, or NULL if @key names the route's prefix or a directory above it. */
const struct route *routes_resolve(const struct routes *r, const char *key, const char **ret_inner);

/* Whether one starts with the other. */
bool prefixes_overlap(const char *a, const char *b);

#endif
