/*
 * internal - what the parts of the state machine share. A *_find() returns NULL where a *_get() fails the request.
 */
#ifndef COMMON_NAMESPACE_INTERNAL_H
#define COMMON_NAMESPACE_INTERNAL_H

#include "common/namespace/change_status.h"
#include "common/namespace/extents.h"
#include "common/namespace/txn.h"

#define PAGE_RECORDS          1024u /* that one request scans */
#define LISTING_STALE         1     /* as listed_ns: complete, but to be refreshed at the next use */
#define ALL_DEFAULTS          (NS_ATTR(MODE) | NS_ATTR(UID) | NS_ATTR(GID))
#define HOLD_NS               (600 * NS_SECOND)   /* the longest delay for open, busy and temporary files */
#define LISTED_MAX            128u                /* changes or conflicts in one reply */
#define OPEN_UPLOAD_BYTES_MAX (UINT64_C(1) << 30) /* a larger file waits until it is closed */
#define ORPHAN_GRACE_NS       NS_SECOND           /* an orphan that nobody has open is released sooner */

/* namespace.c: runs the request of @t, commits it if it is a mutation, and encodes the reply. 0 or -ENOMEM. */
MUST_CHECK int txn_answer(struct txn *t, struct namespace_reply *ret);

/* inodes.c: inode records and directory entries. These record no change for the store. */
NsInode *inode_find(struct txn *t, uint64_t id);
NsInode *inode_get(struct txn *t, uint64_t id);
NsInode *inode_new(struct txn *t, uint32_t mode);
void inode_save(struct txn *t, const NsInode *n);     /* its hard links get the same attributes and lease */
void inode_save_one(struct txn *t, const NsInode *n); /* they stay as they are */
void inode_begin_writing(const struct txn *t, NsInode *n); /* marks it as unfinished; the caller saves it */
/* Only for inode_release(): frees the content, lease and index entries of @n. */
void inode_clear(struct txn *t, NsInode *n);
/* Only for inode_release(): deletes the record of @n. */
void inode_delete(struct txn *t, const NsInode *n);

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
};

/* The only way to destroy an inode or an earlier version. Checks the evidence for @reason, takes @n out of its directory and frees
 * its data. Returns that directory, or NULL. */
NsInode *inode_release(struct txn *t, NsInode *n, enum release_reason reason);

char *inode_path(struct txn *t, const NsInode *n); /* as in a Change; NULL if it does not belong in a store */
NsInode *inode_nearest(struct txn *t, const char *path,
		       bool *ret_exact); /* at such a path, else the deepest directory on it */

/* Fails the transaction unless an entry can have the name @name. */
void inode_check_name(struct txn *t, const char *name);

/* NULL if there is none. */
NsInode *entry_find(struct txn *t, uint64_t dir, const char *name);
uint64_t entry_id(struct txn *t, uint64_t dir, const char *name);    /* 0 if there is none */
void entry_add(struct txn *t, uint64_t dir, char *name, NsInode *n); /* saves both */
NsInode *entry_remove(struct txn *t,
		      NsInode *n); /* saves and returns the directory; the caller saves or destroys @n */

/* content.c. The setters leave it to the caller to save @n. */
struct extents content_get(struct txn *t, const NsInode *n);
void content_set(struct txn *t, NsInode *n, const struct extents *e, uint64_t size);
void content_set_object(struct txn *t, NsInode *n, NsObject *object);
void content_detach(struct txn *t, NsInode *n, const NsInode *copy);

/* A new inode with the rights of @n and the extents @e, which is in no directory. The caller saves it. */
NsInode *content_clone(struct txn *t, const NsInode *n, const struct extents *e);

/* The extents of @n that are in blobs. */
struct extents content_written(struct txn *t, const NsInode *n);

/* Gives @n the content of its clone @from. */
void content_restore(struct txn *t, NsInode *n, const NsInode *from);

/* ---- links.c. Each name of a file with hard links has an inode record, extents and an object of its own. ---- */

/* The inode with that id, or else another name of the file that has it. */
NsInode *links_find(struct txn *t, uint64_t id);
NsInode *links_get(struct txn *t, uint64_t id);

/* The name of the file @n that follows the one with the id @after (0: the first), read afresh; NULL after the last. */
NsInode *links_next(struct txn *t, const NsInode *n, uint64_t after);

/* Gives the other names of @n its attributes and its lease. */
void links_share(struct txn *t, const NsInode *n);

/* Takes @n, which is being destroyed, out of its file. The lease stays with the other names. */
void links_remove(struct txn *t, NsInode *n);

/* Whether all names of @n have objects with the same content. */
bool links_have_one_version(struct txn *t, const NsInode *n);

/* Makes @n a file of its own, and returns one of the other names. The caller saves @n. */
NsInode *links_split(struct txn *t, NsInode *n);
/* Makes each name of @n a file of its own, and returns an array of n->links inode ids. Like links_split(), it counts a conflict and
 * deletes the lease, to which the names still refer. */
const uint64_t *links_dissolve(struct txn *t, const NsInode *n);

/* ---- locks.c ---- */

/* Fails with -ENOLCK if one of the request's handles has lost a lock on the file @id. */
void locks_check_fence(struct txn *t, uint64_t id);

/* Renews the locks of the request's handles, and puts those that have lost one into the reply. */
void locks_renew(struct txn *t);

/* A locked file must not be evicted, since it may come back with another id. */
bool locks_exist(struct txn *t, uint64_t id);

/* Drops the locks of the record at @s that nobody has renewed since @before_ns. */
void locks_sweep(struct txn *t, const struct scan *s, int64_t before_ns);

/* ---- holds.c ---- */

