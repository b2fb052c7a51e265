#include "cache-node/cache/fill/fetch.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/cache/fill/feed.h"
#include "cache-node/cache/fill/long_request.h"
#include "cache-node/cache/fill/move.h"
#include "cache-node/cache/fill/op.h"
#include "cache-node/cache/fill/rejection.h"
#include "cache-node/cache/fill/seal.h"
#include "cache-node/cache/table/ledger.h"
#include "cache-node/cache/table/sampler.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/workload.h"

#define GRANTS_MAX \
	4 /* waiting objects that get new ops when one ends: each of these feeds others when it ends */
#define FEWEST_READS         4u /* that share the budget while read-ahead keeps up */
#define REMOTE_SPAN_BYTES    (UINT64_C(2) << 20)
#define URGENT_SPAN_BYTES    (UINT64_C(4) << 20)
#define WAITERS_COMPARED_MAX 1024 /* of them are compared; who is behind them moves up */

/* These three need op.handle, and scheduler.lock. */
static struct source_op *source_handle(const struct op *op)
{
	return op->in_long_request ? long_request_handle(op->handle) : op->handle;
}

static void transfer_resume(const struct op *op)
{
	if (op->route.remote)
		op->route.remote->resume(op->handle);
	else
		source_op_resume(source_handle(op));
}

static void transfer_hurry(const struct op *op)
{
	if (!op->route.remote)
		source_op_hurry(source_handle(op));
	else if (op->route.remote->hurry)
		op->route.remote->hurry(op->handle);
}

static uint64_t span_first(const struct plan_span *s)
{
	return s->first * SIDECAR_BLOCK_BYTES;
}

bool fetch_resume_buffer_waiters(struct cache *c)
{
	if (!atomic_load(&c->scheduler->buffers_wanted))
		return false;
	(void)pthread_mutex_lock(&c->scheduler->lock);
	bool some = !list_empty(&c->scheduler->buffer_wait);
	atomic_store(&c->scheduler->buffers_wanted, some);
	list_for_each (l, &c->scheduler->buffer_wait) {
		struct op *op = LIST_ENTRY(l, struct op, buffer_wait);
		if (op->handle && !op->ended)
			transfer_resume(op);
	}
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	return some;
}

/* Hands the reference of the op to the writer: its bytes have come. */
static void segment_to_writer(struct op *op, struct segment *s)
{
	struct cache_object *o = s->object;
	struct cache *c = o->cache;
	bool streamed = s->exact || object_is_streamed(o);
	(void)pthread_mutex_lock(&c->scheduler->lock);
	o->delivered += s->length;
	uint64_t came = MIN(op->in_flight, s->length);
	op->in_flight -= came;
	fair_give(&c->scheduler->fair, op->party, came);
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	if (!s->exact) {
		plan_here(o->plan, s->offset / SIDECAR_BLOCK_BYTES, segment_blocks(s));
		if (!feed_offer(s))
			segment_arrived(s);
	}
	if (streamed)
		segment_unref(s);
	else
		segment_queue(s);
}

/* The buffers that a waiting read holds until it is answered, because their bytes go to no tier. Under object.lock. */
static unsigned buffers_held(const struct cache_object *o, const struct cache_read *r)
{
	unsigned count = 0;

	if (!o->bypass && !object_is_streamed(o))
		return 0;
	list_for_each (l, &o->segments) {
		const struct segment *s = LIST_ENTRY(l, struct segment, link);
		count += !s->kept && s->offset < r->offset + r->length && r->offset < s->offset + s->length;
	}
	return count;
}

/* Sixteenths of the excess by which @op may exceed the limit for @r. Whatever a holder of buffers can wait for ranks above that
 * holder, so there is no deadlock: the rest of a partly buffered read, then a fetch for a peer, then the
 * store fetch behind that. */
static unsigned buffer_reserve(const struct op *op, const struct cache_read *r)
{
	if (r->for_peer)
		return op->route.remote ? 6 : 8;
	unsigned held = buffers_held(op->object, r);
	return held ? 1 + MIN(held, 4u) : 0;
}

/* How many bytes of buffers may be out, with one more for @op: reading ahead leaves a quarter to those who wait. What is passed
 * by stays in memory until its readers were answered, so they may go beyond the limit: by a quarter,
 * or more of a small one. */
