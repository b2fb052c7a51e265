/*
 * mirror - keeps the namespace's picture of the store up to date: names, modes, and whether the store answers.
 *
 * What the store has not said is never replaced by a default: the call waits, or fails.
 */
#ifndef CACHE_NODE_WRITE_MIRROR_MIRROR_H
#define CACHE_NODE_WRITE_MIRROR_MIRROR_H

#include "cache-node/write/delegation/delegation.h"
#include "cache-node/write/direct.h"
#include "cache-node/write/mirror/tag.h"
#include "common/namespace/stored_xattrs.h"
#include "common/source/write.h"

/* ---- databases.c ---- */

/* -EIO if @n is the log of a database, and the store has them from different moments. -ESTALE: look its name up again. */
[[nodiscard]] int mirror_check_log(struct volume *v, const NsInode *n);

/* The same if @n is either of the two. Call it before a change of @n, whose upload would replace the evidence. */
[[nodiscard]] int mirror_check_pair(struct volume *v, const NsInode *n);

/* The same without asking the store for names. That is enough for a writer, since SQLite and DuckDB open the log first. */
[[nodiscard]] int mirror_check_known_pair(struct volume *v, const NsInode *n);

/* As mirror_check_pair(), for what is at @name, if anything. With @descends, for all that is below it. */
[[nodiscard]] int mirror_check_pairs_at(struct volume *v, struct volume_name name, bool descends);

#define TAG_OUTDATES_ANY 0u /* in place of the id of an object, for a copy of such a log */

/* 1 if @key is a log that does not match the database beside it, else 0 or -errno. */
[[nodiscard]] int store_log_is_mismatched(const struct source_writer *writer, const char *key,
					  struct err *err);

/* Where the marker of a directory says that a whole copy of its previous version is. */
enum previous_place : uint8_t { PREVIOUS_NOWHERE, PREVIOUS_BESIDE, PREVIOUS_INSIDE };

#define MARKER_TAG_INSIDE 1u /* as the version in the tag of an empty marker */

/* ---- late_uploads.c ---- */

/* The scope of the tags at @path, after the restore of @restored_ns. */
uint64_t store_tag_scope(const struct volume *v, const char *path, int64_t restored_ns);

/* For Inode.upload_ns: 0 unless @tag has that scope. Each repeated request counts as a nanosecond later. */
int64_t store_upload_ns(const struct volume *v, const char *path, int64_t restored_ns, const char *tag);

/* ---- records.c ---- */

/* Sets up v->mirror, which the caller frees with mem_free(). 0 or -ENOMEM. */
MUST_CHECK int mirror_open(struct volume *v);
void mirror_close(struct volume *v);

/* ---- store.c ---- */

/* From the size and the tag of that marker. */
enum previous_place store_previous_place(const struct source_object *marker);

/* An object as the store and the cache name it. Do not copy it. */
struct store_file {
	struct peer_request id;
	char key[NS_PATH_MAX + 1];
};

/* The key of @path, the name of @object, and access to the store. 0, or -errno with a message. */
MUST_CHECK int store_key_of(const char *path, char ret[NS_PATH_MAX + 1], struct err *err);
MUST_CHECK int store_file_of(struct volume *v, const NsObject *object, struct store_file *ret,
			     struct err *err);
MUST_CHECK int store_writer(struct volume *v, struct source_writer *ret, struct err *err);
/* Lets the calls of @w wait as @caller does, and end when that gives up. Accepts NULL. */
void store_writer_serve(struct source_writer *w, const struct source_caller *caller);
/* Takes in what the namespace knows about the store's support for conditions. */
void store_note_probe(struct volume *v, const NsTotals *totals);
bool store_enforces_conditions(struct volume *v); /* false until this node has claimed an upload */
/* The condition that the store has @known, or nothing if that is NULL. */
struct source_condition store_condition(const NsObject *known);
/* Whether the store has failed lately, and no sync has followed. Requests that a caller can do without are then left out. */
bool store_is_failing(const struct volume *v);
void store_note_failure(struct volume *v);
/* The Object.written_ns for the store's time @time_ns. Only in S3 does a write of the same bytes keep the validator. */
int64_t volume_written_ns(const struct volume *v, int64_t time_ns);

/* ---- lookup.c ---- */

/* volume_send(), after importing the directories that the request needs. */
MUST_CHECK int volume_call(struct volume *v, const struct volume_once *once, NsRequest q, NsReply **ret);
/* As volume_lookup_flat(), but without this node's uncommitted writes. */
MUST_CHECK int mirror_lookup(struct volume *v, struct flat_listing *flat, uint64_t inode, const char *path,
			     NsReply **ret);

/* The same for one name, from the read leases alone. NULL if they do not show that it exists. */
NsReply *mirror_lookup_cached(struct volume *v, uint64_t dir, const char *name);

/* ---- ahead.c: for the directory @path, which nobody waits for yet. The store gets a few seconds. 0 or -errno ---- */

/* Gets a directory that is done, with a slash unless it is the root, and its first entries; NULL if none is a directory. */
typedef void mirror_fetched_fn(void *ctx, const char *path, const NsReply *page);
/* Imports its names, its mode and time, and the same of subdirectories that cost no further listing. Both this and the
 * next return -EALREADY if there was nothing to ask the store. */
MUST_CHECK int mirror_import_ahead(struct volume *v, const char *path, mirror_fetched_fn *report, void *ctx);
/* Has the namespace learn the modes of its files. Each takes one from *@budget; -EDQUOT if that does not cover them all. */
MUST_CHECK int mirror_describe_ahead(struct volume *v, const char *path, atomic_int *budget,
				     mirror_fetched_fn *report, void *ctx);