/* The lease of the unlinked file @n has ended. Destroys it, or saves it until no node has it open. */
void holds_retain(struct txn *t, NsInode *n, const NsLease *ended);
/* @n is being destroyed or gets its name back. The caller saves it. */
void unlinked_remove(struct txn *t, NsInode *n);
/* Whether it is still unknown if a node needs the unlinked file @n. */
bool holds_are_undecided(struct txn *t, const NsInode *n);
/* Whether a node other than the sender may have files open. */
bool holds_have_other_readers(struct txn *t);
/* Drops the hold at @s if it is void. */
void holds_sweep(struct txn *t, const struct scan *s);
/* Asks all readers for a report. */
void holds_start_survey(struct txn *t);

/* ---- limits.c ---- */

/* The bytes of metadata that what the dataset has written may take. */
uint64_t limits_of_dataset(const struct txn *t);

/* Fails with -ENOSPC if they are used up. */
void limits_admit(struct txn *t);

/* Counts the new @n at @path as a file or directory that was only read. */
void limits_note_import(struct txn *t, NsInode *n, const char *path);

/* Ends that, because it is being modified or destroyed. The caller saves @n. */
void limits_keep(struct txn *t, NsInode *n);

/* Whether the directories that were only read take more than their share. */
bool limits_has_too_many_directories(const struct txn *t);

/* Puts the directory @id into the order of eviction. */
void limits_note_listing(struct txn *t, uint64_t id);

/* Evicts some imported files if there are too many. */
void limits_evict(struct txn *t);

/* ---- usage.c ---- */

/* The record of the inode @id is about to become @after, or with NULL to be deleted. */
void usage_update(struct txn *t, uint64_t id, const NsInode *after);
void ns_op_measure(struct txn *t);

/* ---- listings.c ---- */

/* Asks the caller to list @dir in the store. */
void listing_request(struct txn *t, const NsInode *dir);

/* Whether the listing of @dir was too old at @time_ns. */
bool listing_is_old(struct txn *t, const NsInode *dir, int64_t time_ns);

/* The caller is about to rely on all entries of @dir. */
void listing_need(struct txn *t, const NsInode *dir);

/* The caller is about to rely on @name in @dir being @found, which may be NULL. */
void listing_need_name(struct txn *t, const NsInode *dir, const char *name, const NsInode *found);

/* For how much longer that needs no look at the store; 0 if it does. With a NULL @name, the same for all entries. */
int64_t listing_lifetime(struct txn *t, const NsInode *dir, const char *name, const NsInode *found);

/* Records when the store has last lost @path, or returns that time or a later one. */
void listing_note_removal(struct txn *t, const char *path);
int64_t listing_removed_ns(struct txn *t, const char *path);

/* ---- items.c ---- */

/* Notes the names on the way to @name and its inode, for the observer. */
void items_note_name(struct txn *t, uint64_t dir, const char *name, const NsInode *found);

/* The CRC32C of each of the dir->entries names in @dir. */
uint32_t *items_hash_names(struct txn *t, const NsInode *dir, size_t *ret_count);
/* Fills in the current value and the lifetime of @item. */
void items_describe(struct txn *t, NsCacheItem *item);

/* leases.c */
NsLease *lease_find(struct txn *t, uint64_t id);
bool lease_is_live(struct txn *t, uint64_t id);
void lease_grant(struct txn *t, NsInode *n); /* the request's, in place of any other; the caller saves @n */
/* Records the request's `error`, which may be 0, as that of the last write. The caller saves @lease. */
void lease_note_write(struct txn *t, NsLease *lease);
/* The errno of the failed write that has left @n, which may be NULL, incomplete; else 0. */
int lease_write_error(struct txn *t, const NsInode *n);
void lease_end(struct txn *t, const NsLease *lease);
/* Rolls back or finishes @n, whose lease was deleted while it was open. @error is from lease_write_error(). */
void lease_abandon(struct txn *t, NsInode *n, int error);
bool lease_waits_for_turn(struct txn *t, const NsInode *n, const NsLease *held);

/* ---- absence.c ---- */

/* Takes the lease of @n from its silent node, and shows the version before an unfinished rewrite. False, with nothing changed,
 * if the writer could not go on after that. */
bool absence_suspend(struct txn *t, NsInode *n);

/* The lease @id if it is suspended, else NULL. */
const NsLease *absence_find(struct txn *t, uint64_t id);

/* The sender is back. Gives it the suspended lease @id again, if nobody has touched its rewrite. */
void absence_resume(struct txn *t, uint64_t id);

/* The same for a COMMIT of @top, which it may move to the end of the file. False if it has answered the request. */
bool absence_resume_commit(struct txn *t, struct extents *top);

/* Forget the suspended lease @id; those of @node on @file (0: any); those that were last renewed before @time_ns. */
void absence_forget(struct txn *t, uint64_t id);
void absence_forget_node(struct txn *t, const char *node, uint64_t file);
void absence_forget_before(struct txn *t, int64_t time_ns);

/* ---- delegations.c ---- */

/* Whether the request was answered under a delegation that is still active, so that it must not be refused. */
static inline bool is_delegated_request(const struct txn *t)
{
	return t->delegation && t->delegation->state == NS_DELEGATION(ACTIVE);
}

/* The time that files show for the request. */
static inline int64_t shown_time(const struct txn *t)
{
	return t->q->stamp_ns ? t->q->stamp_ns : t->now;
}

