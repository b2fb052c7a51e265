/*
 * changes - the owner of the pending changes: what the store lacks, in which order it gets that, and each change's state.
 *
 * Other parts read a Change, but modify it only through these functions.
 */
#ifndef COMMON_NAMESPACE_CHANGES_CHANGES_H
#define COMMON_NAMESPACE_CHANGES_CHANGES_H

#include "common/namespace/change_status.h"
#include "common/namespace/records/records.h"

enum release_reason {
	RELEASE_REMOVED,        /* a user has removed a name that has no data of its own */
	RELEASE_UNUSED,         /* a temporary or unlinked file that nobody has open */
	RELEASE_VERSION,        /* an earlier version or a suspended write that nothing refers to */
	RELEASE_STORED,         /* it only mirrors the store */
	RELEASE_UNACKNOWLEDGED, /* its writer was never told that the data is safe */
	RELEASE_DATA_GONE,      /* its data no longer exists, or its other names have it */
	RELEASE_DISCARDED,      /* by a user's command, or with a call that fails */
	RELEASE_RESTORED,       /* it comes from a backup, and the store takes precedence */
	RELEASE_MULTIPART,      /* a multipart upload, or one of its parts */
	RELEASE_SPLIT,          /* a conflict copy whose data a new file has */
	RELEASE_KEPT, /* what a kill has set aside, once its path is deleted, or it is replaced or has expired */
};

enum modification { MODIFY_EDIT, MODIFY_REWRITE, MODIFY_CLOSE, MODIFY_MOVE, MODIFY_UNLINK };

/* The scope of @c. */
static inline char *scope_path(const NsChange *c)
{
	return c->n_scopes ? c->scopes[0] : ns_text("");
}

static inline bool change_is_reserved(const NsChange *c)
{
	return change_status(c).kind == CHANGE_OF_RESERVATION;
}

/* Whether @c is the new name of a large directory whose changes are still being recorded. */
static inline bool change_leads_move(const NsChange *c)
{
	return change_status(c).kind == CHANGE_OF_LARGE_RENAME;
}

/* Whether @object, which may be NULL, was uploaded while the present writer of @unfinished had it open. */
static inline bool object_is_beginning_of(const NsObject *object, const NsInode *unfinished)
{
	return object && object->unfinished_ns && object->unfinished_ns == unfinished->unfinished_ns;
}

/* Whether its mode keeps someone from reading. */
static inline bool is_private_directory(const NsInode *dir)
{
	return !(dir->defaults & NS_ATTR(MODE)) && (dir->mode & 01555) != 0555;
}

/* Whether @n is a directory whose mode and owner go into a marker. Format 2 has one only if it is private. */
static inline bool needs_marker(const struct txn *t, const NsInode *n)
{
	if (!t->q->stores_rights || !S_ISDIR(n->mode))
		return false;
	if (txn_has(t, NS_STORED_ATTRIBUTES))
		return n->defaults != ALL_DEFAULTS || n->has_mtime || n->stores_xattrs;
	return is_private_directory(n);
}

/* Whether @target, which may be NULL, is exactly the object of @c. */
static inline bool change_is_unmodified(const NsChange *c, const NsInode *target)
{
	return target && (target->whole || is_stored_link(target)) && same_object(target->object, c->object);
}

/* ---- table.c ---- */

/* @c as the order sees its next upload or deletion. */
NsChange cut_next_step(const NsChange *c);

/* The change of a large directory that is being renamed from or to above @path, or NULL. */
NsChange *large_rename_covering(struct txn *t, const char *path);

/* Whether a rename relies on all imported files staying in the tree. */
bool moves_forbid_eviction(struct txn *t);

/* The change at @path, or NULL. */
NsChange *change_find(struct txn *t, const char *path);

/* The change that the index entry at @s names. */
NsChange *change_of_index(struct txn *t, const struct scan *s);

/* Go through the changes whose paths start with @prefix. */
struct scan change_scan(struct txn *t, const char *prefix);
NsChange *change_next(struct txn *t, struct scan *s, const char *prefix);
bool change_exists_below(struct txn *t, const char *prefix);

