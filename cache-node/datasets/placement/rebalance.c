/*
 * Moves cached stripes to the nodes that should own them.
 *
 * A node walks its cache and offers what it holds of each stripe, and the owners pull that. This one mechanism serves a join, a
 * drain, new replicas and the repair after a loss. A lost node is given time to come back first, and then gets only what it missed.
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

#include "cache-node/datasets/placement/stripes.h"
#include "cache-node/storage/sidecar.h"
#include "common/base/backoff.h"
#include "common/base/clock.h"
#include "common/base/cpus.h"
#include "common/base/mem.h"
#include "common/cache_options.h"

#define TICK_NS      (500 * NS_PER_MS)     /* at least, between rounds */
#define RATE_LEAST   (UINT64_C(128) << 20) /* bytes a second that a node hands over or restores by default */
#define RATE_PER_CPU (UINT64_C(32) << 20)
#define BATCH        64 /* offers at once */
#define PULL_TIMEOUT_NS (120 * NS_PER_S)
#define RETRY_MAX_NS    (3600 * NS_PER_S)
#define RUNS_MAX        (CACHE_STRIPE_BYTES / SIDECAR_BLOCK_BYTES / 2) /* of cached blocks in one stripe */
#define HASHES_PER_TEST 8                /* that placement_is_home() needs on average among 1,000 nodes */
#define CONFIRM_TRIES   8                /* to hear that pulled ranges have reached a tier */
#define CONFIRM_NS      (10 * NS_PER_MS) /* before the first of those; it doubles */

static_assert(RUNS_MAX <= BATCH, "the offers of a stripe to one node fit a batch");

/* Only the rebalancer's task uses it, except that tests watch the atomic members. */
struct rebalance_state {
	struct ring *settled;  /* a reference; the ring of the last successful pass */
	_Atomic uint64_t seen; /* mark of the newest ring */
	bool draining;         /* this node, in that ring; the mark does not tell if it owns nothing anyway */
	_Atomic int64_t due_ns; /* of the next pass; 0: none is needed */
	int64_t retry_ns;       /* delay after the last failed pass */
	bool offered_all;       /* since the worker started */
	uint64_t failed;        /* offers of the last pass */
	int64_t replicate_ns;   /* new stripes are not looked for before */
	uint64_t writes;        /* changes of the cache, at the last pass */
	int64_t replicated_ns;  /* since 1970; what was cached before was offered to the other replicas */
	uint64_t cursor;        /* of cache_walk(), so that a pass continues where a cancelled one stopped */
	uint64_t left_bytes;    /* that the last pass for a new ring could not offer to anybody */
	uint64_t *absent;       /* owned; ids of the nodes of `settled` that a later ring has lacked */
	size_t absent_count;
};

struct rebalancer {
	struct task task;
	atomic_bool drained;             /* a whole round ended while this node was draining */
	atomic_uint_fast64_t failed;     /* offers in that round */
	atomic_uint_fast64_t left_bytes; /* in that round */
	atomic_uint_fast64_t moved_bytes;
};

static struct rebalance_state *state_of(const struct node_dataset *d)
{
	return d->parts[PART_REBALANCE];
}

static struct rebalancer *rebalancer_of(const struct datasets *all)
{
	return all->parts[PART_REBALANCE];
}

struct pass {
	struct node_dataset *dataset;
	struct rebalance_state *state;
	const struct ring *ring;
	struct ring_change change; /* since the last successful pass */
	uint32_t *returned;        /* owned; the nodes of the ring that were absent since then */
	size_t returned_count;
	bool moves;             /* the ring changed; else the pass only creates replicas */
	bool offers_all;        /* also to nodes that owned the stripe before */
	bool restores;          /* loads the stripes that this node inherits */
	uint64_t unknown_bytes; /* of objects whose sidecars do not say which file they belong to */
	uint64_t unshared_bytes;
	uint64_t config;            /* of the version whose manifest is scanned */
	struct peer_request listed; /* the file that this scan is at */
	uint64_t listed_base;       /* and the offset of its object */
	uint64_t rate;              /* bytes a second */
	uint64_t batch_bytes;
	size_t count;
	struct peer_exchange offers[BATCH];
	struct {
		bool continues; /* the stripe and node of the offer before */
		bool drop;      /* once all offers of the stripe to that node are taken */
		char key[SOURCE_KEY_MAX + 1];
	} items[BATCH];
};

/* The cached ranges of a stripe, as offsets in the file. */
struct runs {
	size_t count;
	struct {
		uint64_t offset;
		uint32_t length;
	} items[RUNS_MAX];
};