static uint64_t buffers_for(const struct op *op)
{
	const struct cache_object *o = op->object;
	uint64_t max = scheduler_buffer_bytes(o->cache->scheduler), most = max - max / 4;
	uint64_t excess = MIN(max, MAX(max / 4, UINT64_C(32) << 20));
	uint64_t base = o->bypass && !op->route.remote ? max + excess : max;

	list_for_each (l, &o->waits) {
		const struct wait *w = LIST_ENTRY(l, struct wait, link);
		if (w->cursor < op->end && w->read->offset + w->read->length > op->at)
			most = MAX(most, base + excess / 16 * buffer_reserve(op, w->read));
	}
	return most;
}

static struct segment *op_segment(struct op *op)
{
	struct cache *c = op->object->cache;
	uint64_t end = op->exact ? op->end : MIN((op->at / SEGMENT_BYTES + 1) * SEGMENT_BYTES, op->end);
	struct segment *s =
		segment_new(op->object, op->at, (uint32_t)(end - op->at), buffers_for(op), &op->buffer_wait);
	if (s) {
		s->of_job = op->of_job;
		s->exact = op->exact;
	} else {
		timer_buffer_wait(c);
		if (waits_lack(op->object, op->at, op->end))
			segments_reclaim(c);
	}
	return s;
}

static uint8_t *op_space(void *ctx, size_t *ret_len)
{
	struct op *op = ctx;
	struct cache_object *o = op->object;
	uint8_t *at = NULL;
	(void)pthread_mutex_lock(&o->lock);
	if (!op->segment && op->at < op->end)
		op->segment = op_segment(op);
	if (op->segment) {
		at = op->segment->data + op->segment->filled;
		*ret_len = op->segment->length - op->segment->filled;
	}
	(void)pthread_mutex_unlock(&o->lock);
	return at;
}

/* @checksum is the CRC32C of the @len bytes, or NULL if that is unknown. */
static void op_advance(struct op *op, size_t len, const uint32_t *checksum)
{
	struct cache_object *o = op->object;
	if (!op->first_ns)
		op->first_ns = clock_mono_ns() - op->started_ns;
	struct segment *s = op->segment; /* changed by this thread alone */
	CHECK(s);
	CHECK(len <= s->length - s->filled);
	if (checksum && s->filled % SIDECAR_BLOCK_BYTES == 0 && len && len <= SIDECAR_BLOCK_BYTES)
		s->crcs[s->filled / SIDECAR_BLOCK_BYTES] = *checksum;
	else
		segment_sum(s, len);
	/* First: who has got the bytes finds them counted. */
	if (!op->route.remote) {
		(void)atomic_fetch_add(&o->cache->counters.fetched_bytes, len);
		if (s->filled + len == s->length)
			workload_charge(op->workload, WORKLOAD_STORE_BYTES, s->length);
		(void)atomic_fetch_add(&o->cache->datasets[o->dataset].source_bytes, len);
		if (op->of_job)
			(void)atomic_fetch_add(&o->cache->datasets[o->dataset].load_bytes, len);
		else if (atomic_load(&o->is_benchmarked))
			(void)atomic_fetch_add(&o->cache->datasets[o->dataset].benchmark_bytes, len);
	}
	(void)pthread_mutex_lock(&o->lock);
	s->filled += (uint32_t)len;
	if (op->at % SIDECAR_BLOCK_BYTES + len >= SIDECAR_BLOCK_BYTES)
		atomic_store(&op->progress_ns, clock_mono_ns());
	op->at += len;
	waits_arrived(o, s);
	if (s->filled == s->length) {
		op->segment = NULL;
		segment_to_writer(op, s);
	}
	(void)pthread_mutex_unlock(&o->lock);
}

uint64_t cache_object_received_bytes(struct cache_object *o)
{
	LOCK_GUARD(&o->lock);
	uint64_t bytes = o->delivered;

	list_for_each (l, &o->ops) {
		const struct segment *s = LIST_ENTRY(l, struct op, link)->segment;

		bytes += s ? s->filled : 0;
	}
	return bytes;
}

static void op_filled(void *ctx, size_t len)
{
	op_advance(ctx, len, NULL);
}

void cache_sink_filled(const struct source_sink *sink, void *ctx, size_t len, uint32_t checksum)
{
	if (sink->filled == op_filled)
		op_advance(ctx, len, &checksum);
	else
		sink->filled(ctx, len);
}

