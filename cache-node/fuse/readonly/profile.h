/*
 * profile - what a mount is made for; fixed while it lives, for the kernel learns it by the first open.
 *
 * LargeFiles: opens are asked for, and complete files are passed through. SmallFiles: the kernel opens files by itself and keeps
 * their pages, which saves two requests a file and costs the daemon's work for each byte that is read first.
 * Which is better is told by the sizes of a tree's files: docs/design/fuse.md. Pure.
 */
#ifndef CACHE_NODE_FUSE_READONLY_PROFILE_H
#define CACHE_NODE_FUSE_READONLY_PROFILE_H

#include "cache-node/vfs/vfs.h"

#define PROFILE_FILES_MIN   1000u /* fewer are opened in no time */
#define PROFILE_FILES_A_MIB 13u   /* whose opens cost what one MiB costs that the daemon has to answer */

/* Whether a mount of such a tree is better made for small files. */
bool profile_is_small(const struct vfs_stats *tree);

#endif
