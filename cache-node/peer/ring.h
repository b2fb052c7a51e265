/*
 * ring - which nodes own the stripes of a dataset, and whom a node asks for one (docs/design/peer-cache.md). Pure.
 *
 * Rendezvous hashing ranks the eligible nodes for each stripe. The first is the primary owner, which alone reads the store. A node
 * waits only for nodes that rank before it, so requests cannot wait for each other in a cycle.
 */
#ifndef CACHE_NODE_PEER_RING_H
#define CACHE_NODE_PEER_RING_H

#include <stdatomic.h>

#include "cache-node/peer/members.h"
#include "cache-node/peer/wire.h"
#include "cache-node/storage/config.h"

#define RING_STEPS_MAX 12

/* Immutable but for the atomic fields, and reference-counted. */
struct ring {
	atomic_uint refs;
	struct peer_members *members; /* a reference */
	char dataset[PEER_DATASET_MAX + 1];
	uint32_t replicas;        /* 1 to PLACEMENT_REPLICAS_MAX */
	uint32_t span_stripes;    /* so many consecutive stripes have the same owners; at least 1 */
	uint64_t mark;            /* equal on nodes that agree on the placement */
	uint64_t capacity;        /* bytes of the eligible nodes */
	uint64_t largest;         /* capacity of the largest one */
	bool has_self;            /* this node is eligible */
	atomic_uint probe_misses; /* consecutive searches for former owners that found nothing */
	size_t count;             /* eligible nodes: selected, with a tier, not draining */
	size_t draining;          /* nodes that follow those in `nodes`, in the order of the members */
	struct placement_rank *nodes;
	struct ring *base; /* a reference to the ring that owns `nodes`, or NULL */
};

/* @selector: "key=value" labels that an eligible node has. @by_zone: it is also in this node's zone, unless that has none.
 * NULL if memory is exhausted. */
MUST_CHECK struct ring *ring_new(struct peer_members *members, const char *dataset, char *const *selector,
				 size_t selector_count, uint32_t replicas, bool by_zone);

/* A ring with the nodes of @base, which it shares. NULL if memory is exhausted. */
MUST_CHECK struct ring *ring_derive(struct ring *base, const char *dataset, uint32_t replicas);

/* Sets spec.cache.span of a new ring that nobody uses yet. Up to one stripe, it changes nothing. */
void ring_set_span(struct ring *r, uint64_t span_bytes);

/* Both accept NULL; the second returns NULL. */
struct ring *ring_ref(struct ring *r);
struct ring *ring_unref(struct ring *r);
DEFINE_CLEANUP(struct ring *, ring_unref)

/* Whether files are spread in stripes. A single node keeps them whole. Accepts NULL. */
static inline bool ring_is_striped(const struct ring *r)
{
	return r && r->count && r->members->list->n_nodes > 1;
}

/* The number by which a stripe is ranked. */
static inline uint64_t ring_span_of(const struct ring *r, uint64_t stripe)
{
	return stripe / r->span_stripes;
}

/* The best nodes for one stripe. */
struct ring_order {
	uint32_t nodes[PLACEMENT_REPLICAS_MAX]; /* indexes of members */
	bool owns[PLACEMENT_REPLICAS_MAX];
	size_t count;
	size_t self; /* rank of this node; `count` if it is not among them */
};

/* Ranks the nodes, and picks the owners from different zones as far as there are any. */
void ring_rank(const struct ring *r, const struct hash256 *file, uint64_t stripe, struct ring_order *ret);

/* Whether this node is among the best @top for a stripe. In a large cluster that is far cheaper than ring_rank(). */
bool ring_is_among(const struct ring *r, const struct hash256 *file, uint64_t stripe, uint32_t top);

static inline bool ring_owns(const struct ring_order *o)
{
	return o->self < o->count && o->owns[o->self];
}

static inline bool ring_is_primary(const struct ring_order *o)
{
	return o->count && o->self == 0;
}

/* The difference between two rings of a dataset, which it borrows. */
struct ring_change {
	const struct ring *old, *now;
	struct ring_difference {
		const struct ring *ring;
		uint32_t
			node; /* is eligible in that ring, and not with the same weight and zone in the other */
	} *nodes;             /* owned; NULL: any stripe may have other owners */
	size_t count;
};

/* The first cannot fail; the second frees its memory. */
void ring_change_init(struct ring_change *c, const struct ring *old, const struct ring *now);
void ring_change_done(struct ring_change *c);

/* Whether a stripe of @key has other owners now, or the same in another order. Most take a few hashes for each changed node. */
bool ring_change_affects(const struct ring_change *c, const struct placement_key *key);

/* Whether a node that is eligible in @old is no member in @now. */
bool ring_lost_a_node(const struct ring *old, const struct ring *now);

struct ring_step {
	uint32_t node; /* PEER_SELF: this node's own stripe object */
	enum peer_kind kind;
};

/* Lists whom to ask for a stripe of the object of @route, in order; after them comes the store. @whole: the object is a whole file
 * of several stripes. Returns the number of steps. */
size_t ring_route(const struct ring *r, const struct cache_route *route, uint64_t stripe, bool whole,
		  struct ring_step ret[RING_STEPS_MAX]);

/* Whether this node is among those that may read the stripe from the store for others. */
bool ring_is_filler(const struct ring *r, const struct hash256 *file, uint64_t stripe);

/* For a node that cannot reach the store: appends the fillers that rank after it to the @count steps. Returns the new count. */
size_t ring_add_substitutes(const struct ring *r, const struct hash256 *file, uint64_t stripe,
			    struct ring_step steps[RING_STEPS_MAX], size_t count);

#endif
