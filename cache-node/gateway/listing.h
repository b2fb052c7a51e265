/*
 * listing - the answers to ListObjects, ListObjectsV2 and ListObjectVersions, and what S3 shows of an object.
 */
#ifndef CACHE_NODE_GATEWAY_LISTING_H
#define CACHE_NODE_GATEWAY_LISTING_H

#include "cache-node/gateway/markup.h"
#include "cache-node/gateway/request.h"
#include "cache-node/tree/tree.h"

#define KEY_BYTES  TREE_KEY_BYTES
#define ETAG_BYTES TREE_ETAG_BYTES
#define OWNER_ID   "larder"
#define XML_OWNER  "<Owner><ID>" OWNER_ID "</ID><DisplayName>larder</DisplayName></Owner>"

struct object_facts {
	char etag[ETAG_BYTES]; /* without quotes */
	uint64_t size;
	int64_t mtime_s;
};

/* What listings and headers show of @a. */
void object_facts_of(const struct tree_attr *a, struct object_facts *ret);

/* Scans the keys of a bucket as tree_scan() does. */
typedef int bucket_scanner(void *ctx, const struct tree_scan *scan, struct err *err);

/* As locations_describe(), for the object that the scan is visiting. */
typedef size_t bucket_locator(void *ctx, const struct tree_attr *a, struct markup *out);

/* Writes one page of a listing to @out. Both functions get @ctx. */
enum s3_code gateway_list(const struct request *r, bucket_scanner *scanner, bucket_locator *locator,
			  void *ctx, struct markup *out, struct err *err);

#endif