/* Whether the holder of a delegation may know more about @n. Accepts NULL. */
bool delegation_covers(struct txn *t, const NsInode *n);
/* If so, recalls it and fails with -EINPROGRESS. The second does so for the directories at or below @dir. */
void delegation_check(struct txn *t, const NsInode *n);
void delegation_check_below(struct txn *t, const NsInode *dir);
/* The same for a lookup that has found @n. An overdue one does not keep callers from the older files below its directories. */
void delegation_check_found(struct txn *t, const NsInode *n);
/* Asks the holder to return the active delegation @id. */
void delegation_recall(struct txn *t, uint64_t id);
/* Sets t->delegation for a record. False if it has answered the request. */
bool delegation_begin_record(struct txn *t);
void delegation_end_record(struct txn *t);
/* Whether a record may still commit blobs of @lease that the sender has. */
bool delegation_keeps_blobs(struct txn *t, uint64_t lease);
/* Puts @c off if it has to wait for the end of a delegation. Returns whether it did. */
bool delegation_postpones(struct txn *t, NsChange *c);
/* The placeholder of a delegated directory above @path, or NULL. */
NsChange *delegation_placeholder_above(struct txn *t, const char *path);
/* The request has taken @path, which may be NULL, out of the directory @dir. */
void delegation_note_removal(struct txn *t, uint64_t dir, const char *path);
/* Ends the delegation @id without its log. -EBUSY unless it is overdue. */
void delegation_abandon(struct txn *t, uint64_t id);
/* Their parts of a POLL and of a SWEEP. */
void delegations_report(struct txn *t);
void delegations_sweep(struct txn *t);

/* ---- fences.c ---- */

/* The sender takes the @attachment of the directory @dir from another node. */
void fence_raise(struct txn *t, const NsInode *attachment, uint64_t dir);

/* Fails a mutation by a mount that has lost its volume. */
void fence_check(struct txn *t);

/* Whether the inode @id is in such a volume. */
bool fence_covers(struct txn *t, uint64_t id);

/* ---- loss.c ---- */

/* Applies the outcome HOLDERS_GONE to the file @n. True if the caller still has to save @c. */
bool loss_record(struct txn *t, NsChange *c, NsInode *n);

/* Sets @c aside if it has waited for a file that was lost. Returns whether it did. */
bool loss_ends_dependent(struct txn *t, const NsChange *c);

/* ---- scopes.c ---- */

/* The scope of @c. */
static inline char *scope_path(const NsChange *c)
{
	return c->n_scopes ? c->scopes[0] : ns_text("");
}

/* One without ordered changes is empty, and is not saved. */
NsScope *scope_get(struct txn *t, char *path);
void scope_save(struct txn *t, const NsScope *s);

/* Notes the patterns of a mutation. */
void scopes_note_patterns(struct txn *t);

/* Gives @c the scope of @path. It also counts in those of the pending file @former, which may be NULL. */
void scope_assign(struct txn *t, NsChange *c, const char *path, const NsChange *former);

/* Updates the counts of scopes for a change that was @before and is @after. Each may be NULL. */
void scopes_count(struct txn *t, const NsChange *before, const NsChange *after);

/* A scope whose files, if they were closed until some time, a change may wait for. */
struct reach {
	char *scope;
	int64_t until_ns;
	struct reach *next;
};

/* Those of @c, its own first. */
const struct reach *scopes_reached_by(struct txn *t, const NsChange *c);

/* ---- cuts.c ---- */

enum modification { MODIFY_EDIT, MODIFY_REWRITE, MODIFY_CLOSE, MODIFY_MOVE, MODIFY_UNLINK };

/* Call it before the file @n at @path, which may be NULL, is modified. Keeps its closed version if a cut needs that. */
void change_prepare(struct txn *t, const char *path, const NsInode *n, enum modification how);

/* Ends the cut of @scope if it is done, and seals the next if that is due. */
void cut_advance(struct txn *t, char *scope);

/* Gives up the cut of @scope, whose versions then count as deleted before their upload. */
void cut_dissolve(struct txn *t, char *scope);

/* Before @c is planned: brings its versions up to date with the cut, and saves it if they change. */
void cut_update(struct txn *t, NsChange *c);
/* Makes the cut that is planned for the scope of @c now, so that the version that @c has kept can be uploaded. */
void cut_hurry(struct txn *t, NsChange *c);

/* Takes the versions out of @c, which the caller saves. That dissolves the cut. */
void cut_release(struct txn *t, NsChange *c);

/* Destroys the versions of @before that @after lacks. Each may be NULL. */
void cut_collect(struct txn *t, const NsChange *before, const NsChange *after);

/* The content of @v, which may be NULL, under the id of its file; NULL if there is none. Do not save it. */
NsInode *cut_content(struct txn *t, const NsVersion *v);

/* Whether @c has a sealed version that is still to be uploaded. */
bool cut_holds(struct txn *t, const NsChange *c);

/* @c as the order sees its next upload or deletion. */
NsChange cut_next_step(const NsChange *c);

/* The store has @uploaded at the path of @c, which the caller saves. */
void cut_note_upload(struct txn *t, NsChange *c, const NsInode *uploaded);

/* A running upload of a cut that is to have the bandwidth before @c, or NULL. */
NsChange *cut_going_first(struct txn *t, const NsChange *c);

/* ---- markers.c ---- */

/* The directory @path was just made, or is about to get files by a rename. */
void marker_note_mkdir(struct txn *t, char *path);
void change_prepare_directory_move(struct txn *t, char *path, bool has_several_files);

/* The directory @n has left @path, for @to or with NULL for good. */
void marker_note_removal(struct txn *t, char *path, const NsInode *n, char *to);

/* The file of @c was closed; it left its path before its upload; its data is lost; its deletion was canceled. */
void marker_note_close(struct txn *t, const NsChange *c);
void marker_note_drop(struct txn *t, const NsChange *c);
void marker_note_loss(struct txn *t, const NsChange *c);
void marker_note_set_aside(struct txn *t, const NsChange *c);
void marker_note_cancel(struct txn *t, const NsChange *c);

/* The file at @path was uploaded, which may make up for a loss. */
void marker_note_upload(struct txn *t, const char *path);

