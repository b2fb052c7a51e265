/*
 * walk_ahead - notices that a program walks a tree, and has the directories that it will list next fetched in parallel
 * (docs/design/walks.md). It only predicts: its owner fetches.
 *
 * Paths are relative to the root, which is "", and have no slash at either end.
 *
 * Threads: all calls from any thread.
 */
#ifndef CACHE_NODE_VFS_WALK_AHEAD_H
#define CACHE_NODE_VFS_WALK_AHEAD_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"

struct walk_ahead;

/* The subdirectories of one directory, in any order. Starts zeroed. */
struct subdirectories {
	struct walk_node **items; /* owned */
	size_t count, capacity;
	uint64_t
		entries; /* of any type, if the caller knows that; fewer large directories are fetched ahead */
};

/* Copies @name. A mount lists its entries in the order of their cookies. Without memory, or beyond a limit, it is left out. */
void subdirectories_add(struct subdirectories *s, const char *name, size_t len, uint64_t cookie);

/* For CLEANUP(subdirectories). */
void cleanup_subdirectories(struct subdirectories *s);

/* Fetches what a program needs to list @path, and calls walk_ahead_fetched() for that and any other directory that it got. It
 * blocks, in a task. False: the store has failed, so the walk is left alone. */
typedef bool walk_fetch_fn(void *ctx, struct walk_ahead *w, const char *path);

/* It runs up to @fetches_max at once. NULL: out of memory. */
MUST_CHECK struct walk_ahead *walk_ahead_new(walk_fetch_fn *fetch, void *ctx, unsigned fetches_max);

/* Waits for the running fetches. Accepts NULL; returns NULL. */
struct walk_ahead *walk_ahead_free(struct walk_ahead *w);

/* A program has listed @path. Empties @children. */
void walk_ahead_listed(struct walk_ahead *w, const char *path, struct subdirectories *children);

/* The program has had to wait for the store, in a directory that it has just listed. */
void walk_ahead_stalled(struct walk_ahead *w);

/* For a walk_fetch_fn: @path can be listed without the store now. Empties @children. */
void walk_ahead_fetched(struct walk_ahead *w, const char *path, struct subdirectories *children);

/* For a walk_fetch_fn: whether it had to ask the store. After many that did not, nothing is fetched until the program stalls. */
void walk_ahead_note_need(struct walk_ahead *w, bool was_needed);

/* From a fetch that is about to return false: @path cannot be afforded yet, and is to be predicted again. */
void walk_ahead_postpone(struct walk_ahead *w, const char *path);

/* Whether any fetch is running. Takes no lock. */
bool walk_ahead_is_busy(const struct walk_ahead *w);

/* Waits, for a second at most, while a fetch of @path or of a directory above it may yet bring @path. */
void walk_ahead_wait(struct walk_ahead *w, const char *path);

#endif
