/*
 * reuse - remembers which files this node read lately, also those that it did not keep. Pure; the owner locks.
 *
 * Time is counted in bytes that the node read. So a file that returns once per epoch of a large dataset is never hot, however
 * many epochs there are. Files that hash to one slot replace each other.
 */
#ifndef CACHE_NODE_CACHE_TABLE_REUSE_H
#define CACHE_NODE_CACHE_TABLE_REUSE_H

#include <stdint.h>

#define REUSE_SLOTS 65536u

enum reuse_level {
	REUSE_NEW,
	REUSE_SEEN, /* half of it was read before */
	REUSE_HOT   /* it was read twice, with at most the horizon between any two of the reads and since */
};

struct reuse_slot {
	uint32_t tag;
	uint32_t passes : 31; /* of the reads that were close to each other, in fixed point */
	uint32_t seen : 1;
	uint64_t clock; /* after its last read */
};

/* Zeroed at first. */
struct reuse {
	uint64_t clock; /* bytes of all reads */
	struct reuse_slot slots[REUSE_SLOTS];
};

/* @bytes were read of the file @key, which has @size bytes. @key is a hash. */
void reuse_note(struct reuse *r, uint64_t key, uint64_t size, uint64_t bytes, uint64_t horizon);

/* The level that the file would have after reuse_note() with these arguments. @bytes may be 0. */
enum reuse_level reuse_level(const struct reuse *r, uint64_t key, uint64_t size, uint64_t bytes,
			     uint64_t horizon);

#endif