/* A renamed, unlinked or borrowing file that still needs the object of @c, or NULL. */
NsInode *change_reader(struct txn *t, const NsChange *c, const NsInode *target);

/* The file, link or directory that the store should have for @c, or NULL. */
NsInode *change_target(struct txn *t, const NsChange *c);

/* Whether the file of @c is open for writing. */
bool change_awaits_close(struct txn *t, const NsChange *c);

/* A file that has left the path but still refers to the object there, or NULL. */
NsInode *change_other_user(struct txn *t, const NsChange *c, const NsInode *target);

/* Whether @path or a directory above it is reserved. */
bool reserve_covers(struct txn *t, const char *path);

/* Fails a modification with -EINPROGRESS while that is so. */
void reserve_check(struct txn *t, const char *path);

/* Scans all changes, the oldest first. */
struct scan change_scan_by_age(const struct txn *t);

/* The content that the rewrite of @n would return to, unless that is only its object; or NULL. Its change @c may be NULL. */
const NsInode *change_last_closed(struct txn *t, const NsChange *c, const NsInode *n);

/* ---- store.c ---- */

/* Ends the change at @path, if there is one, and releases its versions. */
void change_drop(struct txn *t, const char *path);

/* Has the change at @path, which may be NULL, planned at @due_ns unless it is claimed. */
void change_wake(struct txn *t, const char *path, int64_t due_ns);

/* Hurries the upload of @n if its writer has to wait for that, because it has too few copies. */
void change_note_sync(struct txn *t, const NsInode *n);

/* Has the changes of all names of @n planned again soon. */
void change_wake_file(struct txn *t, const NsInode *n);

/* Ends the delays of @c and saves it. One that has failed is tried again only if that was before @asked_ns. */
void change_hurry(struct txn *t, NsChange *c, int64_t asked_ns);

/* The sender of an urgent request waits for the uploads of all hard links of @n, so an open file must not delay them. */
void change_hurry_other_names(struct txn *t, const NsInode *n);

/* The object of @n stands in for @former, also in its kept version and in a sealed one that was closed after @time_ns. */
void versions_follow_object(struct txn *t, const NsInode *n, const NsObject *former, int64_t time_ns);

/* ---- release.c ---- */

/* The only way to destroy an inode or an earlier version. Checks the evidence for @reason, takes @n out of its directory and frees
 * its data. Returns that directory, or NULL. */
NsInode *inode_release(struct txn *t, NsInode *n, enum release_reason reason);

/* Destroys the base of the name @n, if it has one. Accepts NULL. */
void base_release(struct txn *t, const NsInode *n);

/* ---- rewrites.c ---- */

/* Call it for each name of a finished file before a truncation that counts as made at @since_ns, and does not finish the file. */
void rewrite_begin(struct txn *t, const NsInode *name, int64_t since_ns);

/* Makes @n count as finished: its content replaces its base, which is released. The caller saves @n. */
void file_finish(struct txn *t, NsInode *n);

/* The first half of that, for a link. It leaves the base until the next sync, since a write can still fail. */
void rewrite_prepare_finish(struct txn *t, const NsInode *n);

/* The base of @n, which may be NULL, if the store is to get it at the path of @c; else NULL. */
NsInode *base_pending(struct txn *t, const NsChange *c, const NsInode *n);

/* Whether the next upload of @c is of a base. */
bool change_sends_base(struct txn *t, const NsChange *c);

/* The base that the claim of @c has sent, or NULL if there is none or it was released meanwhile. */
NsInode *attempt_base(struct txn *t, const NsChange *c);

/* The store has @uploaded, a state of @n, in place of the object of @c. @is_here if @n has that path. The upload began
 * at @began_ns or later. May save @n. */
void base_follow_upload(struct txn *t, const NsChange *c, NsInode *n, const NsInode *uploaded, bool is_here,
			int64_t began_ns);

