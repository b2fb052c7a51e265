/*
 * next_files - remembers the order of the last directories that a writable mount has listed, to fetch the files that a reader will
 * open next (ahead.h).
 *
 * Threads: all calls from any thread.
 */
#ifndef CACHE_NODE_PREFETCH_NEXT_FILES_H
#define CACHE_NODE_PREFETCH_NEXT_FILES_H

#include "cache-node/vfs/vfs.h"
#include "common/fuse_kernel.h"

struct next_files;
struct volume;

/* @volume and @fs, the snapshot backend of its dataset, must outlive *ret. 0 or -ENOMEM. */
MUST_CHECK int next_files_new(struct volume *volume, struct vfs *fs, struct next_files **ret);

/* Accepts NULL; returns NULL. */
struct next_files *next_files_free(struct next_files *n);

/* The directory @dir was listed in this order. Borrows @entries. */
void next_files_listed(struct next_files *n, uint64_t dir, struct fuse_dirent *const *entries, size_t count);

/* The file @inode is opened for reading. It may ask the masters. */
void next_files_opened(struct next_files *n, uint64_t inode);

#endif
