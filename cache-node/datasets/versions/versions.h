/*
 * versions - keeps the versions of a dataset up to date: by listing its stores, by change events, and by following the masters.
 *
 * node_dataset.lock is held for all calls, unless stated otherwise.
 */
#ifndef CACHE_NODE_DATASETS_VERSIONS_VERSIONS_H
#define CACHE_NODE_DATASETS_VERSIONS_VERSIONS_H

#include "cache-node/datasets/sources/sources.h"
#include "cache-node/datasets/versions/schedule.h"
#include "cache-node/sync/sync.h"

/* Whether the versions of @spec have its files. */
static inline bool has_listings(const struct dataset *spec)
{
	return !spec->write.enabled && spec->sync.mode != SYNC_ON_DEMAND;
}

/* Whether only users and changed sources cause a full listing. */
static inline bool is_listed_on_request(const struct dataset *spec)
{
	return spec->sync.never && !dataset_sync_interval(spec) && has_listings(spec);
}

/* ---- head.c ---- */

/* What the sync that made the head has noticed. All of it is owned by the dataset. */
struct head_notes {
	struct conflicts *conflicts;   /* NULL: not known. Only chores replace it, once they run */
	struct dataset_list unmatched; /* warnings of the last full listing by this node */
	char *incomplete;              /* as in sync_result, of the last sync by this node */
};

/* Returns the notes of the head. */
const struct head_notes *head_notes(const struct node_dataset *d);

/* Makes the newest version of the catalog the head, if its sources are known, so that a mount need not wait for a listing. */
void head_adopt(struct node_dataset *d);

/* Makes the result of a sync the head, and takes its memory. */
void head_set_synced(struct node_dataset *d, const struct sync_result *result);

/* Sets a head whose manifest is not on this node. */
void head_set_unfetched(struct node_dataset *d, const struct catalog_head *head,
			const struct manifest_stats *stats);

/* Gets a retained version whose sources are known. Returns 0, or -ENOENT with a message. */
MUST_CHECK int versions_get(struct node_dataset *d, uint64_t version, struct catalog_head *ret,
			    struct err *err);

/* The same for the version that mounts show. */
MUST_CHECK int versions_shown(struct node_dataset *d, struct catalog_head *ret, struct err *err);

/* Returns -ESTALE, with the message that the sources have changed since the tag's version was listed. */
int versions_invalid_tag(const struct node_dataset *d, const char *tag, struct err *err);

/* Frees the strings of @list, and empties it. It needs no lock. */
void dataset_list_clear(struct dataset_list *list);

/* ---- tags.c ---- */

/* Replaces the tags by a copy of those of @kept. Without memory, they are unknown until the next call. */
void tags_set(struct node_dataset *d, const Larder__V1__KeptDataset *kept);

/* ---- following.c ---- */

/* Has the retained versions fetched from the masters at once. */
void following_request(struct node_dataset *d);

/* Applies what the catalog has fetched from them. */
void following_apply(struct node_dataset *d, const struct catalog_followed *done);

/* Whether the last fetch failed. */
bool following_is_failing(const struct node_dataset *d);

/* ---- events.c ---- */

/* What some messages have said. Starts zeroed. */
struct event_batch {
	struct changed_keys keys;
	int64_t oldest_ns; /* since 1970; 0: not known */
	uint64_t messages, refused;
};

/* Adds a message for the dataset @spec. Returns as notification_parse(). It needs no lock. */
int event_batch_add(struct event_batch *batch, const struct dataset *spec, const char *message, size_t len);

/* Takes the keys of @batch, and schedules a sync for them. Returns the number of the newest batch. */
uint64_t events_add(struct node_dataset *d, struct event_batch *batch);

/* Whether all batches up to that @number have been applied. */
bool events_are_applied(const struct node_dataset *d, uint64_t number);

/* Returns when a sync for events is due, or TASK_NEVER. */
int64_t events_due_ns(const struct node_dataset *d);

/* Begins a sync that covers the pending keys. It may use the result without the lock. */
struct changed_keys *events_take(struct node_dataset *d);

