/*
 * keyset - a set of 64-bit hashes, none of them 0. All zero is the empty set. Pure.
 */
#ifndef COMMON_NAMESPACE_KEYSET_H
#define COMMON_NAMESPACE_KEYSET_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"

struct keyset {
	uint64_t *slots; /* owned */
	size_t count, capacity;
};

/* False if memory is exhausted. */
MUST_CHECK bool keyset_add(struct keyset *s, uint64_t key);

/* Whether @key is in the set. */
bool keyset_has(const struct keyset *s, uint64_t key);

/* Whether @key was in the set. */
bool keyset_remove(struct keyset *s, uint64_t key);

/* Empties the set and frees its memory. */
void keyset_clear(struct keyset *s);

#endif
