/*
 * Reads: answered inline when all bytes are here, else parked until they arrive, fail, or nobody waits any more.
 *
 * A wait is on object.waits exactly until its outcome is known. Whoever takes it off under object.lock decides the outcome;
 * the callback then runs on a replier (or, for a cancel, in the call).
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/cache/fill/fetch.h"
#include "cache-node/cache/fill/mount_stream.h"
#include "cache-node/cache/fill/move.h"
#include "cache-node/cache/fill/prefetcher.h"
#include "cache-node/cache/fill/rejection.h"
#include "cache-node/cache/table/guesses.h"
#include "cache-node/cache/table/ledger.h"
#include "cache-node/cache/table/libraries.h"
#include "cache-node/cache/table/partial_reads.h"
#include "cache-node/cache/table/sampler.h"
#include "cache-node/cache/table/shuffled_rows.h"
#include "cache-node/cache/table/weights.h"
#include "cache-node/storage/uncached.h"
#include "cache-node/storage/view.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/source/rates.h"
#include "common/workload.h"

#define PROBE_NS (3 * NS_PER_S) /* a first read so soon after its probe shares the probe's timeout */

static uint64_t read_end(const struct cache_read *r)
{
	return r->offset + r->length;
}

static bool is_for_reader(const struct cache_read *r)
{
	return !r->for_peer && !r->prefetch;
}

/* What the bytes of a read are made of, with references; false when some are not here. Under object.lock. */
static bool answer_gather(struct cache_object *o, const struct cache_read *r, struct answer *a)
{
	uint64_t at = r->offset, end = read_end(r);
	a->count = 0;
	a->body = NULL;
	bool disk = false;
	struct segment *exact = segment_exact(o, at, end);
	if (exact) {
		a->pieces[a->count++] = (struct piece){.segment = exact, .offset = at, .length = r->length};
		at = end;
	}
	while (at < end) {
		struct segment *s;
		uint64_t to = MIN(fetch_available(o, at, &s), end);
		if (to == at)
			return false;
		struct piece *last = a->count ? &a->pieces[a->count - 1] : NULL;
		if (last && last->segment == s) {
			last->length += (uint32_t)(to - at);
		} else {
			CHECK(a->count < PIECES_MAX);
			a->pieces[a->count++] =
				(struct piece){.segment = s, .offset = at, .length = (uint32_t)(to - at)};
		}
		disk |= s == NULL;
		at = to;
	}
	for (int i = 0; i < a->count; i++)
		if (a->pieces[i].segment)
			a->pieces[i].segment->refs++;
	if (disk)
		a->body = body_ref(o->body);
	return true;
}

static void answer_release(struct cache_object *o, struct answer *a)
{
	bool segments = false;
	for (int i = 0; i < a->count; i++)
		segments |= a->pieces[i].segment != NULL;
	if (segments) {
		(void)pthread_mutex_lock(&o->lock);
		for (int i = 0; i < a->count; i++) {
			struct segment *s = a->pieces[i].segment;
			if (!s)
				continue;
			s->served += a->pieces[i].length;
			segment_unref(s);
		}
		(void)pthread_mutex_unlock(&o->lock);
		fetch_grant_budget(o->cache); /* there may be room again */
	}
	a->count = 0;
	a->body = body_unref(a->body);
}

/* Whether parts of blocks may be served without a checksum, as passthrough does. Only for mounts, of which the read-only ones
 * lend: a peer or an upload would store corrupt bytes under a new checksum. */
static bool is_trusted(const struct body *b, const struct cache_read *r)
{
	bool is_for_mount = !r->for_peer && (r->lend || r->stream & CACHE_MOUNT_STREAM);

	return is_for_mount && b->blocks > 1 && atomic_load(&b->sealed) && !atomic_load(&b->unverified);
}

/* Reads a piece from the tier to *@buf, and advances that. The piece is widened to whole blocks if those need verifying. */
static int piece_read(const struct cache_read *read, struct body *b, const struct piece *p, uint8_t **buf,
		      struct iovec *ret)
{
	struct cache_object *o = read->object;
	uint64_t from = p->offset, to = p->offset + p->length, bad = 0;

