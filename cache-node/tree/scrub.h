/*
 * scrub - verifies the written data that a node holds, for jobs.
 */
#ifndef CACHE_NODE_TREE_SCRUB_H
#define CACHE_NODE_TREE_SCRUB_H

#include <stdint.h>

#include "common/base/attr.h"

struct volumes;

struct tree_scrub {
	/* Gets each piece of data. @problem is a static string, or NULL if it is intact. False cancels the scrub. */
	bool (*report)(void *ctx, const char *dataset, uint64_t bytes, const char *problem);
	void *ctx;
};

/* Blocks. @volumes may be NULL. 0 or -errno. */
MUST_CHECK int tree_scrub_written(struct volumes *volumes, struct tree_scrub scrub);

#endif
