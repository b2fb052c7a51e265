/*
 * records - inodes, entries, extents, blobs, leases and their indexes. Nothing here records a change for the store.
 *
 * A *_find() returns NULL where a *_get() fails the request.
 */
#ifndef COMMON_NAMESPACE_RECORDS_RECORDS_H
#define COMMON_NAMESPACE_RECORDS_RECORDS_H

#include <string.h>

#include "common/namespace/paths.h"
#include "common/namespace/policy.h"
#include "common/namespace/reasons.h"

#define PAGE_RECORDS          1024u /* that one request scans */
#define ALL_DEFAULTS          (NS_ATTR(MODE) | NS_ATTR(UID) | NS_ATTR(GID))
#define LISTED_MAX            128u                   /* changes or conflicts in one reply */
#define DELEGATION_OVERDUE_NS (3 * NS_DELEGATION_NS) /* a replica would have taken it over by then */
#define IMPORTED_FILE_BYTES   350u                   /* of an imported file, besides its path and its name */

/* Whether the request was answered under a delegation that is still active, so that it must not be refused. */
static inline bool is_delegated_request(const struct txn *t)
{
	return t->delegation && t->delegation->state == NS_DELEGATION(ACTIVE);
}

/* Whether that delegation has made @n, so that no other node has seen it. */
static inline bool is_made_by_delegation(const struct txn *t, const NsInode *n)
{
	return is_delegated_request(t) && n->id - t->delegation->first_inode < t->delegation->inodes;
}

