/*
 * restore - creates entries of a snapshot, and earlier versions of objects, in a writable tree. Nothing is replaced.
 *
 * Calls block, may come from any thread, and return 0 or -errno with a message. A name that exists already gives COPY_EXISTED if it
 * is what would be restored, and otherwise -EEXIST.
 */
#ifndef CACHE_NODE_TREE_RESTORE_H
#define CACHE_NODE_TREE_RESTORE_H

#include "cache-node/snapshot/index.h"
#include "cache-node/tree/change.h"
#include "cache-node/tree/entry_copy.h"

struct entry_restore {
	struct file_tree *tree;
	const char *path;
	const struct snapshot_entry *entry; /* its path is not used */
	bool expects_absent;                /* as in struct entry_copy */
	bool is_original_path;  /* the entry was saved from this path, so entry->original applies to it */
	const char *first_link; /* the path at which another name of the file was restored; may be NULL */
	/* Writes the content of a regular file. Returns 0, 1 if it has shared staged data, or -errno with a message. */
	int (*fill)(void *ctx, struct tree_draft *draft, struct err *err);
	/* Gives the CRC-32C of that content; may be NULL. */
	int (*checksum)(void *ctx, uint32_t *ret, struct err *err);
	void *ctx;
	struct cancel_token *cancel; /* may be NULL */
};

/* A file counts as restored already if it has the same size, and the same validator or checksum. */
MUST_CHECK int tree_restore_entry(const struct entry_restore *q, enum copy_method *ret, struct err *err);

/* Gives a directory its times, once its entries exist. */
MUST_CHECK int tree_restore_times(struct file_tree *t, const char *path, const struct snapshot_entry *e,
				  struct err *err);

/* Has the store copy a version of the regular file @from to @path. @writer is for the store of @t, and @d describes the version.
 * -EOPNOTSUPP if the store cannot. */
MUST_CHECK int tree_restore_version(struct file_tree *t, const char *path, const struct source_original *from,
				    const struct source_writer *writer, const struct source_description *d,
				    enum copy_method *ret, struct err *err);

#endif
