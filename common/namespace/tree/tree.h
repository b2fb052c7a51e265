/*
 * tree - the operations on names and attributes, and the delegation of directories.
 */
#ifndef COMMON_NAMESPACE_TREE_TREE_H
#define COMMON_NAMESPACE_TREE_TREE_H

#include "common/namespace/records/records.h"

struct rename {
	NsInode *inode;
	struct place to;
};

/* ---- lookup.c ---- */

/* The file at @path below the root, or NULL. Fails if no file can be there. */
NsInode *tree_find_key(struct txn *t, const char *path);

/* ---- names.c ---- */

/* Makes @path show @object, or nothing if that is NULL. The orphan @n, or else a new file, gets that content and name. */
void tree_set_key(struct txn *t, char *path, NsInode *n, NsObject *object);

/* Removes a directory below NS_UPLOADS with its parts. */
void multipart_destroy(struct txn *t, NsInode *upload);

/* ---- subtree.c ---- */

/* Checks that a rename of @n from @from to @to is within the limits. */
void tree_check_subtree(struct txn *t, NsInode *n, char *from, char *to);

/* ---- rename.c ---- */

/* Resolves and checks the request's rename. */
struct rename tree_check_rename(struct txn *t);

/* Renames @n to @path. False if that is taken, or its directory is gone. */
bool tree_move_back(struct txn *t, NsInode *n, const char *path);

/* ---- self_copy.c ---- */

/* A SETTLE after the store has copied the object at @path. */
void self_copy_settle(struct txn *t, char *path);

/* ---- delegations.c ---- */

/* Sets t->delegation for a record. False if it has answered the request. */
bool delegation_begin_record(struct txn *t);
void delegation_end_record(struct txn *t);

/* Ends the delegation @id without its log. -EBUSY unless it is overdue. */
void delegation_abandon(struct txn *t, uint64_t id);

/* ---- operations; namespace.proto describes each ---- */

ns_op ns_op_lookup, ns_op_list, ns_op_setattr, ns_op_create, ns_op_remove, ns_op_rename, ns_op_prepare_move,
	ns_op_link, ns_op_xattr, ns_op_delegate, ns_op_return;

/* One page of a step of namespace_restore(). */
ns_op restore_delegations;

#endif