static void pause_pass(const struct pass *p, int64_t ns)
{
	(void)cancel_sleep_until(&rebalancer_of(p->dataset->all)->task.cancel, clock_mono_ns() + ns);
}

static bool is_taken(const struct peer_exchange *x)
{
	return x->result == PEER_PRESENT || (x->result == PEER_OK && x->call.request.kind == PEER_PULL);
}

static void exchange(struct pass *p, struct peer_exchange *offers, size_t count)
{
	peers_exchange(p->dataset->all->config.peers, offers, count);
	for (size_t i = 0; i < count; i++)
		offers[i].reply = mem_free(offers[i].reply);
}

/* A pulled range is answered before it is written, and a full node may never write it. */
static void confirm_ranges(struct pass *p)
{
	for (size_t i = 0, tries = 0; i < p->count; i++)
		while (p->offers[i].result == PEER_OK && !is_taken(&p->offers[i]) && tries < CONFIRM_TRIES) {
			exchange(p, &p->offers[i], 1);
			if (p->offers[i].result == PEER_OK)
				pause_pass(p, backoff_after(++tries, CONFIRM_NS, INT64_MAX));
		}
}

static void flush(struct pass *p)
{
	int64_t began_ns = clock_mono_ns();
	uint64_t sent = 0, moved = 0;
	bool pulled[BATCH] = {false}, all_taken = true;

	exchange(p, p->offers, p->count);
	for (size_t i = 0; i < p->count; i++)
		pulled[i] = p->offers[i].result == PEER_OK;
	confirm_ranges(p);
	for (size_t i = 0; i < p->count; i++) {
		const struct peer_exchange *x = &p->offers[i];
		sent += pulled[i] ? x->call.request.length : 0;
		moved += pulled[i] && is_taken(x) ? x->call.request.length : 0;
		all_taken = is_taken(x) && (all_taken || !p->items[i].continues);
		if (i + 1 < p->count && p->items[i + 1].continues)
			continue;
		bool owner_is_older = x->result == PEER_REFUSED && x->call.request.kind == PEER_PULL_RANGE;
		p->state->failed += !all_taken && !owner_is_older; /* it takes only whole stripes */
		if (all_taken && p->items[i].drop)
			objects_drop_stripe(p->dataset, &x->call.request);
	}
	p->count = p->batch_bytes = 0;
	(void)atomic_fetch_add(&rebalancer_of(p->dataset->all)->moved_bytes, moved);
	pause_pass(p, (int64_t)(sent * NS_PER_S / p->rate) - (clock_mono_ns() - began_ns));
}

static void offer(struct pass *p, const struct peer_request *file, const struct runs *runs, uint32_t node,
		  bool drop)
{
	/* A batch is sent at once, and takes about a quarter of a second. */
	if (p->count + runs->count > BATCH || p->batch_bytes >= p->rate / 4)
		flush(p);
	for (size_t n = 0; n < runs->count; n++) {
		size_t i = p->count++;
		struct peer_request q = *file;
		q.offset = runs->items[n].offset;
		q.length = runs->items[n].length;
		q.kind = q.length == stripe_bytes(q.size, q.offset / CACHE_STRIPE_BYTES) ? PEER_PULL
											 : PEER_PULL_RANGE;
		q.dataset = p->ring->dataset;
		q.node = p->ring->members->weights[PEER_SELF].id;
		q.key = memcpy(p->items[i].key, q.key, strlen(q.key) + 1);
		p->offers[i] = (struct peer_exchange){.node = p->ring->members->list->nodes[node],
						      .call = {.request = q, .timeout_ns = PULL_TIMEOUT_NS}};
		p->items[i].continues = n > 0;
		p->items[i].drop = drop;
		p->batch_bytes += q.length;
	}
}

static struct runs whole_stripe(const struct peer_request *file, uint64_t stripe)
{
	return (struct runs){1, {{stripe * CACHE_STRIPE_BYTES, (uint32_t)stripe_bytes(file->size, stripe)}}};
}

/* @o starts at offset @base of the file. */
static struct runs cached_runs(struct cache_object *o, uint64_t base, const struct peer_request *file,
			       uint64_t stripe)
{
	uint64_t start = stripe * CACHE_STRIPE_BYTES, end = start + stripe_bytes(file->size, stripe);
	struct runs runs = {.count = 0};
	bool in_run = false;

	for (uint64_t at = start; at < end; at += SIDECAR_BLOCK_BYTES) {
		uint32_t length = (uint32_t)MIN(end - at, SIDECAR_BLOCK_BYTES);
		bool cached = cache_has_range(o, at - base, length);
		if (cached && !in_run)
			runs.items[runs.count++].offset = at;
		if (cached)
			runs.items[runs.count - 1].length += length;
		in_run = cached;
	}
	return runs;
}

