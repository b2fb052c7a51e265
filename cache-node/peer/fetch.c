/*
 * Fetches a range for the cache from other nodes, trying the steps of its route in turn and continuing where the last one stopped.
 * It leaves a step that is late, and skips nodes that were (health.h), but never for the store unless it is this node's turn.
 *
 * A shared link cannot pause for one fetch. Data for which the cache has no buffer waits in a bounded overflow area; if
 * that is full too, the call is cancelled and repeated when there is a buffer.
 */
#include <errno.h>
#include <stdatomic.h>
#include <string.h>

#include "cache-node/peer/internal.h"
#include "cache-node/cache/table/stripe.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/source/links.h"
#include "common/workload.h"

#define READ_TIMEOUT_NS  (10 * NS_PER_S) /* of one step without a byte */
#define STEPS_TIMEOUT_NS (20 * NS_PER_S) /* of all steps without a byte */
#define LOAD_TIMEOUT_NS  (60 * NS_PER_S)
#define FIRST_PATIENCE_NS \
	(2 * NS_PER_S) /* before any answer is known to compare with, or the timeout of links */
#define PROBE_TIMEOUT_NS (3 * NS_PER_S)
#define PROBE_MISSES 64u /* after so many vain searches in a row, only one fetch in PROBE_EVERY searches */
#define PROBE_EVERY  16u
#define SPREAD_GROUP_NODES 8u
#define LANES_LEAST        4u /* loops that connect to one node, however large the cluster */

struct fetch {
	struct peer_call call;
	struct peers *peers;
	struct peer_loop *loop;
	struct ring *ring; /* a reference */
	struct loop_task wake;
	atomic_bool cancelled;
	atomic_bool hurried; /* a reader waits for this background fetch */
	uint32_t dataset;
	uint64_t workload; /* that it is charged to */
	const struct source_sink *sink;
	void *ctx;
	bool background;
	bool for_job;    /* as in cache_route */
	bool copies;     /* it may be redirected to another reader */
	bool is_staged;  /* as in cache_route */
	bool cut_off;    /* this node cannot reach the store */
	uint64_t holder; /* as in cache_route */
	uint64_t failed; /* id of the first node that did not deliver; 0: none */
	uint32_t parent; /* index of the reader that is asked in place of the current step; PEER_SELF: none */
	unsigned errors; /* steps that ended with PEER_FAILED or PEER_DENIED */
	struct loop_timer late;
	int64_t called_ns;            /* when the call in progress started ... */
	uint64_t called_at;           /* ... and at which offset */
	uint64_t answers;             /* peer_health.answers then */
	int64_t progress_ns;          /* when the fetch began, or last got bytes or buffers */
	_Atomic uint64_t *node_bytes; /* the called node's entry of peers.received_from ... */
	uint64_t node_bytes_before;   /* ... and its value at the call */
	struct health_suspect suspect;
	struct call_ticket ticket;
	bool has_ticket;         /* it waits at the gate, or has passed it */
	struct loop_timer gated; /* set while it waits there */

	struct ring_step steps[RING_STEPS_MAX];
	size_t step, step_count;
	struct peer_transport *transport;  /* of the call in progress; NULL: there is none */
	uint64_t delivered, received, end; /* offsets in the file */
	bool crosses_zones;                /* the call in progress does */
	bool contended;
	bool paused;       /* a call was cancelled for lack of buffers */
	uint8_t *overflow; /* the last overflow_size bytes of the range, filled up to `received` */
	size_t overflow_size;
};

static void leave_gate(struct fetch *f)
{
	if (f->has_ticket)
		call_gate_leave(&f->peers->gate, &f->ticket, loop_now_ns(f->loop->loop));
	f->has_ticket = false;
	loop_timer_set(f->loop->loop, &f->gated, LOOP_NEVER);
}

static void stop_call(struct fetch *f)
{
	if (f->transport)
		f->transport->cancel(f->transport, &f->call);
	leave_gate(f);
	f->transport = NULL;
	loop_timer_set(f->loop->loop, &f->late, LOOP_NEVER);
}

static void finish(struct fetch *f, int status)
{
	stop_call(f);
	if (status == -EREMOTE && f->suspect.node) {
		LOCK_GUARD(&f->peers->health_lock);
		health_defer(&f->peers->health, &f->suspect);
	}
	(void)atomic_fetch_sub(&f->peers->overflow_bytes, f->overflow_size);
	(void)mem_free(f->overflow);
	f->sink->done(f->ctx, status, NULL);
	loop_unpost(f->loop->loop, &f->wake);
	(void)ring_unref(f->ring);
	(void)mem_free(f);
}

