/*
 * usage_sums - running sums of a dataset's cached bytes, and what each object adds to them. Pure; private to datasets/.
 *
 * A byte that is cached both in a stripe and in a copy of the whole file counts for the stripe. Memory: 21 to 32 bytes an object.
 */
#ifndef CACHE_NODE_DATASETS_PLACEMENT_USAGE_SUMS_H
#define CACHE_NODE_DATASETS_PLACEMENT_USAGE_SUMS_H

#include <errno.h>

#include "cache-node/peer/ring.h"

/* A hash table of values that are not 0. */
struct usage_map {
	struct usage_slot {
		uint64_t key, value;
	} *slots;
	size_t slot_count, count;
};

/* All zeros is empty. */
struct usage_sums {
	uint64_t local, unshared, primary; /* as in struct usage */
	struct usage_map objects;          /* bytes and flags */
	struct usage_map whole_primary;    /* of whole files of several stripes */
};

/* A stripe or a whole file. */
struct usage_object {
	struct hash256 id, file;
	uint64_t size, base, file_size;
	uint64_t cached; /* bytes */
	bool shared;
};

/* Frees the memory, and leaves @s empty. */
void usage_sums_done(struct usage_sums *s);

/* Whether the object @id has been put. */
bool usage_sums_has(const struct usage_sums *s, const struct hash256 *id);

/* Adds or updates an object; @ring may be NULL. Removes one. Both return 0; or -ENOMEM, or -ESTALE if a stripe lost bytes that a
 * whole file may have too: the sums must then be made anew. */
MUST_CHECK int usage_sums_put(struct usage_sums *s, const struct usage_object *o, const struct ring *ring);
MUST_CHECK int usage_sums_remove(struct usage_sums *s, const struct hash256 *id);

/* This node has become the primary owner of the object @id, of one stripe, or has ceased to be. */
void usage_sums_set_primary(struct usage_sums *s, const struct hash256 *id, bool primary);

#endif
