#include "cache-node/fuse/readonly/profile.h"

#include "common/base/attr.h"

#define LARGE_BITS 21 /* of the size of a file of 1 MiB */

/* MiB in files of 1 MiB and more, each taken to be in the middle of its sizes' range. */
static uint64_t large_mib(const struct vfs_stats *tree)
{
	uint64_t halves = 0;

	for (unsigned bits = LARGE_BITS; bits < LENGTH(tree->size_histogram); bits++)
		halves += tree->size_histogram[bits] * (3ULL << (bits - LARGE_BITS));
	return MIN(halves / 2, tree->bytes >> 20);
}

bool profile_is_small(const struct vfs_stats *tree)
{
	uint64_t files =
		tree->files - MIN(tree->files, tree->size_histogram[0]); /* empty ones are never read */

	return files >= PROFILE_FILES_MIN && files / PROFILE_FILES_A_MIB >= large_mib(tree);
}