/* Lets the transport receive straight into the cache's buffer. */
static uint8_t *on_space(struct peer_call *call, uint32_t len)
{
	struct fetch *f = (struct fetch *)call;
	size_t room = 0;
	uint8_t *to = f->delivered == f->received ? f->sink->space(f->ctx, &room) : NULL;

	return room >= len ? to : NULL;
}

/* Returns how many bytes the sink took. @checksum is their CRC32C, or NULL. */
static size_t deliver(struct fetch *f, const uint8_t *bytes, size_t len, const uint32_t *checksum)
{
	size_t done = 0, room = 0;

	for (uint8_t *to; done < len && (to = f->sink->space(f->ctx, &room)) != NULL;) {
		size_t n = MIN(room, len - done);
		if (to != bytes + done)
			memcpy(to, bytes + done, n);
		if (checksum && n == len)
			cache_sink_filled(f->sink, f->ctx, n, *checksum);
		else
			f->sink->filled(f->ctx, n);
		done += n;
	}
	f->delivered += done;
	return done;
}

static uint8_t *overflow_at(const struct fetch *f, uint64_t offset)
{
	return f->overflow + f->overflow_size - (f->end - offset);
}

static void on_data(struct peer_call *call, const uint8_t *bytes, uint32_t len)
{
	struct fetch *f = (struct fetch *)call;
	struct peers *p = f->peers;

	if (f->transport == f->loop->network)
		(void)atomic_fetch_add(&p->datasets[f->dataset].received_bytes, len);
	if (f->has_ticket)
		links_count(SHARE_PEERS, f->ticket.party, len, loop_now_ns(f->loop->loop));
	(void)atomic_fetch_add(f->node_bytes, len);
	if (f->crosses_zones)
		(void)atomic_fetch_add(&p->datasets[f->dataset].cross_zone_bytes, len);
	f->progress_ns = loop_now_ns(f->loop->loop);
	/* The pieces of a blob are shorter than the cache's blocks, whose checksums they must not become. */
	const uint32_t *checksum = f->is_staged ? NULL : call->checksum;
	size_t taken = f->delivered == f->received ? deliver(f, bytes, len, checksum) : 0;
	f->received += taken;
	if (taken == len)
		return;
	if (!f->overflow && atomic_load(&p->overflow_bytes) + (f->end - f->received) <= p->overflow_max) {
		f->overflow = mem_alloc(f->end - f->received);
		f->overflow_size = f->overflow ? f->end - f->received : 0;
		(void)atomic_fetch_add(&p->overflow_bytes, f->overflow_size);
	}
	if (!f->overflow) {
		stop_call(f);
		f->paused = true;
		return;
	}
	memcpy(overflow_at(f, f->received), bytes + taken, len - taken);
	f->received += len - taken;
}

static uint64_t id_of(const struct fetch *f, uint32_t node)
{
	return f->ring->members->weights[node].id;
}

/* The current step ended with @result before the range was complete. */
static void next_step(struct fetch *f, enum peer_result result)
{
	if (f->parent != PEER_SELF) { /* back to the owner */
		f->parent = PEER_SELF;
		f->copies = false;
		return;
	}
	const struct ring_step *s = &f->steps[f->step++];
	if (s->kind != PEER_READ)
		return;
	(void)atomic_fetch_add(&f->peers->failovers, 1);
	/* After two errors the fault is probably the store's, and the reader gets its own answer soonest by asking it. */
	if ((result == PEER_FAILED || result == PEER_DENIED) && (s->node == PEER_SELF || ++f->errors == 2))
		f->step = f->step_count;
	else if (!f->failed) /* the next node need not wait for this one too */
		f->failed = id_of(f, s->node);
}

/* Whether leaving the current step keeps the store's readers few: another owner follows, or it is this node's turn. */
static bool has_alternative(const struct fetch *f)
{
	for (size_t i = f->step + 1; i < f->step_count; i++)
		if (f->steps[i].kind == PEER_READ)
			return true;
	return !f->cut_off &&
	       ring_is_filler(f->ring, &f->call.request.file, f->received / CACHE_STRIPE_BYTES);
}

static bool is_avoided(const struct fetch *f, uint32_t node)
{
	LOCK_GUARD(&f->peers->health_lock);
	return node != PEER_SELF && id_of(f, node) != f->holder &&
	       health_avoids(&f->peers->health, id_of(f, node), clock_mono_ns());
}

