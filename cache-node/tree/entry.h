/*
 * entry - creates one file, link or directory in a writable tree from its description, whatever that came from. Nothing is
 * replaced (docs/design/copies.md).
 *
 * Calls block, may come from any thread, and return 0 or -errno with a message.
 */
#ifndef CACHE_NODE_TREE_ENTRY_H
#define CACHE_NODE_TREE_ENTRY_H

#include "cache-node/snapshot/index.h"
#include "cache-node/tree/change.h"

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

/* Borrows @bytes. A result other than 0 ends the reading, which returns it. */
typedef int tree_chunk_fn(void *ctx, uint64_t offset, const uint8_t *bytes, uint32_t len, struct err *err);

struct entry_source;

struct entry_source_ops {
	/* Completes the entry, which may cost requests. It is called once at most. May be NULL. */
	int (*describe)(struct entry_source *s, struct err *err);
	/* Passes the content of a regular file to @consume, in order. It may start again from the beginning. */
	int (*read)(struct entry_source *s, tree_chunk_fn *consume, void *ctx, struct err *err);
	/* Gives the empty @draft of @t the content without copying it. Returns whether it has. May be NULL. */
	bool (*share)(struct entry_source *s, struct file_tree *t, struct tree_draft *draft);
	void (*free)(struct entry_source *s);
};

/* An entry, and the way to its content. */
struct entry_source {
	const struct entry_source_ops *ops;
	struct snapshot_entry entry; /* its path is the one that it has or had in its dataset */
	struct source_original
		object;     /* in that dataset's store, which may copy it; its key is NULL if there is none */
	bool copy_inherits; /* such a copy takes the headers of that object, so it needs no describe() */
	bool may_be_link;   /* only describe() tells whether this regular file is a symbolic link */
	bool has_guessed_rights; /* the store has lost the mode and owner of this directory */
	bool omits_xattrs;       /* also those in the metadata of its object */
	bool is_described;       /* private */
};

/* Accepts NULL; returns NULL. */
struct entry_source *entry_source_free(struct entry_source *s);
DEFINE_CLEANUP(struct entry_source *, entry_source_free)

/* Calls describe(), unless that was done before. */
MUST_CHECK int entry_source_describe(struct entry_source *s, struct err *err);

/* The CRC-32C of a regular file, which is read unless its entry has that. */
MUST_CHECK int entry_source_checksum(struct entry_source *s, uint32_t *ret, struct err *err);

/* A directory of the target. */
struct entry_parent {
	uint64_t inode;
	bool is_own; /* the job has made it, or an earlier attempt has */
	bool is_setgid;
};

struct entry_target {
	struct file_tree *tree;
	const char *path;
	struct entry_parent parent;
	const char *first_link;     /* the path at which another name of the file was created; may be NULL */
	bool is_first_link_checked; /* the caller knows that it has the right content */
	bool is_same_dataset;       /* as that of the entry, so it has the same store */
	bool expects_absent;        /* saves a lookup; an existing name is still never replaced */
	bool needs_key;             /* a file with an encryption key fails if it cannot get that or another */
	struct cancel_token *cancel;
};

enum { ENTRY_UNFINISHED = 1 };

/* Returns 0 if the target has the type and content of @s, -EEXIST if it differs, or -ENOENT. ENTRY_UNFINISHED is as 0, but an
 * interrupted call has yet to give it its attributes. It does not use t->parent. */
MUST_CHECK int tree_compare_entry(const struct entry_target *t, struct entry_source *s, struct err *err);

struct entry_result {
	enum copy_method method;
	struct entry_parent directory; /* if it is one */
	bool replaced_key, dropped_key, dropped_tags;
};

/* Creates the target in its parent with all that s->entry describes, apart from the times of a directory. A file appears only with
 * its whole content. Whatever exists already gives COPY_EXISTED, or -EEXIST if it differs. */
MUST_CHECK int tree_apply_entry(const struct entry_target *t, struct entry_source *s,
				struct entry_result *ret, struct err *err);

/* Gives a directory the times of @e, once its entries exist. */
MUST_CHECK int tree_finish_directory(struct file_tree *t, const char *path, const struct snapshot_entry *e,
				     struct err *err);

/* Whether a file at @path of @t tells readers that the files beside it are complete (write.commitFiles). */
bool tree_is_commit_file(struct file_tree *t, const char *path);

/* ---- entry_source.c: the entries of a tree ---- */

/* Describes @a as far as a listing does. The result borrows from it. */
struct snapshot_entry tree_summarize(const struct tree_attr *a);

/* Opens the entry at @path as `cp` takes it: without times, extended attributes and hard links. The caller frees *ret, also after
 * an error. @bytes_read grows while bytes go through the node. */
MUST_CHECK int tree_open_entry(struct file_tree *t, const char *path, struct cancel_token *cancel,
			       _Atomic uint64_t *bytes_read, struct entry_source **ret, struct err *err);

/* Passes the content of the file @a to @consume, in order. -ESTALE with a message if it changes meanwhile. @cancel may be NULL. */
MUST_CHECK int tree_read_chunks(struct file_tree *t, const struct tree_attr *a, struct cancel_token *cancel,
				tree_chunk_fn *consume, void *ctx, struct err *err);

/* A tree_chunk_fn that counts what it passes on. */
struct chunk_counter {
	tree_chunk_fn *consume;
	void *ctx;
	_Atomic uint64_t *bytes;
};
int tree_count_chunk(void *counter, uint64_t offset, const uint8_t *bytes, uint32_t len, struct err *err);

/* A tree_chunk_fn that continues the CRC-32C at @checksum. */
int tree_add_to_checksum(void *checksum, uint64_t offset, const uint8_t *bytes, uint32_t len,
			 struct err *err);

#endif