static bool owned_before(const struct pass *p, const struct peer_request *file, uint64_t stripe,
			 uint32_t node)
{
	const struct ring *old = p->state->settled;
	struct ring_order o;

	ring_rank(old, &file->file, stripe, &o);
	for (size_t i = 0; i < o.count; i++)
		if (o.owns[i] && old->members->weights[o.nodes[i]].id == p->ring->members->weights[node].id)
			return true;
	return false;
}

static bool was_absent(const struct rebalance_state *s, uint64_t id)
{
	for (size_t i = 0; i < s->absent_count; i++)
		if (s->absent[i] == id)
			return true;
	return false;
}

/* Whether this node may have cached the stripe in place of the owner of rank @i. */
static bool stood_in_for(const struct pass *p, const struct ring_order *o, size_t i)
{
	bool stood_in = i < o->self && o->self < o->count && !ring_owns(o);

	for (size_t n = 0; stood_in && n < o->self; n++)
		stood_in = was_absent(p->state, p->ring->members->weights[o->nodes[n]].id);
	return stood_in;
}

static void offer_stripe(struct pass *p, const struct peer_request *file, uint64_t stripe,
			 const struct runs *runs, const struct cache_entry *e)
{
	struct ring_order o;

	ring_rank(p->ring, &file->file, stripe, &o);
	bool owner = ring_owns(&o), replicates = owner && e->used_ns >= p->state->replicated_ns;
	for (size_t i = 0; i < o.count; i++)
		if (o.owns[i] && i != o.self &&
		    (replicates || (p->moves && (p->offers_all || stood_in_for(p, &o, i) ||
						 !owned_before(p, file, stripe, o.nodes[i])))))
			offer(p, file, runs, o.nodes[i], !owner && i == 0 && e->size != file->size);
}

static bool ring_changed(const struct pass *p)
{
	CLEANUP(ring_unref) struct ring *now = node_dataset_ring(p->dataset);

	return !now || now->mark != p->ring->mark;
}

/* Offers what is cached of @e, which is @file or one of its stripes. */
static int offer_object(struct pass *p, const struct peer_request *file, const struct cache_entry *e)
{
	CLEANUP(cache_put) struct cache_object *o = NULL;

	if (!e->complete && objects_inspect(p->dataset, file, e, &o) != 0) {
		p->state->failed++;
		return 0;
	}
	for (uint64_t i = e->base / CACHE_STRIPE_BYTES; i < stripe_count(e->base + e->size); i++) {
		const struct runs runs = o ? cached_runs(o, e->base, file, i) : whole_stripe(file, i);
		if (ring_changed(p))
			return -ECANCELED;
		if (runs.count)
			offer_stripe(p, file, i, &runs, e);
	}
	return 0;
}

static bool is_draining(const struct peer_members *m)
{
	return m && m->list->nodes[PEER_SELF]->info->draining;
}

/* Avoids ring_rank(), which hashes every node. That pays only while few nodes have returned, so with many the answer is true. */
static bool may_belong_to_returned(const struct pass *p, const struct hash256 *file, uint64_t stripe)
{
	const struct ring *r = p->ring;

	if (p->returned_count * HASHES_PER_TEST > r->count)
		return true;
	for (size_t n = 0; n < p->returned_count; n++)
		if (placement_is_home(file, ring_span_of(r, stripe), r->members->weights, r->nodes, r->count,
				      r->largest, p->returned[n],
				      r->replicas > 1 ? PLACEMENT_REPLICAS_MAX : 1))
			return true;
	return false;
}

static bool was_cached_for_returned(const struct pass *p, const struct placement_key *key)
{
	for (uint64_t stripe = key->first; stripe < (uint64_t)key->first + key->count; stripe++) {
		struct ring_order o;

		if (!may_belong_to_returned(p, &key->file, stripe))
			continue;
		ring_rank(p->ring, &key->file, stripe, &o);
		if (stood_in_for(p, &o, 0))
			return true;
	}
	return false;
}