/* The transfer ended within a segment: what is whole of it is kept. */
static void op_cut_segment(struct op *op)
{
	struct segment *s = op->segment;
	op->segment = NULL;
	if (!s)
		return;
	s->length = s->exact ? 0 : s->filled / SIDECAR_BLOCK_BYTES * SIDECAR_BLOCK_BYTES;
	s->filled = s->length;
	op->at = s->offset + s->length;
	if (s->length)
		segment_to_writer(op, s);
	else
		segment_unref(s);
}

/* Codes a reader may see (cache.h). */
static int code_for_reader(int status)
{
	switch (status) {
	case -EACCES:
	case -ESTALE:
	case -ECANCELED:
		return status;
	case -ENOENT:
		return -ESTALE;
	default:
		return -EIO;
	}
}

/* Whether @op may have failed only because it was not told to outlast an outage, while a patient read needs its bytes. Peers are
 * never told. Under object.lock. */
static bool gave_up_early(const struct op *op, int status)
{
	bool may_pass = status == -ERR_UNREACHABLE || status == -ETIMEDOUT || status == -EACCES ||
			(status == -EIO && op->route.remote);

	return may_pass && (op->route.remote || !op->retry_until_ns) &&
	       waits_patient_until(op->object, op->at, op->end);
}

/* With @is_continued, another fetch serves the patient reads. */
static void op_fail(struct op *op, int status, bool is_continued, const struct err *err)
{
	struct cache_object *o = op->object;
	struct err words;
	int code = code_for_reader(status);
	(void)err_copy(&words, status, err);
	words.code = code;
	if (!err || !err->text[0])
		(void)err_wrap(&words, code, "%s", o->key);
	plan_calm(o->plan);
	(is_continued ? waits_fail_impatient : waits_fail)(o, op->at, op->end, code, &words);
	loads_end(o, code, &words);
}

/* The last look at an op: nothing of the cache may be touched after it left scheduler.ops. */
static void op_leave(struct cache *c, struct op *op)
{
	(void)pthread_mutex_lock(&c->scheduler->lock);
	list_remove(&op->all);
	(void)atomic_fetch_sub(&c->fetching, 1);
	op->ended = true;
	bool free_it = !op->launching;
	(void)pthread_cond_broadcast(&c->scheduler->fetch_idle);
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	if (free_it)
		(void)mem_free(op);
}

static struct op *op_new(struct cache_object *o, const struct plan_span *span, uint64_t from, uint64_t to);

/* Sets how the waits for exactly the range of @op are fetched from now on. Under object.lock. */
static void exact_waits_set(const struct op *op, enum wait_fetch fetch)
{
	list_for_each (l, &op->object->waits) {
		struct wait *w = LIST_ENTRY(l, struct wait, link);
		if (w->fetch != WAIT_BLOCKS && w->read->offset == op->from &&
		    w->read->offset + w->read->length == op->end)
			w->fetch = fetch;
	}
}

/* No fetch continues @op: what it did not deliver can be asked for again. Under object.lock. */
static void op_release_range(const struct op *op)
{
	if (op->exact)
		exact_waits_set(op, WAIT_BLOCKS);
	else
		plan_ended(op->object->plan, &op->span);
}

/* No node delivered the rest of @op: a fetch from the source takes over its blocks, which stay in flight. Under object.lock. */
static bool continue_from_source(const struct op *op, struct list *launch)
{
	uint64_t first = op->at / SIDECAR_BLOCK_BYTES;
	const struct plan_span rest = {first, op->span.first + op->span.count - first, op->span.kind};
	struct op *next =
		op->object->source && op->at < op->end ? op_new(op->object, &rest, op->at, op->end) : NULL;

	if (next) {
		next->route.remote = NULL;
		next->exact = op->exact;
		next->reroutes = op->reroutes;
		list_push_back(launch, &next->launch);
	}
	return next != NULL;
}

/* Where the bytes came from is known only at the end: a fetch that no peer takes goes to the store. */
static void op_report(struct op *op, int status, const struct err *err)
{
	if (op->route.remote && status >= 0)
		sampler_record(op->object, 0, 0, SIZING_FROM_PEER);
	if (op->route.remote)
		span_rename(op->trace, op->route.split ? "stripe read" : "peer fetch");
	span_number(op->trace, "larder.first_byte_us", (uint64_t)op->first_ns / 1000);
	span_end(op->trace, status == -EREMOTE ? 0 : status, err);
}

