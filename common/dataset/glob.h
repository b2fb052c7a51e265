/*
 * glob - patterns over paths, matched as bytes from the root. Pure.
 *
 *   * ?            within one component
 *   [a-z] [!a-z]   one byte of a class
 *   **             as a whole component: any number of components (at least one at the end of a pattern)
 *   {a,b}          alternatives, which may nest; other braces are ordinary characters
 *   {001..120}     a range of numbers
 *   \c             the character c
 *
 * A leading "/" or "./" is ignored. A path that is spelled exactly like the pattern always matches, so "img[1].jpg" finds the file
 * of that name. Time is at most the product of the two lengths for each alternative.
 */
#ifndef COMMON_DATASET_GLOB_H
#define COMMON_DATASET_GLOB_H

#include <stddef.h>

#include "common/base/attr.h"

#define GLOB_MAX     4095     /* bytes of a pattern */
#define GLOB_SPECIAL "*?[{\\" /* characters that may not stand for themselves */

/* NULL, or what is wrong with the pattern (a constant string). The other functions take only patterns without an error. */
const char *glob_error(const char *pattern);

/* Whether @pattern matches all of @path (no slash at its start). */
bool glob_match(const char *pattern, const char *path, size_t len);

/* Whether @pattern matches @path or names a directory above it. A pattern names directories if it ends in "/" or has no '*' in
 * its last component, so that "*" and "*.jpg" select nothing in subdirectories. */
bool glob_selects(const char *pattern, const char *path, size_t len);

/* Whether @pattern certainly selects everything below the directory @path, and whether it may select anything there. */
bool glob_selects_all_below(const char *pattern, const char *path, size_t len);
bool glob_may_select_below(const char *pattern, const char *path, size_t len);

/* Visits each pattern that the braces of @pattern stand for, or else @pattern itself. Returns true as soon as a visit does. */
bool glob_each_alternative(const char *pattern, bool (*visit)(void *ctx, const char *alternative), void *ctx);
/* Whether one such alternative matches all of @path, which is not empty. */
bool glob_match_alternative(const char *alternative, const char *path, size_t len);

/* Text that all paths have which an alternative matches. It points into the alternative, and may be empty. */
struct glob_filter {
	const char *literal, *suffix; /* anywhere; at the end, apart from a final slash */
	unsigned literal_len, suffix_len;
};
struct glob_filter glob_filter_of(const char *alternative);

/* The part of @path without "/" and "./" at its start and slashes at its end; its length replaces *len. "." becomes empty. */
const char *glob_trim(const char *path, size_t *len);

/* A pattern for exactly @path, owned by the caller; NULL when out of memory. */
MUST_CHECK char *glob_escape(const char *path);

#endif
