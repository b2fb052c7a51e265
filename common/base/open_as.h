/*
 * open_as - the protocol by which a thread of larder-mounter opens files with another user's rights.
 *
 * Each message on its SEQPACKET socket is a struct open_request. The reply is an int32_t: -errno, or 0 with a read-only descriptor.
 */
#ifndef COMMON_BASE_OPEN_AS_H
#define COMMON_BASE_OPEN_AS_H

#include <stddef.h>
#include <stdint.h>

#define FILE_GROUPS_MAX 16

struct file_identity {
	uint32_t uid, groups[FILE_GROUPS_MAX]; /* the first is the primary group */
	size_t group_count;
};

/* Parses UID:GID[,GID...], where no id is 0. Pure. */
bool file_identity_parse(const char *text, struct file_identity *ret);

struct open_request {
	int32_t flags;   /* O_PATH, O_DIRECTORY or 0 */
	char root[1028]; /* a directory of the volume; "" is its root */
	char path[4100]; /* below that. A symbolic link at its end is not followed */
};

/* Opens @path below @root_fd for reading; "" is the root. @flags: as above. @follow: also through a symbolic link at its end, if
 * that leads to a place below the root. A descriptor owned by the caller, or -errno. */
int file_open(int root_fd, const char *path, int flags, bool follow);

#endif