	CHECK(b);
	if (!is_trusted(b, read) && !body_checked(b, p->offset, p->length)) {
		from = from / SIDECAR_BLOCK_BYTES * SIDECAR_BLOCK_BYTES;
		to = MIN((to + SIDECAR_BLOCK_BYTES - 1) / SIDECAR_BLOCK_BYTES * SIDECAR_BLOCK_BYTES, b->size);
	}
	(void)atomic_fetch_add(&o->cache->counters.reread_bytes, to - from);
	int r = body_read(b, from, *buf, to - from, &bad);
	if (r) {
		object_bad_block(o, b, bad, r);
		return r;
	}
	if (read->pages == CACHE_PAGES_MOVE)
		uncached_drop(b, p->offset, p->length);
	if (read->pages != CACHE_PAGES_KEEP && to - from > p->length)
		object_verify_soon(o, b);
	*ret = (struct iovec){.iov_base = *buf + (p->offset - from), .iov_len = p->length};
	*buf += to - from;
	return 0;
}

static void read_done(struct cache_object *o, struct cache_read *r, const struct iovec *iov, int count,
		      int64_t started_ns)
{
	struct cache *c = o->cache;
	if (r->is_probe) {
		r->done(r, 0, iov, count, NULL);
		return;
	}
	(void)atomic_fetch_add(&c->counters.read_bytes, r->length);
	if (is_for_reader(r)) {
		(void)atomic_fetch_add(&c->datasets[o->dataset].served_bytes, r->length);
		(void)atomic_fetch_add(&o->read_here, r->length);
	}
	if (r->pages == CACHE_PAGES_MOVE)
		(void)atomic_fetch_add(&o->moved, r->length);
	histogram_add(&c->read_latency, clock_mono_ns() - started_ns);
	ledger_served(o, r->length);
	if (!r->prefetch)
		guesses_note_read(o, r->length);
	r->done(r, 0, iov, count, NULL);
}

/* The reader's own buffer, if it offers one and the answer is whole blocks on the tier; else NULL. */
static uint8_t *readers_buffer(struct cache_read *r, const struct answer *a)
{
	bool whole = r->buffer && a->count == 1 && a->body && r->offset % SIDECAR_BLOCK_BYTES == 0 &&
		     (r->length % SIDECAR_BLOCK_BYTES == 0 || read_end(r) == a->body->size);

	return whole ? r->buffer(r) : NULL;
}

static void copy_checksums(struct cache_read *r, const struct body *b)
{
	for (uint64_t i = 0; i < sidecar_blocks(r->length); i++)
		r->checksums[i] = sidecar_crc(b->side, b->size, r->offset / SIDECAR_BLOCK_BYTES + i);
}

/* Borrows a fill buffer while most are free, else returns NULL. It lies in a huge page, which a disk fills far more cheaply. */
static uint8_t *fill_buffer_take(struct cache *c)
{
	struct scheduler *s = c->scheduler;

	(void)pthread_mutex_lock(&s->lock);
	uint8_t *buf = pool_take(&s->pool, s->pool.used_max / 4);
	(void)pthread_mutex_unlock(&s->lock);
	timer_buffers_used(c);
	return buf;
}

static void fill_buffer_give(struct cache *c, uint8_t *buf)
{
	(void)pthread_mutex_lock(&c->scheduler->lock);
	pool_give(&c->scheduler->pool, buf);
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	(void)fetch_resume_buffer_waiters(c);
}

/* Answers a read from the disk, past the page cache. False if that does not apply, or fails. */
static bool serve_uncached(struct cache_object *o, struct cache_read *r, const struct answer *a,
			   int64_t started_ns)
{
	struct cache *c = o->cache;
	struct iovec iov;

	if (r->pages == CACHE_PAGES_KEEP || a->count > 1 || !a->body || !is_trusted(a->body, r))
		return false;
	size_t room = uncached_room(a->body, r->offset, r->length);
	uint8_t *huge = room >= SIDECAR_BLOCK_BYTES && room <= SEGMENT_BYTES ? fill_buffer_take(c) : NULL;
	uint8_t *buf = huge || !room ? huge : scratch_take(c);
	bool is_read = buf && uncached_read(a->body, r->offset, r->length, buf, &iov) == 0;
	if (is_read) {
		(void)atomic_fetch_add(&c->counters.reread_bytes, r->length);
		read_done(o, r, &iov, 1, started_ns);
	}
	if (huge)
		fill_buffer_give(c, huge);
	else if (buf)
		scratch_give(c, buf);
	return is_read;
}