/* The attempt @c has found that someone else replaced an object which the unfinished @n needs only for a rollback. Releases a base
 * that depends on it, and ends all waits for it. The caller saves @c. */
void rewrite_forget_object(struct txn *t, NsChange *c, NsInode *n, const NsObject *replaced);

/* The base of @n must not be uploaded, because of a loss. Fails and saves @c, or releases the base if the file is overdue. */
void change_refuse_base(struct txn *t, NsChange *c, const NsInode *n, NsReason why);

/* The write that made the base of @n was refused, and its caller is told. Releases the base, and forgets the failure of @c. */
void change_discard_base(struct txn *t, const NsChange *c, const NsInode *n);

/* ---- kept_versions.c ---- */

/* The most recent closed version that @c has kept, or NULL. */
const NsVersion *kept_last_version(const NsChange *c);

/* Before @n is truncated: gives its synced edits a place in the order, since only what has one is kept. */
void kept_order_synced_edits(struct txn *t, const NsInode *n);

/* ---- queue.c ---- */

/* When the sender may next claim a change, or 0; *ret is at that change. */
int64_t change_next_due(struct txn *t, struct scan *ret);

/* Makes the claims of the sender due. */
void change_expire_own_claims(struct txn *t);

/* ---- events.c ---- */

/* Records that @path, which held @before, now holds @after. Each may be NULL. */
void change_record(struct txn *t, char *path, const NsInode *before, const NsInode *after);
void change_record_move(struct txn *t, char *from, char *to, const NsInode *n);

/* Records a write to @n that counts as made at @since_ns, unless that is 0. */
void change_record_write(struct txn *t, const NsInode *n, int64_t since_ns);

/* Records that the writer of @n has closed it, if the store lacks its content. */
void change_record_close(struct txn *t, const NsInode *n);

/* Records that the store lacks the mode or the owner of @n, under all its names. */
void change_record_rights(struct txn *t, const NsInode *n);

/* Records that it lacks the symbolic link @n, which it saves. */
void change_record_link(struct txn *t, NsInode *n);

/* Lets undo_refused() find @n, which the request has unlinked from @path. Accepts NULL for both. */
void change_note_unlinked(struct txn *t, const char *path, const NsInode *n);

/* Records that @n, which was at @from, is now at @to. */
void change_record_rename(struct txn *t, char *from, char *to, NsInode *n);

/* Lets the change at @path, which holds @n or nothing, replace or delete the request's `replaceable` object. */
void change_note_replaceable(struct txn *t, char *path, const NsInode *n);

/* A rename has replaced the file of @superseded, which may be NULL. */
void change_inherit_age(struct txn *t, const NsChange *superseded);

/* Has @object deleted, which a late upload has put at a path without a file. */
void change_record_late_upload(struct txn *t, NsObject *object);

/* Has the marker at @path deleted, even if its directory exists by then. */
void change_record_marker_deletion(struct txn *t, const char *path);

/* Records the new @n at @path, which may be NULL. */
void change_record_create(struct txn *t, char *path, NsInode *n);

/* Takes @n out of its directory, and records that. The caller saves or releases @n. */
void change_record_unlink(struct txn *t, NsInode *n);

/* As change_prepare(), before @n is deleted and not replaced. */
void change_prepare_removal(struct txn *t, const char *path, const NsInode *n);

/* Gives @n, which stays open, the place in the order that a close would. Its next upload ends that. */
void change_record_first_sync(struct txn *t, const NsInode *n, bool is_new_version);

/* ---- listings.c ---- */

/* Has the directory of @path listed in the store at its next use. */
void change_expire_listing(struct txn *t, const char *path);

/* Notes that the store has lost @path just now, which listings that are under way may still show. */
void change_note_removal(struct txn *t, const char *path);

/* Drops @c. The next use of its directory imports what the store has there. */
void change_yield(struct txn *t, const NsChange *c);

/* ---- scopes.c ---- */

/* Gives @c the scope of @path. It also counts in those of the pending file @former, which may be NULL. */
void scope_assign(struct txn *t, NsChange *c, const char *path, const NsChange *former);

