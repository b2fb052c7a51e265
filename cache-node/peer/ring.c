#include "cache-node/peer/ring.h"

#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"

#define FILLERS_MAX   3 /* the best nodes, of which the first that responds reads the store */
#define FORMER_OWNERS 2 /* nodes after this one that are searched before the store */

struct selection {
	char *const *labels;
	size_t count;
	bool own_zone;
};

static bool is_selected(const struct peer_members *members, uint32_t node, const struct selection *s)
{
	const Larder__V1__ClusterNode *n = members->list->nodes[node];

	if (s->own_zone && strcmp(members->zones[node], members->zones[PEER_SELF]) != 0)
		return false;
	for (size_t i = 0; i < s->count; i++) {
		bool found = false;
		for (size_t j = 0; j < n->info->n_labels && !found; j++)
			found = strcmp(n->info->labels[j], s->labels[i]) == 0;
		if (!found)
			return false;
	}
	return n->capacity_bytes > 1; /* a node without tiers registers with 1 */
}

static bool has_staying_node(const struct peer_members *members, const struct selection *s)
{
	for (uint32_t i = 0; i < members->list->n_nodes; i++)
		if (!members->list->nodes[i]->info->draining && is_selected(members, i, s))
			return true;
	return false;
}

struct ring *ring_new(struct peer_members *members, const char *dataset, char *const *selector,
		      size_t selector_count, uint32_t replicas, bool by_zone)
{
	const Larder__V1__Changes *list = members->list;
	struct ring *r = mem_calloc(1, sizeof *r + list->n_nodes * sizeof *r->nodes);
	static const uint8_t key[16];

	if (!r)
		return NULL;
	atomic_init(&r->refs, 1);
	r->nodes = (struct placement_rank *)(r + 1);
	r->members = peer_members_ref(members);
	(void)snprintf(r->dataset, sizeof r->dataset, "%s", dataset);
	r->replicas = MIN(MAX(replicas, 1u), (uint32_t)PLACEMENT_REPLICAS_MAX);
	r->span_stripes = 1;
	r->mark = r->replicas;
	struct selection s = {selector, selector_count, by_zone};
	s.own_zone = by_zone && has_staying_node(members, &s);
	/* If not, draining nodes keep their stripes: there is nowhere to move them. */
	bool any_stays = has_staying_node(members, &s);
	for (uint32_t i = 0; i < list->n_nodes; i++) {
		const Larder__V1__ClusterNode *n = list->nodes[i];
		if ((any_stays && n->info->draining) || !is_selected(members, i, &s))
			continue;
		uint8_t facts[24];
		put_le64(facts, n->id);
		put_le64(facts + 8, n->capacity_bytes);
		put_le64(facts + 16, siphash24(key, members->zones[i], strlen(members->zones[i])));
		r->mark += siphash24(key, facts, sizeof facts);
		r->nodes[r->count++].node = i;
		r->capacity += MIN(n->capacity_bytes, UINT64_MAX - r->capacity);
		r->largest = MAX(r->largest, n->capacity_bytes);
		r->has_self |= i == PEER_SELF;
	}
	for (uint32_t i = 0; i < list->n_nodes; i++)
		if (any_stays && list->nodes[i]->info->draining && is_selected(members, i, &s))
			r->nodes[r->count + r->draining++].node = i;
	r->mark = 2 * r->mark + ring_is_striped(r);
	return r;
}

struct ring *ring_derive(struct ring *base, const char *dataset, uint32_t replicas)
{
	struct ring *r = mem_alloc(sizeof *r);

	if (!r)
		return NULL;
	replicas = MIN(MAX(replicas, 1u), (uint32_t)PLACEMENT_REPLICAS_MAX);
	*r = (struct ring){.refs = 1,
			   .members = peer_members_ref(base->members),
			   .replicas = replicas,
			   .span_stripes = base->span_stripes,
			   .mark = base->mark + 2 * (uint64_t)replicas - 2 * (uint64_t)base->replicas,
			   .capacity = base->capacity,
			   .largest = base->largest,
			   .has_self = base->has_self,
			   .count = base->count,
			   .draining = base->draining,
			   .nodes = base->nodes,
			   .base = ring_ref(base)};
	(void)snprintf(r->dataset, sizeof r->dataset, "%s", dataset);
	return r;
}

void ring_set_span(struct ring *r, uint64_t span_bytes)
{
	r->span_stripes = (uint32_t)MAX(span_bytes / CACHE_STRIPE_BYTES, UINT64_C(1));
	r->mark += (uint64_t)(r->span_stripes - 1) << 32;
}

