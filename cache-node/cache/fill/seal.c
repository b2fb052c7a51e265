#include "cache-node/cache/fill/seal.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

#include "cache-node/cache/fill/feed.h"
#include "cache-node/cache/fill/fetch.h"
#include "cache-node/cache/fill/rejection.h"
#include "cache-node/cache/fill/turns.h"
#include "cache-node/cache/table/ledger.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/meminfo.h"
#include "common/source/web/checksum.h"

#define INLINE_BYTES (UINT64_C(4) << 20) /* smaller ones are in the page cache */
#define DEFERRED_NS  (30 * NS_PER_S)     /* at most, on a node whose readers never pause */
#define DEFERRED_MAX 64u                 /* files, each of which holds three descriptors */

static bool has_explicit_load(struct cache_object *o)
{
	bool found = false;

	(void)pthread_mutex_lock(&o->lock);
	list_for_each (l, &o->loads)
		found |= !LIST_ENTRY(l, struct load, link)->load->guess;
	(void)pthread_mutex_unlock(&o->lock);
	return found;
}

/* It was sealed, or could not be: tells the loads. */
static void seal_ended(struct cache_object *o, int r)
{
	struct err err = {0};
	if (!r)
		rejection_remove(o);
	if (r && object_fails_checksum(o))
		(void)object_report_checksum(o, &err);
	else if (r)
		(void)err_set(&err, r, "%s: cannot be sealed: %s", o->key, err_text(r));
	else /* first: whose load has ended finds it counted */
		(void)atomic_fetch_add(&o->cache->counters.sealed, 1);
	/* A load counts as a use. That is recorded while the load still protects the object from eviction. */
	if (!r && has_explicit_load(o))
		(void)ledger_touch(o);
	(void)pthread_mutex_lock(&o->lock);
	o->losses = 0;
	loads_end(o, r, &err);
	if (r == 0 && list_empty(&o->ops) && list_empty(&o->waits))
		o->plan = plan_free(o->plan);
	(void)pthread_mutex_unlock(&o->lock);
	if (!r && o->cache->config.sealed)
		o->cache->config.sealed(o->cache->config.ctx, &o->id);
}

void object_sealed(struct cache_object *o)
{
	seal_ended(o, 0);
}

void object_seal(struct cache_object *o, struct body *b)
{
	int r = -EAGAIN;
	(void)pthread_mutex_lock(&o->file_lock);
	if (o->body == b && !atomic_load(&b->sealed))
		r = body_seal(b);
	if (r == 0) {
		object_account(o, b);
		object_charge_users(o); /* who uses it from now on finds it sealed */
	}
	(void)pthread_mutex_unlock(&o->file_lock);
	if (r == -EAGAIN) /* another writer was first, or the body is no longer this object's */
		return;
	if (object_leaves(o, b, r))
		return;
	seal_ended(o, r);
}

/* The file failed its checksums. After several such attempts its loads fail. */
static void object_came_back_wrong(struct cache_object *o)
{
	(void)pthread_mutex_lock(&o->lock);
	bool again = o->losses++ < OBJECT_LOSSES_MAX;
	if (!again && o->plan)
		plan_calm(o->plan);
	(void)pthread_mutex_unlock(&o->lock);
	if (!again)
		seal_ended(o, -EIO);
}

/* One pass over a body. */
struct pass {
	struct turns turns;
	struct list deferred;        /* scheduler.deferred */
	int64_t due_ns;              /* when it leaves that list at the latest */
	struct cache_object *object; /* counted */
	struct body *body;           /* counted; it has body.sealing */
	uint32_t writes;             /* body.writes at the beginning */
	bool keep;                   /* its pages */
	atomic_bool bad;             /* a block was */
	atomic_bool unread;          /* not all was read, and the body is not to blame */
	struct checksum sum;         /* of the blocks so far, with cache_object.has_checksum */
};

static void drop_block(struct pass *p, uint64_t block, int code)
{
	if (!atomic_exchange(&p->bad, true))
		object_came_back_wrong(p->object);
	object_bad_block(p->object, p->body, block, code);
}

