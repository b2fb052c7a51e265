/*
 * pack_space - frees and counts the space of packs on a host whose blocks or pages are larger than PACK_BLOCK.
 *
 * There, punching a record out only zeroes the allocation units that it shares with its neighbors. A bitmap for each pack tells
 * when a unit's last record has left. Until then the tier is charged for the unused blocks of the unit, and no dataset is.
 * The bitmaps are not stored: a new process takes all allocated blocks as used, and its scan releases those without a record.
 *
 * Threads: any. Memory: 8 KiB for each pack, and none where the unit is PACK_BLOCK.
 */
#ifndef CACHE_NODE_STORAGE_PACK_SPACE_H
#define CACHE_NODE_STORAGE_PACK_SPACE_H

#include "cache-node/storage/pack.h"

/* Marks whole blocks of the pack @fd as used. Call it before writing them. 0 or -errno. */
MUST_CHECK int pack_space_take(struct tier *t, int fd, pack_place at, uint64_t bytes);

/* Zeroes whole blocks, and frees the units that have no other used block. 0 or -errno. */
MUST_CHECK int pack_space_release(struct tier *t, int fd, pack_place at, uint64_t bytes);

/* Drops all bitmaps and their charges. */
void pack_space_forget(struct tier *t);

#endif
