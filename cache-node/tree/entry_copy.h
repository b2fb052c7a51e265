/*
 * entry_copy - copies one file, link or directory into a writable tree, without replacing anything (docs/design/copies.md).
 *
 * Calls block, may come from any thread, and return 0 or -errno with a message.
 */
#ifndef CACHE_NODE_TREE_ENTRY_COPY_H
#define CACHE_NODE_TREE_ENTRY_COPY_H

#include "cache-node/tree/tree.h"

enum copy_method {
	COPY_IN_STORE,     /* the store copied its object */
	COPY_SHARED,       /* the copy shares the staged data of the original */
	COPY_THROUGH_NODE, /* its bytes were read and written */
	COPY_NO_CONTENT,   /* it is a link or a directory */
	COPY_EXISTED,      /* the name exists, with the same type and content, and was left alone */
	COPY_VERSION,      /* of a snapshot: it refers to a version of the object */
	COPY_REUSED,       /* of a snapshot: its destination has copied the file from an earlier one */
	COPY_METHODS
};

struct entry_copy {
	struct file_tree *from_tree, *to_tree;
	const char *from, *to;
	struct cancel_token *cancel;
	_Atomic uint64_t *bytes_read; /* grows while bytes go through the node */
	bool expects_absent; /* saves a lookup in the store; an existing name is still never replaced */
};

/* Creates q->to, whose directory exists, with the content, mode, owner and headers of q->from. A directory is created empty.
 * The name appears only with its whole content. -EEXIST if it exists and differs in type or content. */
MUST_CHECK int tree_copy_entry(const struct entry_copy *q, enum copy_method *ret, struct err *err);

/* Borrows @bytes. A result other than 0 ends the reading, which returns it. */
typedef int tree_chunk_fn(void *ctx, uint64_t offset, const uint8_t *bytes, uint32_t len, struct err *err);

/* Passes the content of the file @a to @consume, in order. -ESTALE with a message if it changes meanwhile. @cancel may be NULL. */
MUST_CHECK int tree_read_chunks(struct file_tree *t, const struct tree_attr *a, struct cancel_token *cancel,
				tree_chunk_fn *consume, void *ctx, struct err *err);

/* Whether the store is expected to copy the file @a of @from to @to. */
bool tree_copies_in_store(const struct file_tree *from, const struct file_tree *to,
			  const struct tree_attr *a);

/* Whether such a copy first reads the headers of the original, which costs a request. */
bool tree_copy_needs_headers(const struct tree_attr *a);

/* Whether a file at @path of the writable @t tells readers that the files beside it are complete (write.commitFiles). */
bool tree_is_commit_file(struct file_tree *t, const char *path);

/* Creates the missing directories above @path, with the dataset's default mode and owner. */
MUST_CHECK int tree_make_parents(struct file_tree *t, const char *path, struct err *err);

#endif
