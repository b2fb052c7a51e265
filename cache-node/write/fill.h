/*
 * fill - lets one attempt at a time fill the directory of a new volume, and none after its end (docs/design/kubernetes.md).
 * Threads and blocking are as in volume.h. Calls return 0 or -errno with a message.
 */
#ifndef CACHE_NODE_WRITE_FILL_H
#define CACHE_NODE_WRITE_FILL_H

#include "cache-node/write/volume.h"

struct fill_attempt {
	struct volume *volume; /* borrowed */
	uint64_t directory, id;
};

/* Starts an attempt on the directory @path, which fences all earlier ones. Returns 1 instead if that is filled already.
 * That includes one in which the caller has just seen files (@has_files) although no attempt has begun: they may have come with a
 * backup, and be newer than the source. */
MUST_CHECK int fill_begin(struct volume *v, const char *path, bool has_files, struct fill_attempt *ret,
			  struct err *err);

/* Until it is called with NULL, this thread's changes to that volume fail with -NS_FENCED unless @attempt is still the current one.
 * @attempt is borrowed. */
void fill_set_attempt(const struct fill_attempt *attempt);

/* Marks the directory as filled, unless @attempt was fenced. */
MUST_CHECK int fill_end(const struct fill_attempt *attempt, struct err *err);

/* Marks the directory @path of @d as filled, whatever it holds, and so fences every attempt. It creates a missing one. */
MUST_CHECK int volumes_end_fill(struct volumes *all, struct node_dataset *d, const char *path,
				struct err *err);

#endif
