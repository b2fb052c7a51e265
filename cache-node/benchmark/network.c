/*
 * The rates of the store and of other nodes, with many requests at once and nothing cached.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/benchmark/internal.h"
#include "cache-node/datasets/placement.h"
#include "cache-node/peer/peers.h"
#include "common/base/clock.h"
#include "common/base/cpus.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define STORE_RANGE_BYTES (UINT64_C(8) << 20)
#define SINK_BYTES        (UINT64_C(64) << 10) /* that a response is received into, again and again */
#define PEER_RANGE_BYTES  (UINT64_C(2) << 20)
#define PEER_PARALLEL     16u
#define PEERS_MAX         8u /* that one benchmark reads from */
#define PEER_TIMEOUT_NS   (5 * NS_PER_S)

struct range {
	const struct sample *sample;
	uint64_t offset, length;
};

struct ranges {
	struct range *items; /* owned */
	size_t count;
};

/* Cuts the samples into ranges of at most @bytes. NULL items: out of memory. */
static struct ranges ranges_of(const struct benchmark *b, uint64_t bytes)
{
	size_t most = b->sample_count;

	for (size_t i = 0; i < b->sample_count; i++)
		most += b->samples[i].length / bytes;
	struct ranges all = {.items = mem_calloc(most, sizeof *all.items)};
	for (const struct sample *s = b->samples; all.items && s < b->samples + b->sample_count; s++)
		for (uint64_t at = 0; at < s->length; at += bytes)
			all.items[all.count++] = (struct range){s, at, MIN(bytes, s->length - at)};
	return all;
}

struct download {
	struct completion completion;
	struct meter *meter;
	uint8_t *buffer;
	int64_t started_ns; /* 0 from the first byte on */
};

static uint8_t *download_space(void *ctx, size_t *ret_len)
{
	*ret_len = SINK_BYTES;
	return ((struct download *)ctx)->buffer;
}

static void download_filled(void *ctx, size_t len)
{
	struct download *d = ctx;

	if (d->started_ns) {
		int64_t took_ns = clock_mono_ns() - d->started_ns,
			least_ns = atomic_load(&d->meter->first_byte_ns);
		while ((!least_ns || took_ns < least_ns) &&
		       !atomic_compare_exchange_weak(&d->meter->first_byte_ns, &least_ns, took_ns))
			;
		d->started_ns = 0;
	}
	(void)atomic_fetch_add(&d->meter->bytes, len);
}

static void download_done(void *ctx, int status, const struct err *err)
{
	completion_finish(&((struct download *)ctx)->completion, status, err);
}

/* The lock keeps the operation alive, because its last callback takes it. */
static void download_cancel(struct download *d, struct source_op *op)
{
	LOCK_GUARD(&d->completion.lock);
	if (!d->completion.done)
		source_op_cancel(op);
}

static int download_range(struct meter *m, uint8_t *buffer, struct err *err)
{
	static const struct source_sink sink = {
		.space = download_space, .filled = download_filled, .done = download_done};
	const struct ranges *all = m->ctx;
	uint64_t i = atomic_fetch_add(&m->next, 1);
	struct download d = {.meter = m, .started_ns = clock_mono_ns()};
	struct source_op *op = NULL;

	if (i >= all->count)
		return 0;
	const struct cache_object_spec *spec = &all->items[i].sample->spec;
	const struct source_read_request request = {.key = spec->key,
						    .offset = all->items[i].offset,
						    .length = all->items[i].length,
						    .object_size = spec->size,
						    .validator = spec->validator,
						    .sink = &sink,
						    .ctx = &d};
	d.buffer = buffer;
	completion_init(&d.completion, err);
	int r = source_read(spec->source, &request, &op);
	if (r)
		completion_finish(&d.completion, r, NULL);
	if (!completion_wait(&d.completion, m))
		download_cancel(&d, op);
	(void)completion_wait(&d.completion, NULL);
	r = completion_done(&d.completion);
	(void)atomic_fetch_add(&m->transfers, r == 0);
	return r ? r : 1;
}

