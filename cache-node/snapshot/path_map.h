/*
 * path_map - a few bytes for each of many paths. It keeps only keyed hashes, so its memory does not grow with the names.
 *
 * Threads: one at a time.
 */
#ifndef CACHE_NODE_SNAPSHOT_PATH_MAP_H
#define CACHE_NODE_SNAPSHOT_PATH_MAP_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"

struct path_slot {
	uint64_t hash; /* private */
	uint64_t value;
	unsigned flags;
};

/* Starts zeroed. */
struct path_map {
	struct path_slot *slots;
	size_t count, capacity;
	uint8_t key[16];
};

/* The slot of the first @len bytes of @path, or NULL. A slot is valid until the next call of path_map_add(). */
struct path_slot *path_map_find(const struct path_map *m, const char *path, size_t len);

/* The same, but a missing path gets a zeroed slot. NULL without memory. */
MUST_CHECK struct path_slot *path_map_add(struct path_map *m, const char *path, size_t len);

/* Frees the slots, and zeroes @m. */
void path_map_done(struct path_map *m);

#endif