/* As body_read_back(). The source verifies a listed checksum only if the file is read in order. */
static int read_and_sum(struct pass *p, uint64_t *next, uint64_t end, bool keep, uint8_t *buf)
{
	struct body *b = p->body;
	int r = !*next && checksum_parse(&p->sum, strchr(p->object->key, '#') + 1) ? checksum_start(&p->sum)
										   : 0;

	while (!r && *next < end) {
		uint64_t len = MIN(SIDECAR_BLOCK_BYTES, b->size - *next * SIDECAR_BLOCK_BYTES);
		r = body_read_back(b, next, *next + 1, keep, buf);
		if (!r)
			checksum_add(&p->sum, buf, len);
	}
	return r;
}

/* Ends the pass's checksum. */
static bool fails_checksum(struct pass *p)
{
	struct err err = {0};
	bool fails = p->object->has_checksum && !p->bad && !p->unread && checksum_check(&p->sum, &err) != 0;

	checksum_done(&p->sum);
	return fails;
}

/* Fetching it again would bring the same bytes. */
static void reject(struct cache_object *o)
{
	struct cache *c = o->cache;
	uint64_t freed;

	log_write(LOG_ERROR, "a file does not have the checksum that its source gives",
		  LOG_STR("key", o->key), NULL);
	rejection_add(o);
	seal_ended(o, -EIO);
	(void)!object_drop(o, true, CACHE_CAUSE_BAD, &freed);
	if (c->config.spoiled)
		c->config.spoiled(c->config.ctx, &o->id);
}

/* Reads from *@next on, up to @end or the first block that fails. */
static int read_blocks(struct pass *p, uint64_t *next, uint64_t end)
{
	struct cache_object *o = p->object;
	struct cache *c = o->cache;
	struct body *b = p->body;
	uint64_t first = *next;
	bool keep = p->keep && (b->size < INLINE_BYTES || atomic_load(&o->moved) < o->size / 2);
	uint8_t *buf = atomic_load(&c->quit) ? NULL : scratch_take(c);

	if (!buf)
		return -ENOMEM;
	int r = o->has_checksum ? read_and_sum(p, next, end, keep, buf)
				: body_read_back(b, next, end, keep, buf);
	scratch_give(c, buf);
	if (keep && atomic_load(&b->past_cache))
		(void)atomic_fetch_add(&c->counters.warmed_bytes, MIN(*next * SIDECAR_BLOCK_BYTES, b->size) -
									  first * SIDECAR_BLOCK_BYTES);
	return r;
}

/* False: the pass is over. */
static bool read_range(struct turns *t, uint64_t first, uint64_t end)
{
	struct pass *p = CONTAINER_OF(t, struct pass, turns);

	for (uint64_t next = first; next < end; next++) {
		int r = read_blocks(p, &next, end);
		if (!r)
			break;
		if (r == -ENOENT || r == -EAGAIN || tier_lacks_means(r)) {
			p->unread = true;
			return false;
		}
		drop_block(p, next, r);
		if ((r != -ERR_CORRUPT && r != -ENODATA) || atomic_load(&p->body->sealed))
			return false;
	}
	return true;
}

/* For good: body_seal() sets the mark for a moment also where it gives way. */
static bool is_sealed(struct cache_object *o, const struct body *b)
{
	(void)pthread_mutex_lock(&o->file_lock);
	bool sealed = atomic_load(&b->sealed);
	(void)pthread_mutex_unlock(&o->file_lock);
	return sealed;
}

/* Whether another pass is due: whoever wrote meanwhile has left that to this one. */
static bool finish(struct pass *p, bool made_sealed)
{
	struct body *b = p->body;

	if (fails_checksum(p)) { /* body.sealing stays set, so that nobody seals it */
		reject(p->object);
		return false;
	}
	atomic_store(&b->sealing, false); /* first: who comes from now on is not counted on this one */
	if (atomic_load(&b->writes) != p->writes)
		return body_ripe(b);
	if (p->bad || (!made_sealed && is_sealed(p->object, b)))
		return false;
	atomic_store(&b->unverified, p->unread);
	if (made_sealed)
		object_sealed(p->object);
	else
		object_seal(p->object, b);
	return false;
}

static void end_pass(struct turns *t)
{
	struct pass *p = CONTAINER_OF(t, struct pass, turns);
	struct cache_object *o = p->object;
	struct cache *c = o->cache;

	if (finish(p, false))
		seal_when_right(o, p->body, false);
	(void)body_unref(p->body);
	(void)mem_free(p);
	(void)cache_put(o);
	(void)atomic_fetch_sub(&c->scheduler->sealing, 1);
}

