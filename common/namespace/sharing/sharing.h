/*
 * sharing - how nodes share files: write leases, commits, locks, fences, and writers that are away.
 */
#ifndef COMMON_NAMESPACE_SHARING_SHARING_H
#define COMMON_NAMESPACE_SHARING_SHARING_H

#include "common/namespace/records/records.h"

/* Whether @c comes from a backup. */
static inline bool change_is_restored(const struct txn *t, const NsChange *c)
{
	return c->since_ns < t->totals->restored_ns;
}

/* ---- lease_end.c ---- */

/* Ends @lease. Its file counts as closed, is rolled back, or is released if it has no name. */
void lease_end(struct txn *t, const NsLease *lease);

/* ---- absence.c ---- */

/* Takes the lease of @n from its silent node, and shows the version before an unfinished rewrite. False, with nothing changed,
 * if the writer could not go on after that. */
bool absence_suspend(struct txn *t, NsInode *n);

/* Forgets the suspended leases that were last renewed before @time_ns. */
void absence_forget_before(struct txn *t, int64_t time_ns);

/* ---- fence_check.c ---- */

/* Fails a mutation by a mount that has lost its volume. */
void fence_check(struct txn *t);

/* ---- fills.c ---- */

/* Fails a mutation by an attempt that may no longer fill its directory. */
void fill_check(struct txn *t);

/* ---- locks.c ---- */

/* A locked file must not be evicted, since it may come back with another id. */
bool locks_exist(struct txn *t, uint64_t id);

/* Drops the locks of the record at @s that nobody has renewed since @before_ns. */
void locks_sweep(struct txn *t, const struct scan *s, int64_t before_ns);

/* Scans the locks of all files. */
struct scan locks_scan(const struct txn *t);

ns_op ns_op_delegate_locks, ns_op_return_locks;

/* ---- fences.c ---- */

/* The sender takes the @attachment of the directory @dir from another node. */
void fence_raise(struct txn *t, const NsInode *attachment, uint64_t dir);

/* Whether the inode @id is in such a volume. */
bool fence_covers(struct txn *t, uint64_t id);

/* ---- evict.c ---- */

/* Takes all names from the evictable file @n, and returns the record that is left. The caller saves or releases that. */
NsInode *eviction_remove_names(struct txn *t, const NsInode *n);

/* Unlinks @n and ends its lease, because it is incomplete. False if it is not evictable, has no name, or is an empty lock file. */
bool eviction_drop_lost(struct txn *t, NsInode *n);

/* ---- operations; namespace.proto describes each ---- */

ns_op ns_op_evict, ns_op_fill, ns_op_acquire, ns_op_release, ns_op_renew, ns_op_leases, ns_op_hold,
	ns_op_content, ns_op_commit, ns_op_concat, ns_op_locate, ns_op_gone, ns_op_lock, ns_op_test_lock,
	ns_op_unfence;

#endif