/* Tells the load window of a fetch that ended. Under scheduler.lock. */
static void op_feed_load_window(const struct op *op, int status, int64_t took_ns)
{
	struct scheduler *s = op->object->cache->scheduler;
	int64_t now_ns = op->started_ns + took_ns;

	if (op->of_job) {
		load_window_give(&s->load_window, op->cost);
		return;
	}
	if (status < 0)
		return;
	s->readers_until_ns = MAX(s->readers_until_ns, now_ns + READERS_NS + MIN(took_ns, READERS_NS));
	const struct load_window_sample sample = {.origin = 2 * (uintptr_t)op->source +
							    (op->route.remote != NULL),
						  .bytes = op->end - op->from,
						  .took_ns = took_ns,
						  .beside = op->beside};
	load_window_observe(&s->load_window, &sample, now_ns);
}

/* A source's own timers also run out while this process is stopped or starved. Such a fetch is repeated. */
static bool timed_out_in_pause(const struct op *op, int status)
{
	return (status == -ERR_UNREACHABLE || status == -ETIMEDOUT) &&
	       timer_resumed_ns(op->object->cache, clock_mono_ns()) > atomic_load(&op->progress_ns);
}

static void op_done(void *ctx, int status, const struct err *err)
{
	struct op *op = ctx;
	struct cache_object *o = op->object;
	struct cache *c = o->cache;
	struct list launch;
	list_init(&launch);
	int64_t took_ns = clock_mono_ns() - op->started_ns;

	op_report(op, status, err);
	if (op->disk)
		(void)atomic_fetch_sub(&op->disk->loading, op->end - op->from);
	(void)pthread_mutex_lock(&c->scheduler->lock);
	list_remove(&op->buffer_wait);
	op->handle = NULL; /* from here on nobody cancels or resumes it */
	fair_give(&c->scheduler->fair, op->party, op->in_flight);
	op->in_flight = 0;
	list_remove(&op->running);
	op_feed_load_window(op, status, took_ns);
	bool cancelled = op->cancelled && !op->abandoned;
	if (op->abandoned && status == -ECANCELED)
		status = -EREMOTE;
	(void)pthread_mutex_unlock(&c->scheduler->lock);

	(void)pthread_mutex_lock(&o->lock);
	struct cache_remote *remote = o->route.remote;
	op_cut_segment(op);
	list_remove(&op->link);
	if (status >= 0 && o->plan)
		plan_fetched(o->plan, o->delivered - op->delivered_before, took_ns);
	if (status >= CACHE_REMOTE_CONTENDED) {
		plan_spread(o->plan, (uint32_t)(status - CACHE_REMOTE_CONTENDED));
		status = 0;
	}
	bool source_failed = status && status != -ECANCELED && status != -EREMOTE && !op->route.remote;
	bool has_moved = source_failed && move_object(o, op->source);
	bool is_continued = !cancelled && (status == -EREMOTE || has_moved || gave_up_early(op, status)) &&
			    continue_from_source(op, &launch);
	if (!is_continued)
		op_release_range(op);
	if (status == 0 && op->at < op->end)
		status = -ERR_CORRUPT;
	if (status && status != -EREMOTE && !(cancelled && status == -ECANCELED) && !has_moved &&
	    !timed_out_in_pause(op, status))
		op_fail(op, status, is_continued, err);
	if (status)
		waits_again(o);
	fetch_collect(o, &launch);
	(void)pthread_mutex_unlock(&o->lock);

	if (cancelled && status == -ECANCELED)
		(void)atomic_fetch_add(&c->counters.cancelled, 1);
	histogram_add(&c->fill_latency, took_ns);
	if (status == 0 && !op->route.remote)
		source_took(op->source, op->end - op->from, op->first_ns, took_ns);
	if (status == 0 && op->route.remote &&
	    !op->route.split) /* a peer's bytes also clear an earlier read error */
		source_report_read(op->source, o->key, 0, NULL);
	if (status == 0 && !op->route.remote && !op->of_job && remote && remote->source_answered)
		remote->source_answered(remote, took_ns);
	if (source_failed && remote && remote->source_failed)
		remote->source_failed(remote);
	fetch_launch(&launch);
	fetch_grant_budget(c);
	loads_resume(c);
	(void)cache_put(o);
	op_leave(c, op);
}

static const struct source_sink sink = {.space = op_space, .filled = op_filled, .done = op_done};

/* Who wants @o read ahead or loaded: its readers, or jobs alone. Under object.lock. */
static uint32_t party_of(const struct cache_object *o)
{
	return fair_party(o->dataset, o->read_for_job || (!atomic_load(&o->openers) && loads_are_of_jobs(o)));
}

