/*
 * undo - edits of the tree that no call has asked for: rollbacks and conflict copies.
 */
#ifndef COMMON_NAMESPACE_UNDO_UNDO_H
#define COMMON_NAMESPACE_UNDO_UNDO_H

#include "common/namespace/records/records.h"

/* ---- deletions.c ---- */

/* Ends @c, whose path has no file, and puts the file back that was there. */
void undo_deletion(struct txn *t, const NsChange *c);

/* The same after the store has refused the request of @time_ns. A file that it has unlinked returns as the same inode. */
void undo_refused(struct txn *t, const NsChange *c, int64_t time_ns);

/* Puts the unedited file back that had the object of @c, if that is known and its name is free. */
void undo_restore_former(struct txn *t, const NsChange *c);

/* ---- copies.c ---- */

/* Gives @ours, which may be NULL, another name, and drops @c. */
void conflict_keep_both(struct txn *t, const NsChange *c, NsInode *ours, NsReason why);

/* Names @copy, which has no name, as a conflict copy of @path in the directory @dir. */
void conflict_add_copy(struct txn *t, char *path, uint64_t dir, NsInode *copy, NsReason why);

/* A free name for @ours, which is at @path. */
char *conflict_name(struct txn *t, const char *path, const NsInode *ours);

/* Deletes @ours, which has no data that exists only here, and ends @c. */
void conflict_give_up(struct txn *t, const NsChange *c, NsInode *ours);
void conflict_give_up_with_notice(struct txn *t, const NsChange *c, NsInode *n);

/* ---- kept_files.c ---- */

/* What a kill has set aside for the entry @name of the directory @dir, or NULL. */
NsInode *kept_file_find(struct txn *t, uint64_t dir, const char *name);

/* A name for what is kept of @path; NULL if the store has no room for one. */
char *kept_file_name(struct txn *t, const char *path);

/* Whether the kept file @older, which may be NULL, stays when another is kept for @why: a fragment replaces no closed version. */
bool kept_file_outranks(struct txn *t, const NsInode *older, NsReason why);

/* Makes @copy, which has no name, what is kept of @path in the directory @dir. */
void kept_file_add(struct txn *t, char *path, uint64_t dir, NsInode *copy, NsReason why);

/* Deletes the kept file @n, which may be NULL. */
void kept_file_remove(struct txn *t, NsInode *n);

/* Empties and updates @dir if it has nothing but kept files. */
void kept_files_clear(struct txn *t, NsInode *dir);

/* Deletes those that have expired. */
void kept_files_sweep(struct txn *t);

/* ---- rollback.c ---- */

/* Rolls back or finishes @n, whose lease was deleted while it was open. @error is from lease_write_error(). */
void lease_abandon(struct txn *t, NsInode *n, int error);

/* Makes @n its object again, ends its lease and saves it. Its hard links follow if their objects have the same content; otherwise
 * @n leaves them, and their open write is rolled back or finished. */
void undo_edits(struct txn *t, NsInode *n);

/* A path of the unfinished file @n whose change the rename of a large directory may not have moved yet; else NULL. */
const char *undo_moving_path(struct txn *t, const NsInode *n);

/* Fails with -EINPROGRESS if there is such a path. */
void undo_require_recorded_names(struct txn *t, const NsInode *n);

/* Whether undo_unfinished() would leave @n in place, with its earlier content. */
bool undo_keeps_file(struct txn *t, const NsInode *n);

/* If @n is the conflict copy of an edit that has lost its original, and has no writer: makes each written range a copy of its
 * own, so that no gap reads as zeros. Of many ranges, it takes only the last ones. Returns whether it has done anything.
 * Accepts NULL. */
bool conflict_split_ranges(struct txn *t, NsInode *n);

ns_op ns_op_keep_winner, ns_op_read_winner;

/* Whether @n keeps what the killed sender of a COMMIT has written. The version that this replaces is then set
 * aside, unless a kill has left that too. The caller finishes and saves @n. */
bool undo_spares_written(struct txn *t, NsInode *n);

/* As undo_unfinished(), when a writer ends without a clean close. With its @error it may keep a conflict copy. */
bool undo_unclosed(struct txn *t, NsInode *n, int error);

/* Gives up @n if it is unfinished and is a commit file or would replace a stored one. If this returns true, its lease has ended. */
bool undo_unfinished(struct txn *t, NsInode *n);

/* As undo_edits(), for a file from a backup. */
void undo_restored_edits(struct txn *t, NsInode *n);

/* Makes @n, whose lease was deleted, count as closed. */
void lease_finish_file(struct txn *t, NsInode *n);

/* ---- loss.c ---- */

/* Whether a writer has the lease of @n, and has committed nothing yet. Undoing @n would end that lease, and so fail a rewrite that
 * needs none of the lost data. */
bool loss_awaits_writer(struct txn *t, const NsInode *n);

/* Applies the outcome HOLDERS_GONE to the file @n. True if the caller still has to save @c. */
bool loss_record(struct txn *t, NsChange *c, NsInode *n);

/* Sets @c aside if it has waited for a file that was lost. Returns whether it did. */
bool loss_ends_dependent(struct txn *t, NsChange *c);

#endif
