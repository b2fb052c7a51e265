/*
 * Full segments on their way to a tier: the queue of each writer, the write itself, and what a slow disk does not get.
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/cache/evict/evictor.h"
#include "cache-node/cache/fill/op.h"
#include "cache-node/cache/fill/reservation.h"
#include "cache-node/cache/fill/seal.h"
#include "common/base/lock.h"

#define SLOW_NS              (60 * NS_PER_S) /* for which a disk counts as slow */
#define WAITERS_EXAMINED_MAX 64              /* of those that lack read-ahead budget */
#define SLOW_PART 8 /* of scheduler.late_ns, for which a disk may hold buffers that other disks could use */

void segment_end(struct segment *s, int r)
{
	struct cache_object *o = s->object;
	struct cache *c = o->cache;
	struct body *b = s->body;
	uint64_t length = s->length;
	bool sealed = s->sealed;
	if (b && object_leaves(o, b, r))
		r = -ENOENT;

	(void)pthread_mutex_lock(&o->lock);
	disk_unqueue(o, s->pool->bytes);
	o->queued_bytes -= s->filled;
	if (r) /* a full or slow disk would make them fetch the same bytes again */
		loads_end_speculative(o, r);
	bool postponed =
		!list_empty(&o->loads) && (r == -EBUSY || reservation_lost(o, r)); /* a load has the time */
	bool again = postponed || s->generation != o->generation;
	bool kept = r == 0 && o->body == b;
	s->kept = kept;
	if (kept) /* before the count, so that a walk over recent objects finds it */
		atomic_store(&o->used_ns, clock_wall_ns());
	(void)atomic_fetch_add(&c->datasets[o->dataset].writes, kept);
	o->bypass = r && r != -ENOENT && !postponed; /* ENOENT: evicted while it was filled */
	if (o->bypass || postponed)
		(void)atomic_fetch_add(&c->counters.passed_by_bytes, length);
	if (o->bypass) {
		struct err err;
		(void)err_set(&err, r, "%s: cannot be cached: %s", o->key,
			      r == -EDQUOT ? "the quota of its dataset or namespace is used up"
					   : err_text(r));
		loads_end(o, r, &err);
	}
	segment_unref(s);
	(void)pthread_mutex_unlock(&o->lock);
	if (again) /* what a load had of the former body is wanted once more */
		object_fetch_again(o);

	if (b && r == -ENOSPC)
		atomic_store(&b->tier->pressure, true);
	if (r == -ENOSPC || r == -EDQUOT ||
	    (b && (tier_is_high(b->tier) || share_over(&c->storage.shares, b->share) != SHARE_WITHIN)))
		evictor_wake(c);
	if (b && sealed && b->place) /* never passed through */
		object_sealed(o);
	else if (b && (sealed || body_ripe(b)))
		seal_when_right(o, b, sealed);
	(void)body_unref(b);
	(void)cache_put(o);
}

static void segment_written(struct io_write *w, int result)
{
	struct segment *s = LIST_ENTRY(w, struct segment, io);
	segment_end(s, body_write_end(s->body, w, s->length, s->crcs, result));
}

/* A writer that copies is slower than a good disk, so it would stay behind by its own doing. What is loaded, and so has to be read
 * back before anybody gains by it, is left to the disk in one turn of three, by one writer after the other. */
static bool has_turn_to_copy(const struct writer *w)
{
	return (uint64_t)(clock_mono_ns() / w->disk->cache->scheduler->turn_ns) % (PACK_WRITERS + 1) !=
	       w->number % PACK_WRITERS;
}

static bool should_copy(const struct segment *s, bool is_loaded)
{
	struct writer *w = s->writer;
	bool is_behind = disk_is_behind(w->disk, 1);

	return is_loaded ? is_behind && has_turn_to_copy(w)
			 : backlog_should_copy(&w->backlog, is_behind, s->length, clock_mono_ns());
}

void segment_write_alone(struct segment *s)
{
	struct cache_object *o = s->object;
	(void)pthread_mutex_lock(&o->lock);
	bool stale = s->generation != o->generation, is_loaded = !list_empty(&o->loads);
	bool stays_in_memory = loads_stay_in_memory(o);
	(void)pthread_mutex_unlock(&o->lock);
	const struct body_whole whole = {.bytes = s->data, .crcs = s->crcs};
	int r = stale ? -ENOENT : object_body_to_fill(o, s->length == o->size ? &whole : NULL, &s->body);
	s->sealed = s->body && atomic_load(&s->body->sealed);
	/* A disk that does not keep up is helped by memory. For that the file's direct writes must have ended,
	 * which they never have in a ring that is filled again as each one ends. */
	bool direct = !stays_in_memory && !should_copy(s, is_loaded);
	if (!direct && s->body && atomic_load(&s->body->writing))
		io_drain(s->writer->io);
	if (s->body && !s->sealed)
		r = body_write_begin(s->body, s->offset / SIDECAR_BLOCK_BYTES, s->data, s->length, direct,
				     &s->io);
	if (r || s->sealed) {
		segment_end(s, r);
		return;
	}
	s->io.done = segment_written;
	io_write(s->writer->io, &s->io);
}

