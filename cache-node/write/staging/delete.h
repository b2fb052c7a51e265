/*
 * delete - the only function that removes a file from a staging or orphan directory. Threads: any.
 */
#ifndef CACHE_NODE_WRITE_STAGING_DELETE_H
#define CACHE_NODE_WRITE_STAGING_DELETE_H

#include <stddef.h>
#include <stdint.h>

#define STAGING_LOG_PREFIX "log-"

enum deletion_reason {
	DELETE_UNACKNOWLEDGED, /* an incomplete copy, or a blob whose first write has failed */
	DELETE_JOURNAL,        /* its writes were committed, or reported as failed */
	DELETE_MOVED,          /* needs `copy_fd` */
	DELETE_UNREFERENCED, /* the masters say that no file can read it from here; needs `dataset` and `restored_ns` */
	DELETE_DATASET,      /* they say that its dataset was deleted; needs the same */
	DELETE_DISCARDED,    /* by an administrator; or the salvaged log of a deleted dataset */
	DELETE_FORWARDED,    /* the masters have recorded other nodes as its holders; needs `other_copies` */
	DELETE_CHECKPOINTED, /* a log segment whose blobs are synced, and whose requests the masters have */
	DELETION_REASONS
};

/* A reason, and its evidence. */
struct deletion {
	enum deletion_reason reason;
	int copy_fd; /* the directory that has a synced copy */
	size_t other_copies;
	uint64_t dataset;
	int64_t restored_ns; /* the masters' last restore, at which they may have forgotten the file; 0: none */
};

/* Removes @name from @dir_fd. A blob that the masters may have forgotten becomes an orphan instead. 0 if it has left the directory;
 * -EPERM if the evidence does not hold; else -errno. */
int staging_delete(int dir_fd, const char *name, struct deletion why);
/* Whether all blobs in @dir_fd that the restore at @restored_ns has left without a file have become orphans. */
bool restore_is_sorted(int dir_fd, uint64_t dataset, int64_t restored_ns);
/* Records that. 0 or -errno. */
int restore_mark_sorted(int dir_fd, uint64_t dataset, int64_t restored_ns);

#endif