/* Answers a read. False when bytes on the tier turned out to be bad: it is a miss then. -ENOMEM is an answer too. */
static bool answer_serve(struct cache_object *o, struct cache_read *r, struct answer *a, int64_t started_ns)
{
	if (serve_uncached(o, r, a, started_ns)) {
		answer_release(o, a);
		return true;
	}
	struct cache *c = o->cache;
	struct iovec iov[PIECES_MAX];
	struct view views[PIECES_MAX] = {{.map = NULL}};
	uint8_t *own = readers_buffer(r, a), *scratch = a->body && !own ? scratch_take(c) : NULL;
	uint8_t *at = own ? own : scratch;
	if (a->body && !at) {
		answer_release(o, a);
		r->done(r, -EIO, NULL, 0, NULL);
		return true;
	}
	bool good = true,
	     lends = r->lend && !own && r->pages != CACHE_PAGES_MOVE; /* mapped pages cannot be dropped */
	for (int i = 0; good && i < a->count; i++) {
		const struct piece *p = &a->pieces[i];
		if (p->segment)
			iov[i] = (struct iovec){.iov_base =
							p->segment->data + (p->offset - p->segment->offset),
						.iov_len = p->length};
		else if (!lends || view_begin(a->body, p->offset, p->length, &views[i], &iov[i]))
			good = piece_read(r, a->body, p, &at, &iov[i]) == 0;
	}
	if (good && !r->offset && a->count > 0 && !views[0].map)
		weights_note_start(o, iov[0].iov_base, iov[0].iov_len);
	if (good && own)
		copy_checksums(r, a->body);
	if (good)
		read_done(o, r, iov, a->count, started_ns);
	for (int i = 0; i < a->count; i++)
		view_end(&views[i]);
	if (scratch)
		scratch_give(c, scratch);
	answer_release(o, a);
	return good;
}

bool waits_lack(const struct cache_object *o, uint64_t from, uint64_t to)
{
	list_for_each (l, &o->waits) {
		const struct wait *w = LIST_ENTRY(l, struct wait, link);
		if (w->cursor < to && read_end(w->read) > from)
			return true;
	}
	return false;
}

bool readers_lack(const struct cache_object *o, uint64_t from, uint64_t to)
{
	list_for_each (l, &o->waits) {
		const struct wait *w = LIST_ENTRY(l, struct wait, link);
		if (!w->read->for_job && w->cursor < to && read_end(w->read) > from)
			return true;
	}
	return false;
}

bool waits_touch(const struct cache_object *o, uint64_t from, uint64_t to)
{
	list_for_each (l, &o->waits) {
		const struct wait *w = LIST_ENTRY(l, struct wait, link);
		if (w->read->offset < to && read_end(w->read) > from)
			return true;
	}
	return false;
}

static struct wait *wait_free(struct wait *w)
{
	span_end(w->trace, w->status, &w->err);
	(void)cache_put(w->object);
	return mem_free(w);
}

static void wait_park(struct cache_object *o, struct wait *w);

static void wait_reply(struct work_item *job)
{
	struct wait *w = LIST_ENTRY(job, struct wait, job);
	struct cache_object *o = w->object;
	if (w->status) {
		TRACE_SCOPE(span_context(w->trace)); /* the reader logs the error */
		if ((w->status != -EIO && w->status != -EACCES) || !move_read(o, w->read))
			w->read->done(w->read, w->status, NULL, 0, &w->err);
	} else if (!answer_serve(o, w->read, &w->answer, w->started_ns)) {
		struct list launch;
		list_init(&launch);
		(void)cache_ref(o); /* the wait may be answered and freed as soon as the lock is let go */
		(void)pthread_mutex_lock(&o->lock);
		wait_park(o, w);
		fetch_collect(o, &launch);
		(void)pthread_mutex_unlock(&o->lock);
		fetch_launch(&launch);
		(void)cache_put(o);
		return;
	}
	(void)wait_free(w);
}

/* Takes a wait off; its outcome stands in status and answer. Under object.lock. */
static void wait_settle(struct wait *w)
{
	list_remove(&w->link);
	timer_remove(w);
	w->job.run = wait_reply;
	segments_sweep_near(w->object, w->read->offset, read_end(w->read));
	struct cache *c = w->object->cache;
	/* For a small one in memory a wake costs a third of what the reply does. */
	if (!w->status && !w->answer.body && w->object->size <= c->scheduler->small.bytes)
		workqueue_add_soon(scheduler_repliers(c->scheduler), &w->job);
	else
		workqueue_add(scheduler_repliers(c->scheduler), &w->job);
}

