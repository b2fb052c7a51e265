/*
 * copy_plan - the first walk of a copy, which counts its cost and compares the target. It is private to the copy job.
 *
 * Calls return 0 or -errno with a message.
 */
#ifndef CACHE_NODE_JOB_COPY_PLAN_H
#define CACHE_NODE_JOB_COPY_PLAN_H

#include "cache-node/job/copy_origin.h"
#include "cache-node/snapshot/path_map.h"
#include "cache-node/tree/claim.h"

/* The flags of a path in copy_job.known. The value of a directory is its inode. */
enum known_path {
	KNOWN_EXISTS = 1,     /* the target has it, with the same type and content */
	KNOWN_UNFINISHED = 2, /* but not yet with all attributes */
	KNOWN_FAILED = 4,     /* it has been reported */
	KNOWN_READY = 8,      /* a directory into which entries can go */
	KNOWN_OWN = 16,       /* as in struct entry_parent, like the next */
	KNOWN_SETGID = 32,
	KNOWN_COPIED = 64, /* a file that the commit files vouch for */
};

/* One entry that is being compared or copied, or a commit file that waits. */
struct copy_step {
	struct copy_job *job;
	uint64_t position, size;
	int64_t mtime_ns;
	uint32_t mode;
	struct entry_parent parent;
	const char *first_link; /* in the origin; may be NULL */
	char path[];
};

struct copy_job {
	struct file_queue *queue;
	const Larder__V1__CopySpec *spec;
	struct copy_origin *origin;
	struct file_tree *tree;             /* of the target */
	char *to;                           /* the path of the copy, in the queue */
	const struct dataset_source *store; /* of the target; NULL for Scratch */
	bool is_same_dataset;               /* the files are or were in the target's dataset */
	bool is_restore;
	const char *home;         /* the directory that the paths of failures are relative to */
	struct fill_attempt fill; /* zero unless the job fills a volume */
	_Atomic bool is_fenced;   /* another attempt has taken over */
	bool has_links;
	struct copy_step **commit_files; /* owned, as each is until it is started */
	size_t commit_count;
	struct err *err;
	pthread_mutex_t lock;  /* guards the rest */
	struct path_map known; /* by the path in the origin */
	uint64_t existing, existing_bytes, conflicts;
};

/* Writes the path for the copy of @path. Returns false if that is too long. */
bool copy_target_path(const struct copy_job *j, const char *path, char ret[VFS_PATH_MAX + 1]);

/* Writes the path in the origin whose copy is @to. Returns false if that is too long. */
bool copy_origin_path(const struct copy_job *j, const char *to, char ret[VFS_PATH_MAX + 1]);

/* The target at @to, without its parent. */
struct entry_target copy_target(const struct copy_job *j, const char *to);

/* A copy of the slot of @path, or of its directory; zeros if there is none. */
struct path_slot copy_known(struct copy_job *j, const char *path);
struct path_slot copy_known_parent(struct copy_job *j, const char *path);

/* Adds @flags to those of @path, and sets its value. 0 or -ENOMEM. */
MUST_CHECK int copy_remember(struct copy_job *j, const char *path, unsigned flags, uint64_t value);

/* Counts the entry @path of the origin as failed. */
void copy_note_failure(struct copy_job *j, const char *path, int code, const struct err *why);

/* NULL without memory. */
MUST_CHECK struct copy_step *copy_step_new(struct copy_job *j, const struct copy_item *item);

/* Runs @run on a task, which frees @s. Takes @s, which may be NULL. */
MUST_CHECK int copy_step_start(struct copy_job *j, struct copy_step *s, file_step_fn *run);

/* Whether the copy of @e is a commit file, which must come after the others. */
bool copy_is_commit_file(struct copy_job *j, const struct snapshot_entry *e);

/* Walks the origin, and reports the plan. Unless the job merges, any failure means that nothing may be written. */
MUST_CHECK int copy_plan(struct copy_job *j);

#endif
