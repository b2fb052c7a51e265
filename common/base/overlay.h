/*
 * overlay - a throw-away writable layer: overlayfs with its upper directory on a tmpfs, or an ext4 on a cache disk, that only
 * the overlay refers to. The kernel frees the layer with the last mount of it, so no process has to clean up.
 */
#ifndef COMMON_BASE_OVERLAY_H
#define COMMON_BASE_OVERLAY_H

#include <stdint.h>

#include "common/base/attr.h"

#define OVERLAY_BYTES_MIN (UINT64_C(1) << 20)

struct overlay_layer {
	uint64_t bytes;      /* 0: there is none */
	const char *disk;    /* a cache directory; NULL: the layer is in memory */
	uint64_t disk_limit; /* of all layers there */
};

#define OVERLAY_NO_CONTEXT ENOKEY /* SELinux has refused the context that a pod needs */

struct overlay {
	int lower, target; /* directories, which may be the same; borrowed */
	struct overlay_layer layer;
	const char *source; /* for the mount table */
	bool noexec;
	bool is_for_pod;
};

/* Mounts it on the target. If the process dies meanwhile, a tmpfs with that source may stay there. 0 or -errno. */
MUST_CHECK int overlay_mount(const struct overlay *o);

#endif
