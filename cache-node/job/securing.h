/*
 * securing - drives snapshot/capture.h over a directory of a tree, and keeps the versions that it finds.
 *
 * A file is secured by a clone, or by saving it at once. Calls block, and return 0 or -errno with a message.
 */
#ifndef CACHE_NODE_JOB_SECURING_H
#define CACHE_NODE_JOB_SECURING_H

#include "cache-node/job/file_queue.h"
#include "cache-node/snapshot/index_file.h"
#include "cache-node/tree/content.h"

struct securing;

/* The functions run on the tasks of the queue. */
struct securing_config {
	struct file_queue *queue;
	struct file_tree *tree;
	const char *directory;
	bool per_file;
	/* Saves the regular file *@content, and sets what @e says of its copy, whose key may lie in @key. After a success, it may
	 * keep *@content alive instead of the caller. -ESTALE if the file has changed. */
	int (*save)(void *ctx, struct tree_content **content, struct snapshot_entry *e,
		    char key[SOURCE_KEY_MAX], enum copy_method *ret, struct err *err);
	/* Removes what was saved for @path by any method but COPY_VERSION. May be NULL. */
	int (*discard)(void *ctx, const char *path, struct err *err);
	void (*plan)(void *ctx,
		     const struct tree_attr *file); /* for each regular file that is counted; may be NULL */
	/* The state is found, and the header has its time and used_bytes. On the job's thread; may be NULL. */
	void (*captured)(void *ctx);
	void *ctx;
};

/* Counts the files into the queue's totals. The caller frees *ret, also after an error. */
MUST_CHECK int securing_new(const struct securing_config *config, struct securing **ret, struct err *err);

/* Finds the state and saves it. The caller frees *ret, its index. It sets the counts in @header, and the time. */
MUST_CHECK int securing_run(struct securing *s, struct snapshot_header *header, struct index_file **ret,
			    struct err *err);

/* Accepts NULL; returns NULL. */
struct securing *securing_free(struct securing *s);
DEFINE_CLEANUP(struct securing *, securing_free)

#endif