/* Whether offer_stripe() may find a node for the object. A drain must see all, to report what stays behind. */
static bool may_move(void *ctx, const struct hash256 *id, const struct placement_key *key, int64_t used_ns)
{
	const struct pass *p = ctx;

	(void)id;
	if (is_draining(p->ring->members) ||
	    (p->ring->replicas > 1 && (p->offers_all || used_ns >= p->state->replicated_ns)))
		return true;
	if (!p->offers_all)
		return ring_change_affects(&p->change, key) || was_cached_for_returned(p, key);
	return key->count > 1 || !ring_is_among(p->ring, &key->file, key->first, 1);
}

static int visit_cached(void *ctx, const struct cache_entry *e)
{
	struct pass *p = ctx;
	struct peer_request file;
	enum identity identity = objects_identify(p->dataset, e, &file);

	p->unknown_bytes += identity == IDENTITY_UNKNOWN ? e->bytes : 0;
	p->unshared_bytes += identity == IDENTITY_UNSHARED ? e->bytes : 0;
	return identity == IDENTITY_SHARED ? offer_object(p, &file, e) : 0;
}

/* An object of pass.listed, which the walk has offered already unless it could not identify it. */
static int visit_listed(void *ctx, const struct cache_entry *e)
{
	struct pass *p = ctx;
	struct cache_entry known = *e;

	if (!e->size || objects_identify(p->dataset, e, &(struct peer_request){0}) != IDENTITY_UNKNOWN)
		return 0;
	p->unknown_bytes -= MIN(p->unknown_bytes, e->bytes);
	known.base = p->listed_base;
	return offer_object(p, &p->listed, &known);
}

static void restore_stripe(struct pass *p, uint64_t stripe)
{
	const struct runs runs = whole_stripe(&p->listed, stripe);
	struct ring_order o;

	if (!ring_is_among(p->ring, &p->listed.file, stripe,
			   p->ring->replicas > 1 ? PLACEMENT_REPLICAS_MAX : 1))
		return;
	ring_rank(p->ring, &p->listed.file, stripe, &o);
	if (ring_owns(&o) && !owned_before(p, &p->listed, stripe, PEER_SELF))
		offer(p, &p->listed, &runs, PEER_SELF, false);
}

static int visit_file(void *ctx, const struct manifest_found *f)
{
	struct pass *p = ctx;
	struct cache *cache = p->dataset->all->config.cache;
	struct peer_request *q = &p->listed;
	size_t key_len;
	bool shared;

	*q = (struct peer_request){.key = manifest_key(f, &key_len),
				   .config = p->config,
				   .source = f->e.source,
				   .validator = f->e.validator,
				   .size = f->e.size};
	if (f->e.type != MANIFEST_FILE || !q->size ||
	    node_dataset_file_id(p->dataset, p->config, f, &q->file, &shared) != 0 || !shared)
		return 0;
	p->listed_base = 0;
	int r = p->unknown_bytes ? cache_visit(cache, &q->file, visit_listed, p) : 0;
	for (uint64_t i = 0; !r && i < stripe_count(q->size); i++) {
		const struct hash256 id = stripe_id(&q->file, q->size, i);
		p->listed_base = i * CACHE_STRIPE_BYTES;
		if (p->unknown_bytes && q->size > CACHE_STRIPE_BYTES)
			r = cache_visit(cache, &id, visit_listed, p);
		if (p->restores)
			restore_stripe(p, i);
	}
	return r || !ring_changed(p) ? r : -ECANCELED;
}

/* Nobody knows what a lost node held. This node's own stripes are a random sample: if all are cached, so was the dataset. */
static bool was_pinned_and_cached(struct node_dataset *d, const struct catalog_head *head)
{
	struct usage u;

	(void)pthread_mutex_lock(&d->lock);
	bool pinned = d->set->spec->cache.pin;
	(void)pthread_mutex_unlock(&d->lock);
	if (!pinned || usage_count(d, head, state_of(d)->settled, true, &u) != 0 ||
	    u.primary < u.primary_total)
		return false;
	return u.primary || usage_has_holders(d);
}

/* Only the manifest names what a lost node may have held, and the files of objects that older versions cached. */
static int scan_manifest(struct pass *p)
{
	CLEANUP(manifest_free) struct manifest *m = NULL;
	struct node_dataset *d = p->dataset;
	struct catalog_head head;

	(void)pthread_mutex_lock(&d->lock);
	bool held = !d->detached && versions_shown(d, &head, NULL) == 0;
	(void)pthread_mutex_unlock(&d->lock);
	if (!held)
		return 0;
	p->config = head.config;
	p->restores = ring_lost_a_node(p->state->settled, p->ring) && was_pinned_and_cached(d, &head);
	if (!p->restores && !p->unknown_bytes)
		return 0;
	int r = dataset_open_manifest(d, &head.root, &m);
	return r ? r : manifest_scan(m, 0, UINT64_MAX, visit_file, p);
}