/* Has the marker of @directory removed, if it waits for a commit file. Returns whether it did wait. */
bool marker_publish(struct txn *t, const char *directory);

/* Has the rights of the root stored. */
void change_record_root_rights(struct txn *t);

/* The change of a marker that the store needs before it gets @path, or NULL. */
NsChange *marker_before(struct txn *t, const char *path);

/* The change that removes the marker of @path or of a directory above it, or NULL. */
NsChange *marker_after(struct txn *t, const char *path);

/* Whether the next upload of @c would be the first to disturb a directory that the store has under a name that was used again. */
bool marker_needs_round(struct txn *t, const NsChange *c);
/* Has such directories marked, now that nothing else makes @c wait. */
void marker_begin_round(struct txn *t, const NsChange *c);
/* The time of the running round that waits for @c, or 0. */
int64_t marker_round_of(struct txn *t, const NsChange *c);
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
void marker_finish(struct txn *t, NsChange *c);
void marker_discard(struct txn *t, const NsChange *c);

/* Hides or shows the directory @n, and saves it. */
void inode_hide(struct txn *t, NsInode *n, bool hidden);

/* Shows the hidden directory @n, and has its marker removed. */
void marker_reveal(struct txn *t, NsInode *n);

/* Gives the hidden directory @n a conflict name. */
void tree_set_hidden_aside(struct txn *t, NsInode *n);

/* Answers a CONFLICTS request for the hidden directories. */
void inode_list_hidden(struct txn *t);

/* ---- tree_move.c ---- */

/* Starts recording the changes of the large directory @n, which was renamed. */
void large_rename_begin(struct txn *t, char *from, char *to, NsInode *n);

/* Records a page of them for @c, the change of the new name. Returns whether more follow. */
bool large_rename_step(struct txn *t, const NsChange *c);

/* The change of the old or new name of such a directory that @path is within, or NULL. */
NsChange *large_rename_covering(struct txn *t, const char *path);
/* The change at @path, or else the large rename that has yet to record it. */
NsChange *change_or_large_rename(struct txn *t, const char *path);

/* Whether a rename relies on all imported files staying in the tree. */
bool moves_forbid_eviction(const struct txn *t);

/* changes.c: the table of pending changes and its indexes. */
struct key key_with_path(struct key k, const char *path);
struct scan scan_paths(struct txn *t, enum table table,
		       const char *prefix); /* of a long prefix, also of some other paths */
NsChange *change_new(struct txn *t, char *path, const NsInode *before); /* not saved yet */
NsChange *change_find(struct txn *t, const char *path);
NsChange *change_of_index(struct txn *t, const struct scan *s);
struct scan change_scan(struct txn *t, const char *prefix);
NsChange *change_next(struct txn *t, struct scan *s, const char *prefix);
bool change_exists_below(struct txn *t, const char *prefix);
void change_save(struct txn *t, const NsChange *c);
void change_drop(struct txn *t, const char *path);
void change_wake(struct txn *t, const char *path, int64_t due_ns);
int64_t change_delay(const struct txn *t);
int64_t change_next_due(struct txn *t, struct scan *ret);
struct scan change_scan_own_queues(struct txn *t);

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

/* Hurries the upload of @n if its writer has to wait for that, because it has too few copies. */
void change_note_sync(struct txn *t, const NsInode *n);

/* Has the changes of all names of @n planned again soon. */
void change_wake_file(struct txn *t, const NsInode *n);

/* Ends the delays of @c and saves it. One that has failed is tried again only if that was before @asked_ns. */
void change_hurry(struct txn *t, NsChange *c, int64_t asked_ns);
/* The sender of an urgent request waits for the uploads of all hard links of @n, so an open file must not delay them. */
void change_hurry_other_names(struct txn *t, const NsInode *n);

/* Has the directory of @path listed in the store at its next use. */
void change_expire_listing(struct txn *t, const char *path);

/* Notes that the store has lost @path just now, which listings that are under way may still show. */
void change_note_removal(struct txn *t, const char *path);

/* Drops @c. The next use of its directory imports what the store has there. */
void change_yield(struct txn *t, const NsChange *c);

static inline bool change_is_reserved(const NsChange *c)
{
	return change_status(c).kind == CHANGE_OF_RESERVATION;
}

/* Whether @c is the new name of a large directory whose changes are still being recorded. */
static inline bool change_leads_move(const NsChange *c)
{
	return change_status(c).kind == CHANGE_OF_LARGE_RENAME;
}

/* Whether @c comes from a backup. */
static inline bool change_is_restored(const struct txn *t, const NsChange *c)
{
	return c->since_ns < t->totals->restored_ns;
}

static inline bool change_is_urgent(const NsChange *c)
{
	return c->urgent_ns >= c->since_ns;
}

static inline bool same_object(const NsObject *a, const NsObject *b)
{
	return a && b && a->seen_ns == b->seen_ns && strcmp(a->path, b->path) == 0;
}

/* Whether the store has @n as it was at some time, rather than nothing or a temporary object. */
static inline bool has_stored_version(const NsInode *n)
{
	return n->object && !n->object->spilled;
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
		return n->defaults != ALL_DEFAULTS || n->has_mtime;
	return is_private_directory(n);
}

/* Has the first lookup of the new inode @n ask the store for its mode and owner. */
static inline void inode_await_rights(const struct txn *t, NsInode *n)
{
	n->rights_unknown = t->q->stores_rights;
	n->rights_ns = 0;
}

/* A symbolic link that belongs in the store. Until it is there, its object is that of its former path, or has no path. */
static inline bool is_stored_link(const NsInode *n)
{
	return S_ISLNK(n->mode) && n->object;
}

