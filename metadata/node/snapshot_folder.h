/*
 * snapshot_folder - the snapshots of a member as the files of one folder: what is done in which order, so that a power cut between
 * any two steps leaves a whole one. The two newest are kept (docs/formats/snapshot.md). The simulator runs this over a folder of
 * its own.
 *
 * These calls take as long as the disk takes. Threads: any.
 */
#ifndef METADATA_NODE_SNAPSHOT_FOLDER_H
#define METADATA_NODE_SNAPSHOT_FOLDER_H

#include "metadata/node/snapshot_file.h"

#define SNAPSHOT_NAME_MAX (HASH256_HEX + 8)
#define SNAPSHOT_NEW_PART "new.part"
#define SNAPSHOT_POINTER  "store.snap" /* names the store; not a snapshot, except to older releases */

/* Writes @view, which it takes in any case, as @what. 0: it is durable under its name; or -errno with words. */
MUST_CHECK int snapshot_folder_save(const struct snapshot_folder *f, const struct raft_snapshot *what,
				    void *view, struct err *err);

/* Checks that the file @part, which another member has sent, is @what. 0: it is durable under its name, and *ret_state is the
 * caller's; or a negative code with words, and @part is gone. */
MUST_CHECK int snapshot_folder_take(const struct snapshot_folder *f, const char *part,
				    const struct raft_snapshot *what, void **ret_state, struct err *err);

/* At start: loads the newest that is whole, and tells @damaged (or NULL) of newer ones. 0 and hands the state to the caller;
 * -ENOENT: there never was one; with words: -ERR_CORRUPT (none is whole), -ERR_UNSUPPORTED, -ENOMEM, or the disk's error. */
typedef void snapshot_damaged(const char *name, const char *why);
MUST_CHECK int snapshot_folder_load(const struct snapshot_folder *f, snapshot_damaged *damaged,
				    struct raft_snapshot *ret, void **ret_state, struct err *err);

/* Opens the newest one, of which only the header is checked. Its number, which the caller closes; or -errno. */
MUST_CHECK int snapshot_folder_newest(const struct snapshot_folder *f, struct raft_snapshot *ret,
				      uint64_t *ret_bytes, struct hash256 *ret_digest);

/* Removes the snapshots up to entry @index, which a store has made obsolete. */
void snapshot_folder_drop_until(const struct snapshot_folder *f, uint64_t index);

/* Removes all that are not whole yet, but for @part. */
void snapshot_folder_drop_parts(const struct snapshot_folder *f, const char *part);

#endif
