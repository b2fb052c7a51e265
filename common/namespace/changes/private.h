/*
 * private - what only the files of changes/ share.
 */
#ifndef COMMON_NAMESPACE_CHANGES_PRIVATE_H
#define COMMON_NAMESPACE_CHANGES_PRIVATE_H

#include "common/namespace/changes/changes.h"

#define CLASS_SYNCHRONOUS 0x100u /* added to the class of a change that is not acknowledged yet */

/* A scope whose files, if they were closed until some time, a change may wait for. */
struct reach {
	char *scope;
	int64_t until_ns;
	struct reach *next;
};

enum order_class {
	CLASS_NONE,
	CLASS_NEW,       /* by its first close */
	CLASS_OVERWRITE, /* this class and the next two: by the last close */
	CLASS_NEW_COMMIT,
	CLASS_COMMIT_OVERWRITE,
	CLASS_SUPERSEDED, /* a second entry for those three, by the first close, if that was an earlier one */
	CLASS_COMMIT_DELETE, /* by the time of the deletion */
	CLASS_LOST,          /* by its directory in place of a scope */
	CLASS_BLOCKED,       /* a second entry for a blocked upload, in its scope */
	CLASS_COUNT,
};

static inline bool change_is_urgent(const NsChange *c)
{
	return c->urgent_ns >= c->since_ns;
}

/* ---- claims.c ---- */

/* The two halves of change_claim(). The first one does not save @c. */
void change_begin_claim(struct txn *t, NsChange *c);
void change_hand_out(struct txn *t, NsChange *c);

/* ---- table.c ---- */

/* The placeholder of the adopted file @path or of a delegated directory above it, or NULL. */
NsChange *delegation_placeholder_above(struct txn *t, const char *path);

/* The content of @v, which may be NULL, under the id of its file; NULL if there is none. Do not save it. */
NsInode *cut_content(struct txn *t, const NsVersion *v);

/* The change at @path, or else the large rename that has yet to record it. */
NsChange *change_or_large_rename(struct txn *t, const char *path);

/* For @path, which held @before or nothing. */
NsChange *change_new(struct txn *t, char *path, const NsInode *before); /* not saved yet */

/* ---- store.c ---- */

/* Stores @c, and updates all that is derived from it. */
void change_save(struct txn *t, const NsChange *c);

/* How long after a modification its upload is due. */
int64_t change_delay(struct txn *t);

/* Makes @c due at @due_ns, or now if it may not be delayed. The caller saves it. */
void change_schedule(struct txn *t, NsChange *c, int64_t due_ns);

/* Frees the content of @v, if it has any. */
void version_release(struct txn *t, const NsVersion *v);

/* ---- scopes.c ---- */

/* One without ordered changes is empty, and is not saved. */
NsScope *scope_get(struct txn *t, char *path);
void scope_save(struct txn *t, const NsScope *s);

/* Updates the counts of scopes for a change that was @before and is @after. Each may be NULL. */
void scopes_count(struct txn *t, const NsChange *before, const NsChange *after);

/* Those of @c, its own first. */
const struct reach *scopes_reached_by(struct txn *t, const NsChange *c);

/* Gives up the cut of @scope, whose versions then count as deleted before their upload. */
void cut_dissolve(struct txn *t, char *scope);

/* Whether @c has a sealed version that is still to be uploaded. */
bool cut_holds(struct txn *t, const NsChange *c);

/* ---- order_index.c ---- */

/* Adds @c to the index of closed files, or takes it out, unless its @other version has the same entries. That may be NULL. */
void order_index(struct txn *t, const NsChange *c, const NsChange *other, bool present);

/* The class under which @c is indexed. */
enum order_class order_class_of(const NsChange *c);

/* Scans one class of @scope, from @from_ns on. */
struct scan order_scan(struct txn *t, const char *scope, unsigned class, int64_t from_ns);

/* The next change of a scan, unless it is later than @until_ns. */
NsChange *order_next(struct txn *t, struct scan *s, int64_t until_ns);

/* ---- order.c ---- */

/* @first_ns: when the file was first closed under another name, or 0. */
void order_note_close(struct txn *t, NsChange *c, const NsInode *n, int64_t first_ns);

/* When the program made @c at the earliest. A record can arrive long after the loss of its node. */
static inline int64_t change_made_ns(const NsChange *c)
{
	return c->logged_ns ? MIN(c->logged_ns, c->closed_ns) : c->closed_ns;
}