/* ---- await.c ---- */
/* Repeats a PROGRESS or RESERVE while its reply says pending and uploads advance. Fails with the error of a change that it waits
 * for. *ret_asked_ns is the clock_boot_ns() before the last request. */
MUST_CHECK int volume_await(struct volume *v, NsRequest q, NsReply **ret, int64_t *ret_asked_ns,
			    struct err *err);
/* Waits until the store has what a PROGRESS request asks about. If the store refuses that, it sends an UNDO with the fields of
 * @undo, sets *ret_undone and returns the store's error. */
MUST_CHECK int volume_await_upload(struct volume *v, NsRequest q, NsRequest undo, bool *ret_undone);
/* Wakes those who wait for @path. */
void volume_upload_ended(struct volume *v, const char *path);

/* ---- import.c ---- */

/* Lists a directory of the store. A refresh that is not @required gives up soon. */
MUST_CHECK int volume_import(struct volume *v, uint64_t dir, bool required);
/* As volume_import(), but -EOVERFLOW without any change if it has more than @entries_max entries. */
MUST_CHECK int volume_import_small(struct volume *v, uint64_t dir, bool required, size_t entries_max);
/* Brings only the entry @name of @dir up to date, from the keys of @flat where it can. Returns as volume_import_name(). */
MUST_CHECK int volume_import_entry(struct volume *v, struct flat_listing *flat, uint64_t dir,
				   const char *name, bool required);

/* ---- known.c: what the namespace knows, which includes all written files. The store is not asked ---- */

/* Visits the regular files below @dir, until @visit fails. @prefix is the path from there to the file's directory, with a slash. */
typedef int known_file_fn(void *ctx, const char *prefix, const NsInode *n);
MUST_CHECK int mirror_each_file(struct volume *v, uint64_t dir, known_file_fn *visit, void *ctx);

/* Lists the directory @path in the store after all, and every directory below it that the namespace has. */
MUST_CHECK int mirror_import_tree(struct volume *v, const char *path);
/* How an import asks the store. Unless it @is_patient, it gives up after a few seconds. */
struct discovery import_discovery(struct volume *v, bool is_patient);

/* Asks the store for @path now, however recently its parent was listed. */
MUST_CHECK int mirror_import_path(struct volume *v, const char *path);

/* ---- headers.c: between the headers of S3 clients and the attributes of objects ---- */

/* What is stored with an object. It points into itself. */
struct send_attributes {
	struct source_attributes attributes;
	struct source_metadata metadata[SOURCE_METADATA_MAX];
	char rights[4][32]; /* the values of mode, owner, group and time */
	char xattrs[STORED_XATTRS_BYTES + 1];
	char like[NS_PATH_MAX + 1], tags[12 << 10];
};

/* Gives @a the content type, metadata, headers and tags of @h, which it borrows. */
void headers_to_attributes(const NsHeaders *h, struct send_attributes *a);

/* The source_reuse.part_bytes with which S3 gives an object of @size the ETag in @h, or 0 if there is none. Accepts NULL. */
uint64_t headers_part_bytes(const NsHeaders *h, uint64_t size);

/* ---- rights.c: modes, owners, times and symbolic links in the metadata of objects ---- */

/* Adds those of @n to the metadata of @a. */
void rights_to_attributes(const NsInode *n, struct send_attributes *a);
/* Gives the file @n the mode and owner that a lookup would read from the headers @h, which may be NULL. Returns their bits. */
uint32_t rights_from_headers(struct volume *v, const NsHeaders *h, NsInode *n);
/* Lets the mode and owner that the object of @n has now win over those in @a, unless they were changed here. */
void rights_yield_to_original(const NsInode *n, struct send_attributes *a);
/* Has the namespace learn those of @n, and of the entries that are likely to be looked up next. After a success the caller
 * looks again, since the name may have changed or gone. -ENOENT: its object is gone. -EACCES: the store refuses. */
MUST_CHECK int rights_describe(struct volume *v, const NsInode *n);
/* Has the namespace learn the mode and owner of @dir from its marker, unless it knows them. */
MUST_CHECK int rights_describe_directory(struct volume *v, uint64_t dir);
/* -EOPNOTSUPP if @inode is shown as a file but stored as a symbolic link, which a new mode would destroy. May ask the store. */
MUST_CHECK int rights_check_chmod(struct volume *v, uint64_t inode);

/* Finds the earlier version of @key that has the bytes of @object. -ENOENT if there is none, or the store keeps no versions. */
MUST_CHECK int store_find_version(struct volume *v, const struct source_writer *w, const char *key,
				  const NsObject *object, struct validator *ret);

/* If @inode is in a directory that stands in, waits until the store has the previous copy in its place. Its files then have to be
 * looked up again. */
MUST_CHECK int volume_end_stand_in(struct volume *v, uint64_t inode);

/* ---- winners.c: objects of others that have won a conflict, and that nobody here has read ---- */

/* Before the file @name is deleted, replaced or cut: gives it a conflict copy if it is such an object. */
MUST_CHECK int winner_keep(struct volume *v, struct volume_name name);

/* Whether the store is known to list directories whose keys have all been deleted. */
bool store_lists_empty_prefixes(struct volume *v);

/* See source_hides_keys(). */
#define HIDDEN_KEYS_ADVICE                                                        \
	"MinIO does not list a directory that has the name of a deleted object; " \
	"delete that object's versions, or use another name"

#endif