/* Whether @target, which may be NULL, is exactly the object of @c. */
static inline bool change_is_unmodified(const NsChange *c, const NsInode *target)
{
	return target && (target->whole || is_stored_link(target)) && same_object(target->object, c->object);
}

/* borrow.c: whether another file may read the object of @lender; makes @n do that, or stop. The caller saves @n. */
bool borrow_is_possible(struct txn *t, const NsInode *lender);
void borrow_begin(struct txn *t, NsInode *n, const NsObject *object);
void borrow_end(struct txn *t, NsInode *n);
/* borrow.c: lets @n read @copy, a temporary copy of its object. The caller saves @n. */
void borrow_parked(struct txn *t, NsInode *n, const NsObject *copy);
/* borrow.c: whether @n is a hard link that borrows an object, but has all of its present content in blobs. */
bool borrow_is_unused(struct txn *t, const NsInode *n);
/* borrow.c: lets @n borrow what a CONCAT asks for, and returns its new extents. */
struct extents borrow_for_copy(struct txn *t, NsInode *n);
/* borrow.c: a file that borrows @object from @path, or with NULL one with a name that borrows from at or below it; its change. */
NsInode *borrow_first(struct txn *t, const char *path, const NsObject *object, const NsInode *except);
NsChange *borrow_pending(struct txn *t, const char *path, const NsInode *except);
/* borrow.c: a renamed, unlinked or borrowing file that still needs the object of @c, or NULL. */
NsInode *change_reader(struct txn *t, const NsChange *c, const NsInode *target);

/* move.c: sets c->moves if that is allowed, just before the claim @c is saved; clears it once a FINISH has settled it. */
void move_plan(struct txn *t, NsChange *c);
void move_finish(struct txn *t, NsChange *c);

/* claim.c: the file, link or directory that the store should have for @c, or NULL; what makes it so. */
NsInode *change_target(struct txn *t, const NsChange *c);
Larder__Ns__Change__Action change_action(const NsChange *c, const NsInode *target);

/* Whether the upload is delayed because @target is open or has a temporary name. */
bool change_is_held(struct txn *t, const NsChange *c, const NsInode *target);

/* The sealed version of @c, or else change_target(); NULL if its object is to be deleted first. */
NsInode *change_next_target(struct txn *t, const NsChange *c);

/* Whether the file of @c is open for writing. */
bool change_awaits_close(struct txn *t, const NsChange *c);

/* A file that has left the path but still refers to the object there, or NULL. */
NsInode *change_other_user(struct txn *t, const NsChange *c, const NsInode *target);

/* Records the request's probe of the store, if it has one. */
void claim_note_probe(struct txn *t);

/* ---- plan.c, and plan_format1.c for format 1 ---- */

/* Sets the action of @c, and returns how long it has to wait; 0 if it can start. */
int64_t plan_change(struct txn *t, NsChange *c);
int64_t plan_change_format1(struct txn *t, NsChange *c);

/* The action that @c needs, once nothing makes it wait. */
Larder__Ns__Change__Action plan_action(struct txn *t, const NsChange *c, const NsInode *target);

/* Whether @target, which may be NULL, is unfinished, and is a commit file or would take the place of a complete one. */
bool plan_awaits_writer(const NsChange *c, const NsInode *target);

/* A change that a file system needs to be done before it can hold @path, or NULL. */
NsChange *plan_change_in_the_way(struct txn *t, const char *path);

/* The change that stores the mode of a private directory above @c, or NULL. Without it, a new cluster would let everybody in. */
NsChange *plan_private_directory_above(struct txn *t, const NsChange *c);

/* The change that @c is waiting for in the end, or @c itself. */
NsChange *plan_last_awaited(struct txn *t, NsChange *c);

/* Where @object is copied if it is in the way of a cycle of renames. */
char *plan_parking_path(struct txn *t, const NsObject *object);

/* ---- order.c. The order_note_*() that take a change leave it to the caller to save it. ---- */
bool path_ends_with(const char *path, const char *end);
bool policy_is_commit_file(const struct txn *t, const char *path);
bool path_is_temporary(const char *path);
bool path_matches(char *const *patterns, size_t count, const char *path, size_t len);

/* The directory of @path with a final slash, or "". */
char *path_parent(struct txn *t, const char *path);

/* Adds @c to the index of closed files, or takes it out. */
void order_index(struct txn *t, const NsChange *c, bool present);

/* @first_ns: when the file was first closed under another name, or 0. */
void order_note_close(struct txn *t, NsChange *c, const NsInode *n, int64_t first_ns);
void order_note_removal(struct txn *t, NsChange *c);
void order_note_upload(NsChange *c);

/* The file at @path, which may be NULL, is about to be deleted and not replaced. */
void order_note_drop(struct txn *t, const char *path);

/* A change that has to reach the store before @c, or NULL. */
NsChange *order_blocker(struct txn *t, const NsChange *c);

/* The same for a commit file at @path that was closed at @time_ns. */
NsChange *order_commit_blocker(struct txn *t, char *path, int64_t time_ns);

/* Any file or marker that comes before the next upload of @c, or NULL. */
NsChange *order_predecessor(struct txn *t, const NsChange *c);

/* The earliest time of close for which the next step of @c does not wait, if it is that of a commit file. */
int64_t order_time_after(struct txn *t, const NsChange *c);

/* A file of @scope that was closed until @time_ns and is not stored yet, or NULL. */
NsChange *order_first_file(struct txn *t, const char *scope, int64_t time_ns);

/* Files that were closed until this time go before @c. */
int64_t order_time(struct txn *t, const NsChange *c);

/* Ends the delays of the files that were closed before @waiter. */
void order_hurry(struct txn *t, const NsChange *waiter);