/* Moves the cursor over what is here; true when all of it is, and the wait was taken off. */
static bool wait_advance(struct cache_object *o, struct wait *w)
{
	uint64_t end = read_end(w->read);
	struct segment *s;
	if (segment_exact(o, w->read->offset, end))
		w->cursor = end;
	for (uint64_t to; w->cursor < end; w->cursor = to) {
		to = fetch_available(o, w->cursor, &s);
		if (to == w->cursor)
			return false;
	}
	if (!answer_gather(o, w->read, &w->answer)) {
		w->cursor = w->read->offset; /* some of it went again */
		return false;
	}
	w->status = 0;
	wait_settle(w);
	return true;
}

static void wait_park(struct cache_object *o, struct wait *w)
{
	w->cursor = w->read->offset;
	list_push_back(&o->waits, &w->link);
	timer_add(w);
	(void)wait_advance(o, w);
}

void waits_arrived(struct cache_object *o, const struct segment *s)
{
	ASSERT_LOCKED(&o->lock);
	list_for_each_safe (l, next, &o->waits) {
		struct wait *w = LIST_ENTRY(l, struct wait, link);
		if (w->cursor >= s->offset && w->cursor < s->offset + s->filled)
			(void)wait_advance(o, w);
	}
}

void waits_again(struct cache_object *o)
{
	ASSERT_LOCKED(&o->lock);
	list_for_each_safe (l, next, &o->waits) {
		struct wait *w = LIST_ENTRY(l, struct wait, link);
		w->cursor = w->read->offset;
		(void)wait_advance(o, w);
	}
}

static void fail_range(struct cache_object *o, uint64_t from, uint64_t to, bool spares_patient, int status,
		       const struct err *err)
{
	ASSERT_LOCKED(&o->lock);
	list_for_each_safe (l, next, &o->waits) {
		struct wait *w = LIST_ENTRY(l, struct wait, link);
		if (w->cursor >= to || read_end(w->read) <= from || (spares_patient && w->patient_until_ns))
			continue;
		w->status = status;
		w->err = *err;
		wait_settle(w);
	}
}

void waits_fail(struct cache_object *o, uint64_t from, uint64_t to, int status, const struct err *err)
{
	fail_range(o, from, to, false, status, err);
}

void waits_fail_impatient(struct cache_object *o, uint64_t from, uint64_t to, int status,
			  const struct err *err)
{
	fail_range(o, from, to, true, status, err);
}

int64_t waits_patient_until(const struct cache_object *o, uint64_t from, uint64_t to)
{
	int64_t until_ns = 0;

	list_for_each (l, &o->waits) {
		const struct wait *w = LIST_ENTRY(l, struct wait, link);
		if (w->cursor < to && read_end(w->read) > from)
			until_ns = MAX(until_ns, w->patient_until_ns);
	}
	return until_ns;
}

static bool is_patient(const struct cache_read *r)
{
	return r->patient && r->object->outage_ns;
}

static void set_expired(const struct cache_read *r, struct err *err)
{
	const struct cache_object *o = r->object;

	(void)err_set(err, -EIO, "%s: the source did not deliver the bytes within %lld ms", o->key,
		      (long long)((is_patient(r) ? o->outage_ns : o->timeout_ns) / NS_PER_MS));
}

#define EXTENSIONS_MAX 10u /* of one wait, so that every read ends */

/* The timeout is the source's. Time spent on peers, on buffers, on its own limits or without a CPU does not count. Under
 * object.lock. */
static bool wait_extend(struct wait *w, int64_t now_ns)
{
	struct cache_object *o = w->object;
	int64_t since_ns = MAX(w->started_ns, timer_resumed_ns(o->cache, now_ns));
	int64_t limited_ns = o->source ? MIN(source_limited_until_ns(o->source), now_ns) : 0;

	since_ns = MAX(since_ns, limited_ns);
	if (limited_ns <= now_ns - o->timeout_ns && w->extensions++ >= EXTENSIONS_MAX &&
	    now_ns >= w->patient_until_ns)
		return false;
	since_ns = fetch_stalled_since(w, since_ns, now_ns, w->extensions >= EXTENSIONS_MAX / 2);
	int64_t deadline_ns = MAX(since_ns + o->timeout_ns, MIN(now_ns + o->timeout_ns, w->patient_until_ns));
	if (deadline_ns <= now_ns)
		return false;
	timer_remove(w);
	w->read->deadline_ns = deadline_ns;
	timer_add(w);
	return true;
}

