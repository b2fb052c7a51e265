/*
 * private - keeps other users out of a mount that is for root, one user and perhaps a group. Pure.
 *
 * Without allow_other the kernel admits a single user, and not even root. So such a mount has that option, and the worker checks
 * each caller. The kernel also answers from its caches, which a root directory that only the user may search protects. A request
 * does not name all groups of its caller, so for a group there is only that directory.
 */
#ifndef CACHE_NODE_FUSE_BASE_PRIVATE_H
#define CACHE_NODE_FUSE_BASE_PRIVATE_H

#include <stdio.h>
#include <sys/stat.h>

#include "cache-node/fuse/base/shm.h"

/* A descriptor stays usable when it is passed to another user, and the kernel's own requests have no user. */
static inline bool private_refuses(const struct shm_header *h, const struct fuse_in_header *in,
				   const void *arg)
{
	if (!(h->features & SHM_PRIVATE) || h->features & SHM_PRIVATE_GROUP || !in->uid ||
	    in->uid == h->private_uid)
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
static inline void private_show_root(const struct shm_header *h, uint32_t *mode, uint32_t *uid, uint32_t *gid)
{
	if (!(h->features & SHM_PRIVATE))
		return;
	*mode &= ~(uint32_t)(h->features & SHM_PRIVATE_GROUP ? S_IRWXO : S_IRWXG | S_IRWXO);
	*uid = h->private_uid;
	*gid = h->features & SHM_PRIVATE_GROUP ? h->access.gid : *gid;
}

/* Says who has the permission @bit (S_IROTH or S_IWOTH) for the entries without a stored mode. */
static inline void private_describe(const struct shm_header *h, uint32_t bit, char *ret, size_t size)
{
	const struct shm_access *a = &h->access;
	bool is_private = h->features & SHM_PRIVATE, is_open = !is_private && !(h->features & SHM_ROOT_ONLY);
	uint32_t uid = is_private ? h->private_uid : a->uid;
	bool has_user =
		uid && (is_open || is_private) && a->mode & (uid == a->uid ? bit << 6 : bit << 3 | bit);
	bool has_group = (is_open || h->features & SHM_PRIVATE_GROUP) && a->mode & bit << 3;
	char user[24] = "", group[24] = "";

	if (has_user)
		(void)snprintf(user, sizeof user, ", user %u", uid);
	if (has_group)
		(void)snprintf(group, sizeof group, ", group %u", a->gid);
	(void)snprintf(ret, size, is_open && a->mode & bit ? "all users" : "root%s%s", user, group);
}

#endif