static int64_t patience_ns(const struct fetch *f, uint32_t node)
{
	LOCK_GUARD(&f->peers->health_lock);
	const struct peer_health *h = &f->peers->health;
	int64_t timeout_ns = f->peers->config.timeout_ns,
		usual_ns = health_patience(h, id_of(f, node), MAX(FIRST_PATIENCE_NS, timeout_ns));

	return f->received > f->called_at || f->parent != PEER_SELF
		       ? usual_ns
		       : MIN(usual_ns, health_patience_in_silence(h, id_of(f, node), f->answers, timeout_ns));
}

static uint64_t answers_so_far(const struct fetch *f)
{
	LOCK_GUARD(&f->peers->health_lock);
	return f->peers->health.answers;
}

/* Fills in the kind of the request for the current step, and the node that it names. */
static void choose_kind(struct fetch *f)
{
	const struct ring_step *s = &f->steps[f->step];
	struct peer_request *q = &f->call.request;

	q->kind = s->kind;
	q->for_job = f->for_job && f->background;
	q->node = f->failed || !f->cut_off ? f->failed : id_of(f, PEER_SELF);
	if (f->parent != PEER_SELF) {
		q->kind = PEER_READ_COPY;
	} else if (f->is_staged) {
		q->source = PEER_KEEPS_COPY;
		q->node = f->copies ? id_of(f, PEER_SELF) : 0;
	} else if (f->copies && s->kind == PEER_READ && s->node != PEER_SELF && !q->node) {
		q->kind = PEER_READ_TO_COPY;
		q->node = id_of(f, PEER_SELF);
	}
}

/* Sets the timer that hedges a reader's call to @node. A parent may itself wait for its own. */
static void plan_hedge(struct fetch *f, uint32_t node)
{
	const struct ring_step *s = &f->steps[f->step];
	bool can_hedge = s->kind == PEER_READ || f->parent != PEER_SELF;

	if (node != PEER_SELF && can_hedge && !f->background && !f->peers->config.without_hedging)
		loop_timer_set(f->loop->loop, &f->late,
			       f->called_ns + (node == s->node ? MIN(patience_ns(f, node),
								     f->peers->config.timeout_ns)
							       : 4 * patience_ns(f, node)));
}

static void start_call(struct fetch *f)
{
	const struct ring_step *s = &f->steps[f->step];
	uint32_t node = f->parent != PEER_SELF ? f->parent : s->node;
	struct peer_transport *t = node == PEER_SELF ? f->loop->local : f->loop->network;

	choose_kind(f);
	f->call.request.offset = f->called_at = f->received;
	f->call.request.length = (uint32_t)(f->end - f->received);
	f->crosses_zones = strcmp(f->ring->members->zones[node], f->ring->members->zones[PEER_SELF]) != 0;
	f->call.timeout_ns = f->background && f->parent == PEER_SELF ? LOAD_TIMEOUT_NS : READ_TIMEOUT_NS;
	if (s->kind == PEER_READ_CACHED)
		f->call.timeout_ns = PROBE_TIMEOUT_NS;
	f->called_ns = loop_now_ns(f->loop->loop);
	f->answers = answers_so_far(f);
	f->node_bytes = &f->peers->received_from[id_of(f, node) % LENGTH(f->peers->received_from)];
	f->node_bytes_before = atomic_load(f->node_bytes);
	if (!f->background && !f->cut_off && node != PEER_SELF)
		f->call.timeout_ns =
			MIN(f->call.timeout_ns, f->progress_ns + STEPS_TIMEOUT_NS - f->called_ns);
	bool skips = is_avoided(f, node) && (node != s->node || s->kind != PEER_READ || has_alternative(f));
	if (skips || f->call.timeout_ns <= 0 || !t->start(t, f->ring->members->list->nodes[node], &f->call)) {
		leave_gate(f);
		next_step(f, PEER_UNREACHABLE);
		return;
	}
	f->transport = t;
	plan_hedge(f, node);
}

/* Nodes of a group fetch in step, so that each byte from the store is passed on at once. A larger group would have too few owners
 * sending at a time. */
static int spread_group(const struct ring *r)
{
	return (int)(r->members->weights[PEER_SELF].id %
		     MAX(r->members->list->n_nodes / SPREAD_GROUP_NODES, (size_t)1));
}

