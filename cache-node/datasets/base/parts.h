/*
 * parts - the table of the parts of datasets/, each of which keeps its state in its own file.
 *
 * A part may have a chore: work on one dataset that is due at some time. The chores of a dataset run one at a time on its task. If
 * several are due, the earliest in the table goes first. To add a chore, define a struct dataset_part in a new file, and list it
 * here.
 */
#ifndef CACHE_NODE_DATASETS_BASE_PARTS_H
#define CACHE_NODE_DATASETS_BASE_PARTS_H

#include <stddef.h>
#include <stdint.h>

#define DATASET_PARTS(X)                  \
	X(ANNOUNCE, announce)             \
	X(PRELOAD, preload)               \
	X(SOURCES, sources)               \
	X(FOLLOWING, following)           \
	X(REACH, reach)                   \
	X(EVENT_CONSUMER, event_consumer) \
	X(EVENTS, events)                 \
	X(SYNCING, syncing)               \
	X(RECHECK, recheck)               \
	X(SCHEDULES, schedules)           \
	/* The rest have no chore. */     \
	X(SYNC_STATE, sync_state)         \
	X(AUTO_SYNC, auto_sync)           \
	X(FRESH, fresh)                   \
	X(REPAIR, repair)                 \
	X(HEAD, head)                     \
	X(TAGS, tags)                     \
	X(HEALTH, health)                 \
	X(MEMBERS, members)               \
	X(LIMITS, limits)                 \
	X(DESIRED, desired)               \
	X(PENDING, pending)               \
	X(STATUS, status)                 \
	X(HUB, hub)                       \
	X(PATTERNS, patterns)             \
	X(SUCCESSOR, successor)           \
	X(WARMING, warming)               \
	X(MODEL_LOAD, model_load)         \
	X(CODE_LOAD, code_load)           \
	X(USAGE, usage)                   \
	X(REBALANCE, rebalance)           \
	X(DISCARDS, discards)             \
	X(CLEANUP, cleanup)

enum dataset_part_id {
#define X(id, name) PART_##id,
	DATASET_PARTS(X)
#undef X
		PART_COUNT
};

struct datasets;
struct node_dataset;

/* How a lower part informs the higher ones. */
enum dataset_event {
	DATASET_CREATED,       /* the first event; the dataset has a spec, but no sources yet */
	DATASET_SPEC_REPLACED, /* the new spec has no sources yet */
	DATASET_SOURCES_READY, /* all sources of the newest spec exist */
	DATASET_NEW_VERSION,   /* the head or the set of retained versions has changed */
	DATASET_RECREATED,     /* it was deleted and created again at the masters, so its versions are gone */
	DATASET_OBJECT_CHANGED, /* a read found that an object has changed in the store */
	DATASET_REBALANCED,     /* this node's share of the stripes may have changed */
};

/* Any member may be NULL or 0. */
struct dataset_part {
	size_t size;        /* of its state in each dataset, which starts zeroed */
	size_t shared_size; /* of its state in struct datasets, likewise */

	/* These three are called with node_dataset.lock held, and only run() may release it meanwhile. */
	void (*on_event)(struct node_dataset *d, enum dataset_event event);
	int64_t (*due_ns)(const struct node_dataset *d); /* when run() is due, or TASK_NEVER */
	void (*run)(struct node_dataset *d);

	/* No lock is held for the rest. */
	void (*stop)(struct node_dataset *d); /* after the last chore; may be called twice */
	void (*destroy)(struct node_dataset *d);
	int (*start_shared)(struct datasets *all); /* returns 0 or -errno */
	void (*stop_shared)(struct datasets *all); /* before the datasets stop; also after a failed start */
};

#define X(id, name) extern const struct dataset_part name##_part;
DATASET_PARTS(X)
#undef X

#endif
