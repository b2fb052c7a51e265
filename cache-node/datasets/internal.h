/*
 * internal - what the files beside the parts share (base/base.h has the overview).
 */
#ifndef CACHE_NODE_DATASETS_INTERNAL_H
#define CACHE_NODE_DATASETS_INTERNAL_H

#include "cache-node/datasets/placement/stripes.h"

/* ---- quotas.c; datasets.lock is held ---- */

/* Gives the cache and the peers the limits and the placement of @spec. Returns 0 or -ENOMEM. */
MUST_CHECK int limits_apply(struct node_dataset *d, const struct dataset *spec);

/* The same, but it logs an error instead. */
void limits_apply_or_warn(struct node_dataset *d, const struct dataset *spec);

/* Replaces all quotas of namespaces. Returns 1, 0 if @message is not newer, or -errno with a message. */
MUST_CHECK int quotas_put(struct datasets *all, const Larder__V1__Quotas *message, struct err *err);

/* Returns all quotas, for saving; 0 or -ENOMEM. */
MUST_CHECK int quotas_message(const struct datasets *all, Larder__V1__Quotas **ret);

/* Frees them. */
void quotas_done(struct datasets *all);

/* ---- saved.c; datasets.lock is held ---- */

enum saved_kind {
	SAVED_DATASET = 1,
	SAVED_CREDENTIAL = 2,
	SAVED_OLDER = 3, /* a spec that was replaced; before the one that replaced it */
	SAVED_QUOTAS = 4
};

/* Writes all specs, credentials and quotas into the node memory, unless that is deferred or they are being restored. */
void saved_write(struct datasets *all);

/* Writes what datasets_defer_saving() has held back. */
void saved_flush(struct datasets *all);

/* ---- schedules.c ---- */

/* Adds the schedules that this node runs to a status. node_dataset.lock is held. */
void schedules_report(const struct node_dataset *d, Larder__V1__DatasetStatus *status);

/* ---- cleanup.c ---- */

/* Opens all versions of @d, which is being deleted, for cleanup_begin(). Returns NULL without memory. */
MUST_CHECK struct cleanup *cleanup_new(struct node_dataset *d);

/* Takes @c, and evicts the files of those versions in the background. datasets.lock is held. */
void cleanup_begin(struct cleanup *c);

/* Cancels the cleanups of deleted datasets with the name and the sources of @successor, or with NULL all. datasets.lock is held. */
void cleanups_cancel(struct datasets *all, const struct node_dataset *successor);

/* ---- registry.c; no lock is held ---- */

/* Like datasets_put(). With @is_recreated, the spec is taken whatever its generation. */
MUST_CHECK int registry_put(struct datasets *all, const Larder__V1__Dataset *message, bool is_recreated,
			    struct err *err);

/* Restores a spec that was replaced before this worker started, since its versions may still be open. 0, or -errno with a
 * message. */
MUST_CHECK int registry_put_older(struct datasets *all, const Larder__V1__Dataset *message, struct err *err);

/* Like datasets_delete(). Unless @evicts, the cached data stays until its space is needed. */
MUST_CHECK int registry_remove(struct datasets *all, const char *full_name, bool evicts, struct err *err);

#endif