struct span *fetch_trace(const struct cache_object *o, const char *name, enum span_kind kind,
			 struct trace_context parent, uint64_t offset, uint64_t length)
{
	struct span *span = span_start(name, kind, parent);

	if (!span)
		return NULL;
	span_text(span, "larder.dataset", o->cache->datasets[o->dataset].name);
	span_text(span, "larder.key", o->key);
	span_number(span, "larder.offset", o->base + offset);
	span_number(span, "larder.bytes", length);
	return span;
}

/* A fetch belongs to the trace of a read that waits for it, else to that of the newest read or load. Under object.lock. */
static struct trace_context op_parent(const struct op *op)
{
	const struct span *parent = NULL;

	list_for_each (l, &op->object->loads)
		parent = LIST_ENTRY(l, struct load, link)->trace;
	list_for_each (l, &op->object->waits) {
		const struct wait *w = LIST_ENTRY(l, struct wait, link);
		parent = w->trace;
		if (parent && w->cursor < op->end && w->read->offset + w->read->length > op->at)
			break;
	}
	return span_context(parent);
}

/* Whether only jobs want a range, on this node or on others. Under object.lock. */
static bool is_for_job(const struct cache_object *o, const struct plan_span *span, uint64_t from, uint64_t to)
{
	if (span->kind == PLAN_LOAD && !list_empty(&o->loads))
		return loads_are_of_jobs(o);
	return o->read_for_job && !readers_lack(o, from, to);
}

static struct op *op_new(struct cache_object *o, const struct plan_span *span, uint64_t from, uint64_t to)
{
	struct cache *c = o->cache;
	struct op *op = mem_calloc(1, sizeof *op);
	if (!op)
		return NULL;
	op->object = cache_ref(o);
	op->source = o->source;
	op->moves = move_allowed(o);
	op->workload = o->workload;
	op->route = o->route;
	if (object_fails_checksum(o)) /* other nodes may have cached the damaged bytes */
		op->route.remote = NULL;
	op->reroutes = c->scheduler->reroutes;
	op->span = *span;
	op->of_job = op->route.for_job = is_for_job(o, span, from, to);
	op->behind = span->kind == PLAN_LOAD || op->of_job;
	op->party = op->behind ? party_of(o) : fair_party(o->dataset, false);
	op->from = op->at = from;
	op->end = to;
	op->launching = true;
	op->retry_until_ns = waits_patient_until(o, from, to);
	op->delivered_before = o->delivered;
	struct disk *disk = disk_next(o);
	op->disk = span->kind == PLAN_LOAD ? disk : NULL;
	if (op->disk)
		(void)atomic_fetch_add(&disk->loading, to - from);
	atomic_store(&op->progress_ns, clock_mono_ns());
	op->trace = fetch_trace(o, "store fetch", SPAN_CLIENT, op_parent(op), op->at, op->end - op->at);
	list_init(&op->buffer_wait);
	list_push_back(&o->ops, &op->link);
	(void)pthread_mutex_lock(&c->scheduler->lock);
	list_push_back(&c->scheduler->ops, &op->all);
	list_push_back(&c->scheduler->running[op->of_job], &op->running);
	(void)atomic_fetch_add(&c->fetching, 1);
	op->in_flight = op->end - op->at;
	fair_take(&c->scheduler->fair, op->party, op->in_flight);
	op->beside = c->scheduler->load_window.running;
	op->cost = op->of_job ? load_window_take(&c->scheduler->load_window, op->in_flight) : 0;
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	(void)atomic_fetch_add(&c->counters.fetches, 1);
	if (span->kind == PLAN_AHEAD)
		(void)atomic_fetch_add(&c->counters.ahead_bytes, op->end - op->at);
	return op;
}

/* Without scheduler.lock this is an estimate; wait_for_budget() asks again under it. */
static uint64_t room_ahead(const struct cache_object *o)
{
	const struct scheduler *s = o->cache->scheduler;

	return fair_room(&s->fair, party_of(o), scheduler_ahead_bytes(s));
}

/* The most that one fetch may take, so that enough of them fit into the room (docs/design/fetching.md). */
static uint64_t span_most(const struct cache_object *o)
{
	const struct scheduler *s = o->cache->scheduler;
	uint32_t reads = source_reads_beside(o->source);

	if (reads > FEWEST_READS && !o->route.remote)
		reads = MAX(reads >> plan_doublings(o->plan), FEWEST_READS);
	uint64_t bytes = fair_part(&s->fair, party_of(o), scheduler_ahead_bytes(s)) / reads;

	return MAX(MIN(bytes / PLAN_WINDOW_MIN * PLAN_WINDOW_MIN, PLAN_SPAN_MAX), PLAN_WINDOW_MIN);
}

