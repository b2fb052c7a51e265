/*
 * Fetches a range for the cache from other nodes, trying the steps of its route in turn and continuing where the last one stopped.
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
#include "common/base/mem.h"

#define OVERFLOW_MAX       ((size_t)32 << 20)
#define READ_TIMEOUT_NS    (10 * NS_PER_S) /* leaves most of a read's default deadline for the store */
#define LOAD_TIMEOUT_NS    (60 * NS_PER_S)
#define PROBE_TIMEOUT_NS   (3 * NS_PER_S)
#define PROBE_MISSES       64u /* after so many vain searches in a row, only one fetch in PROBE_EVERY searches */
#define PROBE_EVERY        16u
#define SPREAD_GROUP_NODES 8u

struct fetch {
	struct peer_call call;
	struct peers *peers;
	struct peer_loop *loop;
	struct ring *ring; /* a reference */
	struct loop_task wake;
	atomic_bool cancelled;
	uint32_t dataset;
	const struct source_sink *sink;
	void *ctx;
	bool background;

	struct ring_step steps[RING_STEPS_MAX];
	size_t step, step_count;
	struct peer_transport *transport;  /* of the call in progress; NULL: there is none */
	uint64_t delivered, received, end; /* offsets in the file */
	bool contended;
	bool paused;       /* a call was cancelled for lack of buffers */
	uint8_t *overflow; /* the last overflow_size bytes of the range, filled up to `received` */
	size_t overflow_size;
};

static void stop_call(struct fetch *f)
{
	if (f->transport)
		f->transport->cancel(f->transport, &f->call);
	f->transport = NULL;
}

static void finish(struct fetch *f, int status)
{
	stop_call(f);
	(void)atomic_fetch_sub(&f->peers->overflow_bytes, f->overflow_size);
	(void)mem_free(f->overflow);
	f->sink->done(f->ctx, status, NULL);
	loop_unpost(f->loop->loop, &f->wake);
	(void)ring_unref(f->ring);
	(void)mem_free(f);
}

