/*
 * seal - reads a full body back from its tier and compares it with its checksums before it is sealed: from then on the kernel may
 * pass it through, and nobody sums it (docs/design/storage.md). A bad block is dropped and fetched again.
 *
 * What was written past the page cache is in it afterwards, for who reads it next. What somebody reads may take a quarter of the
 * memory that is free or could be; what nobody reads yet (a load) a quarter of what is free. What is larger is dropped again.
 *
 * Threads: any, under no lock. Small bodies are read by the caller, large ones by the sealers (turns.h). After cache.quit, what
 * waits is sealed unread, and is verified before it is passed through.
 */
#ifndef CACHE_NODE_CACHE_FILL_SEAL_H
#define CACHE_NODE_CACHE_FILL_SEAL_H

#include "cache-node/cache/table/table.h"

/* All of @b, the body of @o, was written: it is sealed, and the loads end, when it is found right. @made_sealed: it was made in one
 * piece, with its seal, and the loads alone wait for that. */
void seal_when_right(struct cache_object *o, struct body *b, bool made_sealed);

/* The read-back of a large file would compete with its reader's next file, so it waits for a pause in the readers' fetches.
 * This starts those that are due. Returns when to call it again (CLOCK_MONOTONIC), or INT64_MAX. */
int64_t seal_resume(struct cache *c, int64_t now_ns);

/* Starts the read-back of @o if it is waiting. Under any lock but scheduler.lock. */
void seal_hurry(struct cache_object *o);

/* Seals @b without reading it back. */
void object_seal(struct cache_object *o, struct body *b);

/* Ends the loads of an object that is sealed. */
void object_sealed(struct cache_object *o);

#endif