static void segment_write(struct work_item *job)
{
	struct segment *s = LIST_ENTRY(job, struct segment, job);
	struct cache *c = s->object->cache;
	(void)pthread_mutex_lock(&c->scheduler->lock);
	list_remove(&s->queued);
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	evictor_wait_restored(c);
	if (!packing_takes(s))
		segment_write_alone(s);
}

void segment_queue(struct segment *s)
{
	struct cache_object *o = s->object;
	struct scheduler *scheduler = o->cache->scheduler;

	if (disk_is_saturated(disk_next(o))) { /* a load fetches it again when the disk has caught up */
		(void)atomic_fetch_add(&o->cache->counters.passed_by_bytes, s->length);
		loads_end_speculative(o, -EBUSY);
		o->bypass = list_empty(&o->loads);
		segment_unref(s);
		return;
	}
	(void)cache_ref(o);
	s->writer = disk_queue(o, s->pool->bytes);
	o->queued_bytes += s->filled;
	s->job.run = segment_write;
	(void)pthread_mutex_lock(&scheduler->lock);
	s->full_ns = clock_mono_ns();
	list_push_back(&scheduler->queued, &s->queued);
	(void)pthread_mutex_unlock(&scheduler->lock);
	io_add(s->writer->io, &s->job);
}

/* Whether @o is bound for a disk other than @d that has next to nothing to write. */
static bool is_for_idle_disk(const struct cache_object *o, const struct disk *d)
{
	const struct disk *its = disk_of(o->cache, atomic_load(&o->queued_tier));

	return its != d && atomic_load(&its->unwritten) < scheduler_buffer_bytes(o->cache->scheduler) / 16;
}

/* Whether such an object waits for a buffer, or for the budget that those waiters hold. Under scheduler.lock. */
static bool starves_another_disk(const struct cache *c, const struct disk *d)
{
	unsigned examined = 0;

	list_for_each (l, &c->scheduler->buffer_wait)
		if (is_for_idle_disk(LIST_ENTRY(l, struct op, buffer_wait)->object, d))
			return true;
	list_for_each (l, &c->scheduler->budget_wait) {
		if (is_for_idle_disk(LIST_ENTRY(l, struct cache_object, budget_wait), d))
			return true;
		if (++examined == WAITERS_EXAMINED_MAX)
			break;
	}
	return false;
}

/* Whether somebody waits for a buffer who is no job. Under scheduler.lock. */
static bool readers_wait_for_buffers(const struct cache *c)
{
	list_for_each (l, &c->scheduler->buffer_wait)
		if (!LIST_ENTRY(l, struct op, buffer_wait)->of_job)
			return true;
	return false;
}

/* Whether the queued @s must give up its buffer. It may mark its disk as slow. Under scheduler.lock. */
static bool is_late(struct cache *c, const struct segment *s, int64_t waited_ns)
{
	struct disk *d = s->writer->disk;

	if (waited_ns >= c->scheduler->late_ns && readers_wait_for_buffers(c))
		return true;
	if (c->scheduler->disk_count == 1 || !starves_another_disk(c, d))
		return false;
	atomic_store(&d->tier->slow_until_ns, clock_mono_ns() + SLOW_NS);
	return disk_is_saturated(d);
}

/* Takes the segment from its writer that has waited longest among the late ones. NULL: there is none. */
static struct segment *take_late(struct cache *c, int64_t now_ns)
{
	LOCK_GUARD(&c->scheduler->lock);
	list_for_each_safe (l, next, &c->scheduler->queued) {
		struct segment *s = LIST_ENTRY(l, struct segment, queued);
		int64_t waited_ns = now_ns - s->full_ns;
		if (list_empty(&c->scheduler->buffer_wait) || waited_ns < c->scheduler->late_ns / SLOW_PART)
			break;
		/* Its writer may get it, or begin with it, at this moment. */
		if (is_late(c, s, waited_ns) && io_take_back(s->writer->io, &s->job)) {
			list_remove(l);
			return s;
		}
	}
	return NULL;
}

void fetch_pass_late(struct cache *c, int64_t now_ns)
{
	for (struct segment *s; (s = take_late(c, now_ns));)
		segment_end(s, -EBUSY);
}
