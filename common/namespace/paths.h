/*
 * paths - paths and short texts, as the records have them.
 */
#ifndef COMMON_NAMESPACE_PATHS_H
#define COMMON_NAMESPACE_PATHS_H

#include "common/namespace/txn.h"

#define KEY_PATH_BYTES ((size_t)400) /* of a longer path, a key has this prefix and a hash */

/* Appends @path to @k; of a long one, a prefix and a hash. */
struct key key_with_path(struct key k, const char *path);
struct scan scan_paths(struct txn *t, enum table table,
		       const char *prefix); /* of a long prefix, also of some other paths */

/* Whether @end is a suffix of @path. */
bool path_ends_with(const char *path, const char *end);

/* What SQLite and DuckDB append to a database's name for its logs; ends with NULL. The state machine depends on the list, so
 * further names need a new format. */
extern const char *const database_log_suffixes[];

/* The one of those that @path ends with, or NULL. */
const char *path_database_log_suffix(const char *path);

/* The directory of @path with a final slash, or "". */
char *path_parent(struct txn *t, const char *path);

/* Whether @path is @top or below it. Everything is within "". */
bool path_is_within(const char *path, const char *top);

/* The length of the longest prefix of at most @max bytes that does not split a UTF-8 character. */
int text_prefix_len(const char *text, size_t max);

/* @text cut to the length of a stored message. */
char *text_shortened(struct txn *t, const char *text);

/* Whether @name is among the @names. */
bool names_contain(char *const *names, size_t count, const char *name);

#endif
