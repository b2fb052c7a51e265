/*
 * part - what this node does of a load that the whole cluster runs. Every node works that out from the same membership.
 *
 * A node loads the stripes that it owns. Files that nodes cannot share are of use only where they lie, so they are never split: a
 * preload puts them on every selected node, another load on the dataset's first cache.replicas nodes.
 */
#ifndef CACHE_NODE_JOB_PART_H
#define CACHE_NODE_JOB_PART_H

#include <errno.h>

#include "cache-node/datasets/placement.h"

struct part {
	struct node_dataset *dataset; /* borrowed */
	struct ring *ring;            /* a reference; NULL: no file is loaded in stripes */
	bool loads_whole;             /* the files that are not loaded in stripes */
	bool is_divided;
	uint64_t placement; /* node_dataset_placement_mark() that it follows from; 0: none */
};

/* A stripe, or a whole file. */
struct part_piece {
	uint64_t stripe; /* STRIPE_WHOLE: the file */
	uint64_t bytes;
	uint64_t position; /* among the pieces of all nodes; the same under any placement */
	bool counts;       /* it stands for its file in the count of files */
};

/* How far a pass over the files is. It starts as zeros. */
struct part_cursor {
	uint64_t position; /* of the next piece */
	uint64_t stripe;   /* the next of the current file */
};

/* Whether a job is divided among nodes. If not, a node's part is all of it. */
bool part_is_divided(const Larder__V1__JobSpec *spec);

/* 0, or -ENOSPC with a message if no node can cache the dataset. part_done() follows in either case. */
MUST_CHECK int part_init(struct part *p, struct node_dataset *d, const Larder__V1__JobSpec *spec,
			 struct err *err);
void part_done(struct part *p);

/* A copy, which needs its own part_done(). */
struct part part_copy(const struct part *p);

/* Whether the placement has changed since part_init(). */
bool part_is_outdated(const struct part *p);

/* Whether both are known to have the same pieces. */
bool part_equal(const struct part *a, const struct part *b);

/* This node's share of a rate for the whole job; 0: no limit. */
uint64_t part_rate(const struct part *p, uint64_t bytes_per_second);

/* Finds this node's next piece of a file. False if there is none; @cursor is then at the next file. */
bool part_next(const struct part *p, uint64_t config, const struct manifest_found *f,
	       struct part_cursor *cursor, struct part_piece *ret);

#endif
