/*
 * fusermount - FUSE mounts of an ordinary user, through the host's setuid helper. Each call waits for the helper, whose
 * messages go to standard error.
 */
#ifndef COMMON_BASE_FUSERMOUNT_H
#define COMMON_BASE_FUSERMOUNT_H

#include <limits.h>
#include <stdint.h>

#include "common/base/attr.h"

/* Finds fusermount3, or else fusermount. False: the host has neither. */
MUST_CHECK bool fusermount_find(char ret[PATH_MAX]);

/* Mounts at @path with @options as for mount -o. Returns the descriptor of /dev/fuse, which the caller owns; -EPERM if the helper
 * refuses; -errno. */
MUST_CHECK int fusermount_mount(const char *path, const char *options);

/* As umount2() of the mount with the device number 0:@minor; @flags may have MNT_DETACH and MNT_FORCE. 0 or -errno. */
MUST_CHECK int fusermount_unmount(const char *path, uint32_t minor, int flags);

#endif
