/*
 * private - what only the files of sharing/ share.
 */
#ifndef COMMON_NAMESPACE_SHARING_PRIVATE_H
#define COMMON_NAMESPACE_SHARING_PRIVATE_H

#include "common/namespace/sharing/sharing.h"

/* ---- absence.c ---- */

/* The lease @id if it is suspended, else NULL. */
const NsLease *absence_find(struct txn *t, uint64_t id);

/* Gives the sender a lease on @n that is suspended from the start, because it was away before the masters heard of it. */
void absence_grant_suspended(struct txn *t, const NsInode *n);

/* The sender is back. Gives it the suspended lease @id again, if nobody has touched its rewrite. */
void absence_resume(struct txn *t, uint64_t id);

/* The same for a COMMIT of @top, which it may move to the end of the file. False if it has answered the request. */
bool absence_resume_commit(struct txn *t, struct extents *top);

/* Forgets the suspended lease @id. */
void absence_forget(struct txn *t, uint64_t id);

/* Forgets those of @node on @file (0: any). */
void absence_forget_node(struct txn *t, const char *node, uint64_t file);

/* The most recent suspended lease on @file that holds data from this boot of the sender, or NULL. */
NsLease *absence_find_own(struct txn *t, uint64_t file);

/* ---- locks.c ---- */

/* Fails with -ENOLCK if one of the request's handles has lost a lock on the file @id. */
void locks_check_fence(struct txn *t, uint64_t id);

/* Renews the locks of the request's handles, and puts those that have lost one into the reply. */
void locks_renew(struct txn *t);

/* ---- streams.c ---- */

/* Before a commit to @n, which @has_writes or only syncs. Returns whether @lease, which the caller saves, may have changed. */
bool stream_note_commit(struct txn *t, NsLease *lease, const NsInode *n, bool has_writes);

/* Moves such data from @n, which it saves, into @s. */
void stream_split_tail(struct txn *t, NsInode *n, NsSuspendedLease *s);

/* Appends the data of @s to @n, which it saves. */
void stream_append_tail(struct txn *t, NsInode *n, const NsSuspendedLease *s);

#endif
