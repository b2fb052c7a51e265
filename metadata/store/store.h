/*
 * store - a kv whose records are in a database, except for the changes since the last checkpoint (docs/design/metadata-store.md).
 *
 * A checkpoint writes those changes as one batch, on any thread, while the owner goes on. Until its first checkpoint a store has no
 * database, and is simply a map in memory.
 *
 * Threads: one thread owns a store. A view or a loader may be used by any one thread.
 */
#ifndef METADATA_STORE_STORE_H
#define METADATA_STORE_STORE_H

#include "metadata/store/database.h"

struct store;

/* Makes a store over @base, to which it adds a reference; NULL: an empty one. 0 with *ret owned by the caller, or -ENOMEM. */
MUST_CHECK int store_new(struct db_snapshot *base, struct store **ret);

/* Its views live on. Accepts NULL; returns NULL. */
struct store *store_free(struct store *s);
DEFINE_CLEANUP(struct store *, store_free)

/* The records; borrowed. What is read from them stays valid until store_release(), or until that record changes. */
struct kv *store_kv(const struct store *s);

/* Lets the following reads wait for the disk for @ns in total. After that kv_error() becomes -EINPROGRESS, while the read goes on
 * in the background. A new store waits without limit. */
void store_set_budget(struct store *s, int64_t ns);

/* Between transactions: ends the validity of what was read, and clears -EINPROGRESS. Other errors stay. */
void store_release(struct store *s);

/* Between transactions: starts a group of transactions. 0 or -ENOMEM. */
MUST_CHECK int store_begin(struct store *s);

/* Ends that group. If the store has a database and @keep is false, all of it is undone. */
void store_end(struct store *s, bool keep);

/* The database as of the last checkpoint; borrowed. NULL: there is none. */
struct db_snapshot *store_base(const struct store *s);

/* About how much memory the changes since the last checkpoint take. */
uint64_t store_pending_bytes(const struct store *s);

/* 0, or the error that has made the store unusable, with a message. */
int store_failure(const struct store *s, struct err *err);

/* ---- views and checkpoints ---- */

struct store_view;

/* Between transactions: the records as they are now. O(1). 0 with *ret owned by the caller, or -ENOMEM. */
MUST_CHECK int store_view_new(struct store *s, struct store_view **ret);

/* Accepts NULL; returns NULL. */
struct store_view *store_view_free(struct store_view *v);
DEFINE_CLEANUP(struct store_view *, store_view_free)

/* The totals of the view's records. */
struct kv_totals store_view_totals(const struct store_view *v);

/* The next record in key order, borrowed until the next call. -ENOENT at the end, once all records have been checked against the
 * totals; or another error, which also fails the store. */
MUST_CHECK int store_view_next(struct store_view *v, struct kv_record *ret);

/* Makes the view durable, with @label. A store's first checkpoint creates its database in @parent_fd. 0, and then the store has to
 * adopt the view before its next checkpoint; or -errno with a message. */
MUST_CHECK int store_checkpoint(struct store_view *v, int parent_fd, struct slice label,
				char ret_name[DATABASE_NAME_BYTES], struct err *err);

/* Between transactions: drops the changes that the checkpoint of @v has written. Their memory goes with @v. 0, or -ENOMEM, which
 * fails the store. */
MUST_CHECK int store_adopt(struct store *s, struct store_view *v);

#endif
