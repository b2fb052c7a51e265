#include "cache-node/vfs/dataset.h"

#include "cache-node/datasets/sync_mode.h"

static int open_manifest(void *ctx, const struct hash256 *root, struct manifest **ret, struct err *err)
{
	return node_dataset_open(ctx, root, ret, err);
}

static int open_object(void *ctx, uint64_t config, const struct manifest_found *entry, enum vfs_access access,
		       struct cache_object **ret, struct err *err)
{
	int r = node_dataset_object(ctx, config, entry, ret, err);

	if (!r && access != VFS_INSPECT)
		cache_use(*ret, node_dataset_number(ctx));
	if (!r && access == VFS_READ)
		node_dataset_note_open(ctx, &entry->e, *ret);
	return r;
}

void vfs_describe_object(const struct vfs_attr *e, struct manifest_found *ret)
{
	ret->e = (struct manifest_entry){.type = MANIFEST_FILE,
					 .source = e->source,
					 .size = e->size,
					 .validator = e->validator,
					 .ordinal = e->ref,
					 .path = e->path,
					 .path_len = e->path_len,
					 .key = e->key,
					 .key_len = e->key_len};
}

int vfs_dataset_open(struct node_dataset *d, const struct vfs_attr *e, enum vfs_access access,
		     struct cache_object **ret, struct err *err)
{
	struct manifest_found object;

	vfs_describe_object(e, &object);
	return open_object(d, e->config, &object, access, ret, err);
}

struct vfs *vfs_dataset_init(struct vfs_dataset *v, struct node_dataset *d)
{
	v->snapshot = (struct vfs_snapshot){.fs = {&vfs_snapshot_ops},
					    .open_manifest = open_manifest,
					    .open_object = open_object,
					    .ctx = d};
	return &v->snapshot.fs;
}

int vfs_dataset_tree(struct node_dataset *d, uint64_t number, struct vfs_tree **ret, struct err *err)
{
	struct vfs_dataset v;
	struct catalog_head head;

	int r = number ? node_dataset_version(d, number, &head, err) : node_dataset_head(d, &head, err);
	if (!r)
		r = node_dataset_need_listing(d, head.config, err);
	if (r)
		return r;
	const struct vfs_version version = {.number = head.version, .root = head.root, .config = head.config};
	return vfs_tree_open(vfs_dataset_init(&v, d), &version, ret, err);
}
