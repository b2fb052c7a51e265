/*
 * Segments: their life, and those that stay in memory for a reader who comes behind the fetch.
 *
 * Life: made for an op, filled in order, arrived (full: with the writer, or already on the tier), settled (freed). A segment
 * that stands on the tier is of no more use, unless a reader who goes forward will be there soon: then it stays, on
 * scheduler.unread, until it was served whole, the reader is past it, scheduler.unread_max_ns are over, or buffers are short.
 * One that is on no tier would have to be fetched again, so its time runs only while other objects lack room.
 * Without that, a reader slower than its source would read every byte back from the tier and sum it a second time. What is
 * unread counts against the room to read ahead, so a fetch keeps no further before its reader than memory holds.
 */
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/cache/fill/fetch.h"
#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define RENEWALS_MAX    8                    /* extra periods for an unread segment */
#define BUCKETS         256u                 /* for the segments of a large object, by their offsets */
#define SWEPT_WHOLE_MAX 128u                 /* segments, which segments_sweep_near() still all looks at */
#define SWEPT_BEHIND    (UINT64_C(16) << 20) /* bytes before a read in which it looks at more */
#define AWAITED_PART    8                    /* of all buffers, that may hold what nobody reads yet */

/* The list that has the segments of @o which start in the same MiB as @offset. */
static struct list *bucket_of(struct cache_object *o, uint64_t offset)
{
	return o->segment_buckets ? &o->segment_buckets[offset / SEGMENT_BYTES % BUCKETS]
				  : &o->segment_bucket;
}

/* Without memory for the buckets, one list serves. */
static void make_buckets(struct cache_object *o)
{
	if (o->segment_buckets || o->segment_count || o->size <= SWEPT_WHOLE_MAX * SEGMENT_BYTES)
		return;
	o->segment_buckets = mem_calloc(BUCKETS, sizeof *o->segment_buckets);
	for (size_t i = 0; o->segment_buckets && i < BUCKETS; i++)
		list_init(&o->segment_buckets[i]);
}

static struct segment *segment_at(struct cache_object *o, uint64_t offset)
{
	struct list *bucket = bucket_of(o, offset);

	list_for_each (l, bucket) {
		struct segment *s = LIST_ENTRY(l, struct segment, nearby);
		if (!s->exact && offset >= s->offset && offset < s->offset + s->filled)
			return s;
	}
	return NULL;
}

struct segment *segment_exact(struct cache_object *o, uint64_t from, uint64_t to)
{
	struct list *bucket = bucket_of(o, from);

	list_for_each (l, bucket) {
		struct segment *s = LIST_ENTRY(l, struct segment, nearby);
		if (s->exact && from >= s->offset && to <= s->offset + s->filled)
			return s;
	}
	return NULL;
}

uint64_t fetch_available(struct cache_object *o, uint64_t offset, struct segment **ret_segment)
{
	struct segment *s = segment_at(o, offset);
	*ret_segment = s;
	if (s)
		return s->offset + s->filled;
	uint64_t block = offset / SIDECAR_BLOCK_BYTES;
	if (o->body && body_has(o->body, block))
		return MIN((block + 1) * SIDECAR_BLOCK_BYTES, o->size);
	return offset;
}

void segment_sum(struct segment *s, size_t len)
{
	for (size_t at = s->filled, end = at + len, next; at < end; at = next) {
		next = MIN((at / SIDECAR_BLOCK_BYTES + 1) * SIDECAR_BLOCK_BYTES, end);
		uint32_t *crc = &s->crcs[at / SIDECAR_BLOCK_BYTES];
		*crc = crc32c(*crc, s->data + at, next - at);
	}
}

uint64_t segment_blocks(const struct segment *s)
{
	return (s->length + SIDECAR_BLOCK_BYTES - 1) / SIDECAR_BLOCK_BYTES;
}

/* A buffer for a segment of @o, if no more than @bytes_max are out then. Under scheduler.lock. */
static uint8_t *take_buffer(struct cache_object *o, uint64_t bytes_max, struct pool **ret)
{
	struct cache *c = o->cache;
	struct pool *p = o->size > c->scheduler->small.bytes ? &c->scheduler->pool : &c->scheduler->small;
	*ret = p;
	if (pool_bytes_out(&c->scheduler->pool) + pool_bytes_out(&c->scheduler->small) + p->bytes > bytes_max)
		return NULL;
	return pool_take(p, SIZE_MAX);
}