static bool collect_one(struct cache_object *o, const struct plan_span *span, struct list *launch)
{
	struct op *op = op_new(o, span, span_first(span),
			       MIN((span->first + span->count) * SIDECAR_BLOCK_BYTES, o->size));
	if (op) {
		list_push_back(launch, &op->launch);
		return true;
	}
	struct err err;
	(void)err_set(&err, -EIO, "%s: out of memory", o->key);
	plan_ended(o->plan, span);
	plan_calm(o->plan);
	waits_fail(o, 0, o->size, -EIO, &err);
	loads_end(o, -ENOMEM, &err);
	return false;
}

/* Without memory for the fetch, the wait falls back to whole blocks. */
static void collect_exact(struct cache_object *o, struct wait *w, struct list *launch)
{
	uint64_t from = w->read->offset, to = from + w->read->length, first = from / SIDECAR_BLOCK_BYTES;
	const struct plan_span span = {first, sidecar_blocks(to) - first, PLAN_READ};
	struct op *op = op_new(o, &span, from, to);

	w->fetch = WAIT_BLOCKS;
	if (!op)
		return;
	op->exact = true;
	w->fetch = WAIT_EXACT_RUNNING;
	exact_waits_set(op, WAIT_EXACT_RUNNING);
	list_push_back(launch, &op->launch);
}

/* Under object.lock and scheduler.lock. Nobody is fed any more when the cache ends. */
static void add_budget_waiter(struct cache_object *o)
{
	struct cache *c = o->cache;
	if (!list_empty(&o->budget_wait) || c->scheduler->stopping)
		return;
	o->waits_as = party_of(o);
	(void)disk_next(o);
	fair_wait(&c->scheduler->fair, o->waits_as);
	list_push_back(&c->scheduler->budget_wait, &o->budget_wait);
	atomic_store(&o->lacks_budget, true);
	(void)cache_ref(o);
}

/* @seen bytes of room are too few for it: whoever gives some back feeds it. False: somebody did so meanwhile, and may have
 * fed the others before this one was among them. */
static bool wait_for_budget(struct cache_object *o, uint64_t seen)
{
	struct cache *c = o->cache;
	if (atomic_load(
		    &o->lacks_budget)) /* whoever takes it off the list calls fetch_collect() after that */
		return true;
	(void)pthread_mutex_lock(&c->scheduler->lock);
	bool still = room_ahead(o) <= seen;
	if (still)
		add_budget_waiter(o);
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	return still;
}

static bool is_over(struct cache_object *o)
{
	bool stopping = atomic_load(&o->cache->scheduler->stopping);
	if (!stopping && o->source)
		return false;
	if (list_empty(&o->waits) && list_empty(&o->loads))
		return true;
	struct err err;
	int code = stopping ? -ECANCELED : -EIO;
	(void)err_set(&err, code, "%s: %s", o->key,
		      stopping ? "the cache is shutting down" : "its source was removed");
	waits_fail(o, 0, o->size, code, &err);
	loads_end(o, code, &err);
	return true;
}

static void collect_ahead(struct cache_object *o, struct list *launch)
{
	struct plan_span span;
	bool more = false;
	for (;;) {
		uint64_t room = room_ahead(o);
		plan_load_most(o->plan, o->bypass || object_is_streamed(o) ? 0 : loads_may_take(o));
		if (plan_next(o->plan, room, &span, &more)) {
			if (span.kind == PLAN_LOAD)
				loads_pay(o,
					  MIN(span.count * SIDECAR_BLOCK_BYTES, o->size - span_first(&span)));
			if (!collect_one(o, &span, launch))
				return; /* no load is left */
		} else if (!more || wait_for_budget(o, room)) {
			return;
		}
	}
}