/* Has the files of @scope that were closed until @time_ns planned again. */
void order_wake_files(struct txn *t, const char *scope, int64_t time_ns);

/* Makes the oldest overwrite and commit file of @scope due if they wait no longer. */
void order_wake_next(struct txn *t, const char *scope);

/* ---- failure.c. The caller saves @c. ---- */
void failure_clear(NsChange *c);
void failure_record(struct txn *t, NsChange *c, int error, bool refused, const char *message);

/* After failure_record(): starts or ends the refusal of all writes, by what the store did with the node's test object. */
void failure_note_store_test(struct txn *t, NsChange *c);
void failure_note_store_accepts(struct txn *t);

/* How long the planned action of @c is put off because the store refuses all uploads; 0 if it is not. */
int64_t failure_delay(struct txn *t, NsChange *c);

/* Fails a request that would begin a write that can be acknowledged but not uploaded. */
void failure_admit_write(struct txn *t);

/* ---- conflict.c ---- */

/* Counts a conflict at @path for the status. */
void conflict_count(struct txn *t, const char *path);

/* Gives @ours, which may be NULL, another name, and drops @c. */
void conflict_keep_both(struct txn *t, const NsChange *c, NsInode *ours, const char *why);

/* Names @copy, which has no name, as a conflict copy of @path in the directory @dir. */
void conflict_add_copy(struct txn *t, char *path, uint64_t dir, NsInode *copy, const char *why);
/* A free name for @ours, which is at @path. */
char *conflict_name(struct txn *t, const char *path, const NsInode *ours);

/* Deletes @ours, which has no data that exists only here, and ends @c. */
void conflict_give_up(struct txn *t, const NsChange *c, NsInode *ours);

/* Forgets the conflict of a file that is losing its name, if it has one. */
void conflict_close(struct txn *t, const NsInode *copy);

/* Apply the outcome CONFLICT. True if the caller still has to save or drop @c. */
bool conflict_at_target(struct txn *t, NsChange *c, NsInode *ours);

/* The same for the outcome STALE_SOURCE. */
bool conflict_at_source(struct txn *t, NsChange *c);

/* ---- undo.c ---- */

/* Ends @c, whose path has no file, and puts the file back that was there. */
void undo_deletion(struct txn *t, const NsChange *c);

/* The same after the store has refused the request of @time_ns. A file that it has unlinked returns as the same inode. */
void undo_refused(struct txn *t, const NsChange *c, int64_t time_ns);
/* Lets undo_refused() find @n, which the request has unlinked from @path. Accepts NULL for both. */
void change_note_unlinked(struct txn *t, const char *path, const NsInode *n);
/* Makes @n its object again, ends its lease and saves it. Its hard links follow if their objects have the same content; otherwise
 * @n leaves them, and their open write is rolled back or finished. */
void undo_edits(struct txn *t, NsInode *n);
/* Makes the one name @n its object again, with @version. It ends the lease and saves @n. */
void undo_to_object(struct txn *t, NsInode *n, uint64_t version);

/* ---- rollback.c ---- */

/* A path of the unfinished file @n whose change the rename of a large directory may not have moved yet; else NULL. */
const char *undo_moving_path(struct txn *t, const NsInode *n);
/* Fails with -EINPROGRESS if there is such a path. */
void undo_require_recorded_names(struct txn *t, const NsInode *n);

/* Whether undo_unfinished() would leave @n in place, with its earlier content. */
bool undo_keeps_file(struct txn *t, const NsInode *n);

/* As undo_unfinished(), when a writer ends without a clean close. With its @error it may keep a conflict copy. */
bool undo_unclosed(struct txn *t, NsInode *n, int error);

/* Gives up @n if it is unfinished and is a commit file or would replace a stored one. If this returns true, its lease has ended. */
bool undo_unfinished(struct txn *t, NsInode *n);

/* ---- progress.c ---- */

/* Whether @path is @top or below it. Everything is within "". */
bool path_is_within(const char *path, const char *top);

/* Tells the caller that @c is pending, and whether it has failed after @since_ns. */
void progress_report(struct txn *t, NsChange *c, int64_t since_ns);

/* ---- reserve.c ---- */

/* Whether @path or a directory above it is reserved. */
bool reserve_covers(struct txn *t, const char *path);

/* Fails a modification with -EINPROGRESS while that is so. */
void reserve_check(struct txn *t, const char *path);

/* Ends the reservation that the request has at @index of its changes, and returns that change. */
NsChange *reserve_end(struct txn *t, size_t index);
void reserve_expire(struct txn *t, NsChange *c);

/* ---- finish.c ---- */

/* The length of the longest prefix of at most @max bytes that does not split a UTF-8 character. */
int text_prefix_len(const char *text, size_t max);

/* @text cut to the length of a stored message. */
char *text_shortened(struct txn *t, const char *text);

/* One for each Request.Op. */
typedef void ns_op(struct txn *t);
ns_op ns_op_poll, ns_op_lookup, ns_op_list, ns_op_content, ns_op_locate, ns_op_held, ns_op_leases,
	ns_op_progress, ns_op_create, ns_op_setattr, ns_op_remove, ns_op_rename, ns_op_acquire, ns_op_commit,
	ns_op_release, ns_op_concat, ns_op_move_blobs, ns_op_renew, ns_op_claim, ns_op_finish, ns_op_flush,
	ns_op_import, ns_op_sweep, ns_op_expire, ns_op_pending, ns_op_conflicts, ns_op_flushed, ns_op_reserve,
	ns_op_settle, ns_op_undo, ns_op_discard, ns_op_retry, ns_op_test_lock, ns_op_watch, ns_op_session,
	ns_op_lock, ns_op_link, ns_op_xattr, ns_op_describe, ns_op_spill, ns_op_deleted, ns_op_hold,
	ns_op_set_scope, ns_op_prepare_move, ns_op_move, ns_op_unfence, ns_op_gone, ns_op_delegate,
	ns_op_return, ns_op_revalidate;

