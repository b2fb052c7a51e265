/*
 * depot - the chunk store of a master at work: its keeper on the member's loop, a thread for the disk, the connections of the
 * members and those of guests.
 *
 * Threads: the loop's.
 */
#ifndef METADATA_CHUNK_DEPOT_H
#define METADATA_CHUNK_DEPOT_H

#include "common/base/attr.h"
#include "common/base/err.h"
#include "metadata/chunk/keeper.h"
#include "metadata/node/node.h"

struct depot;

struct depot_config {
	struct loop *loop; /* as the node, the owner's, for the depot's life */
	struct node *node; /* whose machine is group0_machine */
	int dir_fd;        /* of the member; the chunks lie below it */
	uint64_t seed;
	/* As that of struct node_config. */
	void (*failed)(void *owner, int why, const struct err *err);
	void *owner;
};

/* Serves. 0 and hands *ret to the caller; with words: -ENOMEM, an error of the disk. */
MUST_CHECK int depot_new(const struct depot_config *c, struct depot **ret, struct err *err);

/* Stops where it is, frees @d (NULL is fine), returns NULL. Before its node is freed. */
struct depot *depot_free(struct depot *d);
DEFINE_CLEANUP(struct depot *, depot_free)

/* For what a leader asks of it; its time is the loop's. Borrowed. */
struct keeper *depot_keeper(const struct depot *d);

#endif