/* Whether the next call may start now. Loads yield to readers anyway. Other nodes may wait for a copy that travels along a tree,
 * or for an owner's probe, so holding those back could make two nodes wait for each other. */
static bool passes_gate(struct fetch *f)
{
	if (f->background || f->copies || f->steps[f->step].node == PEER_SELF ||
	    f->steps[f->step].kind == PEER_READ_CACHED)
		return true;
	f->has_ticket = true;
	int64_t again_ns = call_gate_enter(&f->peers->gate, &f->ticket, loop_now_ns(f->loop->loop));
	loop_timer_set(f->loop->loop, &f->gated, again_ns ? again_ns : LOOP_NEVER);
	return !again_ns;
}

static void advance(struct fetch *f)
{
	if (f->delivered < f->received)
		(void)deliver(f, overflow_at(f, f->delivered), f->received - f->delivered, NULL);
	if (f->transport || f->delivered < f->received)
		return;
	while (!f->transport && f->received < f->end && f->step < f->step_count) {
		if (!passes_gate(f))
			return;
		start_call(f);
	}
	if (!f->transport)
		finish(f, f->received < f->end ? -EREMOTE
			  : f->contended       ? CACHE_REMOTE_CONTENDED + spread_group(f->ring)
					       : 0);
}

static void note_suspect(struct fetch *f, bool hedged, bool failed)
{
	const struct ring_step *s = &f->steps[f->step];

	if (s->node != PEER_SELF && s->kind == PEER_READ && f->parent == PEER_SELF && !f->suspect.node &&
	    !f->background && !links_has_limits(f->dataset + 1))
		f->suspect = (struct health_suspect){
			id_of(f, s->node), loop_now_ns(f->loop->loop) - f->called_ns, hedged, failed};
}

static void note_answer(struct fetch *f)
{
	const struct ring_step *s = &f->steps[f->step];
	int64_t took_ns = loop_now_ns(f->loop->loop) - f->called_ns;

	if (s->kind == PEER_READ_CACHED)
		atomic_store(&f->ring->probe_misses, 0);
	LOCK_GUARD(&f->peers->health_lock);
	if (s->node != PEER_SELF && f->parent == PEER_SELF)
		health_answered(&f->peers->health, id_of(f, s->node), took_ns);
	if (f->suspect.node)
		health_judge(&f->peers->health, &f->suspect, took_ns, clock_mono_ns());
}

static bool may_hedge(struct fetch *f, bool *ret_hedged)
{
	if (f->parent != PEER_SELF)
		return true;
	if (!has_alternative(f) ||
	    links_has_limits(f->dataset + 1)) /* the owner may be waiting for its limit */
		return false;
	LOCK_GUARD(&f->peers->health_lock);
	return health_hedge(&f->peers->health, id_of(f, f->steps[f->step].node), clock_mono_ns(), ret_hedged);
}

static void on_late(struct loop_timer *timer)
{
	struct fetch *f = CONTAINER_OF(timer, struct fetch, late);
	int64_t now_ns = loop_now_ns(f->loop->loop), waited_ns = now_ns - f->called_ns;
	int64_t due_ns = f->called_ns +
			 health_progress_credit(atomic_load(f->node_bytes) - f->node_bytes_before) +
			 patience_ns(f, f->steps[f->step].node); /* others may have got slower meanwhile */
	bool hedged = false, half_done = f->received - f->called_at >= f->end - f->received;

	if (now_ns < due_ns || half_done || !may_hedge(f, &hedged)) {
		loop_timer_set(
			f->loop->loop, timer,
			MIN(now_ns < due_ns ? due_ns : INT64_MAX, now_ns + MIN(waited_ns, NS_PER_S / 2)));
		return;
	}
	note_suspect(f, hedged, false);
	stop_call(f);
	next_step(f, PEER_BUSY);
	advance(f);
}

/* The owner did not serve a PEER_READ_TO_COPY itself. Without a parent, it is asked again with a plain read. */
static void find_parent(struct fetch *f, enum peer_result result)
{
	for (uint32_t i = 1; result == PEER_REDIRECT && i < f->ring->members->list->n_nodes; i++)
		if (id_of(f, i) == f->call.redirect)
			f->parent = i;
	f->copies = f->parent != PEER_SELF;
}