/* Whether @scope has a pending overwrite or commit file that was closed between those times. */
bool order_has_waiters(struct txn *t, const char *scope, int64_t from_ns, int64_t until_ns);
void order_note_removal(struct txn *t, NsChange *c);
void order_note_upload(NsChange *c);

/* The file at @path, which may be NULL, is about to be deleted and not replaced. */
void order_note_drop(struct txn *t, const char *path);

/* A change that has to reach the store before @c, or NULL. */
NsChange *order_blocker(struct txn *t, const NsChange *c);

typedef bool order_filter_fn(struct txn *t, NsChange *waiter, NsChange *blocker);

/* The same for a @deletion without a sealed version, but only one that @accepts. It looks at the oldest few of each class. */
NsChange *order_find_blocker(struct txn *t, NsChange *deletion, order_filter_fn *accepts);

/* Any file or marker that comes before the next upload of @c, or NULL. */
NsChange *order_predecessor(struct txn *t, const NsChange *c);

/* The earliest time of close for which the next step of @c does not wait, if it is that of a commit file. */
int64_t order_time_after(struct txn *t, const NsChange *c);

/* A file of @scope that was closed until @time_ns and is not stored yet, or NULL. */
NsChange *order_first_file(struct txn *t, const char *scope, int64_t time_ns);

/* Files that were closed until this time go before @c. */
int64_t order_time(struct txn *t, const NsChange *c);

/* Has the files of @scope that were closed until @time_ns planned again. */
void order_wake_files(struct txn *t, const char *scope, int64_t time_ns);

/* Makes the oldest overwrite and commit file of @scope due if they wait no longer. */
void order_wake_next(struct txn *t, const char *scope);

/* ---- cuts.c ---- */

/* The present file takes the place of the sealed version in the order. Formats 3 and 4 keep that version. The caller saves @c. */
void cut_unseal(struct txn *t, NsChange *c);

/* Drops the sealed version of @c, which the caller saves. A rewrite can still return to a version that was closed after it. */
void cut_give_up_sealed(struct txn *t, NsChange *c);

/* Ends the cut of @scope if it is done, and seals the next if that is due. */
void cut_advance(struct txn *t, char *scope);

/* The store has @uploaded at the path of @c, which the caller saves. */
void cut_note_upload(struct txn *t, NsChange *c, const NsInode *uploaded);

/* A running upload of a cut that is to have the bandwidth before @c, or NULL. */
NsChange *cut_going_first(struct txn *t, const NsChange *c);

/* Whether @c has a sealed version that may be given up. */
bool cut_can_release(struct txn *t, const NsChange *c);

/* Plans a cut, because the pending file at @path is going to be replaced when its rewrite ends. */
void cut_expect_replacement(struct txn *t, const char *path);

/* Brings the versions of @c in line with the present cut, and saves @c if they change. */
void cut_update_versions(struct txn *t, NsChange *c);

/* The closed version that @n has at the path of @c. It has no inode if it cannot be kept through that modification. */
NsVersion *cut_version_of(struct txn *t, const NsChange *c, const NsInode *n, enum modification how);

/* Saves the content of @n as a new inode without a name, and returns its id. */
uint64_t cut_clone_content(struct txn *t, const NsInode *n);

/* ---- rewrites.c ---- */

/* The object that a rollback of the unfinished @n would need, or NULL. */
const NsObject *rewrite_earlier_object(struct txn *t, const NsInode *n);

/* What becomes c->since_ns once the store has the base of @n. */
int64_t rewrite_since_ns(struct txn *t, const NsChange *c, const NsInode *n);

/* Takes @c out of the order if it has nothing to send until its writer has finished. The caller saves @c. */
void rewrite_update_order(struct txn *t, NsChange *c);

/* @n now reads a temporary copy of @original, and so does its base. */
void base_follow_copy(struct txn *t, const NsInode *n, const NsObject *original);

/* ---- kept_versions.c ---- */

/* The content of kept_last_version(), if that is of @n. @c may be NULL. */
const NsInode *kept_last_closed(struct txn *t, const NsChange *c, const NsInode *n);

/* Whether an unfinished rewrite would return to the sealed version of @c. */
bool kept_is_sealed(struct txn *t, const NsChange *c);

/* Follows change_prepare() if that has sealed nothing: keeps or drops the version of @n, and saves @c. */
void kept_prepare(struct txn *t, NsChange *c, const NsInode *n, enum modification how);