/* Somebody waits for what a load fetches, or is about to. */
static void hurry_wanted(struct cache_object *o)
{
	struct cache *c = o->cache;

	list_for_each (l, &o->ops) {
		struct op *op = LIST_ENTRY(l, struct op, link);
		uint64_t first = op->at / SIDECAR_BLOCK_BYTES, end = op->span.first + op->span.count;
		if (op->span.kind != PLAN_LOAD && !op->of_job)
			continue;
		if (!readers_lack(o, op->at, op->end) &&
		    (o->read_for_job || !plan_reads_soon(o->plan, first, end - first)))
			continue;
		(void)pthread_mutex_lock(&c->scheduler->lock);
		if (op->behind && op->handle)
			transfer_hurry(op);
		op->behind = false;
		(void)pthread_mutex_unlock(&c->scheduler->lock);
	}
}

static bool only_remote_jobs_wait(const struct cache_object *o)
{
	list_for_each (l, &o->waits) {
		const struct cache_read *r = LIST_ENTRY(l, struct wait, link)->read;
		if (!r->for_job || r->is_local)
			return false;
	}
	return o->read_for_job && !list_empty(&o->waits) && list_empty(&o->loads);
}

void fetch_collect(struct cache_object *o, struct list *launch)
{
	ASSERT_LOCKED(&o->lock);
	struct plan_span span;
	if (!o->plan || is_over(o))
		return;
	uint64_t worth = source_request_bytes(o->source), most = span_most(o);
	/* Its window fills the link, so connections look slow. Smaller requests would only make them slower. */
	if (plan_is_urgent(o->plan))
		worth = MAX(worth, URGENT_SPAN_BYTES);
	if (o->route.remote) { /* powers of two, so that no span crosses a stripe */
		worth = MAX(worth, REMOTE_SPAN_BYTES);
		most = UINT64_C(1) << (63 - __builtin_clzll(most));
	}
	plan_span_bytes(o->plan, source_round_trip_bytes(o->source), MIN(worth, most));
	plan_window_limit(o->plan, scheduler_ahead_bytes(o->cache->scheduler));
	hurry_wanted(o);
	if (only_remote_jobs_wait(o) && loads_defer_peer(o))
		return;
	list_for_each (l, &o->waits) {
		struct wait *w = LIST_ENTRY(l, struct wait, link);
		uint64_t end = MAX(w->read->offset + w->read->length, w->read->until);
		if (w->fetch == WAIT_EXACT)
			collect_exact(o, w, launch);
		while (w->fetch == WAIT_BLOCKS &&
		       plan_next_read(o->plan, w->cursor, end - w->cursor, room_ahead(o), &span))
			if (!collect_one(o, &span, launch))
				return; /* no wait is left */
	}
	collect_ahead(o, launch);
}

static void launch_one(struct op *op)
{
	struct cache_object *o = op->object;
	struct cache *c = o->cache;
	struct source_op *handle = NULL;
	struct source_read_request request = {.key = o->key,
					      .offset = o->base + op->at,
					      .length = op->end - op->at,
					      .object_size = o->source_size,
					      .validator = o->validator,
					      .retry_until_ns = op->retry_until_ns,
					      .moves = op->moves,
					      .sink = &sink,
					      .ctx = op};
	op->started_ns = clock_mono_ns();
	(void)pthread_mutex_lock(&c->scheduler->lock);
	int r = op->cancelled ? -ECANCELED : 0;
	request.behind = op->behind;
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	void *remote = NULL;
	TRACE_SCOPE(span_context(op->trace));
	WORKLOAD_SCOPE(op->workload);
	if (r == 0 && op->route.remote && op->route.remote->read(&op->route, &request, &remote) != 0)
		op->route.remote = NULL;
	void *shared = r == 0 && !remote ? long_request_read(op, &request) : NULL;
	if (r == 0 && !remote && !shared)
		r = source_read(op->source, &request, &handle);
	(void)pthread_mutex_lock(&c->scheduler->lock);
	op->launching = false;
	bool ended = op->ended;
	if (r == 0 && !ended) {
		op->handle = remote ? remote : shared ? shared : handle;
		/* cache_reroute() does not see a fetch that is on its way to the source. */
		op->cancelled |= !remote && op->reroutes != c->scheduler->reroutes;
		if (op->cancelled)
			transfer_cancel(op);
		else if (!list_empty(&op->buffer_wait))
			transfer_resume(op);
		if (request.behind && !op->behind)
			transfer_hurry(op);
	}
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	if (ended)
		(void)mem_free(op);
	else if (r)
		op_done(op, r, NULL);
}

void fetch_launch(struct list *launch)
{
	list_for_each_safe (l, next, launch) {
		struct op *op = LIST_ENTRY(l, struct op, launch);
		list_remove(l);
		launch_one(op);
	}
}

