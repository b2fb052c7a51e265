/*
 * freshness - how long an answer of the store may be reused for a path, by spec.freshness. Pure.
 *
 * Each function returns nanoseconds, or LIFETIME_UNSET if the caller's default applies. Paths have no slash at their start.
 */
#ifndef COMMON_DATASET_FRESHNESS_H
#define COMMON_DATASET_FRESHNESS_H

#include "common/base/clock.h"
#include "common/dataset/dataset.h"

/* A file whose attributes live at least this long is taken to be immutable. */
#define LIFETIME_IMMUTABLE_NS (NS_PER_S * 24 * 3600)

/* Whether the spec sets anything. */
bool freshness_is_set(const struct freshness *f);

/* The lifetime of the listing of a directory, of the attributes of a file, or of the absence of a name. */
int64_t freshness_of(const struct freshness *f, enum lifetime_kind kind, const char *path, size_t len);

/* Whether the preset Tables is set, and the attributes of the file live so long that it is taken to be immutable. */
bool freshness_is_immutable(const struct freshness *f, const char *path, size_t len);

/* The lifetime of the fact that a directory exists. The preset leaves it unset, so that paths need no request per component. */
int64_t freshness_of_directory(const struct freshness *f, const char *path, size_t len);

/* The shortest lifetime of a listing at or below a directory. @default_ns stands for those that are not set. */
int64_t freshness_of_subtree(const struct freshness *f, const char *path, size_t len, int64_t default_ns);

/* A writable dataset has one lifetime for each directory: the shortest of the three kinds. This is the one of the directories that
 * @rule selects, or with NULL of all others. */
int64_t freshness_of_writable(const struct freshness *f, const struct freshness_rule *rule);

/* The start of @pattern that names whole directories, with its length in *ret_len; 0 for all. NULL if it selects single files. */
const char *freshness_directories(const char *pattern, size_t *ret_len);

#endif
