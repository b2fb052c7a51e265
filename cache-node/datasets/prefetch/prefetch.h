/*
 * prefetch - loads files in the background when reads show a pattern (docs/design/fetching.md).
 *
 * No lock is held for any call, unless stated otherwise.
 */
#ifndef CACHE_NODE_DATASETS_PREFETCH_PREFETCH_H
#define CACHE_NODE_DATASETS_PREFETCH_PREFETCH_H

#include "cache-node/cache/fill/prefetcher.h"
#include "cache-node/datasets/objects/objects.h"

/* ---- warming.c ---- */

/* The dataset's cache space on the nodes of @ring, or with NULL on this node. */
uint64_t warming_room(struct node_dataset *d, const struct ring *ring);

/* Whether the dataset may be loaded in the background. node_dataset.lock is held. */
bool warming_is_allowed(struct node_dataset *d);

/* Fills in a request that the owner of a stripe of @file cache it. *ret borrows from @ring and @file. False: that node is not
 * healthy, and would hold up a batch. */
bool warming_prepare_pull(struct node_dataset *d, const struct ring *ring,
			  const struct cache_object_spec *file, uint64_t stripe, struct peer_exchange *ret);

/* Returns the walker of datasets_set_walker(). */
const struct dataset_walker *warming_walker(const struct node_dataset *d);

/* Starts a load unless one is running or has just ended. @o and @file are NULL, unless only that file is to be loaded. */
void warming_start(struct node_dataset *d, struct cache_object *o, const struct cache_object_spec *file);

/* A reader has opened @e, of which nothing was here if it was @cold. Starts a load if the opens look shuffled. */
void warming_note_open(struct node_dataset *d, const struct manifest_entry *e, bool cold);

/* ---- model_load.c ---- */

/* Starts to load the model that @o is part of, unless that is running. Takes the reference of @d. */
void model_load_start(struct node_dataset *d, struct cache_object *o);

/* ---- model_headers.c ---- */

/* Fetches of the shards after @o what was read of its header. Takes the reference of @d. */
void model_headers_start(struct node_dataset *d, struct cache_object *o);

/* ---- model_warm.c ---- */

/* Watches the complete @o, which is open, and reads it into memory once its tensors are read. Takes the reference of @d. */
void model_warm_start(struct node_dataset *d, struct cache_object *o);

/* ---- code_load.c; no call blocks ---- */

/* A reader has opened @o as @path. @is_cold: nothing of it was here. Returns whether it is a module or a library. */
bool code_load_note_open(struct node_dataset *d, const char *path, struct cache_object *o, bool is_cold);

/* Fetches the rest of the shared library @o. */
void code_load_library(struct node_dataset *d, struct cache_object *o);

#endif
