/*
 * incomplete - the directories that a writable dataset is still uploading, which a sync leaves as they were. Pure.
 *
 * Such a directory has a marker beside it in the store. The marker can be listed before or after the directory's files.
 */
#ifndef CACHE_NODE_SYNC_INCOMPLETE_H
#define CACHE_NODE_SYNC_INCOMPLETE_H

#include "cache-node/sync/changed_keys.h"
#include "common/base/clock.h"
#include "common/dataset/dataset.h"
#include "common/manifest/omit.h"

/* Starts zeroed. The last one is set before incomplete_hold(), and borrowed. */
struct incomplete {
	struct changed_keys paths[DATASET_SOURCES_MAX]; /* of the directories, for each source */
	struct changed_keys late
		[DATASET_SOURCES_MAX]; /* keys of the directories that have got an object during the sync */
	struct changed_keys unlisted;  /* whose markers a partial sync has taken over; only for the warning */
	struct manifest *before;       /* the previous version; NULL if there is none of the same sources */
};

/* Whether the file @name, a path or a key, is a marker. */
bool incomplete_is_marker(const char *name, size_t len);

/* Whether the directory or file @name is the previous copy of a directory, or lies in one. Filters would not cover that name. */
bool incomplete_is_in_copy(const char *name, size_t len, bool is_directory);

/* The key of the marker of the directory with the first @len bytes of @key. Owned by the caller; NULL without memory. */
MUST_CHECK char *incomplete_marker_of(const char *key, size_t len);

/* Whether @e of a version is a directory that no source has listed, and that only holds other entries. */
static inline bool is_implied_directory(const struct manifest_entry *e)
{
	return e->type == MANIFEST_DIR && e->end > e->ordinal + 1 && e->mode == 0 && e->mtime_ns == 0 &&
	       e->source == 0 && !e->key;
}

/* If @name is a marker, adds its directory to @to. */
void incomplete_add_marked(struct changed_keys *to, const char *name, size_t len);

/* Whether an object of @mtime_ns is younger than a sync that began no earlier than @began_ns by the store's clock. A store tells
 * whole seconds. The doubtful one does not count on the first page, which has the markers of its own objects. */
static inline bool incomplete_is_late(int64_t mtime_ns, int64_t began_ns, bool is_first_page)
{
	return mtime_ns >= (is_first_page ? began_ns + NS_PER_S : began_ns - began_ns % NS_PER_S);
}

/* The object @key of @source is younger than the sync, whose listing may have passed the place of a marker before that was put. */
void incomplete_add_late(struct incomplete *set, uint16_t source, const char *key, size_t len);

/* After the listing, gives those directories in @builder their previous entries. It borrows @set. 0, or -errno with a message. */
MUST_CHECK int incomplete_hold(struct incomplete *set, struct manifest_builder *builder, struct err *err);

/* Names the directories in @set, after incomplete_hold(). Owned by the caller; NULL if there are none, or memory is short. */
MUST_CHECK char *incomplete_warning(const struct incomplete *set);

/* Frees the paths. */
void incomplete_done(struct incomplete *set);

#endif
