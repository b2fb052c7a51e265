/*
 * policy - the names, patterns and delays that apply to a request.
 *
 * From format 4 on they come from the nodes. A mutation names its sender's policy, and carries it only if another one is stored.
 */
#ifndef COMMON_NAMESPACE_POLICY_H
#define COMMON_NAMESPACE_POLICY_H

#include "common/namespace/txn.h"

/* Applies while no policy is stored, with the patterns of each request. Nodes derive theirs from it. */
extern const NsPolicy ns_builtin_policy;

/* For Policy.scopes_hash. */
uint64_t ns_hash_of_scopes(char *const *patterns, size_t count);

/* Before a mutation: stores its sender's policy, and notes if the scopes have changed. */
void policy_update(struct txn *t);

/* The stored policy, or the built-in one. */
const NsPolicy *policy_of(struct txn *t);

/* Whether @path is that of a commit file. */
bool policy_is_commit_file(struct txn *t, const char *path);

/* Whether the commit file at @path is the last that its directory needs. */
bool policy_completes_directory(struct txn *t, const char *path);

/* Of the directory that has the first @len bytes of @path, without a final slash. */
bool policy_is_commit_directory(struct txn *t, const char *path, size_t len);
bool policy_is_scope(struct txn *t, const char *path, size_t len);

/* Whether programs use such a name for a file that they are about to rename. */
bool ns_is_temporary_name(const NsPolicy *p, const char *path);
bool policy_is_temporary(struct txn *t, const char *path);

/* Whether the request comes from an S3 client, and the store's directories are only prefixes and markers. */
bool request_follows_markers(const struct txn *t);

/* @ns, brought within the bounds of @backoff. */
static inline int64_t backoff_clamp(const NsBackoff *backoff, int64_t ns)
{
	return MIN(MAX(ns, backoff->min_ns), backoff->max_ns);
}

#endif