static uint64_t handover_rate(const struct cache_options *o)
{
	return o && o->handover_rate ? o->handover_rate : MAX(cpus_available() * RATE_PER_CPU, RATE_LEAST);
}

static int walk_cache(struct pass *p)
{
	struct cache_walk walk = {.dataset = p->dataset->number,
				  .since_ns = p->moves ? INT64_MIN : p->state->replicated_ns,
				  .cursor = p->state->cursor,
				  .selects = may_move,
				  .visit = visit_cached,
				  .ctx = p};

	p->returned = mem_calloc(p->state->absent_count + 1, sizeof *p->returned);
	if (!p->returned)
		return -ENOMEM;
	for (size_t i = 0; i < p->ring->count && p->returned_count < p->state->absent_count; i++) {
		uint32_t node = p->ring->nodes[i].node;
		if (node != PEER_SELF && was_absent(p->state, p->ring->members->weights[node].id))
			p->returned[p->returned_count++] = node;
	}
	ring_change_init(&p->change, p->state->settled, p->ring);
	int r = cache_walk(p->dataset->all->config.cache, &walk);
	ring_change_done(&p->change);
	p->returned = mem_free(p->returned);
	p->state->cursor = walk.cursor;
	return r;
}

static int run_pass(struct node_dataset *d, const struct ring *ring, bool moves, bool holds_any)
{
	struct rebalance_state *s = state_of(d);
	int64_t began_ns = clock_wall_ns();
	struct pass *p = mem_calloc(1, sizeof *p);
	int r = 0;

	if (!p)
		return -ENOMEM;
	p->dataset = d;
	p->state = s;
	p->ring = ring;
	p->moves = moves;
	p->rate = handover_rate(d->all->config.options);
	p->offers_all = !s->offered_all || is_draining(ring->members);
	if (holds_any && ring->members->list->n_nodes > 1)
		r = walk_cache(p);
	if (!r && moves)
		r = scan_manifest(p);
	flush(p);
	if (!r && !s->failed)
		s->replicated_ns = began_ns;
	if (moves)
		s->left_bytes = ring->count ? p->unknown_bytes + p->unshared_bytes : UINT64_MAX;
	(void)mem_free(p);
	return r;
}

/* The totals of one round over all datasets. */
struct round {
	uint64_t failed, left_bytes;
	int64_t next_ns; /* when another round is needed */
	bool has_members;
};

static void notify_rebalanced(struct node_dataset *d)
{
	LOCK_GUARD(&d->lock);
	dataset_notify(d, DATASET_REBALANCED);
}

static void forget_settled(struct node_dataset *d)
{
	struct rebalance_state *s = state_of(d);

	s->settled = ring_unref(s->settled);
	s->absent = mem_free(s->absent);
	s->absent_count = 0;
}

/* Others cache the stripes of an absent node. Once it is back, the rings no longer differ in it. */
static void note_absent(struct rebalance_state *s, const struct ring *ring)
{
	if (!s->absent && !(s->absent = mem_calloc(s->settled->count + 1, sizeof *s->absent)))
		s->offered_all = false;
	/* Both rings usually have the same order, so each search goes on where the last one ended. */
	for (size_t i = 0, at = 0; s->absent && i < s->settled->count; i++) {
		uint64_t id = s->settled->members->weights[s->settled->nodes[i].node].id;
		size_t tried = 0;

		for (; tried < ring->count && ring->members->weights[ring->nodes[at].node].id != id; tried++)
			at = (at + 1) % ring->count;
		if (tried == ring->count && !was_absent(s, id))
			s->absent[s->absent_count++] = id;
	}
}

static void schedule(struct node_dataset *d, struct ring *ring, int64_t now_ns)
{
	struct rebalance_state *s = state_of(d);
	/* After a start this node cannot tell who is missing. */
	bool waits = !is_draining(ring->members) && (!s->settled || ring_lost_a_node(s->settled, ring));

	if (!s->settled) {
		s->settled = ring_ref(ring);
		notify_rebalanced(d);
	}
	if (waits)
		note_absent(s, ring);
	s->draining = is_draining(ring->members);
	s->retry_ns = 0;
	s->due_ns = now_ns + (waits ? d->all->config.repair_delay_ns : 0);
	s->seen = ring->mark;
}

