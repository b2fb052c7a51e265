/*
 * incomplete - the directories that a writable dataset is still uploading, which a sync leaves out. Pure.
 *
 * Such a directory has a marker beside it in the store. The marker can be listed before or after the directory's files.
 */
#ifndef CACHE_NODE_SYNC_INCOMPLETE_H
#define CACHE_NODE_SYNC_INCOMPLETE_H

#include "cache-node/sync/changed_keys.h"
#include "cache-node/sync/scope.h"
#include "common/dataset/dataset.h"
#include "common/manifest/omit.h"

/* Starts zeroed. The last two are set before incomplete_omit(). */
struct incomplete {
	struct changed_keys paths[DATASET_SOURCES_MAX]; /* of the directories, for each source */
	struct changed_keys unlisted; /* whose markers a partial sync has taken over; only for the warning */
	const struct sync_scope *scope; /* borrowed, as the next; nothing outside it is removed */
	struct manifest *before;        /* the previous version; may be NULL if the scope is everything */
};

/* Whether the file @name, a path or a key, is a marker. */
bool incomplete_is_marker(const char *name, size_t len);

/* If @name is a marker, adds its directory to @to. */
void incomplete_add_marked(struct changed_keys *to, const char *name, size_t len);

/* Has @builder omit the directories in @set, which it borrows. 0, or -ENOMEM with a message. */
MUST_CHECK int incomplete_omit(struct incomplete *set, struct manifest_builder *builder, struct err *err);

/* Names the directories in @set, after incomplete_omit(). Owned by the caller; NULL if there are none, or memory is short. */
MUST_CHECK char *incomplete_warning(const struct incomplete *set);

/* Frees the paths. */
void incomplete_done(struct incomplete *set);

#endif