/* One page of a step of namespace_upgrade() and namespace_restore(). */
ns_op order_adopt_changes, limits_estimate_usage, restore_delegations, restore_moves, restore_markers,
	restore_changes, restore_leases, restore_readers, restore_totals;

/* ---- tree.c and rename.c ---- */

/* The last component of a path. */
struct place {
	NsInode *dir;
	char *name;
	NsInode *found; /* NULL: the name is free */
};

/* Follows @path from the directory @start. */
struct place tree_resolve(struct txn *t, uint64_t start, const char *path, bool make_parents);

/* Whether the inode @id is the directory @top, or lies below it. */
bool inode_is_within(struct txn *t, uint64_t id, uint64_t top);

/* Records that @n, which was at @from, is now at @to. The second also does so for all that is below it. */
void change_record_rename(struct txn *t, char *from, char *to, NsInode *n);
void tree_record_moves(struct txn *t, char *from, char *to, NsInode *n);

/* Fails a request for which the store would have to copy @n, if that is archived. */
void tree_require_copyable(struct txn *t, const NsInode *n);

/* Asks the caller to import @dir, unless a rename can rely on its entries. */
void tree_need_for_rename(struct txn *t, const NsInode *dir);

/* self_copy.c: a SETATTR for a file whose upload is pending; a SETTLE after the store has copied the object at @path. */
void self_copy_record(struct txn *t);
void self_copy_settle(struct txn *t, char *path);
/* content.c: removes from the headers of @n what describes its former bytes. */
void content_outdate_headers(const struct txn *t, NsInode *n);
/* inodes.c: the store has the mode and owner of @n now. The caller saves @n. */
void inode_note_rights_stored(const struct txn *t, NsInode *n);
/* inodes.c: after a change of its mode or owner, removes the former ones from the metadata that an S3 client gave @n. */
void inode_drop_header_rights(NsInode *n);
/* Applies the request's attributes that are in @mask. The caller saves @n. */
void inode_set_attributes(struct txn *t, NsInode *n, uint32_t mask);

/* Checks the request's conditions against the file that it would replace or remove, which may be NULL. */
void tree_check_expected(struct txn *t, const NsInode *found);

/* Takes the name of @n away and records that. */
void tree_unlink(struct txn *t, NsInode *n, bool directory);

/* Removes the directory @id, or records its marker, if it has become empty. */
void tree_after_removal(struct txn *t, uint64_t id);

/* Lets the change at @path, which holds @n or nothing, replace or delete the request's `replaceable` object. */
void change_note_replaceable(struct txn *t, char *path, const NsInode *n);

/* The file at @path below the root, or NULL. Fails if no file can be there. */
NsInode *tree_find_key(struct txn *t, const char *path);

/* Makes @path show @object, or nothing if that is NULL. The orphan @n, or else a new file, gets that content and name. */
void tree_set_key(struct txn *t, char *path, NsInode *n, NsObject *object);

struct rename {
	NsInode *inode;
	struct place to;
};

/* Resolves and checks the request's rename. */
struct rename tree_check_rename(struct txn *t);

/* Checks that a rename of @n from @from to @to is within the limits. */
void tree_check_subtree(struct txn *t, NsInode *n, char *from, char *to);

/* Renames @n to @path. False if that is taken, or its directory is gone. */
bool tree_move_back(struct txn *t, NsInode *n, const char *path);

/* Removes a directory below NS_UPLOADS with its parts. */
void multipart_destroy(struct txn *t, NsInode *upload);

/* Scans all leases. */
struct scan lease_scan(const struct txn *t);

/* Scans all changes, the oldest first. */
struct scan change_scan_by_age(const struct txn *t);

/* Scans all inode records. */
struct scan inode_scan(const struct txn *t);

/* Scans the locks of all files. */
struct scan locks_scan(const struct txn *t);

/* Scans all holds. */
struct scan holds_scan(const struct txn *t);

/* Scans the unlinked files that wait for their last close. */
struct scan unlinked_scan(const struct txn *t);

/* Scans the directories with imported files, in the order of eviction. */
struct scan limits_scan_imports(const struct txn *t);

/* Scans the active delegations. */
struct scan delegation_scan(const struct txn *t);

/* Scans the delegations that have ended. */
struct scan delegation_scan_ended(const struct txn *t);

/* Stores @lease. */
void lease_save(struct txn *t, const NsLease *lease);

/* Deletes only the record; the caller updates the inode. */
void lease_delete(struct txn *t, uint64_t id);

/* Scans the entries of @dir by name. Each value is an inode number. */
struct scan entry_scan(const struct txn *t, uint64_t dir);

/* The length of the stored extent list of @n. */
size_t content_extent_count(struct txn *t, const NsInode *n);

/* How many blobs list @node as a holder. */
uint64_t blobs_held_by(struct txn *t, const char *node);

/* NULL if no file refers to that blob. */
NsBlob *blob_find(struct txn *t, struct blob_id id);

/* Whether @name is among the @names. */
bool names_contain(char *const *names, size_t count, const char *name);

/* Lists @n among the unlinked files that wait for their last close, and saves it. */
void unlinked_add(struct txn *t, NsInode *n);

/* Lists a new conflict copy. */
void conflict_open(struct txn *t, const NsConflict *k);

/* Gives the conflict of @copy another reason. False if it has none. */
bool conflict_update(struct txn *t, const NsInode *copy, const char *why);

/* Whether @directory or one below it has a marker. */
bool marker_exists_within(struct txn *t, const char *directory);

/* Whether the scope of @path has a cut with sealed versions. */
bool cut_has_versions_in(struct txn *t, const char *path);

