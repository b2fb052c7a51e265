/*
 * keys - a tree seen as an object store: keys in byte order, instead of paths.
 *
 * Most keys equal their paths. Those that no file system can hold have escaped paths (common/manifest/name.h), which sort
 * elsewhere; the first listing indexes them. An empty directory is the key "name/". Symbolic links are left out.
 *
 * Threads: all calls but init and done from any thread.
 */
#ifndef CACHE_NODE_VFS_KEYS_H
#define CACHE_NODE_VFS_KEYS_H

#include <errno.h>
#include <pthread.h>

#include "cache-node/vfs/vfs.h"

struct vfs_keys {
	struct vfs_tree *tree; /* owned */
	pthread_mutex_t lock;  /* guards the building of the index */
	bool indexed;
	struct escaped_key *escaped; /* sorted */
	size_t escaped_count;
};

/* The first takes @tree, the second closes it. */
void vfs_keys_init(struct vfs_keys *k, struct vfs_tree *tree);
void vfs_keys_done(struct vfs_keys *k);

/* 0, -ENOENT, or an error of the tree. */
MUST_CHECK int vfs_keys_find(struct vfs_keys *k, const char *key, struct vfs_entry *ret);

/* Visits the keys that are not less than @from, in order, until @visit returns non-zero. Returns that, 0 or -errno. */
typedef int vfs_key_fn(void *ctx, const char *key, const struct vfs_attr *e);
MUST_CHECK int vfs_keys_scan(struct vfs_keys *k, const char *from, vfs_key_fn *visit, void *ctx);

/* The path of the first @len bytes of @key; with @beside, of a file that shares its name with a directory. 0 or -ENOENT. */
MUST_CHECK int vfs_key_to_path(const char *key, size_t len, bool beside, char ret[VFS_PATH_MAX + 1]);

/* Whether @key needs no escaping. */
bool vfs_key_is_path(const char *key, size_t len);

/* Unescapes one component of a path, and returns its length. */
size_t vfs_key_component(const char *name, size_t len, char ret[VFS_NAME_MAX + 1]);

#endif