static void on_done(struct peer_call *call, enum peer_result result)
{
	struct fetch *f = (struct fetch *)call;

	if (f->transport == f->loop->network && f->received > f->called_at) {
		workload_charge(f->workload, WORKLOAD_PEER_BYTES, f->received - f->called_at);
		workload_charge(f->workload, WORKLOAD_PEER_REQUESTS, 1);
	}
	if (result <= PEER_CONTENDED && call->redirect) {
		workload_charge(f->workload, WORKLOAD_STORE_BYTES,
				MIN(call->redirect, f->received - f->called_at));
		workload_charge(f->workload, WORKLOAD_STORE_REQUESTS, 1);
	}
	f->transport = NULL;
	stop_call(f);
	f->contended = result == PEER_CONTENDED;
	if (f->received == f->end) {
		note_answer(f);
	} else if ((call->request.kind == PEER_READ_TO_COPY ||
		    (call->request.kind == PEER_BLOB_READ && f->copies)) &&
		   (result == PEER_REDIRECT || result == PEER_REFUSED)) {
		find_parent(f, result);
	} else {
		if (result == PEER_FAILED)
			note_suspect(f, false, true);
		next_step(f, result);
	}
	advance(f);
}

/* From now on the fetch has a reader's timeouts. A call that the owner may be holding back is sent again as a reader's. */
static void leave_background(struct fetch *f)
{
	f->background = false;
	f->progress_ns = loop_now_ns(f->loop->loop);
	if (f->call.request.for_job && f->received == f->called_at)
		stop_call(f);
	if (f->transport) {
		f->call.timeout_ns = MIN(f->call.timeout_ns, f->progress_ns - f->called_ns + READ_TIMEOUT_NS);
		f->called_ns = f->progress_ns;
		plan_hedge(f, f->parent != PEER_SELF ? f->parent : f->steps[f->step].node);
	}
}

static void on_wake(struct loop_task *task)
{
	struct fetch *f = CONTAINER_OF(task, struct fetch, wake);
	size_t room;

	if (atomic_load(&f->cancelled)) {
		finish(f, -ECANCELED);
		return;
	}
	if (f->background && atomic_load(&f->hurried))
		leave_background(f);
	if (!f->transport)
		f->progress_ns = loop_now_ns(f->loop->loop);
	/* While the cache is short of buffers, get one before asking for more data. */
	bool asks = !f->transport && f->delivered == f->received && f->received < f->end;
	bool short_of_buffers =
		f->paused || atomic_load(&f->peers->overflow_bytes) > f->peers->overflow_max / 2;
	if (!asks || !short_of_buffers || f->sink->space(f->ctx, &room))
		advance(f);
	else /* the holders of the buffers may be waiting at the gate */
		leave_gate(f);
}

static void on_gate_wake(struct call_ticket *ticket)
{
	struct fetch *f = CONTAINER_OF(ticket, struct fetch, ticket);

	loop_post(f->loop->loop, &f->wake);
}

static void on_gate_timer(struct loop_timer *timer)
{
	on_wake(&CONTAINER_OF(timer, struct fetch, gated)->wake);
}

/* On a cold cluster every search for a former owner is in vain, and costs round trips. */
static bool search_is_worthwhile(struct ring *r, const struct cache_route *route)
{
	unsigned misses = atomic_fetch_add(&r->probe_misses, 1);

	return route->holder || route->failed || r->draining || misses < PROBE_MISSES ||
	       misses % PROBE_EVERY == 0;
}

static size_t plan_staged(const struct ring *r, const struct cache_route *route, struct ring_step *ret)
{
	for (uint32_t i = 1; i < r->members->list->n_nodes; i++)
		if (r->members->weights[i].id == route->holder) {
			*ret = (struct ring_step){i, PEER_BLOB_READ};
			return 1;
		}
	return 0;
}

static size_t plan_steps(struct peers *p, struct ring *r, const struct cache_route *route,
			 const struct source_read_request *q, struct ring_step steps[RING_STEPS_MAX])
{
	uint64_t stripe = q->offset / CACHE_STRIPE_BYTES, bytes = stripe_bytes(q->object_size, stripe);
	bool whole = !route->is_stripe && q->object_size > CACHE_STRIPE_BYTES;

	if (route->is_staged)
		return plan_staged(r, route, steps);
	if (whole) { /* a stripe that is here is used, whoever owns it now */
		const struct hash256 id = stripe_id(&route->file, q->object_size, stripe);
		steps[0] = (struct ring_step){PEER_SELF, PEER_READ};
		if (cache_peek(p->config.cache, &id, bytes) == bytes)
			return 1;
	}
	size_t count = r->members->list->n_nodes > 1 ? ring_route(r, route, stripe, whole, steps) : 0;
	if (peers_is_cut_off(p, route->dataset)) {
		while (count && (steps[count - 1].kind != PEER_READ || steps[count - 1].node == PEER_SELF))
			count--;
		return ring_add_substitutes(r, &route->file, stripe, steps, count);
	}
	return count && steps[0].kind == PEER_READ_CACHED && !search_is_worthwhile(r, route) ? 0 : count;
}

