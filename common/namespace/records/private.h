/*
 * private - what only the files of records/ share.
 */
#ifndef COMMON_NAMESPACE_RECORDS_PRIVATE_H
#define COMMON_NAMESPACE_RECORDS_PRIVATE_H

#include "common/namespace/records/records.h"

/* ---- inodes.c ---- */

/* The key of the name @id of @file. */
struct key links_member_key(struct txn *t, uint64_t file, uint64_t id);

/* The name of @file with the next id after @after, or NULL. */
NsInode *links_member_after(struct txn *t, uint64_t file, uint64_t after);

/* ---- inode_store.c ---- */

/* Revokes the read leases on @n. Fails if it is delegated to another node. */
void inode_note_change(struct txn *t, const NsInode *n, bool deleted);

/* ---- blobs.c ---- */

/* One more inode refers to the blob. The request describes a new one. */
void blob_ref(struct txn *t, struct blob_id id);

/* With its last reference, the blob becomes garbage. */
void blob_unref(struct txn *t, struct blob_id id);

/* ---- links.c ---- */

/* Takes @n, which is being destroyed, out of its file. The lease stays with the other names. */
void links_remove(struct txn *t, NsInode *n);

/* ---- accounts.c ---- */

/* An empty one if there is no record. */
NsAccount *account_get(struct txn *t, const char *tenant);

/* The amounts wrap around for a subtraction. */
void account_add(struct txn *t, const char *tenant, uint64_t bytes, uint64_t files);

/* ---- usage.c ---- */

/* The record of the inode @id is about to become @after, or with NULL to be deleted. */
void usage_update(struct txn *t, uint64_t id, const NsInode *after);

/* ---- conflicts.c ---- */

/* Forgets the conflict of a file that is losing its name, if it has one. */
void conflict_close(struct txn *t, const NsInode *copy);

/* ---- hidden.c ---- */

/* Answers a CONFLICTS request for the hidden directories. */
void inode_list_hidden(struct txn *t);

#endif
