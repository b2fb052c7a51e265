/*
 * policy - what a dataset's settings say about a name.
 */
#ifndef COMMON_NAMESPACE_POLICY_H
#define COMMON_NAMESPACE_POLICY_H

#include "common/namespace/txn.h"

/* Whether @path is that of a commit file. */
bool policy_is_commit_file(const struct txn *t, const char *path);

/* Whether programs use such a name for a file that they are about to rename. */
bool path_is_temporary(const char *path);

/* Whether one of the @patterns matches the first @len bytes of @path. */
bool path_matches(char *const *patterns, size_t count, const char *path, size_t len);

/* Whether the request comes from an S3 client, and the store's directories are only prefixes and markers. */
bool request_follows_markers(const struct txn *t);

#endif