/* In a small cluster all loops connect to each node; in a large one, a few do. */
static struct peer_loop *choose_loop(struct peers *p, const struct ring *r, uint32_t node)
{
	size_t lanes = MAX(4 * (size_t)p->loop_count / r->members->list->n_nodes, (size_t)LANES_LEAST);

	return &p->loops[(r->members->weights[node].id + atomic_fetch_add(&p->turn, 1) % lanes) %
			 p->loop_count];
}

/* A file of many stripes already keeps all nodes sending. */
static bool copies_along_tree(const struct ring *r, const struct cache_route *route, uint64_t size)
{
	return route->is_copy && r->members->list->n_nodes >= 4 &&
	       2 * stripe_count(size) <= r->members->list->n_nodes;
}

static int fetch_read(const struct cache_route *route, const struct source_read_request *q, void **ret)
{
	struct peers *p = (struct peers *)route->remote;
	CLEANUP(ring_unref) struct ring *ring = peers_ring(p, route->dataset);
	struct ring_step steps[RING_STEPS_MAX];
	size_t count = ring ? plan_steps(p, ring, route, q, steps) : 0;
	struct fetch *f = count ? mem_alloc(sizeof *f) : NULL;

	if (!f)
		return -EREMOTE;
	*f = (struct fetch){.call = {.space = on_space, .data = on_data, .done = on_done},
			    .peers = p,
			    .loop = choose_loop(p, ring, steps[0].node),
			    .ring = ring_ref(ring),
			    .dataset = route->dataset,
			    .ticket = {.party = route->dataset + 1, .wake = on_gate_wake},
			    .workload = workload_current,
			    .sink = q->sink,
			    .ctx = q->ctx,
			    .background = q->behind,
			    .for_job = route->for_job,
			    .copies = route->is_staged || copies_along_tree(ring, route, q->object_size),
			    .is_staged = route->is_staged,
			    .cut_off = peers_is_cut_off(p, route->dataset),
			    .holder = route->holder,
			    .failed = route->failed,
			    .step_count = count,
			    .delivered = q->offset,
			    .received = q->offset,
			    .end = q->offset + q->length};
	/* The key belongs to the cache object, which lives until the sink's done(). */
	f->call.request = (struct peer_request){.dataset = ring->dataset,
						.key = q->key,
						.config = route->config,
						.source = route->source,
						.validator = q->validator,
						.file = route->file,
						.size = q->object_size,
						.trace = trace_current};
	memcpy(f->steps, steps, count * sizeof *steps);
	loop_task_init(&f->wake, on_wake);
	loop_timer_init(&f->late, on_late);
	loop_timer_init(&f->gated, on_gate_timer);
	*ret = f;
	loop_post(f->loop->loop, &f->wake);
	return 0;
}

static void fetch_resume(void *handle)
{
	struct fetch *f = handle;

	loop_post(f->loop->loop, &f->wake);
}

static void fetch_cancel(void *handle)
{
	atomic_store(&((struct fetch *)handle)->cancelled, true);
	fetch_resume(handle);
}

static void fetch_hurry(void *handle)
{
	atomic_store(&((struct fetch *)handle)->hurried, true);
	fetch_resume(handle);
}

static void note_store_answer(struct cache_remote *remote, int64_t took_ns)
{
	struct peers *p = (struct peers *)remote;

	LOCK_GUARD(&p->health_lock);
	health_store_answered(&p->health, took_ns, clock_mono_ns());
}

static void note_store_failure(struct cache_remote *remote)
{
	struct peers *p = (struct peers *)remote;

	LOCK_GUARD(&p->health_lock);
	health_store_failed(&p->health);
}

const struct cache_remote peer_fetch_ops = {.read = fetch_read,
					    .cancel = fetch_cancel,
					    .resume = fetch_resume,
					    .hurry = fetch_hurry,
					    .source_answered = note_store_answer,
					    .source_failed = note_store_failure,
					    .is_optional = true};