static void start_pass(struct pass *p)
{
	struct cache_object *o = p->object;

	p->unread = atomic_load(&o->is_split_stripe);
	p->turns = (struct turns){.blocks = p->unread ? 0 : p->body->blocks,
				  .is_ordered = o->has_checksum,
				  .run = read_range,
				  .done = end_pass};
	turns_start(&p->turns, o->cache, p->body);
}

/* The reader of a model that is fed to it has its bytes already. Under object.lock. */
static bool is_awaited_by_load(const struct cache_object *o)
{
	list_for_each (l, &o->loads)
		if (!LIST_ENTRY(l, struct load, link)->load->credit || !feed_is_running(o))
			return true;
	return false;
}

/* False if it must start now: a load waits for it, or readers would get bytes that may fail their checksum. */
static bool defer(struct pass *p)
{
	struct cache_object *o = p->object;
	struct scheduler *s = o->cache->scheduler;

	LOCK_GUARD(&o->lock);
	if (is_awaited_by_load(o) || o->body != p->body || atomic_load(&o->is_split_stripe) ||
	    o->has_checksum)
		return false;
	(void)pthread_mutex_lock(&s->lock);
	bool waits = !s->stopping && s->deferred_count < DEFERRED_MAX;
	if (waits) {
		p->due_ns = clock_mono_ns() + DEFERRED_NS;
		list_push_back(&s->deferred, &p->deferred);
		s->deferred_count++;
		atomic_store(&o->is_seal_deferred, true);
	}
	(void)pthread_mutex_unlock(&s->lock);
	return waits;
}

/* Under scheduler.lock. */
static void start_deferred(struct pass *p)
{
	struct cache *c = p->object->cache;

	list_remove(&p->deferred);
	c->scheduler->deferred_count--;
	atomic_store(&p->object->is_seal_deferred, false);
	start_pass(p);
}

int64_t seal_resume(struct cache *c, int64_t now_ns)
{
	struct scheduler *s = c->scheduler;

	LOCK_GUARD(&s->lock);
	int64_t busy_until_ns = MAX(s->readers_until_ns, s->consumers_until_ns);
	bool is_quiet = list_empty(&s->running[0]) && now_ns >= busy_until_ns;
	list_for_each_safe (l, next, &s->deferred) {
		struct pass *p = LIST_ENTRY(l, struct pass, deferred);
		if (!is_quiet && now_ns < p->due_ns)
			return now_ns < busy_until_ns ? busy_until_ns : now_ns + READERS_NS;
		start_deferred(p);
	}
	return INT64_MAX;
}

void seal_hurry(struct cache_object *o)
{
	struct scheduler *s = o->cache->scheduler;

	if (!atomic_load(&o->is_seal_deferred))
		return;
	LOCK_GUARD(&s->lock);
	list_for_each_safe (l, next, &s->deferred) {
		struct pass *p = LIST_ENTRY(l, struct pass, deferred);
		if (p->object == o)
			start_deferred(p);
	}
}

/* False: there is no memory for that. */
static bool hand_over(const struct pass *pass)
{
	struct pass *p = mem_dup(pass, sizeof *pass);
	struct cache_object *o = pass->object;

	if (!p)
		return false;
	bool is_read = atomic_load(&o->openers) > 0 || atomic_load(&o->served) > 0;
	p->keep = !atomic_load(&p->body->past_cache) || o->size <= meminfo_left(is_read) / 4;
	(void)cache_ref(o);
	(void)body_ref(p->body);
	(void)atomic_fetch_add(&o->cache->scheduler->sealing, 1);
	if (defer(p))
		timer_at(o->cache, clock_mono_ns());
	else
		start_pass(p);
	return true;
}

void seal_when_right(struct cache_object *o, struct body *b, bool made_sealed)
{
	while (!atomic_exchange(&b->sealing, true)) {
		struct pass p = {.object = o, .body = b, .writes = atomic_load(&b->writes), .keep = true};
		if (!made_sealed && is_sealed(o, b)) {
			atomic_store(&b->sealing, false);
			return;
		}
		if (b->size >= INLINE_BYTES && hand_over(&p))
			return;
		(void)read_range(&p.turns, 0, b->blocks);
		if (!finish(&p, made_sealed))
			return;
	}
}
