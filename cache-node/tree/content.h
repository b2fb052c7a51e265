/*
 * content - exact versions of a tree's entries, for snapshots. In a writable tree they are what the masters have: the writes that
 * a node has yet to commit would not survive a power cut either.
 *
 * Calls block, and return 0 or -errno, perhaps with a message. -ESTALE says that the entry has changed.
 */
#ifndef CACHE_NODE_TREE_CONTENT_H
#define CACHE_NODE_TREE_CONTENT_H

#include "cache-node/tree/entry.h"

/* Changes with the content and the attributes of @a, and with the names in a directory. */
uint64_t tree_fingerprint(const struct tree_attr *a);

/* As tree_stat(), but without uncommitted writes. */
MUST_CHECK int tree_stat_committed(struct file_tree *t, const char *path, struct tree_entry *ret,
				   struct err *err);

/* One version of an entry of any type. Its tree must outlive it. */
struct tree_content;

/* Remembers @a, without a request. The caller frees the result. NULL without memory. */
MUST_CHECK struct tree_content *tree_content_new(struct file_tree *t, const struct tree_attr *a);

/* Accepts NULL; returns NULL. */
struct tree_content *tree_content_free(struct tree_content *c);
DEFINE_CLEANUP(struct tree_content *, tree_content_free)

/* Finds its stored mode and its data, unless that was done before. The calls below need it. */
MUST_CHECK int tree_content_open(struct tree_content *c, struct err *err);

struct content_info {
	struct snapshot_entry entry; /* with the path in the tree, and no key */
	uint64_t fingerprint;
	struct source_original object; /* that has exactly the content; its key is NULL if there is none */
	size_t source;                 /* of that */
	struct validator version;      /* of that, if the store keeps versions */
	uint64_t config;
	struct hash256
		identity; /* the same for the same content of this dataset; zero if that cannot be told */
	bool is_cloned;
	bool has_parallel_reads; /* several threads may call tree_content_read() */
};

/* It lives as long as @c. */
const struct content_info *tree_content_info(const struct tree_content *c);

/* Keeps the data of a writable tree's file whatever happens to the file. It shares staged data, or with @may_copy else copies the
 * bytes into the staging space. -EXDEV if it cannot. */
MUST_CHECK int tree_content_clone(struct tree_content *c, bool may_copy, struct cancel_token *cancel,
				  struct err *err);

/* Reads at most VFS_READ_MAX bytes within the file. */
MUST_CHECK int tree_content_read(struct tree_content *c, uint64_t offset, void *buffer, size_t len,
				 struct err *err);

/* Passes all of it to @consume, in order. */
MUST_CHECK int tree_content_each_chunk(struct tree_content *c, struct cancel_token *cancel,
				       tree_chunk_fn *consume, void *ctx, struct err *err);

/* Gives the empty @draft of @t this content without copying it. Returns whether it has. */
bool tree_content_share(struct tree_content *c, struct file_tree *t, struct tree_draft *draft);

/* Gives @e, which then borrows from @c, the headers of the regular file. The id of its object's version is in
 * content_info.version afterwards. */
MUST_CHECK int tree_content_describe(struct tree_content *c, struct snapshot_entry *e, struct err *err);

/* If the file @a is in the middle of a rewrite, opens its last closed version, which the caller frees. Else *ret stays. */
MUST_CHECK int tree_open_base_version(struct file_tree *t, const struct tree_attr *a,
				      struct tree_content **ret, struct err *err);

/* Whether @a is a commit file that its writer has neither closed nor synced yet. A copy of it would look finished. */
bool tree_is_unfinished_commit_file(struct file_tree *t, const struct tree_attr *a);

/* Reads the rights of the directories above @path, from the root on. The caller frees *ret, also after an error. */
MUST_CHECK int tree_read_ancestors(struct file_tree *t, const char *path, struct snapshot_ancestor **ret,
				   size_t *ret_count, struct err *err);

/* headers.c: gives @e the headers that the regular file @a has, or will get with its upload. They lie in *ret, which the caller
 * frees, also after an error. */
MUST_CHECK int tree_describe_file(struct file_tree *t, const struct tree_attr *a,
				  struct source_description **ret, struct snapshot_entry *e, struct err *err);

/* Its object has changed in the store: has the tree find that out. */
void tree_content_expire(struct tree_content *c);

/* Whether this node is out of staging space for @t, or a writer on any node has waited for space that @t may hold since the call
 * that has set *@mark, which starts as -1. It asks the masters. */
bool tree_lacks_space(struct file_tree *t, int64_t *mark);

/* Whether @c keeps staging space that would otherwise be free. */
bool tree_content_holds_space(struct tree_content *c);

#endif
