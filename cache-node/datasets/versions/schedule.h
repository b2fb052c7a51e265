/*
 * schedule - when a dataset is listed without a user's request, and whether such a listing is published. Pure.
 *
 * All nodes share one schedule per dataset; docs/design/versions.md explains its rules. Times are monotonic, and can be negative.
 */
#ifndef CACHE_NODE_DATASETS_VERSIONS_SCHEDULE_H
#define CACHE_NODE_DATASETS_VERSIONS_SCHEDULE_H

#include <stdint.h>

#include "cache-node/sync/changes.h"
#include "common/base/clock.h"

#define SCHEDULE_PAUSE_NS     (60 * NS_PER_S)
#define SCHEDULE_PAUSE_MAX_NS (900 * NS_PER_S) /* unless the cost asks for more */
#define SCHEDULE_REST_NS      (30 * NS_PER_S)  /* without changes, after which an upload counts as finished */
#define SCHEDULE_HOLD_NS      (600 * NS_PER_S) /* the longest hold, and the longest run of quick listings */
#define SCHEDULE_REQUEST_NS   (10 * NS_PER_S)  /* the budget earns one request in this time */
#define SCHEDULE_CREDIT_NS    (60 * SCHEDULE_REQUEST_NS) /* and saves up this much */
#define SCHEDULE_WAIT_NS      (60 * NS_PER_S)            /* the longest wait of a first use */

enum schedule_phase : uint8_t {
	PHASE_AT_REST,    /* the current version is of a bucket at rest */
	PHASE_HOLDING,    /* and a later listing, which was not, is held back */
	PHASE_UNVERIFIED, /* a requested sync has published young objects; their upload is probably finished */
	PHASE_CHANGING,   /* the current version may show part of an upload, so every listing is published */
};

/* X(name) for the fields of struct schedule that are points in time, and for its other numbers. */
#define SCHEDULE_TIMES(X)                                                         \
	X(began_ns)   /* of the last full listing */                              \
	X(ended_ns)   /* likewise */                                              \
	X(due_ns)     /* of the next automatic one */                             \
	X(paid_ns)    /* when the budget has earned all that was spent */         \
	X(rest_ns)    /* from then on the bucket is at rest, unless it changes */ \
	X(phase_ns)   /* when the phase began */                                  \
	X(repair_ns)  /* no repair begins earlier */                              \
	X(rebuild_ns) /* no repair lists everything earlier */
#define SCHEDULE_VALUES(X)                                                         \
	X(cost_ns)         /* of a full listing, as time of the budget */          \
	X(idle_ns)         /* the pause; it doubles while listings find nothing */ \
	X(repair_pause_ns) /* likewise, between repairs */

struct schedule {
#define X(name) int64_t name;
	SCHEDULE_TIMES(X)
	SCHEDULE_VALUES(X)
#undef X
	uint64_t held, held_deletions; /* the fingerprints of the listing that is held back */
	enum schedule_phase phase;
	bool has_failed; /* the last full listing */
};

enum sync_cause : uint8_t {
	CAUSE_REQUEST,   /* a user, an interval or new sources; it is not limited by the budget */
	CAUSE_AUTOMATIC, /* the only one whose listing can be held back */
	CAUSE_FIRST_USE, /* that can wait no longer */
	CAUSE_REPAIR,    /* a read has met a replaced object */
};

struct sync_run {
	enum sync_cause cause;
	int64_t began_ns, ended_ns;
	uint64_t requests;
	bool walks;      /* a source is a directory, whose cost is the duration */
	bool is_partial; /* only a repair: of the replaced keys alone */
	bool has_failed, is_held, made_version;
	struct listing_changes changes;
};

/* The schedule of a dataset of which only its number of @files and a time at which it was listed are known. */
struct schedule schedule_guess(int64_t listed_ns, uint64_t files, int64_t now_ns);

/* Whether the finished listing of @run is to become a version. */
bool schedule_publishes(const struct schedule *s, const struct sync_run *run);

/* Accounts for a sync that has ended. */
void schedule_record(struct schedule *s, const struct sync_run *run);

/* Whether a repair that begins now may list everything. */
bool schedule_repairs_all(const struct schedule *s, int64_t now_ns);

/* Whether listings follow each other within seconds. */
static inline bool schedule_is_quick(const struct schedule *s)
{
	return s->phase == PHASE_CHANGING && !s->has_failed && s->due_ns < s->phase_ns + SCHEDULE_HOLD_NS;
}

/* Whether it is the budget that delays the next automatic sync beyond the usual pause. */
static inline bool schedule_is_over_budget(const struct schedule *s)
{
	return s->due_ns > s->ended_ns + s->idle_ns;
}

/* A pod, mount or gateway request that is about to begin. */
struct first_use {
	int64_t began_ns, deadline_ns;
	bool is_pin; /* it keeps its version, so it gets a listing of its own if the budget allows one */
	bool must_succeed; /* it does not begin with the last version, so a failed or slow listing is no reason to stop waiting */
};

enum use_verdict : uint8_t {
	USE_GO,
	USE_WAIT,
	USE_GO_FAILED, /* a sync is due, but the last listing failed */
	USE_GO_SLOW,   /* or it took too long */
};

struct use_plan {
	enum use_verdict verdict;
	int64_t list_ns;    /* with USE_WAIT: when to list */
	int64_t publish_ns; /* and from when on a listing is not held back */
};

/* What @use does now. */
struct use_plan schedule_plan_use(const struct schedule *s, const struct first_use *use);

#endif
