/*
 * private - keeps other users out of a mount that is for root and one user. Pure.
 *
 * Without allow_other the kernel admits a single user, and not even root. So such a mount has that option, and the worker checks
 * each caller. The kernel also answers from its caches, which a root directory that only the user may search protects.
 */
#ifndef CACHE_NODE_FUSE_BASE_PRIVATE_H
#define CACHE_NODE_FUSE_BASE_PRIVATE_H

#include <sys/stat.h>

#include "cache-node/fuse/base/shm.h"

/* A descriptor stays usable when it is passed to another user, and the kernel's own requests have no user. */
static inline bool private_refuses(const struct shm_header *h, const struct fuse_in_header *in,
				   const void *arg)
{
	if (!(h->features & SHM_PRIVATE) || !in->uid || in->uid == h->private_uid)
		return false;
	switch (in->opcode) {
	case FUSE_LOOKUP:
	case FUSE_OPEN:
	case FUSE_OPENDIR:
	case FUSE_READLINK:
	case FUSE_CREATE:
	case FUSE_MKNOD:
	case FUSE_MKDIR:
	case FUSE_SYMLINK:
	case FUSE_LINK:
	case FUSE_UNLINK:
	case FUSE_RMDIR:
	case FUSE_RENAME:
	case FUSE_RENAME2:
	case FUSE_TMPFILE:
	case FUSE_LISTXATTR:
	case FUSE_SETXATTR:
	case FUSE_REMOVEXATTR:
		return true;
	case FUSE_SETATTR:
		return !(((const struct fuse_setattr_in *)arg)->valid & FATTR_FH);
	default:
		return false;
	}
}

/* Changes the attributes of the mount's root directory to those that it shows. */
static inline void private_show_root(const struct shm_header *h, uint32_t *mode, uint32_t *uid)
{
	if (!(h->features & SHM_PRIVATE))
		return;
	*mode &= ~(uint32_t)(S_IRWXG | S_IRWXO);
	*uid = h->private_uid;
}

#endif