/* Whose turn it is, off the list, with the list's reference; of one party who is waiting longest. NULL: nobody is. Under
 * scheduler.lock. */
static struct cache_object *take_budget_waiter(struct cache *c)
{
	ASSERT_LOCKED(&c->scheduler->lock);
	struct cache_object *first = NULL;
	size_t looked_at = 0;
	list_for_each (l, &c->scheduler->budget_wait) {
		struct cache_object *o = LIST_ENTRY(l, struct cache_object, budget_wait);
		if (!first || fair_before(&c->scheduler->fair, o->waits_as, first->waits_as))
			first = o;
		if (++looked_at == WAITERS_COMPARED_MAX)
			break;
	}
	if (first) {
		list_remove(&first->budget_wait);
		atomic_store(&first->lacks_budget, false);
		fair_go(&c->scheduler->fair, first->waits_as);
	}
	return first;
}

/* Feeds one that is waiting, and counts it if it got an op. False when nobody is waiting, or the room was too little
 * for it: it is the last then. */
static bool grant_one(struct cache *c, int *fed)
{
	struct list launch;
	list_init(&launch);
	(void)pthread_mutex_lock(&c->scheduler->lock);
	struct cache_object *o = take_budget_waiter(c);
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	if (!o)
		return false;
	(void)pthread_mutex_lock(&o->lock);
	fetch_collect(o, &launch);
	(void)pthread_mutex_unlock(&o->lock);
	*fed += !list_empty(&launch);
	fetch_launch(&launch);
	(void)pthread_mutex_lock(&c->scheduler->lock);
	bool enough = list_empty(&o->budget_wait);
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	(void)cache_put(o);
	return enough;
}

void fetch_later(struct cache_object *o)
{
	struct cache *c = o->cache;
	(void)pthread_mutex_lock(&c->scheduler->lock);
	add_budget_waiter(o);
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	timer_at(c, clock_mono_ns());
}

void fetch_grant_budget(struct cache *c)
{
	/* Who wants nothing any more is passed over, or it would keep the others from being fed. */
	int fed = 0;
	while (fed < GRANTS_MAX && atomic_load(&c->scheduler->fair.waiting) && grant_one(c, &fed))
		;
}

void fetch_grant_budget_all(struct cache *c)
{
	int fed = 0;
	while (grant_one(c, &fed))
		;
}

static bool is_any_from(const struct list *running, const struct source *s)
{
	list_for_each (l, running)
		if (LIST_ENTRY(l, struct op, running)->source == s)
			return true;
	return false;
}

struct crowd fetch_crowd(const struct cache *c, const struct source *s, int64_t now_ns)
{
	const struct scheduler *scheduler = c->scheduler;

	ASSERT_LOCKED(&c->scheduler->lock);
	return (struct crowd){.readers = now_ns < scheduler->readers_until_ns ||
					 is_any_from(&scheduler->running[0], s),
			      .jobs = is_any_from(&scheduler->running[1], s)};
}

bool fetch_uses_source(const struct cache *c, const struct source *s)
{
	ASSERT_LOCKED(&c->scheduler->lock);
	list_for_each (l, &c->scheduler->ops)
		if (!s || LIST_ENTRY(l, struct op, all)->source == s)
			return true;
	return long_requests_count(c, s) > 0;
}

/* The blocks of the body are gone; what stands in segments stays. Under object.lock. */
static void plan_without_body(struct cache_object *o)
{
	if (!o->plan)
		return;
	plan_lost(o->plan, 0, sidecar_blocks(o->size));
	list_for_each (l, &o->segments) {
		struct segment *s = LIST_ENTRY(l, struct segment, link);
		s->kept = false;
		if (!s->exact && s->length && s->filled == s->length)
			plan_here(o->plan, s->offset / SIDECAR_BLOCK_BYTES,
				  (s->length + SIDECAR_BLOCK_BYTES - 1) / SIDECAR_BLOCK_BYTES);
	}
}

void object_fetch_again(struct cache_object *o)
{
	struct list launch;
	list_init(&launch);
	(void)pthread_mutex_lock(&o->lock);
	fetch_collect(o, &launch);
	(void)pthread_mutex_unlock(&o->lock);
	fetch_launch(&launch);
}

void fetch_file_dropped(struct cache_object *o)
{
	ASSERT_LOCKED(&o->lock);
	seal_hurry(o); /* it holds the file, and so its space */
	plan_without_body(o);
	waits_again(o);
	segments_sweep(o);
}