void waits_expire(struct cache_object *o, int64_t now_ns)
{
	struct err err;
	(void)pthread_mutex_lock(&o->lock);
	list_for_each_safe (l, next, &o->waits) {
		struct wait *w = LIST_ENTRY(l, struct wait, link);
		if (w->read->deadline_ns > now_ns || wait_extend(w, now_ns))
			continue;
		set_expired(w->read, &err);
		o->expired_patient = is_patient(w->read);
		w->status = -EIO;
		w->err = err;
		wait_settle(w);
		o->expired_ns = now_ns;
		if (o->source)
			source_report_read(o->source, o->key, -ETIMEDOUT, &err);
	}
	/* A fetch that nobody waits for any more must not be joined by the next reader, stuck as it is. */
	if (list_empty(&o->waits) && o->plan)
		plan_calm(o->plan);
	fetch_cancel_unwanted(o);
	(void)pthread_mutex_unlock(&o->lock);
}

/* The kernel repeats a failed read-ahead page by page at once: the reader gets its error after one deadline, not two. */
#define EXPIRED_WINDOW_NS (100 * NS_PER_MS)

static bool just_expired(const struct cache_object *o, int64_t now)
{
	return o->expired_ns && now - o->expired_ns < EXPIRED_WINDOW_NS;
}

/* A peer sends any range at the same cost, so a random read that no tier will keep asks for its own bytes alone. */
static bool wants_exact_range(const struct cache_object *o, const struct cache_read *r)
{
	return object_is_streamed(o) && o->route.remote && !r->until &&
	       r->offset / CACHE_STRIPE_BYTES == (read_end(r) - 1) / CACHE_STRIPE_BYTES &&
	       !plan_in_flight(o->plan, r->offset / SIDECAR_BLOCK_BYTES) &&
	       plan_is_random(o->plan, r->offset, r->stream);
}

static struct wait *wait_new(struct cache_object *o, struct cache_read *r, int64_t started_ns)
{
	struct wait *w = mem_calloc(1, sizeof *w);
	if (!w)
		return NULL;
	list_init(&w->link);
	list_init(&w->timed);
	w->object = cache_ref(o);
	w->read = r;
	w->fetch = wants_exact_range(o, r) ? WAIT_EXACT : WAIT_BLOCKS;
	w->started_ns = started_ns;
	w->patient_until_ns = is_patient(r) ? started_ns + o->outage_ns : 0;
	w->trace = fetch_trace(o, "read", SPAN_INTERNAL, trace_current, r->offset, r->length);
	return w;
}

/* Under object.lock. */
static void tell_plan(struct cache_object *o, const struct cache_read *r, bool wasteful)
{
	plan_in_memory(o->plan, o->bypass || object_is_streamed(o));
	plan_suspend_windows(o->plan, wasteful);
	plan_stop_windows_at(o->plan, o->route.span_stripes * CACHE_STRIPE_BYTES);
	o->read_for_job = r->for_job;
	if (r->until) {
		plan_read_until(o->plan, read_end(r), r->until, r->stream);
		return;
	}
	plan_read(o->plan, r->offset, r->length, r->stream);
	plan_inherit_window(o->plan, &o->cache->datasets[o->dataset].inherited_window);
}

static bool refuses_read(struct cache_object *o, struct cache_read *r)
{
	struct err err;

	if (!object_fails_checksum(o))
		return false;
	rejection_retry(o);
	r->done(r, object_report_checksum(o, &err), NULL, 0, &err);
	return true;
}

static void count_read(struct cache_object *o, const struct cache_read *r, unsigned sizing_flags, bool hit)
{
	struct cache *c = o->cache;

	sampler_record(o, r->offset, r->length, sizing_flags);
	(void)atomic_fetch_add(hit ? &c->counters.hit_bytes : &c->counters.miss_bytes, r->length);
	if (hit && is_for_reader(r))
		(void)atomic_fetch_add(&c->datasets[o->dataset].local_bytes, r->length);
}

