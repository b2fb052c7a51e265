/*
 * hub_layout - shows the Hub index of a dataset as the cache directory of the Hub's client (common/source/hf/hub_names.h).
 *
 * Outside a snapshot, a listing has only the names that this node knows, and a lookup finds more. So the index is asked each time,
 * and the live cache decides nothing.
 */
#ifndef CACHE_NODE_VFS_HUB_LAYOUT_H
#define CACHE_NODE_VFS_HUB_LAYOUT_H

#include "cache-node/vfs/discover.h"

/* Whether that spec of @d has huggingFace.repos. */
bool hub_layout_applies(struct node_dataset *d, uint64_t config);

/* As discover_entry() and discover_children(). */
MUST_CHECK int hub_layout_entry(const struct discovery *how, const char *path, struct directory *ret,
				struct err *err);
MUST_CHECK int hub_layout_children(const struct discovery *how, const char *path, struct directory *ret,
				   struct err *err);

/* Whether @record is a ref, which the kernel must not cache. */
bool hub_layout_is_ref(const struct vfs_record *record);

#endif
