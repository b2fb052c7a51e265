/*
 * copy_origin - a state of a dataset's files that can be read or copied: a tree, a moment of one, a snapshot, or a bucket's earlier
 * versions. Paths are those of the dataset.
 *
 * Calls return 0 or -errno with a message.
 */
#ifndef CACHE_NODE_JOB_COPY_ORIGIN_H
#define CACHE_NODE_JOB_COPY_ORIGIN_H

#include "cache-node/job/file_queue.h"
#include "cache-node/snapshot/index_file.h"
#include "common/namespace/paths.h"

#define POSITION_UNKNOWN UINT64_MAX

/* What is known of an entry without a request. */
struct copy_item {
	const struct snapshot_entry *entry;
	uint64_t position; /* the origin's own */
	const char *
		first_link; /* the first name of a file that has several, unless this is that one; else NULL */
	bool is_stored;     /* the dataset's store has exactly its content, and may copy it */
	bool needs_describing; /* its headers cost a request */
	bool may_be_link;      /* as in struct entry_source */
	struct etag etag;      /* of its content, if that is known beside the entry's validators */
};

/* As a tree_visit_fn. */
typedef int copy_visit_fn(void *ctx, const struct copy_item *item);

struct copy_origin {
	/* Visits the entries at and below `from`, each directory before those in it. An index ignores TREE_DESCEND. */
	int (*walk)(struct copy_origin *o, copy_visit_fn *visit, void *ctx, struct err *err);
	/* Visits one entry, which may also be a directory above `from`. -ENOENT if there is none. From any thread. */
	int (*get)(struct copy_origin *o, const char *path, uint64_t position, copy_visit_fn *visit,
		   void *ctx, struct err *err);
	/* Opens one. The caller frees *ret, also after an error. From any thread. */
	int (*open)(struct copy_origin *o, const char *path, uint64_t position, struct entry_source **ret,
		    struct err *err);
	void (*free)(struct copy_origin *o);
	struct file_queue *queue;
	char from[VFS_PATH_MAX + 1];
	const char *scope;   /* it knows nothing about what is outside this directory; NULL: the root */
	const char *dataset; /* that has or had the files */
	bool is_directory;
	bool is_live; /* it would see the copy, so the two must not overlap */
};

/* Accepts NULL; returns NULL. */
struct copy_origin *copy_origin_free(struct copy_origin *o);
DEFINE_CLEANUP(struct copy_origin *, copy_origin_free)

/* The path below which @o has all that there was: `from` or its scope. */
const char *copy_origin_top(const struct copy_origin *o);

struct origin_request {
	struct file_queue *queue; /* with the dataset, and for a snapshot with its spec */
	const char *from;
	bool is_in_snapshot; /* that path is relative to the directory that the snapshot has saved */
	bool is_for_copy;    /* the entries will be created, so their rights must be known or guessed */
	uint64_t version;    /* of a tree; 0: the present */
	int64_t at_ns;
	bool force; /* accepts a time of which the store may have lost files */
};

/* The caller frees *ret, also after an error. -ENOENT if there is nothing at q->from. */
MUST_CHECK int tree_origin_open(const struct origin_request *q, struct copy_origin **ret, struct err *err);
MUST_CHECK int captured_origin_open(const struct origin_request *q, struct copy_origin **ret,
				    struct err *err);
MUST_CHECK int snapshot_origin_open(const struct origin_request *q, struct copy_origin **ret,
				    struct err *err);
MUST_CHECK int undelete_origin_open(const struct origin_request *q, struct copy_origin **ret,
				    struct err *err);

/* ---- index_origin.c: the common part of the last three, whose entries are in an index ---- */

/* An entry of an index, while it is open. */
struct index_source {
	struct entry_source base;
	struct index_origin *origin;
	struct source *source;          /* that has the content; may be NULL */
	struct source_original content; /* there */
	void *memory;                   /* for what the origin adds to the entry; owned */
};

struct index_origin {
	struct copy_origin base;
	struct index_file *entries;                /* owned. The directories above `from` come first */
	const struct entry_source_ops *source_ops; /* its free() is index_source_free() */
	/* Completes @s, which has its entry, without a request. From any thread. May be NULL. */
	int (*prepare)(struct index_source *s, struct err *err);
	bool (*skips)(struct index_origin *o, const char *path); /* may be NULL */
	bool needs_describing;                                   /* its files do */
	bool passes_through_node;                                /* the store cannot copy its versions */
	void *links;                                             /* private */
};

/* Fills in the zeroed @o, apart from what the origin itself decides. */
MUST_CHECK int index_origin_init(struct index_origin *o, const struct origin_request *q, struct err *err);

/* Adds the entries of @relative that matter for `from`, below the directory @top and after its ancestors. */
MUST_CHECK int index_origin_add_below(struct index_origin *o, const char *top,
				      const struct index_file *relative, struct err *err);

/* Once all entries are there. -ENOENT without a message if none is at `from`. */
MUST_CHECK int index_origin_prepare(struct index_origin *o, struct err *err);

/* Frees what @o holds. */
void index_origin_done(struct index_origin *o);

static inline struct index_source *index_source_of(struct entry_source *s)
{
	return CONTAINER_OF(s, struct index_source, base);
}

/* Frees a source that an index origin has opened. */
void index_source_free(struct entry_source *s);

/* Streams @object to @consume, which may be NULL. @ret_checksum gets its CRC-32C. From any thread. */
MUST_CHECK int origin_download(struct file_queue *q, struct source *source,
			       const struct source_original *object, tree_chunk_fn *consume, void *ctx,
			       uint32_t *ret_checksum, struct err *err);

#endif
