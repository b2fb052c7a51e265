/*
 * write_patterns - the pattern lists of spec.write: their defaults, limits and likely mistakes. Pure.
 */
#ifndef COMMON_DATASET_WRITE_PATTERNS_H
#define COMMON_DATASET_WRITE_PATTERNS_H

#include "common/dataset/dataset.h"
#include "common/dataset/glob_set.h"

#define PATTERNS_DEFAULTS "+defaults" /* as an item of a list of files */

/* 0, or -EINVAL with a message that names the field. Only for new specs: stored ones may be from a release without these limits. */
MUST_CHECK int dataset_check_pattern_limits(const struct dataset *d, struct err *err);

/* Rewrites the lists for glob_match(): adds the defaults where they are asked for, makes a pattern of files that ends in a slash
 * match everything below, and makes a scope that ends in "**" the directory itself. 0 or -ENOMEM. */
MUST_CHECK int write_patterns_resolve(struct dataset *d);

/* The others take a resolved spec, and a cache or NULL. */

/* Whether @path matches write.streamFiles, or its default. */
bool write_patterns_match_stream(const struct dataset *d, struct glob_cache *cache, const char *path);

/* Whether @path matches write.atomicFiles, or its default, in any letter case. */
bool write_patterns_match_atomic(const struct dataset *d, const char *path);

/* Whether the name at @path is that of a file with one record on each line. Only for a data group of format 6. */
bool write_patterns_match_line_records(const char *path);

/* write.commitFiles, or its default; borrowed. */
struct dataset_list write_patterns_commit_files(const struct dataset *d, bool *ret_has_defaults);

/* A warning that the caller frees, or NULL: of a pattern that can match nothing, and of one that is likely to have been meant
 * differently, as the file at @path shows. */
MUST_CHECK char *write_patterns_warning(const struct dataset *d);
MUST_CHECK char *write_patterns_warning_for(const struct dataset *d, struct glob_cache *cache,
					    const char *path);

#endif
