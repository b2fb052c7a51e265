/*
 * events - compares change events with the namespace of a writable dataset, so that its own uploads make no listing expire.
 */
#ifndef CACHE_NODE_WRITE_EVENTS_H
#define CACHE_NODE_WRITE_EVENTS_H

#include "cache-node/sync/changed_keys.h"
#include "cache-node/write/volume.h"

/* Adds those of the unsorted @keys to @ret that the namespace neither knew nor could import singly; all of them if @v is NULL.
 * It blocks for a few seconds at most. */
void volume_filter_events(struct volume *v, const struct changed_keys *keys, struct changed_keys *ret);

#endif