/* Plans a cut, so that the version that @c has kept is uploaded during the rewrite; or makes the planned one now. */
void kept_request_cut(struct txn *t, const NsChange *c);
void kept_hurry_cut(struct txn *t, NsChange *c);

/* A copy of the last closed version of @n, which leaves the path of @c (may be NULL) during a rewrite; or NULL. */
NsVersion *kept_copy_for_move(struct txn *t, const NsChange *c, const NsInode *n);

/* Makes that copy the kept version of @c, whose close has just been recorded, and saves @c. */
void kept_adopt(struct txn *t, NsChange *c, NsVersion *v);

/* Whether a cut still holds a version that @n had at @path before it left. A rewrite must not return to that one. */
bool kept_is_outdated_at(struct txn *t, const char *path, const NsInode *n);

/* ---- marker_table.c ---- */

/* The time of the running round that waits for @c, or 0. */
int64_t marker_round_of(struct txn *t, const NsChange *c);

/* The key of the record of @directory. */
struct key marker_key(struct txn *t, const char *directory);

/* NULL if @directory is NULL or has no marker. */
NsMarker *marker_find(struct txn *t, const char *directory);

/* Whether it is up for the present directory, which is the one that `published_ns` and `lacks_files` describe. */
bool marker_covers_present(const NsMarker *m);

/* Whether @c is neither of a directory nor of a marker. */
bool change_is_of_object(const NsChange *c);

/* Whether @m stays in the store until @c has ended. */
bool marker_waits_for(const NsMarker *m, const NsChange *c);

/* ---- markers.c ---- */

/* If @c is of a directory at or below a replaced one whose round has not begun: the change of that marker. Else NULL. */
NsChange *marker_of_next_round(struct txn *t, const NsChange *c);

/* The directory @path was just made. */
void marker_note_mkdir(struct txn *t, char *path);

/* The directory @n has left @path, for @to or with NULL for good. */
void marker_note_removal(struct txn *t, char *path, const NsInode *n, char *to);

/* The file of @c has left its path before its upload. */
void marker_note_drop(struct txn *t, const NsChange *c);

/* It was deleted, and not renamed or replaced. */
void marker_note_deletion(struct txn *t, const NsChange *c);

/* The data of @c is lost. */
void marker_note_loss(struct txn *t, const NsChange *c);

/* The file at @path was uploaded, which may make up for a loss. */
void marker_note_upload(struct txn *t, const char *path);

/* The change that removes the marker of @path or of a directory above it, or NULL. */
NsChange *marker_after(struct txn *t, const char *path);

/* Whether the next upload of @c would be the first to disturb a directory that the store has under a name that was used again. */
bool marker_needs_round(struct txn *t, const NsChange *c);

/* How much longer that upload waits to see whether the rest of such a directory is deleted too; 0 if it does not. */
int64_t marker_round_delay(struct txn *t, const NsChange *c);

/* Has such directories marked, now that nothing else makes @c wait. */
void marker_begin_round(struct txn *t, const NsChange *c);

/* Moves the markers of replaced directories that wait for @c behind it in the order. */
void marker_follow(struct txn *t, const NsChange *c);

/* Whether the object of @c is left from a replaced directory, and would keep that hidden until the writer of @target finishes. */
bool marker_needs_deletion(struct txn *t, const NsChange *c, const NsInode *target);

/* Whether @c is the change of a replaced directory's marker. */
bool marker_is_of_replacement(struct txn *t, const NsChange *c);

/* The change @c of a marker needs no action, and is about to be dropped. */
void marker_note_no_action(struct txn *t, const NsChange *c);

/* These take the change of a marker. The first skips a page of the changes that it does not wait for, and says whether there
 * are more. */
bool marker_skip(struct txn *t, const NsChange *c);
Larder__Ns__Change__Action marker_action(struct txn *t, const NsChange *c);
NsChange *marker_awaited(struct txn *t, const NsChange *c);
void marker_note_claim(struct txn *t, NsChange *c);

/* Answers a PENDING request for the directories whose marker stays until they get a commit file. */
void marker_list_uncommitted(struct txn *t);

/* ---- borrow.c ---- */

/* Lets @n read @copy, a temporary copy of its object. The caller saves @n. */
void borrow_parked(struct txn *t, NsInode *n, const NsObject *copy);

/* ---- failure.c ---- */

/* Forgets the failures of @c, which the caller saves. */
void failure_clear(NsChange *c);