struct segment *segment_new(struct cache_object *o, uint64_t offset, uint32_t length, uint64_t bytes_max,
			    struct list *buffer_wait)
{
	struct cache *c = o->cache;
	struct segment *s = mem_calloc(1, sizeof *s);
	(void)pthread_mutex_lock(&c->scheduler->lock);
	bool first = c->scheduler->pool.used + c->scheduler->pool.warm + c->scheduler->small.used +
			     c->scheduler->small.warm ==
		     0;
	uint8_t *data = s ? take_buffer(o, bytes_max, &s->pool) : NULL;
	list_remove(buffer_wait);
	if (!data) {
		list_push_back(&c->scheduler->buffer_wait, buffer_wait);
		atomic_store(&c->scheduler->buffers_wanted, true);
	}
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	if (first)
		timer_buffers_used(c);
	if (!data)
		return mem_free(s);
	s->data = data;
	s->object = o;
	s->offset = offset;
	s->length = length;
	s->refs = 1;
	s->generation = o->generation;
	list_init(&s->unread);
	list_init(&s->queued);
	list_init(&s->job.link);
	make_buckets(o);
	list_push_back(&o->segments, &s->link);
	list_push_back(bucket_of(o, offset), &s->nearby);
	o->segment_count++;
	return s;
}

/* Takes it off scheduler.unread, where it may not be. Under object.lock and scheduler.lock. */
static void leave_unread(struct segment *s)
{
	if (!s->stays)
		return;
	s->stays = false;
	if (s->early)
		s->object->cache->scheduler->awaited_bytes -= s->pool->bytes;
	s->early = false;
	list_remove(&s->unread);
	fair_give(&s->object->cache->scheduler->fair, fair_party(s->object->dataset, false), s->pool->bytes);
}

static void segment_free(struct segment *s)
{
	struct cache *c = s->object->cache;
	list_remove(&s->link);
	list_remove(&s->nearby);
	s->object->segment_count--;
	(void)pthread_mutex_lock(&c->scheduler->lock);
	bool feed = s->stays && !list_empty(&c->scheduler->budget_wait);
	if (s->stays && s->served >= s->length)
		c->scheduler->consumers_until_ns =
			MAX(c->scheduler->consumers_until_ns, clock_mono_ns() + READERS_NS);
	leave_unread(s);
	pool_give(s->pool, s->data);
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	(void)fetch_resume_buffer_waiters(c);
	if (feed) /* others may have this room now; the timer feeds them, since an object is locked here */
		timer_at(c, clock_mono_ns());
	(void)mem_free(s);
}

/* Whether it is all of an object that somebody is about to read, or the start of a large one. */
static bool is_awaited(const struct segment *s)
{
	const struct cache_object *o = s->object;

	return atomic_load(&o->awaited) &&
	       (o->size > CACHE_STRIPE_BYTES ? s->offset < CACHE_STRIPE_BYTES : s->length == o->size);
}

/* Whether a reader who comes, or goes forward, will want it from memory. */
static bool read_soon(const struct segment *s)
{
	const struct cache_object *o = s->object;
	if (s->generation != o->generation || s->served >= s->length)
		return false;
	return is_awaited(s) ||
	       (atomic_load(&o->openers) > 0 && o->plan &&
		plan_reads_soon(o->plan, s->offset / SIDECAR_BLOCK_BYTES, segment_blocks(s)));
}

void segment_arrived(struct segment *s)
{
	struct cache *c = s->object->cache;
	if (!read_soon(s))
		return;
	(void)pthread_mutex_lock(&c->scheduler->lock);
	bool early = atomic_load(&s->object->openers) == 0;
	if (early && c->scheduler->awaited_bytes + s->pool->bytes >
			     scheduler_buffer_bytes(c->scheduler) / AWAITED_PART) {
		(void)pthread_mutex_unlock(&c->scheduler->lock);
		return; /* who comes reads it from the tier */
	}
	bool first = list_empty(&c->scheduler->unread);
	s->unread_ns = clock_mono_ns();
	s->stays = true;
	s->early = early;
	if (early)
		c->scheduler->awaited_bytes += s->pool->bytes;
	list_push_back(&c->scheduler->unread, &s->unread);
	fair_take(&c->scheduler->fair, fair_party(s->object->dataset, false), s->pool->bytes);
	int64_t end_ns = s->unread_ns + c->scheduler->unread_max_ns;
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	if (first)
		timer_at(c, end_ns);
}

static void segment_settle(struct segment *s)
{
	struct cache_object *o = s->object;
	if (s->refs > 0 || (s->length && !s->kept && waits_touch(o, s->offset, s->offset + s->length)))
		return;
	if (s->stays && read_soon(s) && (s->kept || list_empty(&o->loads)))
		return;
	if (!s->kept && !s->exact && s->length && o->plan) {
		plan_lost(o->plan, s->offset / SIDECAR_BLOCK_BYTES, segment_blocks(s));
		if (!list_empty(&o->loads)) /* they want it from the source again */
			fetch_later(o);
	}
	segment_free(s);
}

