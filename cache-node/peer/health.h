/*
 * health - judges other nodes by how long they take to answer reads (docs/design/peer-cache.md). Pure; the owner locks.
 *
 * A read that is late moves on to the next owner. The first node is blamed only if the next one is much faster, so a slow store or
 * a slow reader makes nobody look sick. Moves that prove nothing use up a budget.
 */
#ifndef CACHE_NODE_PEER_HEALTH_H
#define CACHE_NODE_PEER_HEALTH_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/clock.h"

#define HEALTH_RECENT          9  /* nodes whose times are the reference */
#define HEALTH_TROUBLES        32 /* nodes whose faults are remembered */
#define HEALTH_PATIENCE_MIN_NS (250 * NS_PER_MS)
#define HEALTH_HEDGE_BURST     8  /* unproven moves at once ... */
#define HEALTH_HEDGE_EVERY     20 /* ... and one for so many reads that were answered */

struct health_time {
	uint64_t node;   /* 0: the entry is free */
	int64_t peak_ns; /* of its recent answers; it decays */
	uint64_t answer; /* peer_health.answers after its last one */
};

struct health_trouble {
	uint64_t node;      /* 0: the entry is free */
	uint32_t strikes;   /* since its last timely answer */
	int64_t backoff_ns; /* how long it was last avoided */
	int64_t avoided_until_ns;
	int64_t blamed_ns; /* when it was last found slow */
	int64_t failed_ns; /* when it last failed a read that succeeded elsewhere; 0: never */
	int64_t first_error_ns, last_error_ns; /* of those since its last answer; 0: there is none */
};

/* A node that a read gave up on. */
struct health_suspect {
	uint64_t node; /* 0: none */
	int64_t waited_ns;
	bool hedged; /* the read took a token of the budget */
	bool failed; /* the node answered with an error */
};

/* Zeroed at first. */
struct peer_health {
	uint64_t answers;                         /* of all nodes so far */
	struct health_time recent[HEALTH_RECENT]; /* newest first */
	int64_t store_peak_ns; /* the same for this node's own reads from stores; 0: unknown */
	uint32_t debt;         /* of the budget, in answered reads */
	struct health_suspect pending[HEALTH_HEDGE_BURST]; /* whose reads went on to the store, newest last */
	size_t pending_count;
	struct health_trouble troubles[HEALTH_TROUBLES];
};

enum health_state { HEALTH_GOOD, HEALTH_SLOW, HEALTH_FAILING };

/* How long a read from @node may take before it is late; @unknown_ns if there is nothing to compare with. */
int64_t health_patience(const struct peer_health *h, uint64_t node, int64_t unknown_ns);

/* A bound on that for a read without a byte yet, begun when peer_health.answers was @since: @least_ns or the store's recent peak
 * if other nodes have answered meanwhile and @node has not; else INT64_MAX. */
int64_t health_patience_in_silence(const struct peer_health *h, uint64_t node, uint64_t since,
				   int64_t least_ns);

/* How much longer a read may take because its node has sent @bytes since it began, for any read. The reference times may be those
 * of a few small reads, while this one is large or queues behind the reader's own window. */
int64_t health_progress_credit(uint64_t bytes);

/* Whether a late read may leave @node. If so, and it costs a token, *ret_hedged is set. */
bool health_hedge(struct peer_health *h, uint64_t node, int64_t now_ns, bool *ret_hedged);

/* Whether the budget has a token. */
bool health_can_hedge(const struct peer_health *h);

/* Whether to pass @node over. When its time is up, one caller gets false, to try it. */
bool health_avoids(struct peer_health *h, uint64_t node, int64_t now_ns);

/* @node completed a read in @took_ns. */
void health_answered(struct peer_health *h, uint64_t node, int64_t took_ns);

/* Another node completed, in @took_ns, the read that gave up on @s. */
void health_judge(struct peer_health *h, const struct health_suspect *s, int64_t took_ns, int64_t now_ns);

/* A request to @node has failed. Returns for how long all of them have. */
int64_t health_note_error(struct peer_health *h, uint64_t node, int64_t now_ns);

/* The read that gave up on @s goes to the store; a later health_store_answered() judges it. */
void health_defer(struct peer_health *h, const struct health_suspect *s);

/* This node completed a read from a store in @took_ns. */
void health_store_answered(struct peer_health *h, int64_t took_ns, int64_t now_ns);

/* A read of this node from a store failed. The store may be why the deferred nodes did not deliver, so none of them is judged. */
void health_store_failed(struct peer_health *h);

/* What to report of @node. */
enum health_state health_state_of(const struct peer_health *h, uint64_t node, int64_t now_ns);

#endif
