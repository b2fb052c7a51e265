/*
 * copy_origin - what a copy job takes its entries from: a tree, a state of one, a snapshot, or a bucket's earlier versions.
 *
 * Calls return 0 or -errno with a message.
 */
#ifndef CACHE_NODE_JOB_COPY_ORIGIN_H
#define CACHE_NODE_JOB_COPY_ORIGIN_H

#include "cache-node/job/file_queue.h"
#include "cache-node/snapshot/index_file.h"
#include "cache-node/tree/restore.h"
#include "common/namespace/paths.h"

struct copy_item {
	const char *path; /* at or below CopySpec.from */
	enum vfs_type type;
	uint64_t size;
	int64_t mtime_ns;
	bool is_copied_in_store;
	bool needs_headers; /* such a copy reads those of its original first */
	bool is_late;       /* it needs the others: a further hard link */
	uint64_t position;  /* the origin's own */
};

struct copy_target {
	struct file_tree *tree;
	const char *from;          /* CopySpec.from, */
	char to[VFS_PATH_MAX + 1]; /* and the path of its copy */
	bool is_new;               /* that directory was missing or empty */
};

/* Writes the path for the copy of @path. Returns false if that is too long. */
bool copy_target_path(const struct copy_target *t, const char *path, char ret[VFS_PATH_MAX + 1]);

/* As a tree_visit_fn. */
typedef int copy_visit_fn(void *ctx, const struct copy_item *item);

struct copy_origin {
	/* Visits the entries, each directory before those in it. */
	int (*walk)(struct copy_origin *o, const struct copy_target *t, copy_visit_fn *visit, void *ctx,
		    struct err *err);
	/* Creates @to; from any thread. */
	int (*copy)(struct copy_origin *o, const struct copy_target *t, const struct copy_item *item,
		    const char *to, enum copy_method *ret, struct err *err);
	/* Gives the directory @to its times, after everything was copied; from any thread. May be NULL. */
	int (*set_times)(struct copy_origin *o, const struct copy_target *t, const struct copy_item *item,
			 const char *to, struct err *err);
	/* Creates the missing directories above t->to as they were, for entries that return to their paths. May be NULL. */
	int (*restore_parents)(struct copy_origin *o, const struct copy_target *t, struct err *err);
	void (*free)(struct copy_origin *o);
	bool is_directory;
	bool is_live; /* it would see the copy, so the two must not overlap */
	const char
		*home; /* the directory of the job's dataset that the paths are relative to; NULL: its root */
};

/* These open the origin that the spec of @q names. The caller frees *ret, also after an error, unless it is NULL. */
MUST_CHECK int tree_origin_open(struct file_queue *q, struct copy_origin **ret, struct err *err);
MUST_CHECK int captured_origin_open(struct file_queue *q, struct copy_origin **ret, struct err *err);
MUST_CHECK int snapshot_origin_open(struct file_queue *q, struct copy_origin **ret, struct err *err);
MUST_CHECK int undelete_origin_open(struct file_queue *q, struct copy_origin **ret, struct err *err);

/* ---- index_origin.c: the common part of the last three, whose entries are in an index ---- */

struct index_origin {
	struct copy_origin base;
	struct file_queue *queue;
	struct index_file *entries; /* owned */
	/* Completes @q, which has all but the content, and restores it. From any thread. */
	int (*restore)(struct index_origin *o, struct entry_restore *q, enum copy_method *ret,
		       struct err *err);
	bool (*skips)(struct index_origin *o, const char *path); /* may be NULL */
	bool is_in_store;                                        /* the store is expected to copy the files */
	void *links;                                             /* private */
};

/* Sets the functions of o->base but free(), once all entries are there. -ENOENT without a message if none is at CopySpec.from. */
MUST_CHECK int index_origin_prepare(struct index_origin *o, struct err *err);

/* Frees what @o holds. */
void index_origin_done(struct index_origin *o);

#endif