/* ---- order_index.c ---- */

#define SCOPES_PER_CHANGE_MAX 8u
#define ORDER_KEYS_MAX        (2 * SCOPES_PER_CHANGE_MAX + 2)

/* Lists the entries that @c has in the order, and returns the end of that list. */
struct key *order_keys(struct txn *t, const NsChange *c, struct key keys[ORDER_KEYS_MAX]);

/* ---- order.c ---- */

/* A change that has to reach the store before a commit file at @path that was closed at @time_ns, or NULL. */
NsChange *order_commit_blocker(struct txn *t, char *path, int64_t time_ns);

/* Ends the delays of the files that were closed before @waiter. */
void order_hurry(struct txn *t, const NsChange *waiter);

/* ---- cuts.c ---- */

/* Call it before the file @n at @path, which may be NULL, is modified. Keeps its closed version if a cut needs that. */
void change_prepare(struct txn *t, const char *path, const NsInode *n, enum modification how);

/* Before @c is planned: brings its versions up to date with the cut, and saves it if they change. */
void cut_update(struct txn *t, NsChange *c);

/* Takes the versions out of @c, which the caller saves. That dissolves the cut. */
void cut_release(struct txn *t, NsChange *c);

/* Whether the scope of @path has a cut with sealed versions. */
bool cut_has_versions_in(struct txn *t, const char *path);

/* ---- marker_table.c ---- */

/* The nearest marker of a directory above @path, or NULL. */
NsMarker *marker_above(struct txn *t, const char *path);

/* Whether the tree has lost @directory, but the store may still list it for the previous copy inside it. */
bool marker_is_deleting_copy(struct txn *t, const char *directory);

/* Whether @directory or one below it has a marker. */
bool marker_exists_within(struct txn *t, const char *directory);

/* ---- markers.c ---- */

/* The directory @path is about to get files by a rename. */
void change_prepare_directory_move(struct txn *t, char *path, bool has_several_files);

/* The file of @c was closed. */
void marker_note_close(struct txn *t, const NsChange *c);

/* The file of @c gets a conflict name because of a loss. */
void marker_note_set_aside(struct txn *t, const NsChange *c);

/* Someone else has deleted the object at @path. If that is in a directory which is being uploaded, the next flush fails. */
void marker_note_missing_file(struct txn *t, const char *path);

/* The same for an overwrite in a directory with a previous copy, which another cluster may have put back. */
void marker_note_replaced_file(struct txn *t, const char *path);

/* The deletion @c was canceled. */
void marker_note_cancel(struct txn *t, const NsChange *c);

/* Has the marker of @directory removed, if it waits for a commit file. Returns whether it did wait. */
bool marker_publish(struct txn *t, const char *directory);

/* Has the rights of the root stored. */
void change_record_root_rights(struct txn *t);

/* The change of a marker that the store needs before it gets @path, or NULL. */
NsChange *marker_before(struct txn *t, const char *path);

/* Applies the outcome of a FINISH to the change of a marker. */
void marker_finish(struct txn *t, NsChange *c);

/* Ends the change of a marker, and forgets the marker. */
void marker_discard(struct txn *t, const NsChange *c);

/* Shows the hidden directory @n, and has its marker removed. */
void marker_reveal(struct txn *t, NsInode *n);

/* Makes the hidden directory @n an ordinary one, and returns its new record. One that stood in is then listed anew. */
NsInode *directory_reveal(struct txn *t, NsInode *n);

/* Has the previous copy that @n shows put in its place. Returns the path of that change. */
char *marker_restore_previous(struct txn *t, const NsInode *n);

/* Lets the replacement of @directory go ahead without a previous copy. False if it does not wait for one. */
bool marker_forgo_previous(struct txn *t, const char *directory);

/* ---- borrow.c ---- */

/* Whether the store may be changing the object at @path. */
bool object_is_in_flux(struct txn *t, const char *path);

/* Whether another file may read the object of @lender. */
bool borrow_is_possible(struct txn *t, const NsInode *lender);

