/*
 * selection - the files that a job works on, by its globs or its list of paths.
 *
 * A job passes over them several times. If the tree can change meanwhile, they are listed once, into a temporary file.
 */
#ifndef CACHE_NODE_JOB_SELECTION_H
#define CACHE_NODE_JOB_SELECTION_H

#include <errno.h>
#include <stdio.h>

#include "cache-node/tree/tree.h"

struct selection {
	struct file_tree *tree; /* borrowed */
	const Larder__V1__JobSpec *spec;
	FILE *saved;  /* private; NULL at first */
	char **globs; /* the same; those of the spec, with the names of repositories expanded */
};

struct selection_visitor {
	bool (*proceeds)(void *ctx); /* asked at each entry; false gives -ECANCELED */
	/* Borrows a file of the sources @config. A listed path that does not exist has the type 0.
	 * Returns 0, or -errno to end the pass. */
	int (*visit)(void *ctx, uint64_t config, const struct manifest_found *f);
	void *ctx;
};

/* Lists the files now if the tree can change. 0, or -errno with a message; selection_done() follows in either case. */
MUST_CHECK int selection_prepare(struct selection *s, int temp_dir_fd, bool (*proceeds)(void *ctx), void *ctx,
				 struct err *err);

/* Frees the temporary file. */
void selection_done(struct selection *s);

/* Makes one pass; several threads may do so at once. 0 or -errno. */
MUST_CHECK int selection_visit(const struct selection *s, const struct selection_visitor *v);

#endif