void measure_store(struct benchmark *b, char *subject)
{
	struct meter m = meter_of(b, LARDER__V1__BENCH_STEP__KIND__STORE, subject);
	struct ranges all = ranges_of(b, STORE_RANGE_BYTES);

	m.step.parallel = (uint32_t)MIN(MAX(4 * cpus_available(), 64u), all.count);
	m.step.files = b->sample_count;
	m.transfer = download_range;
	m.buffer_bytes = SINK_BYTES;
	m.ctx = &all;
	if (all.items)
		(void)meter_run(&m);
	else
		meter_skip(&m, "out of memory");
	(void)mem_free(all.items);
}

struct peer_reads {
	struct peers *peers;
	const struct ring *ring;
	const Larder__V1__ClusterNode *node;
	struct ranges ranges; /* that the node owns */
	atomic_uint_fast64_t asked_bytes;
};

static enum peer_result read_cached(const struct peer_reads *p, const struct range *range, uint8_t *buffer)
{
	const struct cache_object_spec *spec = &range->sample->spec;
	struct peer_exchange x = {.node = p->node,
				  .call = {.request = {.kind = PEER_READ_CACHED,
						       .dataset = p->ring->dataset,
						       .key = spec->key,
						       .config = spec->route.config,
						       .source = spec->route.source,
						       .validator = spec->validator,
						       .file = spec->id,
						       .size = spec->size,
						       .offset = range->offset,
						       .length = (uint32_t)range->length},
					   .timeout_ns = PEER_TIMEOUT_NS}};

	x.into = buffer;
	peers_exchange(p->peers, &x, 1);
	return x.result;
}

/* The ranges are read again and again, because one node may own only a few. */
static int read_from_peer(struct meter *m, uint8_t *buffer, struct err *err)
{
	struct peer_reads *p = m->ctx;
	const struct range *range = &p->ranges.items[atomic_fetch_add(&m->next, 1) % p->ranges.count];

	if (atomic_fetch_add(&p->asked_bytes, range->length) + range->length > m->benchmark->step_bytes)
		return 0;
	enum peer_result result = read_cached(p, range, buffer);
	if (result == PEER_OK) {
		(void)atomic_fetch_add(&m->bytes, range->length);
		(void)atomic_fetch_add(&m->transfers, 1);
	}
	if (result == PEER_OK || result == PEER_MISS || result == PEER_BUSY) {
		atomic_store(&m->was_answered, true);
		return 1;
	}
	return err_set(err, -EIO,
		       result == PEER_REFUSED ? "the node refused the read"
					      : "the node did not answer; check its peer port");
}

static void measure_peer(struct benchmark *b, const struct ring *ring, uint32_t member)
{
	struct peer_reads p = {.peers = node_dataset_peers(b->config->dataset),
			       .ring = ring,
			       .node = ring->members->list->nodes[member],
			       .ranges = ranges_of(b, PEER_RANGE_BYTES)};
	struct meter m = meter_of(b, LARDER__V1__BENCH_STEP__KIND__PEER, p.node->name);
	size_t all = p.ranges.count;
	struct ring_order order;

	p.ranges.count = 0;
	for (size_t i = 0; i < all; i++) {
		const struct range *r = &p.ranges.items[i];
		ring_rank(ring, &r->sample->spec.id, r->offset / CACHE_STRIPE_BYTES, &order);
		if (r->sample->spec.route.remote && order.count && order.nodes[0] == member)
			p.ranges.items[p.ranges.count++] = *r;
	}
	m.step.parallel = PEER_PARALLEL;
	m.transfer = read_from_peer;
	m.buffer_bytes = PEER_RANGE_BYTES;
	m.ctx = &p;
	if (p.ranges.count)
		(void)meter_run(&m);
	else
		meter_skip(&m, "it owns no part of these files");
	(void)mem_free(p.ranges.items);
}

void measure_peers(struct benchmark *b)
{
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(b->config->dataset);
	unsigned measured = 0;

	for (size_t i = 0; ring_is_striped(ring) && i < ring->count && measured < PEERS_MAX && !b->cancelled;
	     i++) {
		if (ring->members->has_self && ring->nodes[i].node == PEER_SELF)
			continue;
		measure_peer(b, ring, ring->nodes[i].node);
		measured++;
	}
}