/* Makes @n read @object. The caller saves @n. */
void borrow_begin(struct txn *t, NsInode *n, const NsObject *object);

/* Lets @n borrow what a CONCAT asks for, and returns its new extents. */
struct extents borrow_for_copy(struct txn *t, NsInode *n);

/* The change of a file that borrows from at or below @path, or NULL. */
NsChange *borrow_pending(struct txn *t, const char *path, const NsInode *except);

/* ---- failure.c ---- */

/* To FAILED or REFUSED, with a backoff. The caller saves @c. */
void failure_record(struct txn *t, NsChange *c, int error, bool refused, const char *message);

/* After failure_record(): starts or ends the refusal of all writes, by what the store did with the node's test object. */
void failure_note_store_test(struct txn *t, NsChange *c);

/* How long the planned action of @c is put off because the store refuses all uploads; 0 if it is not. */
int64_t failure_delay(struct txn *t, NsChange *c);

/* Fails a request that would begin a write that can be acknowledged but not uploaded. */
void failure_admit_write(struct txn *t);

/* Hands the claimed @c to another node if the request reports its first refusal, which may concern only the sender. */
bool failure_awaits_confirmation(struct txn *t, NsChange *c);

/* Nodes were removed. Has the sender try their changes, and those that have failed. */
void failure_retry_after_removal(struct txn *t);

/* To REFUSED, for a reason of the namespace's own. The caller saves @c. */
void failure_refuse(struct txn *t, NsChange *c, int error, NsReason reason);

/* ---- losses.c ---- */

/* To LOST. The caller saves @c. */
void change_lose(struct txn *t, NsChange *c, const NsInode *n);

/* Notes in the scopes of @c which changes may have waited for its lost file. */
void loss_note_period(struct txn *t, const NsChange *c);

/* Whether @c was made in such a period. */
bool loss_period_covers(struct txn *t, const NsChange *c);

/* ---- databases.c ---- */

/* Whether @path is the log of a database, or a database that has one. A loss must not take either back to its stored version. */
bool database_includes(struct txn *t, const char *path);

/* Whether a loss must not undo the dependent change @c for that reason. A deleted database returns with its log. */
bool database_keeps_change(struct txn *t, const NsChange *c);

/* If @step deletes a log, the change of its database if that is lost; otherwise NULL. */
const NsChange *database_lost_before(struct txn *t, const NsChange *step);

/* The path of the existing database whose log @path is; otherwise, and before format 7, NULL. */
const char *database_of_log(struct txn *t, const char *path);

struct database_changes {
	NsChange *items[4];
	size_t count;
};

/* If @path is an existing database or its log, and a log has a change: those of the logs, and then any of the database. */
struct database_changes database_changes_of(struct txn *t, const char *path);

/* ---- joint_claims.c ---- */

/* Takes the due change @c through all steps before its claim. If it is not ready, that saves or drops it. */
typedef bool change_preparer(struct txn *t, NsChange *c);

/* Handles the ready change @c if it cannot be claimed by itself: claims it with its partners, or has it wait. */
bool joint_claim(struct txn *t, NsChange *c, change_preparer *prepare);

/* Handles the due change @c if its claim is withheld and still holds: hands that out, or has it wait. */
bool joint_continue(struct txn *t, NsChange *c);

/* Follows the result of the attempt @c, before that is recorded. The caller saves @c. */
void joint_note_result(struct txn *t, NsChange *c);

/* Whether @c was claimed by itself, and the present content of its file @n may be from the middle of a transaction. */
bool joint_is_needed(struct txn *t, const NsChange *c, const NsInode *n);

/* ---- plan.c ---- */

/* Sets the action of @c, and returns how long it has to wait; 0 if it can start. */
int64_t plan_change(struct txn *t, NsChange *c);

/* Whether @target, which may be NULL, is unfinished, and is a commit file or would take the place of a complete one. */
bool plan_awaits_writer(struct txn *t, const NsChange *c, const NsInode *target);

