/*
 * listing - the entries of a mount by their ordinals, in which predictors look for the files that follow one.
 */
#ifndef CACHE_NODE_PREFETCH_LISTING_H
#define CACHE_NODE_PREFETCH_LISTING_H

#include "cache-node/vfs/vfs.h"

struct prefetch_listing {
	struct vfs *fs;
	bool shares_files; /* its files are never passed through; see cache_share_files() */
	/* As vfs_walk() and vfs_getattr(), or -ESTALE if the version has been closed. */
	int (*walk)(void *ctx, uint64_t from, uint64_t end, vfs_visit_fn *visit, void *visit_ctx);
	int (*getattr)(void *ctx, uint64_t ordinal, struct vfs_entry *ret);
	/* How many reads of the mount are under way. */
	uint32_t (*reads)(void *ctx);
	void *ctx;
};

#endif
