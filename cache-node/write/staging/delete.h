/*
 * delete - the only functions that remove a file from a staging or orphan directory. Threads: any.
 *
 * A blob or a log segment goes only on proof that no writer was told that it is safe, that a durable copy exists, that the masters
 * who acknowledged it have released it, or that an administrator has named it. Any error keeps it.
 */
#ifndef CACHE_NODE_WRITE_STAGING_DELETE_H
#define CACHE_NODE_WRITE_STAGING_DELETE_H

#include <stddef.h>
#include <stdint.h>

#include "common/namespace/messages.h"

#define STAGING_LOG_PREFIX "log-"

/* Only the functions below can make one that staging_delete() accepts. Without evidence, they return one that it refuses. */
struct proof {
	const struct proof_kind *kind;
	int copy_fd;
	uint64_t dataset;
	int64_t restored_ns;
};

/* The caller has just created the file, and has not finished it. */
struct proof proof_of_draft(void);

/* The directory @copy_fd has the same file. The deletion checks and syncs that. */
struct proof proof_of_copy(int copy_fd);

/* The masters have recorded these holders, and @own_node is not among them. */
struct proof proof_of_holders(char *const *holders, size_t count, const char *own_node);

/* The masters of @dataset have answered a LOCATE of the blob with @record, which may be NULL. They may have forgotten it at their
 * restore of @restored_ns, unless that is 0. So on a disk that has not been sorted since then, it becomes an orphan. */
struct proof proof_of_release(uint64_t dataset, const NsBlob *record, int64_t restored_ns);

/* The same for all files of a dataset that the masters have deleted. A disk that is not sorted keeps its log. */
struct proof proof_of_deleted_dataset(uint64_t dataset, int64_t restored_ns);

/* For a log segment: the results of writing all its blobs to their files, and of then syncing those. */
struct proof proof_of_checkpoint(int written, int synced);

/* An administrator has named it. */
struct proof proof_of_discard(void);

/* Deletes nothing: the blob becomes one of the orphans of @dataset and @time_ns. */
struct proof proof_of_orphan(uint64_t dataset, int64_t time_ns);

/* Removes @name from @dir_fd. 0 if it has left the directory; -EPERM if the proof does not hold; else -errno. */
int staging_delete(int dir_fd, const char *name, struct proof proof);

/* Removes a journal, a lock table or an incomplete copy. -EPERM for a blob or a log segment. */
int staging_delete_record(int dir_fd, const char *name);

/* Whether all blobs in @dir_fd that the restore at @restored_ns has left without a file have become orphans. */
bool restore_is_sorted(int dir_fd, uint64_t dataset, int64_t restored_ns);
/* Records that. 0 or -errno. */
int restore_mark_sorted(int dir_fd, uint64_t dataset, int64_t restored_ns);

#endif
