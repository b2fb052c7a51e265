/*
 * overlay_disk - the block device of an overlay on a cache disk: a loop device on a preallocated file without a name.
 *
 * The kernel frees both with their last user, and lists them in sysfs until then. So no process keeps accounts or cleans up.
 */
#ifndef COMMON_BASE_OVERLAY_DISK_H
#define COMMON_BASE_OVERLAY_DISK_H

#include "common/base/overlay.h"

/* The bytes of all overlays on the disk whose subdirectory larder/ is @tier_fd. It needs no privileges. */
uint64_t overlay_disk_bytes(int tier_fd);

/* Creates a formatted device, with a node in the directory @nodes_fd. Its descriptor, which the caller closes; -EDQUOT beyond
 * the layer's disk_limit; -ENODEV without loop devices; -errno. */
MUST_CHECK int overlay_disk_create(const struct overlay_layer *layer, int nodes_fd);

#endif