/* One try of a read: true when it was answered or parked. */
static bool read_try(struct cache_object *o, struct cache_read *r, int64_t now, bool was_probed)
{
	struct cache *c = o->cache;
	struct answer a;
	struct list launch;
	list_init(&launch);
	if (refuses_read(o, r))
		return true;
	bool failed = false;
	const struct cache_read range = *r; /* once parked, @r may be answered and freed */
	(void)pthread_mutex_lock(&o->lock);
	bool hit = answer_gather(o, r, &a);
	unsigned flags = (is_for_reader(r) ? 0u : SIZING_FOR_PEER) | (o->streamed ? SIZING_STREAMED : 0u);
	bool expired = !hit && just_expired(o, now) && (o->expired_patient || !is_patient(r));
	bool was_here = hit && !(was_probed && !r->offset);
	if (r->is_probe && !hit)
		o->probed_ns = now;
	bool wasteful = (is_for_reader(r) || r->is_probe) && partial_reads_note(o, r, hit || was_probed);
	bool is_filling = !expired && (!hit || !object_is_sealed(o));
	bool runs_library = !was_here && is_for_reader(r) && libraries_note_miss(o, r);
	struct plan *plan = is_filling ? object_plan(o) : NULL;
	if (plan)
		tell_plan(o, r, wasteful);
	bool loads_model = is_for_reader(r) && weights_note_read(o, r, was_here);
	bool reads_header = is_for_reader(r) && weights_note_header(o, r);
	if (is_filling) {
		if (!r->prefetch || workload_current)
			o->workload = workload_claim();
		if (o->workload)
			c->datasets[o->dataset].last_workload = o->workload;
		struct wait *w = plan && !hit ? wait_new(o, r, now) : NULL;
		if (w)
			wait_park(o, w);
		failed = !hit && !w;
		fetch_collect(o, &launch);
		/* Fetches that wait for a buffer may now be wanted by a reader, who gets one sooner. */
		if (w && !list_empty(&o->ops))
			(void)fetch_resume_buffer_waiters(c);
	}
	(void)pthread_mutex_unlock(&o->lock);
	if (!range.is_probe)
		count_read(o, &range, flags, was_here);
	bool answered = !hit || answer_serve(o, r, &a, now);
	fetch_launch(&launch);
	if (is_filling && is_for_reader(&range) && shuffled_rows_note(o, &range, hit))
		prefetcher_report(PREFETCH_ROWS, o);
	if (reads_header)
		prefetcher_report(PREFETCH_NEXT_FILE, o);
	if (loads_model || runs_library)
		prefetcher_report(loads_model ? PREFETCH_MODEL : PREFETCH_LIBRARY, o);
	if (expired || failed) {
		struct err err;
		if (expired)
			set_expired(r, &err);
		else
			(void)err_set(&err, -EIO, "%s: out of memory", o->key);
		r->done(r, -EIO, NULL, 0, &err);
	}
	return answered;
}

void cache_read_start(struct cache_object *o, struct cache_read *r)
{
	CHECK(r->length <= READ_MAX);
	CHECK(r->offset <= o->size && r->length <= o->size - r->offset);
	int64_t now = clock_mono_ns();
	int64_t probed_ns = o->probed_ns && is_for_reader(r) ? atomic_exchange(&o->probed_ns, 0) : 0;
	if (probed_ns && now - probed_ns < PROBE_NS && (!r->offset || !cache_object_cached_bytes(o)))
		now = probed_ns;
	r->object = o;
	r->deadline_ns = now + o->timeout_ns;
	atomic_store(&o->used_ns, clock_wall_ns());
	(void)atomic_fetch_add(&o->cache->counters.reads, !r->is_probe);
	if (r->length == 0) {
		r->done(r, 0, NULL, 0, NULL);
		return;
	}
	(void)cache_ref(o); /* done() may put the caller's last reference */
	while (!read_try(o, r, now, probed_ns != 0))
		; /* each failed try dropped a bad block: the next is a miss */
	(void)cache_put(o);
}

/* Several readers may be taken for one. Under object.lock. */
static bool stream_waits(const struct cache_object *o, uint64_t stream)
{
	list_for_each (l, &o->waits)
		if (LIST_ENTRY(l, struct wait, link)->read->stream == stream)
			return true;
	return false;
}

void cache_read_cancel(struct cache_read *r)
{
	struct cache_object *o = r->object;
	struct wait *found = NULL;
	(void)pthread_mutex_lock(&o->lock);
	list_for_each (l, &o->waits) {
		struct wait *w = LIST_ENTRY(l, struct wait, link);
		if (w->read != r)
			continue;
		found = w;
		list_remove(&w->link);
		timer_remove(w);
		break;
	}
	if (found) {
		if (!stream_waits(o, r->stream))
			plan_gave_up(o->plan, r->offset, r->stream);
		segments_sweep(o);
		fetch_cancel_unwanted(o);
	}
	(void)pthread_mutex_unlock(&o->lock);
	if (!found) {
		move_cancel(o, r);
		return;
	}
	struct err err;
	(void)err_set(&err, -ECANCELED, "%s: the read was cancelled", o->key);
	r->done(r, -ECANCELED, NULL, 0, &err);
	(void)wait_free(found);
}
