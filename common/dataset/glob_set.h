/*
 * glob_set - matches a path against many patterns, which are checked and expanded only once.
 *
 * The result is always that of glob_match() for any of the patterns. A pattern with an error matches nothing.
 */
#ifndef COMMON_DATASET_GLOB_SET_H
#define COMMON_DATASET_GLOB_SET_H

#include <stdint.h>

#include "common/dataset/glob.h"

/* The bytes hold no pointer, so they can be sent and stored. */
struct glob_set {
	uint8_t *bytes;
	size_t len;
};

/* Whether bytes from elsewhere are a set. */
bool glob_set_is_valid(const struct glob_set *set);

/* Copies the patterns; the caller owns *@ret, which any thread may use. If their expansion would take over 128 KiB, they are
 * expanded for each path instead. 0 or -ENOMEM. */
MUST_CHECK int glob_set_new(char *const *patterns, size_t count, struct glob_set **ret);
struct glob_set *glob_set_free(struct glob_set *set);
bool glob_set_match(const struct glob_set *set, const char *path, size_t len);

#define GLOB_CACHE_SETS 32u

/* The sets of the most recent lists, for a caller that gets the same ones with each request. All zero at first; for one thread at a
 * time. */
struct glob_cache {
	struct glob_set *sets[GLOB_CACHE_SETS]; /* owned; the most recently used comes first */
};

/* Never fails, and never depends on what @cache holds. If that is NULL, or the list cannot be compiled, it is only slower. */
bool glob_cache_match(struct glob_cache *cache, char *const *patterns, size_t count, const char *path,
		      size_t len);
void glob_cache_done(struct glob_cache *cache);

#endif
