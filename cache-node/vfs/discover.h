/*
 * discover - asks the sources of a dataset for one path or one directory. Blocks, for the timeout of a source at most.
 */
#ifndef CACHE_NODE_VFS_DISCOVER_H
#define CACHE_NODE_VFS_DISCOVER_H

#include <errno.h>

#include "cache-node/datasets/sync_mode.h"
#include "cache-node/vfs/directory.h"

struct discovery {
	struct node_dataset *dataset;
	uint64_t config;
	int64_t waited_ns; /* counts against the timeouts */
	const _Atomic bool *stop;
	size_t entries_max; /* with more, a listing ends with -EOVERFLOW; 0: no limit */
};

/* Fills the empty @ret with the children of @path. 0, or -errno with a message if any source fails. The caller frees @ret. */
MUST_CHECK int discover_children(const struct discovery *how, const char *path, struct directory *ret,
				 struct err *err);

/* The same for what there is at @path itself, which must not end in an escaped name or a part of one. */
MUST_CHECK int discover_entry(const struct discovery *how, const char *path, struct directory *ret,
			      struct err *err);

#endif
