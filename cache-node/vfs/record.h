/*
 * record - an entry as a compact string of bytes that needs no tree. Pure.
 *
 * Records lie in session memory (docs/formats/session-memory.md).
 */
#ifndef CACHE_NODE_VFS_RECORD_H
#define CACHE_NODE_VFS_RECORD_H

#include "cache-node/vfs/vfs.h"

#define VFS_RECORD_HAS_ETAG  0x80
#define VFS_RECORD_HAS_POSIX 0x40 /* a struct posix_metadata follows; never in session memory */

struct vfs_record {
	uint64_t size;
	int64_t mtime_ns;
	uint16_t path_len, key_len, target_len, mode; /* key_len 0: the key is the path */
	uint8_t type, source;
	uint8_t validator_kind; /* and the bits above */
	uint8_t validator_len;
	char text[]; /* path, key, target, validator and ETag, without terminators */
};

#define VFS_RECORD_MAX \
	(sizeof(struct vfs_record) + 3 * (size_t)VFS_PATH_MAX + VALIDATOR_BYTES_MAX + sizeof(struct etag))

/* Borrows @r, an entry of the sources @config. False ends the visit. */
typedef bool vfs_record_visit_fn(void *ctx, const struct vfs_record *r, uint64_t config);

/* Its length in bytes; only the fixed part is read. */
size_t vfs_record_size(const struct vfs_record *r);

/* Owned by the caller; NULL: out of memory. The strings of @e have at most VFS_PATH_MAX bytes and need no NUL. */
MUST_CHECK struct vfs_record *vfs_record_new(const struct vfs_attr *e);

/* The attributes of @r, whose strings point into it and have no NUL. */
struct vfs_attr vfs_record_attr(const struct vfs_record *r);

/* An entry that vfs_open() accepts, for the sources @config. 0, or -ERR_CORRUPT. */
MUST_CHECK int vfs_record_entry(const struct vfs_record *r, uint64_t config, struct vfs_entry *ret);

/* Equal for the same version of a file, and for directories of the same path. */
uint64_t vfs_record_identity(const struct vfs_record *r);

/* Accepts NULL; returns NULL. */
struct vfs_record *vfs_record_free(struct vfs_record *r);
DEFINE_CLEANUP(struct vfs_record *, vfs_record_free)

#endif
