/*
 * sync - builds the next version of a dataset: lists its sources into one tree, writes the manifest, moves the head.
 *
 * A sync may be of a part of the tree (scope.h): the rest is then as in the version at the head, and the result is what a whole
 * sync would give if the rest had not changed. Only the part is asked of the stores. Without a version listed from the same
 * sources it is of the whole.
 *
 * The caller holds the dataset's lease; if that is lost meanwhile, this build changes nothing.
 * Killed at any point, the old head stands.
 */
#ifndef CACHE_NODE_SYNC_SYNC_H
#define CACHE_NODE_SYNC_SYNC_H

#include <stdatomic.h>
#include <stdint.h>

#include "cache-node/catalog/catalog.h"
#include "cache-node/sync/changed_keys.h"
#include "cache-node/sync/changes.h"
#include "cache-node/sync/scope.h"
#include "common/base/attr.h"
#include "common/base/cancel.h"
#include "common/base/err.h"
#include "common/dataset/dataset.h"
#include "common/manifest/conflicts.h"
#include "common/source/source.h"

/* Shared with whoever watches a sync. */
struct sync_progress {
	_Atomic uint64_t objects;  /* found so far */
	_Atomic uint64_t bytes;    /* of the files among them */
	_Atomic uint64_t expected; /* about how many there may be: as in the version before; 0: not known */
};

/* The commits at which the Hugging Face sources were last listed in full, and the version that resulted. Starts zeroed. */
struct sync_commits {
	struct hash256 root;
	uint64_t config;
	uint64_t hashes[DATASET_SOURCES_MAX]; /* 0: not known */
};

struct sync_request {
	struct catalog *catalog;
	const struct catalog_lease *lease;
	const struct dataset *dataset;
	struct source *const *sources; /* one for each of the dataset's */
	struct sync_scope scope;
	/* If not NULL, it replaces the scope: only these keys of the one source are listed, unless listing all is cheaper.
	 * Borrowed, and may be added to. */
	struct changed_keys *keys;
	/* Of the version at the head, borrowed; NULL: not known, then the sync is of the whole, as a part lists none of what is
	 * outside it. */
	const struct conflicts *conflicts;
	/* Asked before a listing with changes becomes a version. NULL: it always does, and the changes are not computed. */
	bool (*publishes)(void *ctx, const struct listing_changes *changes);
	void *ctx;
	bool is_automatic; /* nobody has asked for it, so its version pushes no other out of the retention */
	struct sync_commits *commits; /* borrowed, and updated */
	int temp_dir_fd;              /* for the builder's runs */
	uint64_t memory_max;          /* bytes for sorting */
	struct sync_progress *progress;
	struct cancel_token *cancel;
};

struct sync_result {
	struct catalog_head head; /* the one that stands now */
	struct manifest_stats stats;
	bool moved;                  /* false: nothing changed */
	struct conflicts *conflicts; /* of that version, the caller's */
	bool is_held;                /* the listing was dropped, and only the next field is set */
	struct listing_changes changes;
	bool whole;                    /* everything was listed */
	struct dataset_list unmatched; /* then: warnings about prefixes and patterns; the caller's */
	char *incomplete; /* a warning about directories that are being uploaded, or NULL; the caller's */
};

/* Runs to its end on the calling thread. 0 with *ret, whose conflicts the caller frees; -ECANCELED after request->cancel; else what
 * listing, building or moving said, with words. */
MUST_CHECK int sync_run(const struct sync_request *request, struct sync_result *ret, struct err *err);

#endif
