/*
 * id - a namespace id is random, except for its low bits, which name the data group that holds the namespace.
 */
#ifndef COMMON_NAMESPACE_ID_H
#define COMMON_NAMESPACE_ID_H

#include <stdint.h>

#define DATA_GROUPS_MAX 16u /* numbered from 1; group 0 is the registry */

static inline uint32_t namespace_group(uint64_t id)
{
	return (uint32_t)(id % DATA_GROUPS_MAX) + 1;
}

/* @random is at least DATA_GROUPS_MAX, so that the id is not 0. */
static inline uint64_t namespace_id_make(uint64_t random, uint32_t group)
{
	return random - random % DATA_GROUPS_MAX + group - 1;
}

/* For qsort() and bsearch(), of ids or of structs that begin with one. */
static inline int namespace_id_compare(const void *left, const void *right)
{
	uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;

	return (a > b) - (a < b);
}

#endif
