/*
 * layout - the directories in which a node stages written data.
 */
#ifndef CACHE_NODE_WRITE_LAYOUT_H
#define CACHE_NODE_WRITE_LAYOUT_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/staged_data.h"

#define STAGING_OTHERS_MAX 32u
#define STAGING_PLACES_MAX (STAGING_OTHERS_MAX + 1)

/* Where a node has staged data besides the main place, and how the places may be filled. */
struct staging_layout {
	int other_fds[STAGING_OTHERS_MAX]; /* like volumes_config.disk_fd; borrowed for good */
	size_t other_count;
	size_t disk_count; /* so many of them, the first, take new blobs too */
	uint64_t disk_bytes_max[STAGING_OTHERS_MAX];
	bool gathers;               /* blobs are moved from the rest to those that do */
	uint32_t keep_free_percent; /* of each file system, as for the cache; 0: only a small margin */
};

/* Whether there is a staged file or an orphan below @parent_fd. A directory that cannot be listed counts as having one. */
bool staging_has_files(int parent_fd);
/* Whether two directories may be one, as with a bind mount. Moving data between them would then delete it. */
bool staging_is_same_place(int a, int b);

#endif