void segment_unref(struct segment *s)
{
	CHECK(s->refs > 0);
	s->refs--;
	segment_settle(s);
}

void segments_sweep(struct cache_object *o)
{
	list_for_each_safe (l, next, &o->segments)
		segment_settle(LIST_ENTRY(l, struct segment, link));
}

void segments_sweep_near(struct cache_object *o, uint64_t from, uint64_t to)
{
	if (!o->segment_buckets || o->segment_count <= SWEPT_WHOLE_MAX) {
		segments_sweep(o);
		return;
	}
	for (uint64_t at = from - MIN(from, SWEPT_BEHIND); at < to + SEGMENT_BYTES; at += SEGMENT_BYTES) {
		struct list *bucket = bucket_of(o, at);
		list_for_each_safe (l, next, bucket)
			segment_settle(LIST_ENTRY(l, struct segment, nearby));
	}
}

void cache_await(struct cache_object *o, bool awaited)
{
	atomic_store(&o->awaited, awaited);
	if (awaited)
		return;
	(void)pthread_mutex_lock(&o->lock);
	segments_sweep(o);
	(void)pthread_mutex_unlock(&o->lock);
}

void segments_reclaim(struct cache *c)
{
	(void)pthread_mutex_lock(&c->scheduler->lock);
	bool some = !list_empty(&c->scheduler->unread);
	c->scheduler->reclaim |= some;
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	if (some)
		timer_at(c, clock_mono_ns());
}

/* The object whose segment waits longest, with a reference, if that is since before @before_ns; else NULL and in *next when
 * it will be old. Whoever holds unread segments is open or awaited, so its count is above 0. */
static struct cache_object *oldest_unread(struct cache *c, int64_t before_ns, int64_t *next)
{
	struct cache_object *o = NULL;
	(void)pthread_mutex_lock(&c->scheduler->lock);
	if (!list_empty(&c->scheduler->unread)) {
		struct segment *s = LIST_ENTRY(c->scheduler->unread.next, struct segment, unread);
		if (s->unread_ns <= before_ns)
			o = cache_ref(s->object);
		else
			*next = s->unread_ns + c->scheduler->unread_max_ns;
	}
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	return o;
}

/* Whether another object than @o waits for room to fetch ahead. */
static bool others_lack_room(const struct cache_object *o)
{
	struct scheduler *s = o->cache->scheduler;

	LOCK_GUARD(&s->lock);
	list_for_each (l, &s->budget_wait)
		if (l != &o->budget_wait)
			return true;
	return false;
}

/* Whether @s stays for another period. A slow reader needs several for its window. Under object.lock and scheduler.lock. */
static bool segment_renew(struct segment *s, bool contended)
{
	const struct cache_object *o = s->object;

	if (!s->kept)
		return !contended || s->renewals++ < RENEWALS_MAX;
	bool is_read = clock_wall_ns() - atomic_load(&o->used_ns) < o->cache->scheduler->unread_max_ns;
	return is_read && !contended && list_empty(&o->loads) && s->renewals++ < RENEWALS_MAX;
}

/* Lets go what waits in memory since before @before_ns for readers of @o. */
static void object_expire(struct cache_object *o, int64_t before_ns, int64_t now_ns)
{
	struct cache *c = o->cache;
	bool renew = before_ns < now_ns && atomic_load(&o->openers), contended = others_lack_room(o);
	(void)pthread_mutex_lock(&o->lock);
	list_for_each (l, &o->segments) {
		struct segment *s = LIST_ENTRY(l, struct segment, link);
		if (!s->stays || s->unread_ns > before_ns)
			continue;
		(void)pthread_mutex_lock(&c->scheduler->lock);
		if (renew && segment_renew(s, contended)) {
			s->unread_ns = now_ns;
			list_remove(&s->unread);
			list_push_back(&c->scheduler->unread, &s->unread);
		} else {
			leave_unread(s);
		}
		(void)pthread_mutex_unlock(&c->scheduler->lock);
	}
	segments_sweep(o);
	(void)pthread_mutex_unlock(&o->lock);
}

int64_t segments_expire(struct cache *c, int64_t now_ns)
{
	int64_t next = INT64_MAX;
	(void)pthread_mutex_lock(&c->scheduler->lock);
	int64_t before_ns = c->scheduler->reclaim ? now_ns : now_ns - c->scheduler->unread_max_ns;
	c->scheduler->reclaim = false;
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	for (struct cache_object *o; (o = oldest_unread(c, before_ns, &next));) {
		object_expire(o, before_ns, now_ns);
		(void)cache_put(o);
	}
	return next;
}
