/*
 * id_set - a sorted set of 64-bit ids. Pure.
 */
#ifndef COMMON_BASE_ID_SET_H
#define COMMON_BASE_ID_SET_H

#include <stddef.h>
#include <stdint.h>

/* Starts zeroed. */
struct id_set {
	uint64_t *ids; /* owned */
	size_t count;
};

/* Adds to a set that is being built (0 or -ENOMEM); sorts it and drops duplicates; searches it. */
[[nodiscard]] int id_set_add(struct id_set *s, uint64_t id);
void id_set_sort(struct id_set *s);
bool id_set_has(const struct id_set *s, uint64_t id);

/* For CLEANUP(id_set). */
void cleanup_id_set(struct id_set *s);

#endif
