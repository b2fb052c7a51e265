/*
 * private - what only the files of tree/ share.
 */
#ifndef COMMON_NAMESPACE_TREE_PRIVATE_H
#define COMMON_NAMESPACE_TREE_PRIVATE_H

#include "common/namespace/tree/tree.h"

struct move {
	NsInode *inode;
	char *from, *to;
	struct move *next;
};

/* ---- lookup.c ---- */

/* Follows @path from the directory @start. */
struct place tree_resolve(struct txn *t, uint64_t start, const char *path, bool make_parents);

/* Checks the request's conditions against the file that it would replace or remove, which may be NULL. */
void tree_check_expected(struct txn *t, const NsInode *found);

/* Before the entry at @p leaves its directory: has that listed if it may become empty, and so need a marker. */
void tree_need_for_removal(struct txn *t, const struct place *p);

/* ---- names.c ---- */

/* Such headers hold a claim's size limit, and do not belong to the directory's marker. */
bool tree_has_own_headers(const struct txn *t, const NsInode *dir);

/* Takes the name of @n away and records that. */
void tree_unlink(struct txn *t, NsInode *n, bool directory);

/* Removes the directory @id, or records its marker, if it has become empty. */
void tree_after_removal(struct txn *t, uint64_t id);

/* ---- subtree.c ---- */

/* Records that @n and all that is below it have moved from @from to @to. */
void tree_record_moves(struct txn *t, char *from, char *to, NsInode *n);

/* Fails a request for which the store would have to copy @n, if that is archived. */
void tree_require_copyable(struct txn *t, const NsInode *n);

/* Asks the caller to import @dir, unless a rename can rely on its entries. */
void tree_need_for_rename(struct txn *t, const NsInode *dir);

/* The store has made the rename itself, and the request has the new validator of a single file. */
void tree_follow_moves(struct txn *t, struct move *first);

/* ---- self_copy.c ---- */

/* A SETATTR for a file whose upload is pending. */
void self_copy_record(struct txn *t);

#endif
