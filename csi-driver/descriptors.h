/*
 * descriptors - what a descriptor is that a client sent, found out without asking anybody: a FUSE file's server may be that client.
 */
#ifndef CSI_DRIVER_DESCRIPTORS_H
#define CSI_DRIVER_DESCRIPTORS_H

#include <sys/stat.h>

#include "common/base/attr.h"

/* Kind, owner, links and devices, and nothing else of *ret. 0 or -errno. */
MUST_CHECK int examine(int fd, struct stat *ret);

/* Whether @fd is a memfd. */
bool is_shared_memory(int fd);

/* Whether @fd is /dev/fuse, by its number in the kernel's list. */
bool is_fuse_device(int fd);

/* Whether the mount behind a /dev/fuse is still there. */
bool serves_mount(int fd);

#endif
