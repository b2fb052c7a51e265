/*
 * settling - the directories that an automatic sync leaves as they were, because other clients are still writing to them. Pure.
 *
 * A directory waits, with everything below it, while an object directly in it is new. One that the previous version lacks waits
 * for all objects below it. Of the root, only the files wait.
 */
#ifndef CACHE_NODE_SYNC_SETTLING_H
#define CACHE_NODE_SYNC_SETTLING_H

#include "cache-node/sync/changed_keys.h"
#include "common/base/clock.h"
#include "common/manifest/manifest.h"

#define SETTLE_NS     (30 * NS_PER_S)
#define SETTLE_MAX_NS (510 * NS_PER_S) /* with the pause until the next sync, under ten minutes */

/* Starts zeroed, and lasts from one sync to the next. Times are those of the wall clock. */
struct settling {
	struct changed_keys waiting; /* sorted; time_ns: since when */
	int64_t root_since_ns;       /* 0: its files do not wait */

	/* Of the running sync. */
	struct changed_keys found;
	bool found_in_root;
	int64_t began_ns;
};

/* A sync begins at @now_ns. */
void settling_begin(struct settling *s, int64_t now_ns);

/* It has listed the file @e. @before is the previous version, and the store's clock is @skew_ns ahead. */
void settling_note(struct settling *s, struct manifest *before, const struct manifest_entry *e,
		   int64_t skew_ns);

/* It has listed everything. Decides what waits, and returns whether anything does. */
bool settling_decide(struct settling *s);

/* Whether the directory @path waits; with @is_parent, whether the files in it do. */
bool settling_holds(const struct settling *s, const char *path, size_t len, bool is_parent);

/* Frees the paths, and zeroes @s. */
void settling_done(struct settling *s);

#endif
