/*
 * size_limit - limits the sum of the file sizes below a directory to the size of its claim (docs/design/kubernetes.md).
 *
 * The limit is an attribute of the directory. Each node that writes there asks for that sum from time to time, and in between
 * counts its own writes. Threads and blocking are as in volume.h.
 */
#ifndef CACHE_NODE_WRITE_SIZE_LIMIT_H
#define CACHE_NODE_WRITE_SIZE_LIMIT_H

#include "cache-node/write/volume.h"

/* Gives @dir the limit @bytes for the CSI volume @id. A larger limit of the same volume stays. Unless @tenant is "", the
 * limits of that Kubernetes namespace apply too. */
MUST_CHECK int size_limit_set(struct volume *v, const NsInode *dir, const char *id, uint64_t bytes,
			      const char *tenant);

/* -ENOSPC if @v is a Cache volume whose quota is less than @file_bytes, so that no eviction could make room for such a file. */
MUST_CHECK int size_limit_admit(struct volume *v, uint64_t file_bytes);

/* Counts a write of @len bytes at @offset, which may be VOLUME_APPEND. -ENOSPC if it does not fit. No lock of @f may be held. */
MUST_CHECK int size_limit_charge(struct volume_file *f, uint64_t offset, uint64_t len);

/* If @inode is at or below a limited directory, replaces the numbers of the whole volume by those of that directory. */
void size_limit_apply(struct volume *v, uint64_t inode, uint64_t *used_bytes, uint64_t *free_bytes);

/* The same for the numbers of files, if that directory has a tenant: those of all its claims, as last measured. */
void size_limit_apply_files(struct volume *v, uint64_t inode, uint64_t *used_files, uint64_t *free_files);

#endif