struct ring *ring_ref(struct ring *r)
{
	if (r)
		(void)atomic_fetch_add(&r->refs, 1);
	return r;
}

struct ring *ring_unref(struct ring *r)
{
	while (r && atomic_fetch_sub(&r->refs, 1) == 1) {
		struct ring *base = r->base;
		(void)peer_members_unref(r->members);
		(void)mem_free(r);
		r = base;
	}
	return NULL;
}

static bool same_zone(const struct ring *r, uint32_t a, uint32_t b)
{
	return strcmp(r->members->zones[a], r->members->zones[b]) == 0;
}

void ring_rank(const struct ring *r, const struct hash256 *file, uint64_t stripe, struct ring_order *ret)
{
	uint32_t owners = 0;

	*ret = (struct ring_order){.count = 0};
	ret->count = placement_homes(file, ring_span_of(r, stripe), r->members->weights, r->nodes, r->count,
				     PLACEMENT_REPLICAS_MAX, ret->nodes);
	while (ret->self < ret->count && ret->nodes[ret->self] != PEER_SELF)
		ret->self++;
	for (size_t i = 0; i < ret->count && owners < r->replicas; i++) {
		ret->owns[i] = true;
		for (size_t j = 0; j < i; j++)
			ret->owns[i] &= !same_zone(r, ret->nodes[i], ret->nodes[j]);
		owners += ret->owns[i];
	}
	for (size_t i = 0; i < ret->count && owners < r->replicas; i++) {
		owners += !ret->owns[i];
		ret->owns[i] = true;
	}
}

bool ring_is_among(const struct ring *r, const struct hash256 *file, uint64_t stripe, uint32_t top)
{
	return r->has_self && placement_is_home(file, ring_span_of(r, stripe), r->members->weights, r->nodes,
						r->count, r->largest, PEER_SELF, top);
}

/* ---- changes ---- */

static uint64_t id_at(const struct ring *r, uint32_t node)
{
	return r->members->weights[node].id;
}

/* Whether @node of @r is eligible in @other, and equal there. Nodes keep their order, so the search starts at the last match. */
static bool is_also_in(const struct ring *r, uint32_t node, const struct ring *other, size_t *hint)
{
	for (size_t n = 0; n < other->count; n++) {
		size_t i = (*hint + n) % other->count;
		uint32_t twin = other->nodes[i].node;
		if (id_at(other, twin) != id_at(r, node))
			continue;
		*hint = i;
		return other->members->weights[twin].share_bytes == r->members->weights[node].share_bytes &&
		       strcmp(other->members->zones[twin], r->members->zones[node]) == 0;
	}
	return false;
}

static void add_differences(struct ring_change *c, const struct ring *r, const struct ring *other)
{
	for (size_t i = 0, hint = 0; i < r->count; i++)
		if (!is_also_in(r, r->nodes[i].node, other, &hint))
			c->nodes[c->count++] = (struct ring_difference){r, r->nodes[i].node};
}

void ring_change_init(struct ring_change *c, const struct ring *old, const struct ring *now)
{
	*c = (struct ring_change){.old = old, .now = now};
	if (old->replicas != now->replicas || old->span_stripes != now->span_stripes ||
	    old->largest != now->largest) /* which scales all weights */
		return;
	c->nodes = mem_resize(NULL, old->count + now->count, sizeof *c->nodes);
	if (!c->nodes)
		return;
	add_differences(c, now, old);
	add_differences(c, old, now);
}

void ring_change_done(struct ring_change *c)
{
	c->nodes = mem_free(c->nodes);
}

static void list_owners(const struct ring *r, const struct hash256 *file, uint64_t stripe,
			uint64_t ret[PLACEMENT_REPLICAS_MAX])
{
	struct ring_order o;

	ring_rank(r, file, stripe, &o);
	for (size_t i = 0; i < o.count; i++)
		if (o.owns[i])
			*ret++ = id_at(r, o.nodes[i]);
}

static bool has_other_owners(const struct ring_change *c, const struct hash256 *file, uint64_t stripe)
{
	uint64_t before[PLACEMENT_REPLICAS_MAX] = {0}, after[PLACEMENT_REPLICAS_MAX] = {0};
	bool may_have = !c->nodes;

	for (size_t i = 0; i < c->count && !may_have; i++) {
		const struct ring *r = c->nodes[i].ring;
		may_have = placement_is_home(file, ring_span_of(r, stripe), r->members->weights, r->nodes,
					     r->count, r->largest, c->nodes[i].node,
					     r->replicas > 1 ? PLACEMENT_REPLICAS_MAX : 1);
	}
	if (!may_have)
		return false;
	list_owners(c->old, file, stripe, before);
	list_owners(c->now, file, stripe, after);
	return memcmp(before, after, sizeof before) != 0;
}