/* Whether the unfinished @n is uploaded all the same. What is still open after so long is a log rather than a checkpoint. */
bool plan_is_overdue(struct txn *t, const NsInode *n);

/* A change that a file system needs to be done before it can hold @path, or NULL. */
NsChange *plan_change_in_the_way(struct txn *t, const char *path);

/* The change that stores the mode of a private directory above @c, or NULL. Without it, a new cluster would let everybody in. */
NsChange *plan_private_directory_above(struct txn *t, const NsChange *c);

/* ---- parking.c ---- */

/* Where @object is copied if it is in the way of a cycle of renames. */
char *plan_parking_path(struct txn *t, const NsObject *object);

/* ---- spills.c ---- */

/* Records the deletion of the temporary objects whose last blob this request has released. */
void spills_delete_emptied(struct txn *t);

/* ---- claims.c ---- */

/* Records the request's probe of the store, if it has one. */
void claim_note_probe(struct txn *t);

/* Extends @claim, or tells the sender to cancel it. */
void change_renew_claim(struct txn *t, NsChange *claim);

/* Notes whether the writer that @c waits for is silent. Returns its file once that has lasted too long, else NULL. */
NsInode *change_note_missing_writer(struct txn *t, NsChange *c);

/* To RUNNING: gives the planned @c to the sender, and saves it. */
void change_claim(struct txn *t, NsChange *c);

/* Before a due change is planned: ends its claim, if it has one. The outcome of that attempt is unknown. */
void change_expire_claim(const struct txn *t, NsChange *c);

/* Drops the planned @c, because tree and store agree. */
void change_end_without_action(struct txn *t, const NsChange *c);

/* Saves the planned @c, to be planned again by the sender after @wait_ns. */
void change_wait(struct txn *t, NsChange *c, int64_t wait_ns);

/* ---- attempts.c ---- */

/* The outcome cannot be judged yet. */
void attempt_repeat_later(struct txn *t, NsChange *c);

/* The store has @theirs, which @c is allowed to replace. */
void attempt_found_replaceable(const struct txn *t, NsChange *c, NsObject *theirs);
/* The same, but only once the file @copy, which reads that object, is stored. */
void attempt_found_unseen(const struct txn *t, NsChange *c, NsObject *theirs, const NsInode *copy);

/* The store has the object of the request, or nothing. A file has adopted its own upload already. */
void attempt_found_object(struct txn *t, NsChange *c);

/* The attempt has no result, and counts as no failure. An upload is checked before it is repeated. */
void attempt_changed_nothing(NsChange *c);

/* The writer is told, and asks again if it wants to. */
void attempt_failed_to_spill(struct txn *t, NsChange *c, bool refused);

/* The reader of a deleted file loses its data. */
void attempt_failed_to_detach(struct txn *t, NsChange *c);

/* Leaves the next attempt to the writer of @target if that has returned. Returns whether it did. */
bool attempt_hand_back(struct txn *t, NsChange *c, const NsInode *target);

/* Ends the claim, and drops @c or saves it for its next step. */
void attempt_end(struct txn *t, NsChange *c);

/* Whether the outcome concerns only a sealed version, which it then gives up. */
bool attempt_gave_up_version(struct txn *t, NsChange *c);

/* The claimed change that a FINISH reports on. The other attempt_*() update it, and attempt_end() saves it. */
NsChange *attempt_of_request(struct txn *t);

/* Advances the markers, the cut and the order of @scope, in which the attempt ran. */
void attempt_wake_successors(struct txn *t, const NsChange *c, char *scope);

/* Whether the store could not copy the object of an unlinked file, which is then staged instead. */
bool attempt_gave_up_parking(struct txn *t, NsChange *c);

/* ---- transitions.c ---- */

/* Gives up the earlier versions of the file at @path, which may be NULL. */
void change_release_versions_at(struct txn *t, const char *path);

/* Gives up the earlier versions of @c, which dissolves their cut. */
void change_release_versions(struct txn *t, const NsChange *c);

