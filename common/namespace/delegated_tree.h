/*
 * delegated_tree - the holder's copy of what a delegation covers. It answers requests with the masters' own code.
 *
 * Pure; not thread-safe.
 */
#ifndef COMMON_NAMESPACE_DELEGATED_TREE_H
#define COMMON_NAMESPACE_DELEGATED_TREE_H

#include "common/namespace/messages.h"

#define DELEGATED_REQUEST_MAX 7000u /* bytes; a full batch of them fits into one request */

struct delegated_tree;

/* An empty one, which the caller frees. NULL: out of memory. */
MUST_CHECK struct delegated_tree *delegated_tree_new(void);
/* Accepts NULL; returns NULL. */
struct delegated_tree *delegated_tree_free(struct delegated_tree *tree);

/* Adds what a reply to DELEGATE grants, and sorts its name_hashes. @may_remove: the request had a count. 0 or -ENOMEM. */
MUST_CHECK int delegated_tree_add(struct delegated_tree *tree, NsReply *grant, bool may_remove);

/* Whether it has the inode @id; whether it has made it; whether it can take no more. */
bool delegated_tree_has(const struct delegated_tree *tree, uint64_t id);
bool delegated_tree_has_made(const struct delegated_tree *tree, uint64_t id);
bool delegated_tree_is_full(const struct delegated_tree *tree);

/* Whether it may take the name of @id away; whether that is a stored file, with which it may do nothing else. */
bool delegated_tree_may_remove(const struct delegated_tree *tree, uint64_t id);
bool delegated_tree_has_stored_file(const struct delegated_tree *tree, uint64_t id);

/* Whether @id is an older file that it may write; whether @lease is the present one of any of its files. */
bool delegated_tree_has_adopted(const struct delegated_tree *tree, uint64_t id);
bool delegated_tree_has_lease(const struct delegated_tree *tree, uint64_t lease);

/* The granted directory in which the last name of @path lies, or 0. @path begins at the root. */
uint64_t delegated_tree_parent_of(const struct delegated_tree *tree, const char *path);

/* The reply to a query, which the caller frees; NULL if the masters have to answer. */
MUST_CHECK NsReply *delegated_tree_query(struct delegated_tree *tree, const NsRequest *q);

/* The same for a mutation with its delegation_sequence and stamp_ns. The reply's items are those that it has changed.
 * @ret_record gets the request for the masters, and *ret_len its length. */
MUST_CHECK NsReply *delegated_tree_apply(struct delegated_tree *tree, NsRequest q,
					 uint8_t ret_record[DELEGATED_REQUEST_MAX], size_t *ret_len);

/* Whether the inode @id is as it was at @clock_ns. A rename changes it too. */
bool delegated_tree_is_unchanged(const struct delegated_tree *tree, uint64_t id, int64_t clock_ns);

#endif
