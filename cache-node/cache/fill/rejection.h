/*
 * rejection - files that have failed the checksum which their source lists. Their reads fail until a copy passes it.
 *
 * Threads: any.
 */
#ifndef CACHE_NODE_CACHE_FILL_REJECTION_H
#define CACHE_NODE_CACHE_FILL_REJECTION_H

#include "cache-node/cache/table/table.h"

/* A complete copy of @o has failed; has passed. Under any lock. */
void rejection_add(struct cache_object *o);
void rejection_remove(struct cache_object *o);

/* Whether its last complete copy had the wrong checksum. Under any lock. */
bool object_fails_checksum(const struct cache_object *o);

/* Returns -EIO with the message for that, and has the dataset's status show it: the source has seen only reads that succeeded. */
int object_report_checksum(struct cache_object *o, struct err *err);

/* Somebody wants the rejected @o: fetches it in the background, to learn whether it has been repaired. The pause between two
 * attempts doubles. Under no lock. */
void rejection_retry(struct cache_object *o);

#endif
