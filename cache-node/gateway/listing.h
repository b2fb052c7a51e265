/*
 * listing - the answers to ListObjects, ListObjectsV2 and ListObjectVersions, and what S3 shows of an object.
 */
#ifndef CACHE_NODE_GATEWAY_LISTING_H
#define CACHE_NODE_GATEWAY_LISTING_H

#include "cache-node/gateway/markup.h"
#include "cache-node/gateway/request.h"
#include "cache-node/vfs/keys.h"

#define KEY_BYTES  (VFS_PATH_MAX + 3)
#define ETAG_BYTES (VALIDATOR_BYTES_MAX + 1)
#define XML_OWNER  "<Owner><ID>larder</ID><DisplayName>larder</DisplayName></Owner>"

struct object_facts {
	char etag[ETAG_BYTES]; /* without quotes */
	uint64_t size;
	int64_t mtime_s;
};

/* The ETag is the store's if the entry has that. Else it is derived from the validator and ends in "-1", so that no client takes
 * it for an MD5. */
void object_facts_of(const struct vfs_attr *e, struct object_facts *ret);

struct key_page;

/* Offers the next key, or with NULL @facts a subdirectory "a/b/". A positive result ends the directory's listing. */
int key_page_add(struct key_page *p, const char *key, const struct object_facts *facts);

/* Offers the children of @dir ("" or "a/") from the name @from on, in order; with "" its own marker comes first. Returns 0, also if
 * there is no such directory, the result of key_page_add(), or -errno. */
typedef int directory_lister(void *ctx, const char *dir, const char *from, struct key_page *page,
			     struct err *err);

struct key_source {
	directory_lister *list; /* NULL: `ctx` is a struct vfs_keys */
	void *ctx;
};

/* Writes one page of a listing to @out. */
enum s3_code gateway_list(const struct request *r, const struct key_source *source, struct markup *out,
			  struct err *err);

#endif