/* Ends any sync. If its @result is an error, the keys are tried again after @retry_delay_ns. */
void events_sync_ended(struct node_dataset *d, int result, int64_t began_ns, int64_t retry_delay_ns);

/* Adds the counts, the lag and the warnings of events to a status. */
void events_report(const struct node_dataset *d, Larder__V1__DatasetStatus *s);

/* ---- syncing.c ---- */

struct sync_status {
	int64_t began_ns;  /* of the running sync; 0: none is running */
	int64_t synced_ns; /* the end of the last successful one, since 1970 */
	uint64_t objects;  /* that the running or last one has found */
	bool is_requested; /* a requested sync has not ended */
	int64_t due_ns;    /* of the next periodic sync or retry; 0: none */
};

/* Returns how far the syncs are. */
struct sync_status syncing_status(const struct node_dataset *d);

/* ---- sync_state.c ---- */

struct sync_state_view {
	const struct schedule *schedule; /* borrowed */
	uint64_t key;                    /* identifies the dataset, as in SyncTurn */
	uint64_t version; /* the newest after the last sync of any node; it may not be here yet */
	bool is_own;      /* this node has run that sync */
	bool is_known;    /* false: the schedule is a guess */
};

/* Returns this node's copy of the schedule. */
struct sync_state_view sync_state_get(const struct node_dataset *d);

/* The next automatic sync is not due before @due_ns. */
void sync_state_postpone(struct node_dataset *d, int64_t due_ns);

/* Records a sync under the lease of @token, or with 0 one that got no lease. */
void sync_state_record(struct node_dataset *d, const struct sync_run *run, uint64_t version, uint64_t token);

/* A message, and the memory that it points to. Do not copy it. */
struct encoded_schedule {
	Larder__V1__SharedSchedule message;
	uint8_t bytes[192];
};

/* Encodes this node's copy, or only its stamp. The second replaces that copy if @shared is newer. */
void sync_state_encode(const struct node_dataset *d, bool with_schedule, struct encoded_schedule *ret);
void sync_state_adopt(struct node_dataset *d, const Larder__V1__SharedSchedule *shared);

/* Sends the copy to the leader, or fetches a newer one. With @wants_to_run, returns false if there was a newer one, or if another
 * node is about to sync. Releases the lock meanwhile. */
bool sync_state_exchange(struct node_dataset *d, bool wants_to_run);

/* ---- repair.c ---- */

/* Returns when a repair is due, or TASK_NEVER. */
int64_t repair_due_ns(const struct node_dataset *d);

/* Begins it. Returns true if only the keys or the patterns that it adds are to be listed. The caller frees both in any case. */
bool repair_take(struct node_dataset *d, struct changed_keys *ret_keys, struct dataset_list *ret_globs);

/* A full listing begins, so no repair is needed. */
void repair_forget(struct node_dataset *d);

/* ---- auto_sync.c ---- */

/* Returns when this node is to run an automatic sync, or TASK_NEVER. */
int64_t auto_sync_due_ns(const struct node_dataset *d);

/* Whether a first use cannot wait for a later listing than one that begins now. */
bool auto_sync_is_urgent(const struct node_dataset *d);

/* A sync has ended. @has_failed: it was automatic, and its error is the dataset's. */
void auto_sync_ended(struct node_dataset *d, bool has_failed);

/* A first use that waits. The automatic syncs serve it while it is in their list. */
struct waiting_use {
	struct list link;
	struct first_use use;
};
void auto_sync_add_use(struct node_dataset *d, struct waiting_use *w);

/* What @use does now, by the dataset's spec and its schedule. */
struct use_plan auto_sync_plan_use(const struct node_dataset *d, const struct first_use *use);

/* Adds to a status when the next sync is due, and why. @periodic_ns is sync_status.due_ns. */
void auto_sync_report(const struct node_dataset *d, int64_t periodic_ns, Larder__V1__DatasetStatus *s);

/* ---- event_consumer.c ---- */

/* Adds to a status whether this node receives events, and the error of the queue. */
void event_consumer_report(const struct node_dataset *d, Larder__V1__DatasetStatus *s);

#endif
