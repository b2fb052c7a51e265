/*
 * rename - renames a key of a writable tree, atomically for all of Larder's clients. It blocks.
 */
#ifndef CACHE_NODE_TREE_RENAME_H
#define CACHE_NODE_TREE_RENAME_H

#include "cache-node/tree/change.h"

struct tree_rename {
	const char *from, *to; /* keys; both end in a slash for a directory */
	/* As on a mount: @from may be a directory without the slash, its parent stays, and if_absent is not asked of the store. */
	bool as_file_system;
	bool if_absent;
	tree_test_fn *source_passes; /* may be NULL; only for a file */
	tree_test_fn *target_passes; /* likewise; it gets NULL if there is no target */
	void *ctx;
	uint64_t token; /* not 0: for an hour after a success, a repetition succeeds without any effect */
	uint64_t fingerprint; /* of the parameters, which a repetition must have too */
};

/* 0 or an error of rename(2). -EEXIST or -ECANCELED: a condition does not hold. -EBADR: a key is the directory of a claim.
 * -EBADE: the token was used for another rename.
 * -ETXTBSY: the source is being rewritten. -EMLINK: the keys are names of one file. After -EIO it may have taken effect. */
MUST_CHECK int tree_rename(struct file_tree *t, const struct tree_rename *q, struct err *err);

#endif