bool ring_change_affects(const struct ring_change *c, const struct placement_key *key)
{
	for (uint64_t i = 0; i < key->count; i++)
		if (has_other_owners(c, &key->file, key->first + i))
			return true;
	return false;
}

bool ring_lost_a_node(const struct ring *old, const struct ring *now)
{
	size_t members = now->members->list->n_nodes;

	for (size_t i = 0, at = 0; i < old->count; i++) {
		size_t tried = 0;
		for (; tried < members && id_at(now, (uint32_t)at) != id_at(old, old->nodes[i].node); tried++)
			at = (at + 1) % members;
		if (tried == members)
			return true;
	}
	return false;
}

/* ---- routes ---- */

struct steps {
	const struct ring *ring;
	uint64_t failed; /* id of a node to leave out */
	struct ring_step *list;
	size_t count;
};

static void add(struct steps *s, uint32_t node, enum peer_kind kind)
{
	for (size_t i = 0; i < s->count; i++)
		if (s->list[i].node == node)
			return;
	if (s->count < RING_STEPS_MAX && (node != PEER_SELF || kind == PEER_READ) &&
	    s->ring->members->weights[node].id != s->failed)
		s->list[s->count++] = (struct ring_step){node, kind};
}

/* An owner in this node's zone. Readers spread over them by their own ids. */
static void add_nearest(struct steps *s, const struct ring_order *o)
{
	uint32_t near[PLACEMENT_REPLICAS_MAX];
	size_t count = 0;

	for (size_t i = 0; i < o->self; i++)
		if (o->owns[i] && same_zone(s->ring, o->nodes[i], PEER_SELF))
			near[count++] = o->nodes[i];
	if (count)
		add(s, near[s->ring->members->weights[PEER_SELF].id % count], PEER_READ);
}

/* The nodes that may have the stripe although it is this node's turn to fetch it. */
static void add_holders(struct steps *s, const struct ring_order *o, const struct hash256 *file,
			uint64_t stripe)
{
	const struct ring *r = s->ring;
	uint32_t draining[FORMER_OWNERS];
	size_t count = placement_homes(file, ring_span_of(r, stripe), r->members->weights,
				       r->nodes + r->count, r->draining, FORMER_OWNERS, draining);

	for (size_t i = 0; i < count; i++)
		add(s, draining[i], PEER_READ_CACHED);
	for (size_t i = 0; i < o->count; i++)
		if (o->owns[i] || (i > o->self && i <= o->self + FORMER_OWNERS))
			add(s, o->nodes[i], PEER_READ_CACHED);
}

size_t ring_route(const struct ring *r, const struct cache_route *route, uint64_t stripe, bool whole,
		  struct ring_step ret[RING_STEPS_MAX])
{
	struct steps s = {.ring = r, .failed = route->failed, .list = ret};
	struct ring_order o;

	ring_rank(r, &route->file, stripe, &o);
	if (whole && ring_owns(&o)) {
		add(&s, PEER_SELF, PEER_READ);
		return s.count;
	}
	for (uint32_t i = 0; route->holder && i < r->members->list->n_nodes; i++)
		if (r->members->weights[i].id == route->holder)
			add(&s, i, PEER_READ_CACHED);
	if (!ring_owns(&o))
		add_nearest(&s, &o);
	for (size_t i = 0; i < MIN(o.self, (size_t)FILLERS_MAX); i++)
		add(&s, o.nodes[i], PEER_READ);
	if (whole && o.self < MIN(o.count, (size_t)FILLERS_MAX))
		add(&s, PEER_SELF, PEER_READ);
	else
		add_holders(&s, &o, &route->file, stripe);
	return s.count;
}

bool ring_is_filler(const struct ring *r, const struct hash256 *file, uint64_t stripe)
{
	struct ring_order o;

	ring_rank(r, file, stripe, &o);
	return o.self < MIN(o.count, (size_t)FILLERS_MAX);
}

size_t ring_add_substitutes(const struct ring *r, const struct hash256 *file, uint64_t stripe,
			    struct ring_step steps[RING_STEPS_MAX], size_t count)
{
	struct ring_order o;

	ring_rank(r, file, stripe, &o);
	for (size_t i = o.self + 1; i < MIN(o.count, (size_t)FILLERS_MAX + 1) && count < RING_STEPS_MAX; i++)
		steps[count++] = (struct ring_step){o.nodes[i], PEER_READ};
	return count;
}
