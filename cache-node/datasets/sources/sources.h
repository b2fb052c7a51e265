/*
 * sources - the connections of a dataset to its stores: their credentials, their errors, and whether they answer.
 */
#ifndef CACHE_NODE_DATASETS_SOURCES_SOURCES_H
#define CACHE_NODE_DATASETS_SOURCES_SOURCES_H

#include "cache-node/datasets/base/base.h"
#include "cache-node/datasets/sources/read_errors.h"

/* ---- sources.c ---- */

/* Parses and copies @message into a set without sources. Returns 0, or -errno with a message. */
MUST_CHECK int source_set_new(const Larder__V1__Dataset *message, struct source_set **ret, struct err *err);

/* Frees @set and all older sets, from which nothing reads any more. Returns NULL. */
struct source_set *source_set_free(struct source_set *set, struct cache *cache);

/* Returns the newest credentials of that name, or NULL. datasets.lock is held. */
struct stored_secret *secrets_find(struct datasets *all, const char *namespace_, const char *name);

/* Gets the credentials and the CA of source @i, borrowed while datasets.lock is held. Returns 0, or -EAGAIN with a message if one
 * of them has not arrived. */
MUST_CHECK int sources_credential(struct datasets *all, const struct source_set *set, size_t i,
				  struct source_credential *ret, struct err *err);

/* Creates the missing sources of the newest spec whose credentials have arrived. Both locks are held. */
void sources_make(struct node_dataset *d);

/* Creates a source that knows nothing about its store yet, and for source 0 also the queue, if any. The caller frees both, also
 * after an error. No lock is held. */
MUST_CHECK int sources_make_private(struct node_dataset *d, const struct source_set *set, size_t i,
				    const char *label, struct source **ret, struct source **ret_queue,
				    struct err *err);

/* Gets the set of @config, with source @i ready for reads. Errors are as for node_dataset_object(). node_dataset.lock is held, and
 * may be released meanwhile. */
MUST_CHECK int sources_find(struct node_dataset *d, uint64_t config, size_t i, struct source_set **ret,
			    struct err *err);

/* ---- succession.c ---- */

/* Gives each older source of @d the newest one for the same files, or none. node_dataset.lock is held. */
void succession_link(struct node_dataset *d);

/* Removes those links, before @newest and the older sets are freed. */
void succession_unlink(struct source_set *newest);

/* ---- secrets.c ---- */

/* Stores credentials and gives them to the sources that use them. Returns 1, 0 if a newer generation is stored already, or -errno
 * with a message. datasets.lock is held, as for the next two. */
MUST_CHECK int secrets_put(struct datasets *all, const Larder__V1__Credential *message, struct err *err);

/* Whether the current spec of @d or a replaced one names @secret. */
bool secrets_named_by(const struct node_dataset *d, const struct secret *secret);

/* Forgets the credentials that only the deleted dataset @d uses, so that the next owner of its namespace cannot use them. */
void secrets_drop_of(struct node_dataset *d);

/* Wipes and frees @s. */
void stored_secret_free(struct stored_secret *s);

/* ---- source_health.c ---- */

/* The observers for source number @source, and for the queue. */
struct source_observer dataset_health_observer(struct node_dataset *d, size_t source, bool for_listing);
struct source_observer dataset_health_queue_observer(struct node_dataset *d);

/* Records why the queue cannot be read, unless a reason is known already; "" clears it. The second copies the reason. */
void dataset_health_set_queue_error(struct node_dataset *d, const char *text);
void dataset_health_queue_error(const struct node_dataset *d, char ret[DATASET_ERROR_TEXT]);

/* The last objects that reads have found replaced or deleted. */
struct replaced_objects {
	struct replaced_object {
		uint32_t source;
		char *key; /* owned */
	} items[16];       /* a sync lists so many keys singly, also in a small dataset */
	size_t count;
};

/* Hands them to the caller, who frees them with the second. node_dataset.lock is held for the first. */
struct replaced_objects dataset_health_take_replaced(struct node_dataset *d);
void replaced_objects_done(struct replaced_objects *r);

/* Whether a listing has found its store unreachable since @since_ns, and has been retrying for some seconds. */
bool dataset_health_is_unreachable(const struct node_dataset *d, int64_t since_ns);

/* Returns a copy of the recent read errors. */
struct read_errors dataset_health_read_errors(struct node_dataset *d);

/* Stops reporting the reads of @source that were denied so far as failing. */
void dataset_health_new_credentials(struct node_dataset *d, size_t source);

/* Adds read errors and retries to a status. @sync_began_ns is 0 unless a sync is running. node_dataset.lock is held. */
void dataset_health_report(struct node_dataset *d, int64_t sync_began_ns, Larder__V1__DatasetStatus *s);

/* ---- reach.c ---- */

/* Schedules a check of the stores, because a read had to be retried. No lock is held. */
void reach_check_soon(struct node_dataset *d);

/* Discards the last result, because a listing has succeeded. node_dataset.lock is held, as for the next two. */
void reach_reset(struct node_dataset *d);

/* Returns why a store is unreachable, or "". The second counts the pods that got the dataset while one was. */
const char *reach_error(const struct node_dataset *d);
uint64_t reach_affected_pods(const struct node_dataset *d);

/* ---- recheck.c ---- */

/* Called whenever the status reports failing reads. node_dataset.lock is held. */
void recheck_schedule(struct node_dataset *d);

#endif
