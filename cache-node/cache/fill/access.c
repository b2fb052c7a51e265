/*
 * Opening, closing and evicting an object, and handing out its file for passthrough.
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/cache/evict/mover.h"
#include "cache-node/cache/fill/fetch.h"
#include "cache-node/cache/fill/seal.h"
#include "cache-node/cache/fill/turns.h"
#include "cache-node/cache/table/guesses.h"
#include "cache-node/cache/table/ledger.h"
#include "cache-node/cache/table/sampler.h"
#include "cache-node/storage/uncached.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/source/connections.h"

#define VERIFY_INLINE (UINT64_C(16) << 20) /* larger objects are verified in the background */

/* Verifies blocks of a body sealed in another boot; a bad one is dropped. */
static int verify(struct cache_object *o, struct body *b, uint64_t first, uint64_t end)
{
	uint8_t *buf = scratch_take(o->cache);
	if (!buf)
		return -ENOMEM;
	int r = body_verify(b, first, end, buf);
	scratch_give(o->cache, buf);
	if (r && !tier_lacks_means(r)) {
		object_bad_block(o, b, 0, r);
		return -EAGAIN;
	}
	return r;
}

struct verification {
	struct turns turns;
	struct cache_object *object; /* counted, as is the body */
	struct body *body;
	atomic_bool has_failed;
};

static bool verify_range(struct turns *t, uint64_t first, uint64_t end)
{
	struct verification *v = CONTAINER_OF(t, struct verification, turns);
	struct cache_object *o = v->object;

	if (atomic_load(&o->cache->quit) || verify(o, v->body, first, end) != 0)
		v->has_failed = true;
	if (atomic_load(&o->moved))
		uncached_drop(v->body, first * SIDECAR_BLOCK_BYTES, (end - first) * SIDECAR_BLOCK_BYTES);
	return !v->has_failed;
}

/* The last block makes the body trusted, so it comes after all others. */
static void end_verification(struct turns *t)
{
	struct verification *v = CONTAINER_OF(t, struct verification, turns);
	struct cache_object *o = v->object;
	struct cache *c = o->cache;
	bool is_right = !v->has_failed && verify_range(t, t->blocks, v->body->blocks);

	(void)pthread_mutex_lock(&o->lock);
	o->is_verifying = false;
	(void)pthread_mutex_unlock(&o->lock);
	if (is_right && c->config.sealed)
		c->config.sealed(c->config.ctx, &o->id);
	(void)body_unref(v->body);
	(void)mem_free(v);
	(void)cache_put(o);
	(void)atomic_fetch_sub(&c->scheduler->sealing, 1);
}

/* -EAGAIN: large objects are verified behind the caller's back, who reads by blocks meanwhile. */
static int verify_later(struct cache_object *o, struct body *b)
{
	(void)pthread_mutex_lock(&o->lock);
	struct verification *v = o->is_verifying ? NULL : mem_calloc(1, sizeof *v);
	o->is_verifying |= v != NULL;
	(void)pthread_mutex_unlock(&o->lock);
	if (v) {
		v->turns = (struct turns){
			.blocks = b->blocks - 1, .run = verify_range, .done = end_verification};
		v->object = cache_ref(o);
		v->body = body_ref(b);
		(void)atomic_fetch_add(&o->cache->scheduler->sealing, 1);
		turns_start(&v->turns, o->cache, b);
	}
	return -EAGAIN;
}

void object_verify_soon(struct cache_object *o, struct body *b)
{
	if (b->blocks > 1 && atomic_load(&b->sealed) && atomic_load(&b->unverified))
		(void)verify_later(o, b);
}

/* An empty object needs a real file, too: the mounter takes only files of a tier. */
static void make_empty(struct cache_object *o)
{
	struct body *b;
	if (object_body_to_fill(o, NULL, &b) == 0)
		object_seal(o, b);
	(void)body_unref(b);
}