/* The rewrite of @n was rolled back, so its kept version is its content again. */
void change_return_to_version(struct txn *t, NsChange *c, const NsInode *n);

/* To QUEUED: the path has no file, and its object is deleted once no other file needs it. */
void change_become_deletion(struct txn *t, const NsChange *c);

/* To QUEUED: the deletion was refused, and the modified file @n has its name back. */
void change_become_upload(struct txn *t, const NsChange *c, const NsInode *n);

/* A user asks for an attempt now; if @forces, ahead of the earlier files. */
void change_retry(struct txn *t, NsChange *c, bool forces);

/* Its caller was told of a refusal. True if it can be undone now; a running one is undone if it fails. */
bool change_abandon(struct txn *t, NsChange *c);

/* To QUEUED: an upload from a backup, which first looks at the store. */
void change_resume_restored(struct txn *t, NsChange *c);

/* Whatever the store has at the path counts as someone else's from now on. */
void change_forget_object(struct txn *t, NsChange *c);

/* Tells the cut, the markers and the order that @c will never be stored. Returns its new record. */
NsChange *change_prepare_discard(struct txn *t, const NsChange *c);

/* ---- reservations.c ---- */

/* Ends the reservation that the request has at @index of its changes, and returns that change. */
NsChange *reserve_end(struct txn *t, size_t index);
void reserve_expire(struct txn *t, NsChange *c);

/* Reserves @path, which holds @n or nothing, for the sender, and adds the claim to the reply. */
void reserve_begin(struct txn *t, char *path, const NsInode *n);

/* Follows reserve_end() if the operation has failed. */
void reserve_cancel(struct txn *t, NsChange *c, bool uncertain);

/* ---- large_rename.c ---- */

/* Starts recording the changes of the large directory @n, which was renamed. */
void large_rename_begin(struct txn *t, char *from, char *to, NsInode *n);

/* Records a page of them for @c, the change of the new name. Returns whether more follow. */
bool large_rename_step(struct txn *t, const NsChange *c);

/* ---- placeholders.c ---- */

/* Puts @c off if it has to wait for the end of a delegation. Returns whether it did. */
bool delegation_postpones(struct txn *t, NsChange *c);

/* The request has taken @path, which may be NULL, out of the directory @dir. */
void delegation_note_removal(struct txn *t, uint64_t dir, const char *path);

/* Whether the store can do without the file @n for the time of a delegation, and nothing that it is doing depends on it. */
bool change_allows_adoption(struct txn *t, const NsInode *n);

/* Makes a change that stands for the unsent records of @d about @granted, whose @path ends in a slash. */
void change_add_placeholder(struct txn *t, const NsDelegation *d, const NsInode *granted, const char *path);

/* A record has removed the directory at the path @dir, which may have a placeholder. */
void change_end_removed_placeholder(struct txn *t, const char *dir);

/* Before something at @path takes the place of a commit file in the order: recalls the delegations with adoptions that it has
 * to wait for, and fails with -EINPROGRESS if there are any. */
void delegations_check_commit(struct txn *t, char *path);

/* Drops the placeholder @c, and wakes what has waited for it. */
void change_end_placeholder(struct txn *t, const NsChange *c);

/* Saves the placeholder @c, or the change of an adopted file, after loss_record(). */
void change_lose_placeholder(struct txn *t, NsChange *c);

/* ---- progress.c ---- */

/* Tells the caller that @c is pending, and whether it has failed after @since_ns. */
void progress_report(struct txn *t, NsChange *c, int64_t since_ns);

/* ---- blocking.c ---- */

/* To or from BLOCKED, before the due @c is planned. True if it is not to be planned, and has been saved. */
bool change_block(struct txn *t, NsChange *c);

/* ---- operations; namespace.proto describes each ---- */

ns_op ns_op_poll, ns_op_flush, ns_op_set_scope, ns_op_spill, ns_op_move, ns_op_progress, ns_op_flushed,
	ns_op_pending;

/* One page of a step of namespace_restore(). */
ns_op restore_bases, restore_markers, restore_moves;

#endif
