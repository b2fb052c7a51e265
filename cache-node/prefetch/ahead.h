/*
 * ahead - fetches the small files that follow the one that was opened.
 *
 * Threads: all calls from any thread.
 */
#ifndef CACHE_NODE_PREFETCH_AHEAD_H
#define CACHE_NODE_PREFETCH_AHEAD_H

#include "cache-node/prefetch/listing.h"
#include "cache-node/vfs/record.h"

struct ahead;

/* 0 or -ENOMEM. */
MUST_CHECK int ahead_new(struct ahead **ret);

/* Accepts NULL; returns NULL. Fetches that are running keep it alive. */
struct ahead *ahead_unref(struct ahead *a);

/* The file at @ordinal of @l was opened. No lock is held. */
void ahead_opened(struct ahead *a, const struct prefetch_listing *l, uint64_t ordinal);

/* ---- for mounts whose entries have no ordinals ---- */

/* Of the entries that follow the opened file, passes over @skip and visits up to @count. */
typedef void ahead_finder(void *ctx, size_t skip, size_t count, vfs_record_visit_fn *visit, void *visit_ctx);

/* A file of @fs was opened. Files that follow each other have consecutive numbers as their @place. */
void ahead_opened_at(struct ahead *a, struct vfs *fs, uint64_t place, ahead_finder *find, void *ctx);

/* What ahead_opened_at() fetches is never passed through; see cache_share_files(). */
void ahead_share_files(struct ahead *a);

#endif
