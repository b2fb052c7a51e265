/*
 * listing - the tree of a dataset for people: children, globs, one entry, the bytes of a file. It shows a version, or with 0
 * what mounts show.
 */
#ifndef CACHE_NODE_WORKER_LISTING_H
#define CACHE_NODE_WORKER_LISTING_H

#include <errno.h>

#include "api/larder/v1/node.pb-c.h"
#include "cache-node/datasets/datasets.h"
#include "cache-node/tree/tree.h"
#include "cache-node/vfs/ino.h"
#include "common/base/attr.h"
#include "common/base/err.h"

#define LISTING_BATCH 256 /* entries of one message */

/* Initializes a message from the attributes of an entry; borrows from @e. */
void listing_describe(const struct vfs_attr *e, const uint8_t ino_key[INO_KEY_BYTES], Larder__V1__Entry *out);

/* Sends the children of a directory (or all below it), or what matches a glob. @send takes a borrowed message; false: stop.
 * 0, -ENOENT (no such path, no match), -EINVAL (bad glob), -ECANCELED. */
MUST_CHECK int listing_run(struct volumes *volumes, struct node_dataset *d, uint64_t version,
			   const Larder__V1__PathRequest *q,
			   bool (*send)(void *ctx, const Larder__V1__EntryBatch *batch), void *ctx,
			   struct err *err);

/* Sends what changed between two versions that are kept, in the order of the tree. 0, -ENOENT, -ECANCELED. */
MUST_CHECK int listing_diff(struct node_dataset *d, const Larder__V1__DiffRequest *q,
			    bool (*send)(void *ctx, const Larder__V1__ChangeBatch *batch), void *ctx,
			    struct err *err);

/* The versions that are kept; *ret is the caller's (free_unpacked). 0 or -errno with words. */
MUST_CHECK int listing_versions(struct node_dataset *d, Larder__V1__VersionsReply **ret, struct err *err);

/* One entry, owned by the caller (free_unpacked). */
MUST_CHECK int listing_stat(struct volumes *volumes, struct node_dataset *d, uint64_t version,
			    const Larder__V1__PathRequest *q, Larder__V1__Entry **ret, struct err *err);

/* Sends the bytes of a file in order, through the cache. -EISDIR; what reading says. */
MUST_CHECK int listing_cat(struct volumes *volumes, struct node_dataset *d, uint64_t version,
			   const Larder__V1__CatRequest *q,
			   bool (*send)(void *ctx, const Larder__V1__DataChunk *chunk), void *ctx,
			   struct err *err);

#endif
