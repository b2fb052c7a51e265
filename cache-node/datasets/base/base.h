/*
 * base - what all parts of datasets/ share: the list of datasets, their specs and heads, and the task that runs their chores.
 *
 * The directories are, from the lowest: base, sources, versions, objects, placement, hub and prefetch; the files beside them are
 * highest. A file calls only lower ones, and informs higher ones with dataset_notify(). No two files depend on each other.
 *
 * Lock order: datasets.lock, then node_dataset.lock.
 */
#ifndef CACHE_NODE_DATASETS_BASE_BASE_H
#define CACHE_NODE_DATASETS_BASE_BASE_H

#include <errno.h>
#include <pthread.h>

#include "cache-node/datasets/base/parts.h"
#include "cache-node/datasets/channel.h"
#include "cache-node/datasets/removed_nodes.h"
#include "cache-node/datasets/warning.h"
#include "cache-node/datasets/writable.h"
#include "common/base/clock.h"
#include "common/base/hash_table.h"
#include "common/base/lock.h"
#include "common/base/task.h"

#define DATASET_ERROR_TEXT 512
#define SMALL_ENTRIES_MAX  50000u /* of a manifest that every node holds, and scans to count what is cached */

/* Names one source of a dataset, for its callbacks. */
struct source_place {
	struct node_dataset *dataset;
	const struct source_set *set;
	size_t index;
};

/* A spec and its sources. It lives as long as its dataset, because the objects of open files point to the sources. */
struct source_set {
	struct source_set *older; /* the spec that this one replaced */
	struct dataset *spec;
	Larder__V1__Dataset *message; /* the spec as received, for saving */
	uint64_t config;              /* a hash of the sources, which each version listed from them records */
	struct source *read[DATASET_SOURCES_MAX], *list[DATASET_SOURCES_MAX];
	struct source_place places[DATASET_SOURCES_MAX];
	struct source *queue;               /* of change events; may be NULL */
	char *domains[DATASET_SOURCES_MAX]; /* trust domains */
	struct dataset_channel channel;     /* set on first use */
	int64_t mounter_due_ns; /* readers wait until then for a source that lacks only the mounter; or 0 */
};

struct node_dataset {
	/* Constant. */
	struct datasets *all;
	char name[DATASET_FULL_MAX];
	uint64_t serial;         /* see node_dataset_serial() */
	uint32_t number;         /* identifies it in the cache */
	void *parts[PART_COUNT]; /* the private state of each part */
	struct task task;        /* runs the chores; its token is cancelled when the dataset stops */

	/* Guarded by datasets.lock. */
	struct list link;
	struct hash_link by_name;
	uint32_t refs;
	int mounts;
	bool deleted;   /* lookups no longer find it */
	bool deleting;  /* and the catalog still has its head */
	bool withdrawn; /* the masters no longer list it */

	pthread_mutex_t lock;   /* guards the rest, and the state of the parts unless they say otherwise */
	pthread_cond_t changed; /* signalled by dataset_wake() */
	struct source_set *set; /* of the newest spec; changed only under both locks */
	bool sources_ready;
	Larder__V1__DatasetStatus__Phase phase;
	int last_error;
	char message_text[DATASET_ERROR_TEXT]; /* why it is not ready, or why the last sync failed */
	struct catalog_head head;              /* version 0: none */
	struct manifest_stats stats;           /* of the head */
	bool used;     /* since this worker started; from then on it fetches manifests of any size */
	bool detached; /* the head's manifest is large and was not fetched */
};

/* Credentials from the masters' vault. */
struct stored_secret {
	struct list link;
	struct secret *secret;
	Larder__V1__Credential *message;
	bool is_appended; /* only for saved.c */
};

struct datasets {
	struct datasets_config config;
	const struct dataset_part *const *part_table;
	void *parts[PART_COUNT];         /* the shared state of each part */
	struct task_limit task_limit;    /* of the datasets' tasks */
	char node_name[256];             /* set before the next */
	struct masters *_Atomic masters; /* NULL: not connected yet */
	_Atomic bool retains;            /* see datasets_retain() */
	_Atomic bool caught_up;          /* see datasets_caught_up() */
	atomic_bool number_is_used[CACHE_DATASETS_MAX];

