/*
 * dataset - the vfs of a dataset that this node serves.
 */
#ifndef CACHE_NODE_VFS_DATASET_H
#define CACHE_NODE_VFS_DATASET_H

#include "cache-node/datasets/datasets.h"
#include "cache-node/vfs/snapshot.h"

/* Memory for the backend; it needs no clean-up. */
struct vfs_dataset {
	struct vfs_snapshot snapshot;
};

/* Returns the vfs of @d, which lives in @v. The caller holds a reference to @d while it uses the vfs. */
struct vfs *vfs_dataset_init(struct vfs_dataset *v, struct node_dataset *d);

/* Opens version @number of @d; 0 means the version that mounts show. 0, or -ENOENT or another -errno with a message. */
MUST_CHECK int vfs_dataset_tree(struct node_dataset *d, uint64_t number, struct vfs_tree **ret,
				struct err *err);

/* Describes the object of the file @e to the calls of datasets.h. Only ret->e is set, and it borrows the strings of @e. */
void vfs_describe_object(const struct vfs_attr *e, struct manifest_found *ret);

/* As vfs_open(), for any attributes whose key is NUL-terminated. */
MUST_CHECK int vfs_dataset_open(struct node_dataset *d, const struct vfs_attr *e, enum vfs_access access,
				struct cache_object **ret, struct err *err);

#endif