/* NULL unless the delegation @id is active. */
NsDelegation *delegation_find_active(struct txn *t, uint64_t id);

/* An active or ended one, or NULL. */
NsDelegation *delegation_find(struct txn *t, uint64_t id);

/* Stores @d in the table of its state. */
void delegation_save(struct txn *t, const NsDelegation *d);

/* Tells the sender of @d. */
void delegation_add_to_reply(struct txn *t, NsDelegation *d);

/* Whether @d should have been returned or taken over by now. */
bool delegation_is_overdue(const struct txn *t, const NsDelegation *d);

/* The path of the placeholder for the grant at @s. */
char *grant_placeholder_path(struct txn *t, const struct scan *s);

/* Makes a change that stands for the unsent files of @d in @directory. */
void change_add_placeholder(struct txn *t, const NsDelegation *d, const char *directory);

/* Scans the directories of the delegation @id. The second number of each key is the inode. */
struct scan grant_scan(const struct txn *t, uint64_t id);

/* Adds the directory @dir at @path to the delegation @id. */
void grant_add(struct txn *t, uint64_t id, uint64_t dir, const char *path);

/* Takes the delegation @id out of the active ones. */
void delegation_deactivate(struct txn *t, uint64_t id);

/* Drops the placeholder @c, and wakes what has waited for it. */
void change_end_placeholder(struct txn *t, const NsChange *c);

/* Saves the placeholder @c after loss_record(). */
void change_lose_placeholder(struct txn *t, NsChange *c);

/* The bytes of metadata that the other datasets of the group leave. */
uint64_t limits_room_beside_others(const struct txn *t);

/* Lists @n under the path that it borrows from. */
void borrow_register(struct txn *t, const NsInode *n);

/* Another record of the file @source, without a name or content. */
NsInode *links_add(struct txn *t, NsInode *source);

/* The path below @top that follows @path, depth first; NULL after the last. */
char *entry_next_path(struct txn *t, const char *top, const char *path, NsInode **ret);

/* Nodes were removed. Has the sender try their changes, and those that have failed. */
void failure_retry_after_removal(struct txn *t);

/* Extends @claim, or tells the sender to cancel it. */
void change_renew_claim(struct txn *t, NsChange *claim);

/* A rename has replaced the file of @superseded, which may be NULL. */
void change_inherit_age(struct txn *t, const NsChange *superseded);

/* Has the marker at @path deleted, even if its directory exists by then. */
void change_record_marker_deletion(struct txn *t, const char *path);

/* Whether the request comes from an S3 client, and the store's directories are only prefixes and markers. */
bool request_follows_markers(const struct txn *t);

/* Reserves @path, which holds @n or nothing, for the sender, and adds the claim to the reply. */
void reserve_begin(struct txn *t, char *path, const NsInode *n);

/* Follows reserve_end() if the operation has failed. */
void reserve_cancel(struct txn *t, NsChange *c, bool uncertain);

/* Makes the claims of the sender due. */
void change_expire_own_claims(struct txn *t);

/* Records the new @n at @path, which may be NULL. */
void change_record_create(struct txn *t, char *path, NsInode *n);

/* Takes @n out of its directory, and records that. The caller saves or releases @n. */
void change_record_unlink(struct txn *t, NsInode *n);

/* As change_prepare(), before @n is deleted and not replaced. */
void change_prepare_removal(struct txn *t, const char *path, const NsInode *n);

/* Gives up the earlier versions of the file at @path, which may be NULL. */
void change_release_versions_at(struct txn *t, const char *path);

/* Gives up the earlier versions of @c, which dissolves their cut. */
void change_release_versions(struct txn *t, const NsChange *c);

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

/* The outcome cannot be judged yet. */
void attempt_repeat_later(const struct txn *t, NsChange *c);

/* The store has @theirs, which @c is allowed to replace. */
void attempt_found_replaceable(const struct txn *t, NsChange *c, NsObject *theirs);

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

/* A failure in format 1, which knows no refusals. */
void attempt_failed_format1(struct txn *t, NsChange *c);

/* Ends the claim, and drops @c or saves it for its next step. */
void attempt_end(struct txn *t, NsChange *c);

/* Whether the outcome concerns only a sealed version, which it then gives up. */
bool attempt_gave_up_version(struct txn *t, NsChange *c);

/* The claimed change that a FINISH reports on. The other attempt_*() update it, and attempt_end() saves it. */
NsChange *attempt_of_request(struct txn *t);

/* Advances the markers, the cut and the order of @scope, in which the attempt ran. */
void attempt_wake_successors(struct txn *t, const NsChange *c, char *scope);

/* To LOST. The caller saves @c. */
void change_lose(struct txn *t, NsChange *c, const NsInode *n);

/* Notes in the scopes of @c which changes may have waited for its lost file. */
void loss_note_period(struct txn *t, const NsChange *c);

/* Whether @c was made in such a period. */
bool loss_period_covers(struct txn *t, const NsChange *c);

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

/* Tells the cut, the markers and the order that @c will never be stored. Returns its new record. */
NsChange *change_prepare_discard(struct txn *t, const NsChange *c);

/* Puts the unedited file back that had the object of @c, if that is known and its name is free. */
void undo_restore_former(struct txn *t, const NsChange *c);

/* As undo_edits(), for a file from a backup. */
void undo_restored_edits(struct txn *t, NsInode *n);

/* An empty list with room for @count extents. */
struct extents extents_with_room(struct txn *t, size_t count);

/* A copy of an encoded list, with room for one more. */
struct extents extents_decode(struct txn *t, struct slice bytes);

/* Makes @n, whose lease was deleted, count as closed. */
void lease_finish_file(struct txn *t, NsInode *n);

#endif