/* Whether the refusal of @c is part of what still counts as an outage. */
bool failure_is_outage(const struct txn *t, const NsChange *c);

/* Whether another node is to repeat a failed attempt. */
static inline bool change_is_passed_on(const NsChange *c)
{
	return c->returns_to && *c->returns_to;
}

/* Ends the refusal of all writes. */
void failure_note_store_accepts(struct txn *t);

/* Says why @c cannot go ahead. */
void failure_explain(struct txn *t, NsChange *c, NsReason reason, char *detail);

/* Makes the message of @c the dataset's last error. */
void failure_publish(struct txn *t, const NsChange *c);

/* ---- plan.c ---- */

/* What makes the store have @target, which may be NULL. */
Larder__Ns__Change__Action change_action(const NsChange *c, const NsInode *target);

/* Whether the upload is delayed because @target is open or has a temporary name. */
bool change_is_held(struct txn *t, const NsChange *c, const NsInode *target);

/* Whether @target, which may be NULL, cannot be uploaded yet, for that reason or because it waits for its writer. */
bool plan_is_held(struct txn *t, const NsChange *c, const NsInode *target);

/* The sealed version of @c, a pending base, or else change_target(); NULL if its object is to be deleted first. The first two
 * have the id of their file, and must not be saved. */
NsInode *change_next_target(struct txn *t, const NsChange *c);

/* The action that @c needs, once nothing makes it wait. */
Larder__Ns__Change__Action plan_action(struct txn *t, const NsChange *c, const NsInode *target);

/* The change that @c is waiting for in the end, or @c itself. */
NsChange *plan_last_awaited(struct txn *t, NsChange *c);

/* Whether the waits of @from lead to @to, so that @to must not wait for it. */
bool plan_leads_to(struct txn *t, NsChange *from, NsChange *to);

/* ---- parking.c ---- */

/* Has the object copied out of the way inside the store, so that its bytes are there at every instant. */
void parking_begin(struct txn *t, const NsChange *c, NsInode *reader);

/* Whether the file @n was renamed back to its object, which no change threatens any more. If it took a copy as its object,
 * nothing would upload it again. A large rename may have begun since, which has yet to record the file. */
bool parking_is_obsolete(struct txn *t, const NsInode *n);

/* Whether @n is an unlinked file whose object is better copied inside the store than staged. */
bool parking_suits_unlinked(struct txn *t, const NsInode *n);

/* A change that makes a temporary object for the file @inode, and deletes it once that file no longer needs it. */
NsChange temporary_change(struct txn *t, NsObject *parks, uint64_t inode, int64_t since_ns);

/* ---- spills.c ---- */

/* Whether the spill @c of the file @n is still to be stored. */
bool spill_is_needed(struct txn *t, const NsChange *c, const NsInode *n);

/* The oldest spill of the blobs of @n that has neither ended nor failed; NULL if there is none. */
NsChange *spill_running(struct txn *t, const NsInode *n);

/* Whether nodes hold enough of @n to ask for a spill. */
bool spill_is_worthwhile(struct txn *t, const NsInode *n);

/* Starts a spill for the blobs of @n that have none. Returns the bytes that it has left for a later one. */
uint64_t spill_blobs(struct txn *t, const NsInode *n, char *path);

/* The store has the object of @c. Returns whether blobs have moved there: it is then no longer that change's to delete. */
bool spill_adopt(struct txn *t, NsChange *c, const NsInode *uploaded);

/* ---- store_moves.c ---- */

/* Sets c->moves if that is allowed, just before the claim @c is saved; clears it once a FINISH has settled it. */
void move_plan(struct txn *t, NsChange *c);
void move_finish(struct txn *t, NsChange *c);

/* ---- blocking.c ---- */

/* Blocks the changes of @scope in this period, for one more lost file. */
void blocking_begin(struct txn *t, char *scope, int64_t from_ns, int64_t until_ns);

/* The data of the lost @c has returned. With the last such file, its period ends. */
void blocking_note_return(struct txn *t, const NsChange *c);

/* ---- databases.c and joint_claims.c ---- */

/* Whether a log lies beside @path, or its deletion is pending. */
bool database_has_log(struct txn *t, const char *path);

/* Whether the content of @n, which is about to be modified, may be that of a database which needs its log. */
bool joint_prevents_seal(struct txn *t, const NsChange *c, const NsInode *n, enum modification how);

#endif