	pthread_mutex_t lock;   /* guards the rest */
	pthread_cond_t changed; /* a dataset was added, or a reference was released */
	struct list list, secrets;
	struct hash_table by_name; /* the datasets of the list */
	uint32_t count, next_number;
	struct removed_nodes removed;
	bool restoring;                 /* the specs that arrive come from a former worker's memory */
	bool defers_saving, is_unsaved; /* see datasets_defer_saving() */
	bool saves_some;                /* the node memory is too small for all datasets */
};

/* ---- lookup.c ---- */

/* The hash in datasets.by_name, which also has deleted datasets. */
uint32_t datasets_name_hash(const char *name);

/* Returns the dataset of that name without a reference, or NULL. datasets.lock is held. */
struct node_dataset *datasets_find_locked(struct datasets *all, const char *name);

/* Like datasets_find(), by the number that identifies it in the cache. */
struct node_dataset *datasets_find_by_number(struct datasets *all, uint32_t number);

/* Like datasets_each(), but @visit runs with a reference and without a lock. */
void datasets_each_unlocked(struct datasets *all, void (*visit)(void *ctx, struct node_dataset *d),
			    void *ctx);

/* Returns the newest set with the sources of @config, or NULL. node_dataset.lock is held. */
struct source_set *sources_of_config(struct node_dataset *d, uint64_t config);

/* Translates spec.cache.tiers for the cache. @tiers is zeroed. */
void dataset_cache_tiers(const struct dataset *spec, uint8_t tiers[CACHE_TIER_KINDS + 1]);

/* Opens a manifest for background work, which does not count as a use. The head's manifest is missing while it is detached. */
MUST_CHECK int dataset_open_manifest(struct node_dataset *d, const struct hash256 *root,
				     struct manifest **ret);

/* ---- chores.c ---- */

/* Allocates a zeroed struct of @size bytes, followed by the state of all parts, to which its array at @parts_offset then points.
 * Returns NULL without memory. */
MUST_CHECK void *parts_allocate(const struct dataset_part *const *table, bool shared, size_t size,
				size_t parts_offset);

/* Registers the task of a new dataset. Returns 0 or -errno. */
MUST_CHECK int dataset_start(struct node_dataset *d);

/* Wakes the threads that wait for a change of @d, and schedules its next chore. node_dataset.lock is held. */
void dataset_wake(struct node_dataset *d);

/* Passes @event to all parts, then calls dataset_wake(). node_dataset.lock is held. */
void dataset_notify(struct node_dataset *d, enum dataset_event event);

/* Cancels the running chore and all waits, and waits for the chore to end. node_dataset.lock is not held. */
void dataset_stop(struct node_dataset *d);

/* Stops and frees a dataset that is in no list. */
void dataset_destroy(struct node_dataset *d);

static inline bool dataset_is_stopped(const struct node_dataset *d)
{
	return cancel_is_requested(&d->task.cancel);
}

/* Converts a stored deadline, in which 0 means none, to the time of a task. */
static inline int64_t due_or_never(int64_t at_ns)
{
	return at_ns ? at_ns : TASK_NEVER;
}

/* ---- members.c ---- */

/* Stores a copy of the live nodes. Returns 1 if this node's share has changed, 0 or -ENOMEM. datasets.lock is held. */
MUST_CHECK int members_set(struct datasets *all, const struct placement_node *nodes, size_t count,
			   uint32_t self);

/* Frees that copy. */
void members_done(struct datasets *all);

/* Whether no other node is known. No lock is needed. */
bool members_is_alone(const struct datasets *all);

/* Returns this node's share of @bytes that apply to the whole cluster; 0 stays 0. No lock is needed. */
uint64_t members_share(const struct datasets *all, uint64_t bytes);

/* The same among the nodes that @spec selects. */
uint64_t members_dataset_share(struct node_dataset *d, const struct dataset *spec, uint64_t bytes);

#endif