static void rebalance_dataset(void *ctx, struct node_dataset *d)
{
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(d);
	struct rebalance_state *s = state_of(d);
	struct round *round = ctx;
	struct cache_dataset_stats held;
	int64_t now_ns = clock_mono_ns();

	if (!ring) {
		round->next_ns = round->has_members ? TASK_NOW : round->next_ns; /* memory ran out */
		return;
	}
	if (!s->settled || ring->mark != s->seen || is_draining(ring->members) != s->draining)
		schedule(d, ring, now_ns);
	cache_dataset_stats_get(d->all->config.cache, d->number, &held);
	bool moves = s->due_ns && now_ns >= s->due_ns;
	if (moves || (ring->replicas > 1 && held.writes + held.cached_bytes != s->writes &&
		      now_ns >= s->replicate_ns && ring->mark == s->settled->mark)) {
		s->writes = held.writes + held.cached_bytes;
		s->failed = 0;
		if (run_pass(d, ring, moves, held.cached_bytes > 0) != 0)
			s->failed++;
		s->replicate_ns = clock_mono_ns() + MIN(4 * (clock_mono_ns() - now_ns), 60 * NS_PER_S);
		if (s->failed) {
			s->retry_ns = backoff_next(s->retry_ns, TICK_NS, RETRY_MAX_NS);
			s->due_ns = s->replicate_ns = clock_mono_ns() + s->retry_ns;
		} else if (moves) {
			forget_settled(d);
			s->settled = ring_ref(ring);
			s->offered_all = true;
			s->due_ns = s->retry_ns = 0;
		}
	}
	if (moves)
		notify_rebalanced(d);
	round->failed += is_draining(ring->members) && ring->has_self ? held.cached_objects : s->failed;
	round->left_bytes += MIN(s->left_bytes, held.cached_bytes);
	/* The cache does not report new stripes, so those that need replicas are polled for. */
	round->next_ns = MIN(round->next_ns, ring->replicas > 1 ? TASK_NOW : due_or_never(s->due_ns));
}

static int64_t run_round(void *datasets)
{
	struct datasets *all = datasets;
	struct rebalancer *r = rebalancer_of(all);
	CLEANUP(peer_members_unref) struct peer_members *m = peers_members(all->config.peers);
	struct round round = {.next_ns = is_draining(m) ? TASK_NOW : TASK_NEVER, .has_members = m != NULL};
	struct cache_stats cache;

	cache_stats_get(all->config.cache, &cache);
	if (!cache.restore_ns) /* what the tiers hold is not known yet */
		return clock_mono_ns() + TICK_NS;
	if (!is_draining(m))
		r->drained = false;
	datasets_each_unlocked(all, rebalance_dataset, &round);
	r->failed = round.failed;
	r->left_bytes = round.left_bytes;
	r->drained = is_draining(m);
	return MAX(round.next_ns, clock_mono_ns() + TICK_NS);
}

void rebalance_wake(struct datasets *all)
{
	task_wake_at(&rebalancer_of(all)->task, clock_mono_ns() + TICK_NS);
}

void datasets_drain_status(struct datasets *all, Larder__V1__DrainReply *ret)
{
	const struct rebalancer *r = rebalancer_of(all);

	ret->finished = r->drained;
	ret->failed_stripes = r->failed;
	ret->left_bytes = r->left_bytes;
	ret->moved_bytes = r->moved_bytes;
}

uint64_t rebalance_seen_mark(const struct node_dataset *d)
{
	return state_of(d)->seen;
}

bool rebalance_hurry(struct node_dataset *d)
{
	int64_t due_ns = state_of(d)->due_ns;

	if (due_ns && atomic_compare_exchange_strong(&state_of(d)->due_ns, &due_ns, TASK_NOW))
		rebalance_wake(d->all);
	return due_ns != 0;
}

/* With a peer cache the datasets live as long as the process, so the task never stops. */
static int start_task(struct datasets *all)
{
	const struct task_config config = {.name = "rebalance", .run = run_round, .ctx = all};

	return all->config.peers ? task_start(&rebalancer_of(all)->task, &config, clock_mono_ns() + TICK_NS)
				 : 0;
}

const struct dataset_part rebalance_part = {.size = sizeof(struct rebalance_state),
					    .shared_size = sizeof(struct rebalancer),
					    .destroy = forget_settled,
					    .start_shared = start_task};