int cache_object_file(struct cache_object *o)
{
	atomic_store(&o->used_ns, clock_wall_ns());
	if (o->size == 0)
		make_empty(o);
	(void)pthread_mutex_lock(&o->lock);
	CLEANUP(body_unref) struct body *b = object_is_sealed(o) ? body_ref(o->body) : NULL;
	(void)pthread_mutex_unlock(&o->lock);
	if (!b)
		return -EAGAIN;
	if (atomic_load(&b->unverified)) {
		int r = o->size > VERIFY_INLINE ? verify_later(o, b) : verify(o, b, 0, b->blocks);
		if (r)
			return r;
	}
	(void)pthread_mutex_lock(&o->file_lock); /* sealing puts the mark before the name */
	int fd = body_file(b);
	(void)pthread_mutex_unlock(&o->file_lock);
	return fd == -ENOENT || tier_blames(fd) ? -EAGAIN : fd; /* reads by blocks find out what is left */
}

void cache_count_direct_read(struct cache_object *o, uint64_t offset, uint64_t bytes)
{
	sampler_record(o, offset, bytes, 0);
	guesses_note_read(o, bytes);
	(void)atomic_fetch_add(&o->read_here, bytes);
	(void)atomic_fetch_add(&o->cache->datasets[o->dataset].direct_bytes, bytes);
	(void)atomic_fetch_add(&o->cache->datasets[o->dataset].local_bytes, bytes);
}

void cache_open(struct cache_object *o)
{
	bool first = atomic_fetch_add(&o->openers, 1) == 0;
	atomic_store(&o->used_ns, clock_wall_ns());
	atomic_store(&o->guessed, false);
	seal_hurry(o);
	uint32_t uses = ledger_touch(o);
	if (first)
		mover_offer(o, uses, atomic_load(&o->rested_ns));
}

void cache_hold(struct cache_object *o)
{
	(void)atomic_fetch_add(&o->openers, 1);
	atomic_store(&o->used_ns, clock_wall_ns());
	if (!object_charged(o))
		atomic_store(&o->guessed, true);
}

bool cache_open_range(struct cache_object *o, uint64_t offset, uint64_t length)
{
	bool first = atomic_fetch_add(&o->openers, 1) == 0, cached = cache_has_range(o, offset, length);
	bool ends_pass = offset + length == o->size;

	atomic_store(&o->used_ns, clock_wall_ns());
	if (ends_pass)
		atomic_store(&o->guessed, false);
	if (cached && !ends_pass)
		ledger_touch_part(o);
	uint32_t uses = cached && ends_pass ? ledger_touch(o) : 0;
	if (first && uses)
		mover_offer(o, uses, atomic_load(&o->rested_ns));
	return cached;
}

void cache_close(struct cache_object *o)
{
	int before = atomic_fetch_sub(&o->openers, 1);
	CHECK(before > 0);
	int64_t now = clock_wall_ns();
	atomic_store(&o->used_ns, now);
	if (before > 1)
		return;
	atomic_store(&o->rested_ns, now);
	(void)pthread_mutex_lock(&o->lock);
	if (o->plan)
		plan_left(o->plan); /* spans in flight end by themselves */
	if (o->plan && plan_wants_rest(o->plan))
		fetch_later(o);
	segments_sweep(o);
	(void)pthread_mutex_unlock(&o->lock);
	ledger_release(o);
}

int cache_evict(struct cache_object *o, bool force, uint64_t *ret_freed)
{
	struct err err;
	uint64_t freed = 0;
	if (!force && atomic_load(&o->openers) && o->cache->config.wanted)
		o->cache->config.wanted(o->cache->config.ctx, &o->id);
	if (!force && atomic_load(&o->openers))
		return -EBUSY;
	(void)err_set(&err, -ECANCELED, "%s: it was evicted", o->key);
	(void)pthread_mutex_lock(&o->lock);
	loads_end(o, -ECANCELED, &err);
	if (o->plan) {
		plan_calm(o->plan);
		fetch_cancel_unwanted(o);
	}
	(void)pthread_mutex_unlock(&o->lock);
	int r = object_drop(o, true, CACHE_CAUSE_ASKED, &freed);
	if (r == 0)
		*ret_freed = freed;
	return r;
}

uint32_t cache_object_connections(struct cache_object *o)
{
	LOCK_GUARD(&o->lock);
	return o->source ? source_connections(o->source) : 0;
}