/* Returns how many bytes the sink took. */
static size_t deliver(struct fetch *f, const uint8_t *bytes, size_t len)
{
	size_t done = 0, room = 0;

	for (uint8_t *to; done < len && (to = f->sink->space(f->ctx, &room)) != NULL;) {
		size_t n = MIN(room, len - done);
		memcpy(to, bytes + done, n);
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
	size_t taken = f->delivered == f->received ? deliver(f, bytes, len) : 0;
	f->received += taken;
	if (taken == len)
		return;
	if (!f->overflow && atomic_load(&p->overflow_bytes) + (f->end - f->received) <= OVERFLOW_MAX) {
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

/* The current step ended with @result before the range was complete. */
static void next_step(struct fetch *f, enum peer_result result)
{
	const struct ring_step *s = &f->steps[f->step++];

	if (s->kind != PEER_READ)
		return;
	(void)atomic_fetch_add(&f->peers->failovers, 1);
	if (result == PEER_FAILED) /* the reader gets the store's own answer soonest by asking it */
		f->step = f->step_count;
	else if (!f->call.request.node) /* the next node need not wait for this one too */
		f->call.request.node = f->ring->members->weights[s->node].id;
}

static void start_call(struct fetch *f)
{
	const struct ring_step *s = &f->steps[f->step];
	struct peer_transport *t = s->node == PEER_SELF ? f->loop->local : f->loop->network;

	f->call.request.kind = s->kind;
	f->call.request.offset = f->received;
	f->call.request.length = (uint32_t)(f->end - f->received);
	f->call.timeout_ns = f->background ? LOAD_TIMEOUT_NS : READ_TIMEOUT_NS;
	if (s->kind == PEER_READ_CACHED)
		f->call.timeout_ns = PROBE_TIMEOUT_NS;
	if (t->start(t, f->ring->members->list->nodes[s->node], &f->call))
		f->transport = t;
	else
		next_step(f, PEER_UNREACHABLE);
}

/* Nodes of a group fetch in step, so that each byte from the store is passed on at once. A larger group would have too few owners
 * sending at a time. */
static int spread_group(const struct ring *r)
{
	return (int)(r->members->weights[PEER_SELF].id %
		     MAX(r->members->list->n_nodes / SPREAD_GROUP_NODES, (size_t)1));
}

static void advance(struct fetch *f)
{
	if (f->delivered < f->received)
		(void)deliver(f, overflow_at(f, f->delivered), f->received - f->delivered);
	if (f->transport || f->delivered < f->received)
		return;
	while (!f->transport && f->received < f->end && f->step < f->step_count)
		start_call(f);
	if (!f->transport)
		finish(f, f->received < f->end ? -EREMOTE
			  : f->contended       ? CACHE_REMOTE_CONTENDED + spread_group(f->ring)
					       : 0);
}

static void on_done(struct peer_call *call, enum peer_result result)
{
	struct fetch *f = (struct fetch *)call;

	f->transport = NULL;
	f->contended = result == PEER_CONTENDED;
	if (f->received < f->end)
		next_step(f, result);
	else if (call->request.kind == PEER_READ_CACHED)
		atomic_store(&f->ring->probe_misses, 0);
	advance(f);
}

static void on_wake(struct loop_task *task)
{
	struct fetch *f = CONTAINER_OF(task, struct fetch, wake);
	size_t room;

	if (atomic_load(&f->cancelled)) {
		finish(f, -ECANCELED);
		return;
	}
	/* While the cache is short of buffers, get one before asking for more data. */
	bool asks = !f->transport && f->delivered == f->received && f->received < f->end;
	bool short_of_buffers = f->paused || atomic_load(&f->peers->overflow_bytes) > OVERFLOW_MAX / 2;
	if (!asks || !short_of_buffers || f->sink->space(f->ctx, &room))
		advance(f);
}

/* On a cold cluster every search for a former owner is in vain, and costs round trips. */
static bool search_is_worthwhile(struct ring *r, const struct cache_route *route)
{
	unsigned misses = atomic_fetch_add(&r->probe_misses, 1);

	return route->holder || route->failed || r->draining || misses < PROBE_MISSES ||
	       misses % PROBE_EVERY == 0;
}

static size_t plan_steps(struct peers *p, struct ring *r, const struct cache_route *route,
			 const struct source_read_request *q, struct ring_step steps[RING_STEPS_MAX])
{
	uint64_t stripe = q->offset / CACHE_STRIPE_BYTES, bytes = stripe_bytes(q->object_size, stripe);
	bool whole = !route->is_stripe && q->object_size > CACHE_STRIPE_BYTES;

	if (whole) { /* a stripe that is here is used, whoever owns it now */
		const struct hash256 id = stripe_id(&route->file, q->object_size, stripe);
		steps[0] = (struct ring_step){PEER_SELF, PEER_READ};
		if (cache_peek(p->config.cache, &id, bytes) == bytes)
			return 1;
	}
	size_t count = r->members->list->n_nodes > 1 ? ring_route(r, route, stripe, whole, steps) : 0;
	return count && steps[0].kind == PEER_READ_CACHED && !search_is_worthwhile(r, route) ? 0 : count;
}

/* In a small cluster all loops connect to each node; in a large one, one loop does. */
static struct peer_loop *choose_loop(struct peers *p, const struct ring *r, uint32_t node)
{
	size_t lanes = MAX(4 * (size_t)p->loop_count / r->members->list->n_nodes, (size_t)1);

	return &p->loops[(r->members->weights[node].id + atomic_fetch_add(&p->turn, 1) % lanes) %
			 p->loop_count];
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
	*f = (struct fetch){.call = {.data = on_data, .done = on_done},
			    .peers = p,
			    .loop = choose_loop(p, ring, steps[0].node),
			    .ring = ring_ref(ring),
			    .dataset = route->dataset,
			    .sink = q->sink,
			    .ctx = q->ctx,
			    .background = q->behind,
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
						.node = route->failed,
						.trace = trace_current};
	memcpy(f->steps, steps, count * sizeof *steps);
	loop_task_init(&f->wake, on_wake);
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

const struct cache_remote peer_fetch_ops = {
	.read = fetch_read, .cancel = fetch_cancel, .resume = fetch_resume};