/* The time that files show for the request. */
static inline int64_t shown_time(const struct txn *t)
{
	return t->q->stamp_ns ? t->q->stamp_ns : t->now;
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

/* A symbolic link that belongs in the store. Until it is there, its object is that of its former path, or has no path. */
static inline bool is_stored_link(const NsInode *n)
{
	return S_ISLNK(n->mode) && n->object;
}

/* ---- inodes.c ---- */

/* Read or make an inode. The caller saves a new one. */
NsInode *inode_find(struct txn *t, uint64_t id);
NsInode *inode_get(struct txn *t, uint64_t id);
NsInode *inode_new(struct txn *t, uint32_t mode);

/* Between inodes and paths. */
char *inode_path(struct txn *t, const NsInode *n); /* as in a Change; NULL if it does not belong in a store */
NsInode *inode_nearest(struct txn *t, const char *path,
		       bool *ret_exact); /* at such a path, else the deepest directory on it */

/* The inode with that id, or else another name of the file that has it. */
NsInode *links_find(struct txn *t, uint64_t id);
NsInode *links_get(struct txn *t, uint64_t id);

/* The name of the file @n that follows the one with the id @after (0: the first), read afresh; NULL after the last. */
NsInode *links_next(struct txn *t, const NsInode *n, uint64_t after);

/* Whether the inode @id is the directory @top, or lies below it. */
bool inode_is_within(struct txn *t, uint64_t id, uint64_t top);

/* Scans all inode records. */
struct scan inode_scan(const struct txn *t);

/* Scans the entries of @dir by name. Each value is an inode number. */
struct scan entry_scan(const struct txn *t, uint64_t dir);

/* ---- inode_store.c ---- */

/* Store @n. */
void inode_save(struct txn *t, const NsInode *n);     /* its hard links get the same attributes and lease */
void inode_save_one(struct txn *t, const NsInode *n); /* they stay as they are */

/* ---- inode_delete.c ---- */

/* Only for inode_release(): frees the content, lease and index entries of @n. */
void inode_clear(struct txn *t, NsInode *n);

/* Only for inode_release(): deletes the record of @n. */
void inode_delete(struct txn *t, const NsInode *n);

/* ---- entries.c ---- */

/* The last component of a path. */
struct place {
	NsInode *dir;
	char *name;
	NsInode *found; /* NULL: the name is free */
};

/* Fails the transaction unless an entry can have the name @name. */
void inode_check_name(struct txn *t, const char *name);

/* NULL if there is none. */
NsInode *entry_find(struct txn *t, uint64_t dir, const char *name);
uint64_t entry_id(struct txn *t, uint64_t dir, const char *name);    /* 0 if there is none */
void entry_add(struct txn *t, uint64_t dir, char *name, NsInode *n); /* saves both */
NsInode *entry_remove(struct txn *t,
		      NsInode *n); /* saves and returns the directory; the caller saves or destroys @n */

/* Notes the names on the way to @name and its inode, for the observer. */
void items_note_name(struct txn *t, uint64_t dir, const char *name, const NsInode *found);

/* The CRC32C of each of the dir->entries names in @dir. */
uint32_t *items_hash_names(struct txn *t, const NsInode *dir, size_t *ret_count);

/* The path below @top that follows @path, depth first; NULL after the last. */
char *entry_next_path(struct txn *t, const char *top, const char *path, NsInode **ret);

/* ---- attributes.c ---- */

/* @n was created or truncated. */
void inode_begin_writing(const struct txn *t, NsInode *n); /* marks it as unfinished; the caller saves it */

/* Removes from the headers of @n what describes its former bytes. */
void content_outdate_headers(const struct txn *t, NsInode *n);

/* The store has the mode and owner of @n now. The caller saves @n. */
void inode_note_rights_stored(const struct txn *t, NsInode *n);

/* After a change of its mode or owner, removes the former ones from the metadata that an S3 client gave @n. */
void inode_drop_header_rights(NsInode *n);

/* Applies the request's attributes that are in @mask. The caller saves @n. */
void inode_set_attributes(struct txn *t, NsInode *n, uint32_t mask);

/* ---- content.c ---- */

/* The setters leave it to the caller to save @n. */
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

/* The length of the stored extent list of @n. */
size_t content_extent_count(struct txn *t, const NsInode *n);

/* An empty list with room for @count extents. */
struct extents extents_with_room(struct txn *t, size_t count);

/* A copy of an encoded list, with room for one more. */
struct extents extents_decode(struct txn *t, struct slice bytes);

/* ---- bases.c ---- */

/* The record of the base of the name @n, or the base itself; NULL if there is none. They accept NULL. */
NsBase *base_record(struct txn *t, const NsInode *n);
NsInode *base_find(struct txn *t, const NsInode *n);

/* Gives the name @n, which has no base, a copy of @content as one. Its rewrite counts as begun at @since_ns. */
void base_create(struct txn *t, const NsInode *n, const NsInode *content, int64_t since_ns);

/* Makes @base exactly @object. The caller saves it. */
void base_set_object(struct txn *t, NsInode *base, const NsObject *object);

/* Only for base_release(): deletes the record of the base of @n. */
void base_forget(struct txn *t, const NsInode *n);

/* Scans all bases. Each key has the inode of a name. */
struct scan base_scan(const struct txn *t);

/* ---- blobs.c ---- */

/* How many blobs list @node as a holder. */
uint64_t blobs_held_by(struct txn *t, const char *node);

/* Scans the nodes that hold any. Each key has the hash of a name. */
struct scan blob_holder_scan(const struct txn *t);

/* Indexes a page of the blobs that an older format has recorded. Returns whether some are left. */
bool blobs_sweep_index(struct txn *t);

/* NULL if no file refers to that blob. */
NsBlob *blob_find(struct txn *t, struct blob_id id);

/* The temporary object @spill has the blob at @offset, and replaces its holders. False if it is gone or has moved already. */
bool blob_move_to_spill(struct txn *t, struct blob_id id, NsObject *spill, uint64_t offset);

/* Notes that the sender is alive, while any data waits for its upload. */
void blobs_note_contact(struct txn *t);

/* When a holder of the blob @id last sent a mutation, to the second; 0 if that is unknown. */
int64_t blob_last_contact(struct txn *t, struct blob_id id);

/* Forgets that time for the nodes that hold nothing. */
void blobs_sweep_contacts(struct txn *t);

/* ---- links.c ---- */

/* Whether all names of @n have objects with the same content. */
bool links_have_one_version(struct txn *t, const NsInode *n);

/* Makes @n a file of its own, and returns one of the other names. The caller saves @n. */
NsInode *links_split(struct txn *t, NsInode *n);

/* Makes each name of @n a file of its own, and returns an array of n->links inode ids. Like links_split(), it counts a conflict and
 * deletes the lease, to which the names still refer. */
const uint64_t *links_dissolve(struct txn *t, const NsInode *n);

/* Another record of the file @source, without a name or content. */
NsInode *links_add(struct txn *t, NsInode *source);

/* ---- leases.c ---- */

/* NULL if @id is 0 or has ended. */
NsLease *lease_find(struct txn *t, uint64_t id);
bool lease_is_live(struct txn *t, uint64_t id);
void lease_grant(struct txn *t, NsInode *n); /* the request's, in place of any other; the caller saves @n */

/* Records the request's `error`, which may be 0, as that of the last write. The caller saves @lease. */
void lease_note_write(struct txn *t, NsLease *lease);

/* The errno of the failed write that has left @n, which may be NULL, incomplete; else 0. */
int lease_write_error(struct txn *t, const NsInode *n);

/* Whether the sender has to wait for @n, whose lease is @held or NULL. */
bool lease_waits_for_turn(struct txn *t, const NsInode *n, const NsLease *held);

/* Whether a node is waiting for its turn to write @n. */
bool lease_is_wanted(struct txn *t, const NsInode *n);

/* Scans all leases. */
struct scan lease_scan(const struct txn *t);

/* Stores @lease. */
void lease_save(struct txn *t, const NsLease *lease);

/* Deletes only the record; the caller updates the inode. */
void lease_delete(struct txn *t, uint64_t id);

/* @n has adopted the object of an upload that began at @began_ns. */
void lease_note_upload(struct txn *t, const NsInode *n, int64_t began_ns);

/* ---- borrowers.c ---- */

/* Takes @n out of the index. The caller saves it. */
void borrow_end(struct txn *t, NsInode *n);

/* Whether @n is a hard link that borrows an object, but has all of its present content in blobs. */
bool borrow_is_unused(struct txn *t, const NsInode *n);

/* A file that borrows @object from @path, or with NULL one with a name that borrows from at or below it. */
NsInode *borrow_first(struct txn *t, const char *path, const NsObject *object, const NsInode *except);

/* Lists @n under the path that it borrows from. */
void borrow_register(struct txn *t, const NsInode *n);

/* ---- conflicts.c ---- */

/* Counts a conflict at @path for the status. */
void conflict_count(struct txn *t, const char *path);

/* Lists a new conflict copy. */
void conflict_open(struct txn *t, uint64_t inode, char *path, NsReason why);

/* Lists a conflict that has left no data to keep. */
void conflict_add_notice(struct txn *t, char *path, NsReason why, char *detail);

/* The record of the conflict copy @n, or NULL. */
NsConflict *conflict_of(struct txn *t, const NsInode *n);

/* Lists that a killed writer's file at @path was undone. A path has one such notice, until it is written again or deleted. */
void conflict_note_undo(struct txn *t, char *path);
void conflict_forget_undo(struct txn *t, const char *path);

/* The store lacks attributes of the file at @path, which may be NULL. A directory has one such notice for each reason. */
void conflict_note_attributes(struct txn *t, char *path, NsReason why);

/* Deletes the notices that were reported long ago. */
void conflicts_sweep(struct txn *t);

/* Gives the conflict of @copy another reason. False if it has none. */
bool conflict_update(struct txn *t, const NsInode *copy, NsReason why);

/* Scans all conflicts. Each key has the inode of its copy. */
struct scan conflict_scan(const struct txn *t);

/* ---- unanswered.c ---- */

/* No upload to @path that began since @since_ns has been answered, or is in the store. */
void unanswered_note(struct txn *t, const char *path, int64_t since_ns);

/* When that was last noted for @path; 0 if it is not remembered. */
int64_t unanswered_until_ns(struct txn *t, const char *path);

/* Whether the upload to @path that began at @upload_ns is one of those. It says so only once, since a version of an object that is
 * restored keeps its tag. */
bool unanswered_take(struct txn *t, const char *path, int64_t upload_ns);

/* The upload that began at @upload_ns is in the store. With 0, it may be any. */
void unanswered_note_answer(struct txn *t, const char *path, int64_t upload_ns);

/* The store has the request @upload_ns of the upload that began at @began_ns. Its other requests count as unanswered once that
 * object is gone. */
void unanswered_note_repeats(struct txn *t, const char *path, int64_t began_ns, int64_t upload_ns);

/* The object at @path was deleted, or replaced by the upload of @upload_ns. */
void unanswered_note_replacement(struct txn *t, const char *path, int64_t upload_ns);

/* Scan all records; delete the one at @s if it is old enough. */
struct scan unanswered_scan(const struct txn *t);
void unanswered_sweep(struct txn *t, const struct scan *s);

/* ---- winners.c ---- */

/* The caller saves @n. */
void winner_set(struct txn *t, NsInode *n, bool is_winner);

/* The next file that is imported at @path has won a conflict. */
void winner_expect(struct txn *t, const char *path);

/* The file @n is being imported at @path, and is not saved yet. */
void winner_note_import(struct txn *t, NsInode *n, const char *path);

/* Forgets the paths whose objects are gone. */
void winners_sweep(struct txn *t);

/* ---- hidden.c ---- */

/* Hides or shows the directory @n, and saves it. */
void inode_hide(struct txn *t, NsInode *n, bool hidden);

/* The directory at or above @n that stands in, or NULL. */
NsInode *stand_in_above(struct txn *t, const NsInode *n);

/* Fails a mutation with -EAGAIN if there is one, and names it in the reply. */
void stand_in_check(struct txn *t, const NsInode *n);

/* As inode_path(), but where the store has the entries that @dir shows. Names such a directory in the reply. */
char *stand_in_store_path(struct txn *t, const NsInode *dir);

/* ---- unlinked.c ---- */

/* @n is being destroyed or gets its name back. The caller saves it. */
void unlinked_remove(struct txn *t, NsInode *n);

/* Scans the unlinked files that wait for their last close. */
struct scan unlinked_scan(const struct txn *t);

/* Lists @n among the unlinked files that wait for their last close, and saves it. */
void unlinked_add(struct txn *t, NsInode *n);

/* ---- holds.c ---- */

/* Whether it is still unknown if a node needs the unlinked file @n. */
bool holds_are_undecided(struct txn *t, const NsInode *n);

/* Whether a node other than the sender may have files open. */
bool holds_have_other_readers(struct txn *t);

/* Drops the hold at @s if it is void. */
void holds_sweep(struct txn *t, const struct scan *s);

/* Asks all readers for a report. */
void holds_start_survey(struct txn *t);

/* Asks for a report from the @openers of the unlinked file @n, the nodes that have reported it as open, and @with_sender the
 * sender. False if there is nobody to wait for. */
bool holds_start_named_survey(struct txn *t, const NsInode *n, const NsOpeners *openers, bool with_sender);

/* The reader whose name has the hash @node, or NULL. */
NsReader *holds_find_reader(struct txn *t, uint64_t node);

/* Scans all readers. Each key has the hash of a name. */
struct scan holds_scan_readers(const struct txn *t);

/* Scans all holds. */
struct scan holds_scan(const struct txn *t);

/* Whether a node has reported @n as open. */
bool holds_exist(struct txn *t, const NsInode *n);

/* Records which files the sender has open. */
void holds_apply_report(struct txn *t, const NsHoldReport *report);

/* Advances Totals.surveyed_ns as far as the readers have reported. */
void holds_advance_survey(struct txn *t, const NsHoldReport *report);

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

/* Scans the directories with imported files, in the order of eviction. */
struct scan limits_scan_imports(const struct txn *t);

/* The bytes of metadata that the other datasets of the group leave. */
uint64_t limits_room_beside_others(const struct txn *t);

/* ---- uses.c ---- */

/* Whether @n is in the order of eviction. The entries of NS_UPLOADS record uploads and attachments. */
static inline bool uses_cover(const NsInode *n)
{
	return n->evictable && n->parent && n->parent != NS_UPLOADS;
}

/* Keep that order in step when @n is saved, or deleted. */
void uses_update(struct txn *t, const NsInode *n);
void uses_forget(struct txn *t, const NsInode *n);

/* Records a use of all names of @n. */
void uses_touch(struct txn *t, const NsInode *n, int64_t used_ns);

/* Whether @n is in the order, and was last used more than @ns ago. */
bool uses_is_older(struct txn *t, const NsInode *n, int64_t ns);

/* Scans from the least recently used file on: all, or those with data on @node. A key has a hash, the time and the inode. */
struct scan uses_scan(const struct txn *t, const char *node);

/* For Reply.coldest_ns. */
int64_t uses_coldest_ns(struct txn *t);

/* Answers a HELD request that has `evictable`. */
void uses_list_held(struct txn *t);

/* Totals.cache, which it makes if necessary. */
Larder__Ns__CacheTotals *uses_totals(struct txn *t);

/* ---- removals.c ---- */

/* Records when the store has last lost @path, or returns that time or a later one. */
void listing_note_removal(struct txn *t, const char *path);
int64_t listing_removed_ns(struct txn *t, const char *path);

/* ---- delegations.c ---- */

/* Whether the holder of a delegation may know more about @n. Accepts NULL. */
bool delegation_covers(struct txn *t, const NsInode *n);

/* The same, if @n is a file that this delegation has not made. Returns the delegation, or NULL. */
NsDelegation *delegation_of_older_file(struct txn *t, const NsInode *n);

/* The same, if its holder may also write @n. */
NsDelegation *delegation_adopter(struct txn *t, const NsInode *n);

/* Recalls a delegation that covers @n, and fails with -EINPROGRESS. The second does so for the grants at or below @dir. */
void delegation_check(struct txn *t, const NsInode *n);
void delegation_check_below(struct txn *t, const NsInode *dir);

/* The same for a lookup that has found @n. An overdue one does not keep callers from the older files below its directories. */
void delegation_check_found(struct txn *t, const NsInode *n);

/* The same for reading the file @n. Accepts NULL. */
void delegation_check_content(struct txn *t, const NsInode *n);

/* The same for a listing or an import of @dir. An adopted directory whose logs are all gone passes, with Reply.lost. */
void delegation_check_listing(struct txn *t, const NsInode *dir);

/* Recalls the entry @n of a listing if it is an adopted file. Returns whether the listing has to wait for that. */
bool delegation_recall_listed(struct txn *t, const NsInode *n);

/* Asks the holder to return the active delegation @id. */
void delegation_recall(struct txn *t, uint64_t id);

/* Whether a record may still commit blobs of @lease that the sender has. */
bool delegation_keeps_blobs(struct txn *t, uint64_t lease);

/* Their parts of a POLL and of a SWEEP. */
void delegations_report(struct txn *t);

/* Keeps Totals.delegated_ns recent. Call it before a delegation begins. */
void delegations_note_oldest(struct txn *t);

/* Deletes the ended delegation at @s if it is old enough. */
void delegation_sweep(struct txn *t, const struct scan *s);

/* Scans the active delegations. */
struct scan delegation_scan(const struct txn *t);

/* Scans the delegations that have ended. */
struct scan delegation_scan_ended(const struct txn *t);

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

/* Scans the directories and adopted files of the delegation @id. The second number of each key is the inode. */
struct scan grant_scan(const struct txn *t, uint64_t id);

/* The file of the grant at @s; NULL if that is of a directory. */
NsInode *grant_file(struct txn *t, const struct scan *s);

/* Adds @inode to the delegation @id. Its @path ends in a slash, also that of a file. */
void grant_add(struct txn *t, uint64_t id, uint64_t inode, const char *path);

/* Takes the delegation @id out of the active ones. */
void delegation_deactivate(struct txn *t, uint64_t id);

/* ---- accounts.c, usage.c ---- */

/* Fails a create, link or rename that has taken a tenant beyond its limits. */
void accounts_admit(struct txn *t);

/* The account of the tenant of @dir, or NULL. */
const NsAccount *usage_account(struct txn *t, const NsInode *dir);

/* How many more files the tenant of @dir may have. */
uint64_t usage_files_left(struct txn *t, const NsInode *dir);

/* ---- operations; namespace.proto describes each ---- */

ns_op ns_op_set_accounts;
ns_op ns_op_held, ns_op_move_blobs, ns_op_drop_copy, ns_op_measure, ns_op_conflicts, ns_op_acknowledge;

/* One page of a step of namespace_restore(). */
ns_op restore_readers;

#endif
