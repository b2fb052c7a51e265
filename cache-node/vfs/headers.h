/*
 * headers - the headers, metadata and tags that objects have in their store, as S3 clients see them.
 *
 * They are cached for the whole node, by the version of the object; otherwise each GET of a cached object would wait for the store.
 * Threads: all calls from any thread.
 */
#ifndef CACHE_NODE_VFS_HEADERS_H
#define CACHE_NODE_VFS_HEADERS_H

#include <errno.h>

#include "cache-node/datasets/datasets.h"
#include "cache-node/vfs/vfs.h"
#include "common/namespace/messages.h"

/* Names in Headers.other that are no headers. */
#define HEADERS_TAGS    ":tags"    /* "KEY\tVALUE\n" for each */
#define HEADERS_PARTS   ":parts"   /* the sizes of a multipart upload's parts: "COUNT*BYTES," for each run */
#define HEADERS_VERSION ":version" /* the version id of an object in S3 */

enum headers_effort {
	HEADERS_CACHED,      /* -EWOULDBLOCK in place of asking the store */
	HEADERS_BEST_EFFORT, /* expired ones if the store does not answer soon */
	HEADERS_CURRENT      /* the store is asked even if they are cached */
};

struct headers_request {
	struct node_dataset *dataset;
	const struct vfs_attr *object; /* its source, key, validator, size, mtime and config */
	enum headers_effort effort;
	int64_t lifetime_ns; /* of cached headers */
	/* The object's mtime is the store's, so it changes with the headers. The lifetime then applies only to those that were
	 * fetched within the second of that mtime. */
	bool has_store_mtime;
};

/* Hands the headers to the caller, who frees them with message_free(). *ret is NULL if there are none, which includes a store
 * without headers and an object that changed or was deleted before they were cached. 0, or -errno with a message. */
MUST_CHECK int vfs_headers_get(const struct headers_request *q, NsHeaders **ret, struct err *err);

/* Drops the cached headers of q->object. */
void vfs_headers_forget(const struct headers_request *q);

/* The headers of a described object, which the caller frees with message_free(). NULL without memory. */
MUST_CHECK NsHeaders *vfs_headers_of(const struct source_description *d, bool is_s3, bool with_version);

#endif
