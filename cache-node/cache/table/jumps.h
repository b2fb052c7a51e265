/*
 * jumps - recognizes a reader that takes rows of one large file in random order. Pure; the owner locks.
 *
 * Readers of columns, tensors or strides jump too, but mostly in one direction.
 */
#ifndef CACHE_NODE_CACHE_TABLE_JUMPS_H
#define CACHE_NODE_CACHE_TABLE_JUMPS_H

#include <stdint.h>

#define JUMPS_MIN    32u /* to uncached blocks, before a shuffle is believed ... */
#define JUMPS_SAMPLE 32u /* ... which must be at least one for so many blocks of the file */
#define JUMPS_RECENT 8u  /* reads that the next one may continue */

/* Zeroed at first. */
struct jumps {
	uint64_t ends[JUMPS_RECENT]; /* the last blocks of recent reads; a ring */
	uint32_t runs;               /* reads that continued none of those */
	uint32_t count;              /* of those, the misses */
	uint32_t forward, backward;  /* of those, the ones that crossed a good part of the file */
};

/* Notes a read of the blocks @first to @last of a file of @blocks. Returns whether it is a miss of a shuffle. */
bool jumps_note(struct jumps *j, uint64_t first, uint64_t last, uint64_t blocks, bool hit);

#endif
