/*
 * snapshot_store - the snapshots at the destination of one policy, for a job.
 *
 * Calls block, and return 0 or -errno with a message. They come from the job's thread unless they say otherwise.
 */
#ifndef CACHE_NODE_JOB_SNAPSHOT_STORE_H
#define CACHE_NODE_JOB_SNAPSHOT_STORE_H

#include "cache-node/job/file_queue.h"
#include "cache-node/snapshot/destination.h"
#include "cache-node/tree/change.h"

#define SNAPSHOT_DIRECTORY_BYTES (DATASET_LABEL_MAX + SNAPSHOT_NAME_MAX + 16)

/* A restore that has not renewed its record for so long has been interrupted, and no longer keeps its snapshot. */
#define SNAPSHOT_READER_MINUTES 5

struct snapshot_store {
	struct file_queue *queue;
	const struct snapshot_policy *policy;
	struct destination destination;
	char parent[DATASET_LABEL_MAX +
		    12]; /* of the snapshots' directories: "", or that of the spec's scope */
	int records_fd;  /* private, like the rest */
	struct source_defaults defaults;
	uint64_t generation;
	char reader[SNAPSHOT_ATTEMPT_BYTES]; /* the id of this restore's record; "": it has none */
	int64_t reader_written_ns;
};

/* The policies that the job's spec selects, from index *@next on. NULL after the last. */
const struct snapshot_policy *snapshot_next_policy(const struct file_queue *q, size_t *next);

/* Returns 0, or -ENOENT if the spec selects none. */
MUST_CHECK int snapshot_check_policy(const struct file_queue *q, struct err *err);

/* The caller frees *ret. */
MUST_CHECK int snapshot_store_open(struct file_queue *q, const struct snapshot_policy *policy,
				   struct snapshot_store **ret, struct err *err);

/* Opens the one destination that has the snapshot of the spec, or an attempt at it. If none has, it returns -ENOENT, or with
 * @may_lack 0 and leaves *ret. */
MUST_CHECK int snapshot_store_find(struct file_queue *q, bool may_lack, struct snapshot_store **ret,
				   struct err *err);

/* Keeps the snapshot of the spec from being deleted until @s is freed. It must precede the reading of the index. If the destination
 * refuses that, it succeeds, and says so in the job's result. */
MUST_CHECK int snapshot_store_protect(struct snapshot_store *s, struct err *err);

/* Accepts NULL; returns NULL. */
struct snapshot_store *snapshot_store_free(struct snapshot_store *s);
DEFINE_CLEANUP(struct snapshot_store *, snapshot_store_free)

/* Writes and returns the directory of the snapshot @name. From any thread. */
const char *snapshot_store_directory(const struct snapshot_store *s, const char *name,
				     char ret[SNAPSHOT_DIRECTORY_BYTES]);

/* A snapshot, or an attempt that has no index. */
struct listed_snapshot {
	Larder__V1__SnapshotInfo *info; /* owned */
	char attempt[SNAPSHOT_ATTEMPT_BYTES], origin[SNAPSHOT_ORIGIN_BYTES], schedule[DATASET_LABEL_MAX + 1];
	bool is_deleted;
};

struct snapshot_list {
	struct listed_snapshot *items; /* the oldest first */
	size_t count;
};

/* Adds the snapshot @name, or with "" all, to @list, which starts zeroed. The caller frees that, also after an error. */
MUST_CHECK int snapshot_store_list(struct snapshot_store *s, const char *name, struct snapshot_list *list,
				   struct err *err);
void snapshot_list_done(struct snapshot_list *list);
#define SNAPSHOT_LIST_CLEANUP __attribute__((cleanup(snapshot_list_done)))

/* Has the job's result describe the snapshot @h. */
void snapshot_store_describe(const struct snapshot_store *s, const struct snapshot_header *h,
			     bool is_complete);

/* ---- snapshot_delete.c ---- */

/* Deletes the snapshot @name with all its attempts. -EBUSY if it is being restored. */
MUST_CHECK int snapshot_store_delete(struct snapshot_store *s, const char *name, struct err *err);

/* Deletes one attempt, unless it has become the snapshot. -EBUSY as above. */
MUST_CHECK int snapshot_store_delete_attempt(struct snapshot_store *s, const char *name, const char *attempt,
					     struct err *err);

/* ---- snapshot_origin.c ---- */

/* Checks that each file of the spec's snapshot can be restored, and counts the others as failures. Those that could not be
 * read are also counted as unchecked. */
MUST_CHECK int snapshot_verify(struct file_queue *q, struct err *err);

/* ---- snapshot_create.c ---- */

/* Runs the action CREATE. */
MUST_CHECK int snapshot_create(struct file_queue *q, struct err *err);

#endif
