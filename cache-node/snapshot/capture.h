/*
 * capture - finds a state that a changing tree had at one moment, without pausing its writers (docs/design/snapshots.md). Pure.
 *
 * The driver reads the tree on request, and reports each entry with a fingerprint that changes whenever the entry does. It
 * *secures* the entries that it is told have changed: it keeps exactly that version of them. Paths are relative, and "" is the top.
 *
 * Threads: one. The driver may use the public members of an entry from others.
 */
#ifndef CACHE_NODE_SNAPSHOT_CAPTURE_H
#define CACHE_NODE_SNAPSHOT_CAPTURE_H

#include <stdint.h>

#include "common/base/err.h"

struct capture;

/* A path that has been seen. Its address is stable. */
struct capture_entry {
	/* The driver's; zero at first. */
	uint64_t position;
	void *held;
	uint8_t method;
	bool has_object, is_saved;

	/* Private */
	bool is_directory : 1, is_busy : 1, is_gone : 1;
	bool is_verified; /* the last walk has found it */
	uint32_t check, parent, next;
	uint32_t seen; /* the last read that found it */
	uint64_t hash, fingerprint;
	struct capture_place *place;
};

/* Each returns 0 or -errno. The first three call capture_see() for what they find; a missing path is no error. */
struct capture_ops {
	int (*walk)(
		void *ctx); /* the top, and then the children of each directory for which that returns CAPTURE_DESCEND */
	int (*stat)(void *ctx, const char *path);
	int (*list)(void *ctx, const char *path);
	/* Finishes securing the changed entries that are present, and calls capture_retry() for those that have changed again. */
	int (*secure)(void *ctx);
	/* Whether busy entries may be read once more. @reads counts those of this round. */
	bool (*may_retry)(void *ctx, uint32_t reads);
	/* Whether another round may begin, after @rounds have each found further busy entries. */
	bool (*may_repeat)(void *ctx, uint32_t rounds);
};

/* @key is random, so that nobody can choose names that collide. NULL without memory. */
MUST_CHECK struct capture *capture_new(const struct capture_ops *ops, void *ctx, const uint8_t key[16]);

/* Accepts NULL; returns NULL. */
struct capture *capture_free(struct capture *c);

/* Runs until the present entries are secured and, unless @per_file, are known to have existed together. 0, the error of an
 * operation, or with a message -EBUSY if the tree does not settle, and -ENOENT if its top is gone. */
MUST_CHECK int capture_run(struct capture *c, bool per_file, struct err *err);

enum { CAPTURE_CHANGED = 1, CAPTURE_DESCEND = 2 };

/* Reports an entry. Returns those bits, and with CAPTURE_CHANGED the entry to secure; -E2BIG for too many entries; -ENOMEM. */
MUST_CHECK int capture_see(struct capture *c, const char *path, bool is_directory, uint64_t fingerprint,
			   struct capture_entry **ret);

/* The entry at @path could not be secured, because it had changed. 0 or -ENOMEM. */
MUST_CHECK int capture_retry(struct capture *c, const char *path);

/* The driver has not secured @e, because it is not present. If it returns, it counts as changed. */
void capture_forget(struct capture_entry *e);

/* Whether the first walk has ended. */
bool capture_is_settling(const struct capture *c);

/* Entry number @index, or NULL after the last. A directory comes before its entries. */
struct capture_entry *capture_at(const struct capture *c, uint32_t index);

/* Whether it is in the state that was last read. */
bool capture_is_present(const struct capture *c, const struct capture_entry *e);

#endif
