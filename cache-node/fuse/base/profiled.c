#include "cache-node/fuse/base/profiled.h"

#include <linux/fuse.h>
#include <string.h>

static const struct {
	const char *name;
	enum { OF_NODE, OF_CHILD, OF_DIRECTORY } subject;
} calls[] = {
	[FUSE_LOOKUP] = {"lookup", OF_CHILD},
	[FUSE_GETATTR] = {"stat", OF_NODE},
	[FUSE_SETATTR] = {"setattr", OF_NODE},
	[FUSE_READLINK] = {"readlink", OF_NODE},
	[FUSE_SYMLINK] = {"symlink", OF_CHILD},
	[FUSE_MKNOD] = {"mknod", OF_CHILD},
	[FUSE_MKDIR] = {"mkdir", OF_CHILD},
	[FUSE_UNLINK] = {"unlink", OF_CHILD},
	[FUSE_RMDIR] = {"rmdir", OF_CHILD},
	[FUSE_RENAME] = {"rename", OF_CHILD},
	[FUSE_RENAME2] = {"rename", OF_CHILD},
	[FUSE_LINK] = {"link", OF_CHILD},
	[FUSE_OPEN] = {"open", OF_NODE},
	[FUSE_CREATE] = {"create", OF_CHILD},
	[FUSE_READ] = {"read", OF_NODE},
	[FUSE_WRITE] = {"write", OF_NODE},
	[FUSE_FSYNC] = {"fsync", OF_NODE},
	[FUSE_FLUSH] = {"close", OF_NODE},
	[FUSE_GETXATTR] = {"xattr", OF_NODE},
	[FUSE_SETXATTR] = {"xattr", OF_NODE},
	[FUSE_LISTXATTR] = {"xattr", OF_NODE},
	[FUSE_SETLK] = {"lock", OF_NODE},
	[FUSE_SETLKW] = {"lock", OF_NODE},
	[FUSE_FALLOCATE] = {"fallocate", OF_NODE},
	[FUSE_COPY_FILE_RANGE] = {"copy", OF_NODE},
	[FUSE_STATFS] = {"statfs", OF_NODE},
	[FUSE_OPENDIR] = {"opendir", OF_DIRECTORY},
	[FUSE_READDIR] = {"readdir", OF_DIRECTORY},
	[FUSE_READDIRPLUS] = {"readdir", OF_DIRECTORY},
};

bool fuse_is_profiled(const char *dataset, const struct fuse_in_header *in)
{
	return in->opcode < LENGTH(calls) && calls[in->opcode].name && profile_covers(dataset);
}

void fuse_profile_begin(const char *dataset, const struct fuse_in_header *in, size_t arg_bytes,
			const char *path)
{
	size_t at = sizeof *in + arg_bytes;
	const char *name = calls[in->opcode].subject == OF_NODE ? NULL : "";

	if (calls[in->opcode].subject == OF_CHILD && at < in->len &&
	    memchr((const char *)in + at, 0, in->len - at))
		name = (const char *)in + at;
	profile_current = profile_begin(dataset, calls[in->opcode].name, path, name);
}
