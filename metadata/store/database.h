/*
 * database - one RocksDB directory (docs/formats/data-group.md): sorted records, and a label that describes them.
 *
 * It changes only by whole batches, each of which is atomic and durable. The first error of a read, or of a batch whose outcome is
 * unknown, is kept as the database's failure.
 *
 * Threads: any, but one at a time for each cursor and batch, and one batch at a time. Calls may wait for the disk.
 */
#ifndef METADATA_STORE_DATABASE_H
#define METADATA_STORE_DATABASE_H

#include "common/base/err.h"
#include "common/kv/kv.h"

#define DATABASE_NAME_BYTES 32u              /* of a directory's name, with its NUL */
#define DATABASE_BOUND_MAX  (KV_KEY_MAX + 1) /* bytes of a bound of a seek */

/* The records of a database after one batch. It is counted by references, and keeps the database open. */
struct db_snapshot;

/* Creates an empty database under a new name in @parent_fd. It is deleted on closing, unless it has received a label. 0 with *ret
 * owned by the caller, or -errno with a message. */
MUST_CHECK int db_create(int parent_fd, struct db_snapshot **ret, struct err *err);

/* Opens the database @name, and copies its label of @label_len bytes. 0 with *ret owned by the caller; or, with a message,
 * -ERR_CORRUPT (also for missing files), -ERR_UNSUPPORTED or -errno. */
MUST_CHECK int db_open(int parent_fd, const char *name, bool read_only, void *ret_label, size_t label_len,
		       struct db_snapshot **ret, struct err *err);

/* Deletes the database @name as far as possible. */
void db_remove(int parent_fd, const char *name);

/* Deletes all databases in @parent_fd except @keep. */
void db_remove_others(int parent_fd, const char *keep);

/* Adds a reference. Accepts NULL; returns @s. */
struct db_snapshot *db_ref(struct db_snapshot *s);

/* Drops a reference. Accepts NULL; returns NULL. */
struct db_snapshot *db_unref(struct db_snapshot *s);
DEFINE_CLEANUP(struct db_snapshot *, db_unref)

/* The directory's name; borrowed. */
const char *db_name(const struct db_snapshot *s);

/* The totals of the snapshot's records. */
struct kv_totals db_totals(const struct db_snapshot *s);

/* Whether the batch that made the snapshot had a label. */
bool db_has_label(const struct db_snapshot *s);

/* 0, or the database's failure with a message. Never waits for the disk. */
int db_failure(const struct db_snapshot *s, struct err *err);

/* Makes @code the database's failure, unless it has one. Returns @code. */
int db_fail(const struct db_snapshot *s, int code, const char *message);

/* ---- reading ---- */

enum db_access {
	DB_CACHED, /* fails with -EINPROGRESS where it would need the disk, or pass many deleted records */
	DB_BLOCKING,
	DB_BULK, /* blocks too, and leaves the block cache alone */
};

struct db_cursor;

/* Owned by the caller, and holds a reference to @s; NULL: out of memory. */
MUST_CHECK struct db_cursor *db_cursor_new(struct db_snapshot *s, enum db_access access);

/* Accepts NULL; returns NULL. */
struct db_cursor *db_cursor_free(struct db_cursor *c);
DEFINE_CLEANUP(struct db_cursor *, db_cursor_free)

/* Finds the record at @key. 0 with *ret borrowed until the cursor's next call; -ENOENT; or an error. */
MUST_CHECK int db_get(struct db_cursor *c, struct slice key, struct kv_record *ret);

/* Finds the first record from @from on and below @end; returns as db_get(). A seek just past the last result is cheap. */
MUST_CHECK int db_seek(struct db_cursor *c, struct slice from, struct slice end, struct kv_record *ret);

/* ---- writing ---- */

struct db_batch;

/* Starts a batch on @s, the newest snapshot of its database, which outlives it. 0 with *ret owned by the caller, or -errno with a
 * message. */
MUST_CHECK int db_batch_new(struct db_snapshot *s, struct db_batch **ret, struct err *err);

/* Discards what was not committed. Accepts NULL; returns NULL. */
struct db_batch *db_batch_free(struct db_batch *b);
DEFINE_CLEANUP(struct db_batch *, db_batch_free)

/* Adds a record, or with @value NULL a deletion. Keys must ascend. 0, or -errno with a message. */
MUST_CHECK int db_batch_add(struct db_batch *b, struct slice key, const struct slice *value, struct err *err);

/* Commits a batch that has a record or a @label. @totals are those of the database after it. 0 with *ret owned by the caller; or
 * -errno with a message, and then nothing has changed unless db_failure() is set. */
MUST_CHECK int db_batch_commit(struct db_batch *b, struct kv_totals totals, struct slice label,
			       struct db_snapshot **ret, struct err *err);

#endif
