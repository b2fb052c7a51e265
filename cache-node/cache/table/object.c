/*
 * Objects: from their look-up on the tiers to sealing and dropping.
 *
 * ABSENT (no body) -> PARTIAL (a body) -> COMPLETE (a sealed body); every state -> ABSENT by object_drop() or a bad sealed
 * block. file_lock is held across each of these steps, so that names on the tier change for one reason at a time.
 */
#include "cache-node/cache/table/object.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/cache/table/ledger.h"
#include "cache-node/cache/table/state.h"
#include "cache-node/storage/linger.h"
#include "common/base/bytes.h"
#include "cache-node/storage/pack_cells.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/log.h"
#include "common/base/mem.h"

#define BUSY_BYTES (UINT64_C(64) << 20) /* of backlog, from which new objects prefer another tier */

static struct body_spec body_spec_of(const struct cache_object *o)
{
	struct body_spec s = {.id = o->id,
			      .size = o->size,
			      .validator = o->validator,
			      .key = o->key,
			      .base = o->base,
			      .file_size = o->source_size};
	uint16_t user = atomic_load(&o->users[0]); /* who reads it comes before who looked at it first */
	s.share = cache_share_of(o->cache, user ? user - 1u : o->dataset);
	return s;
}

/* What the tiers hold of it, or nothing, is known now; @known: its entry of the index, NULL without one, which it left when the
 * tier's log had @mark. Under file_lock. */
static void lookup_ends(struct cache_object *o, struct body *b, const struct index_entry *known, uint8_t mark)
{
	struct cache *c = o->cache;
	size_t tier = b ? (size_t)(b->tier - c->storage.tiers) : CACHE_TIERS_MAX;
	bool lost = known && known->tier != tier;
	bool moves = known && b && known->share != b->share;
	(void)pthread_mutex_lock(&c->table->lock);
	if (known) {
		o->listed = (uint16_t)(known->tier + 1);
		o->share = known->share;
		const struct tier *t = &c->storage.tiers[known->tier];
		bool unnoted = lost || moves || atomic_load(&t->noting_all) || t->mark != mark;
		o->noted_ns = unnoted ? 0 : known->used_ns;
		atomic_store(&o->rested_ns, known->used_ns);
	}
	if (known || b)
		atomic_store(&o->used_ns, known ? known->used_ns : b->found_ns);
	o->differs_from_index = lost || moves ||
				(b && (!known || known->sealed != atomic_load(&b->sealed) ||
				       known->bytes != body_charged(b)));
	if (lost || moves)
		ledger_remove(o);
	if (b) {
		o->share = b->share;
		ledger_restore(o, b->tier, body_charged(b)); /* stays where it is if it is known */
	}
	(void)pthread_mutex_lock(&o->lock);
	o->body = b;
	(void)pthread_mutex_unlock(&o->lock);
	(void)pthread_mutex_unlock(&c->table->lock);
	atomic_store(&o->opened, true);
	if (lost) {
		struct cache_departure d = ledger_describe(o, known->tier, known->bytes);
		d.cause = CACHE_CAUSE_BAD;
		ledger_left(c, &d);
	}
}

/* What is partial, and whose dataset is not here any more, or never was known, is counted to who fills it now. */
static void adopt(struct cache *c, struct body *b, const struct body_spec *spec)
{
	if (!atomic_load(&b->sealed) && b->share != spec->share &&
	    share_get(&c->storage.shares, b->share).dataset == CACHE_NO_DATASET)
		body_adopt(b, spec->share);
}

/* Looks for the object on the tiers, once, before anybody uses it. */
void object_lookup(struct cache_object *o, bool reads_all)
{
	struct cache *c = o->cache;
	struct body_spec spec = body_spec_of(o);
	struct index_entry known;
	struct body *b = NULL;
	(void)pthread_mutex_lock(&o->file_lock);
	if (atomic_load(&o->opened)) { /* somebody else did it while we waited for the lock */
		(void)pthread_mutex_unlock(&o->file_lock);
		return;
	}
	(void)pthread_mutex_lock(&c->table->lock);
	bool indexed = index_take(&c->table->index, &o->id, &known);
	uint8_t mark = indexed ? c->storage.tiers[known.tier].mark : 0;
	(void)pthread_mutex_unlock(&c->table->lock);
	/* Where it is known to be; else wherever: the scan did not come by yet. */
	for (size_t i = 0; i < c->storage.tier_count && !b; i++) {
		bool here = indexed && known.tier == i;
		if (indexed ? !here : atomic_load(&c->storage.tiers[i].known))
			continue;
		struct body_spec s = spec;
		tier_trust(&c->storage.tiers[i], s.boot);
		if (here) {
			s.share = known.share;
			s.place = known.place;
			s.prefetch = reads_all;
		}
		(void)!body_open(&c->storage.tiers[i], &s, here ? known.bytes : 0, here && known.sealed, &b);
	}
	if (b)
		adopt(c, b, &spec);
	bool seal = b && o->size && body_full(b) && !atomic_load(&b->sealed) && body_seal(b) == 0;
	lookup_ends(o, b, indexed ? &known : NULL, mark);
	(void)pthread_mutex_unlock(&o->file_lock);
	if (seal && c->config.sealed)
		c->config.sealed(c->config.ctx, &o->id);
}

uint64_t cache_bytes_needed(uint64_t size)
{
	return pack_round(size) + pack_round(sidecar_bytes(size));
}

uint64_t cache_bytes_when_loaded(uint64_t size)
{
	uint32_t cells = pack_cells_bytes(size, 0);

	return cells ? PACK_BLOCK / (PACK_BLOCK / cells) : cache_bytes_needed(size);
}

static bool tier_fits(const struct tier *t, const struct cache_object *o)
{
	return tier_state(t) == TIER_WORKS && tier_object_bytes(t, o->size) <= t->bytes_max;
}

/* Whether it is of @kind and could hold the object; with @now, without making room. */
static bool tier_takes(const struct tier *t, const struct cache_object *o, uint8_t kind, bool now)
{
	return t->kind == kind && tier_fits(t, o) &&
	       (!now || tier_has_room(t, tier_object_bytes(t, o->size)));
}

size_t object_first_tier(const struct cache_object *o)
{
	const struct storage *s = &o->cache->storage;
	uint64_t total = 0;

	/* Each disk gets objects in proportion to its size, or a small one would evict them much sooner. */
	for (size_t i = 0; i < s->tier_count; i++)
		total += s->tiers[i].kind == CACHE_TIER_DISK ? s->tiers[i].config.bytes_max : 0;
	uint64_t at = (uint64_t)((double)total * get_le32(o->id.bytes + 1) / 0x1p32);
	for (size_t i = 0; i < s->tier_count; i++) {
		uint64_t bytes = s->tiers[i].kind == CACHE_TIER_DISK ? s->tiers[i].config.bytes_max : 0;

		if (at < bytes)
			return i;
		at -= bytes;
	}
	return 0;
}

/* Queued buffers count eightfold: they show that the disk is behind now, and the rest only that it will have work. */
static uint64_t tier_backlog(const struct tier *t)
{
	return atomic_load(&t->due) + 8 * atomic_load(&t->unwritten) + (tier_is_slow(t) ? BUSY_BYTES : 0);
}

/* The bytes on the emptiest tier of @kind that has room for @o and is not slow. UINT64_MAX if there is none. */
static uint64_t least_used(const struct cache_object *o, uint8_t kind)
{
	const struct storage *s = &o->cache->storage;
	uint64_t least = UINT64_MAX;

	for (size_t i = 0; i < s->tier_count; i++)
		if (tier_takes(&s->tiers[i], o, kind, true) && !tier_is_slow(&s->tiers[i]))
			least = MIN(least, atomic_load(&s->tiers[i].used));
	return least;
}

size_t object_roomy_tier(const struct cache_object *o, uint8_t kind)
{
	const struct storage *s = &o->cache->storage;
	size_t best = s->tier_count;
	uint64_t least = UINT64_MAX, emptiest = least_used(o, kind);

	for (size_t i = 0; i < s->tier_count && least >= BUSY_BYTES; i++) {
		/* A tier that holds more than others counts as busy, so that later reads use all disks. */
		uint64_t used = atomic_load(&s->tiers[i].used);
		uint64_t backlog = tier_backlog(&s->tiers[i]) + MIN(used - MIN(used, emptiest), BUSY_BYTES);
		if (backlog < least &&
		    tier_takes(&s->tiers[i], o, kind ? kind : (uint8_t)s->tiers[i].kind, true)) {
			best = i;
			least = backlog;
		}
	}
	return best;
}

size_t object_likely_tier(const struct cache_object *o)
{
	const struct storage *s = &o->cache->storage;
	const uint8_t *kinds = object_tier_kinds(o);
	uint16_t reservation = atomic_load(&o->reservation.tier);

	if (o->body)
		return (size_t)(o->body->tier - s->tiers);
	if (reservation || s->tier_count <= 1)
		return reservation ? reservation - 1u : 0;
	for (size_t k = 0; kinds[k]; k++) {
		size_t roomy = object_roomy_tier(o, kinds[k]);
		if (roomy < s->tier_count)
			return roomy;
	}
	for (size_t k = 0; kinds[k]; k++)
		for (size_t n = 0; n < s->tier_count; n++) {
			size_t i = (n + object_first_tier(o)) % s->tier_count;
			if (tier_takes(&s->tiers[i], o, kinds[k], false))
				return i;
		}
	return 0;
}

/* The cache file takes over the reserved space. */
static void reservation_used(struct cache_object *o)
{
	(void)pthread_mutex_lock(&o->lock);
	if (o->reservation.tier) {
		tier_due_less(&o->cache->storage.tiers[o->reservation.tier - 1], o->reservation.due);
		(void)atomic_fetch_sub(&o->cache->storage.tiers[o->reservation.tier - 1].reserved,
				       o->reservation.due);
		o->reservation.due = 0;
	}
	(void)pthread_mutex_unlock(&o->lock);
}

/* A new body in @tier, sealed if @whole has its bytes; with @now only if it has the room, what it expects counted. 0, -errno. */
static int make_body_in(struct cache_object *o, size_t tier, bool now, const struct body_whole *whole,
			struct body **ret)
{
	struct cache *c = o->cache;
	struct tier *t = &c->storage.tiers[tier];
	struct body_spec spec = body_spec_of(o);
	spec.due = whole ? 0 : tier_object_bytes(t, o->size);
	if (!tier_due(t, spec.due, now))
		return -EAGAIN;
	spec.reserved = atomic_load(&o->reservation.tier) == tier + 1;
	if (spec.reserved)
		(void)atomic_fetch_add(&t->reserved, spec.due);
	tier_trust(t, spec.boot);
	int r = whole ? body_create_sealed(t, &spec, whole, ret) : body_create(t, &spec, ret);
	if (r) {
		tier_due_less(t, spec.due);
		if (spec.reserved)
			(void)atomic_fetch_sub(&t->reserved, spec.due);
	}
	if (r == -ENOSPC) {
		atomic_store(&t->pressure, true);
		c->hooks->space_needed(c); /* else it makes room when there is some again */
	}
	return r;
}

const uint8_t *object_tier_kinds(const struct cache_object *o)
{
	static const uint8_t by_default[] = {CACHE_TIER_DISK, 0};
	return o->tiers[0] ? o->tiers : by_default;
}

/* The same in a tier of @kind: with @now in the one that it was queued for or the next with room, else in any that could hold it.
 * 0, -EDQUOT, -ENOSPC. */
static int make_body_of_kind(struct cache_object *o, uint8_t kind, bool now, const struct body_whole *whole,
			     struct body **ret)
{
	struct cache *c = o->cache;
	size_t queued = atomic_load(&o->queued_tier);
	size_t first = !now ? object_first_tier(o) : queued == OBJECT_NO_TIER ? 0 : queued;
	for (size_t n = 0; n < c->storage.tier_count; n++) {
		size_t i = (n + first) % c->storage.tier_count;
		if (!tier_takes(&c->storage.tiers[i], o, kind, now))
			continue;
		int r = make_body_in(o, i, now, whole, ret);
		if (r == 0 || r == -EDQUOT) /* on no other tier either */
			return r;
	}
	return -ENOSPC;
}

/* A new body in the first tier by preference that has room, else in the first that can make some; sealed, if @whole has its
 * bytes. NULL, with *ret: -ENOSPC, -EDQUOT. */
static struct body *make_body(struct cache_object *o, const struct body_whole *whole, int *ret)
{
	const uint8_t *kinds = object_tier_kinds(o);
	uint16_t reservation = atomic_load(&o->reservation.tier);
	struct body *b = NULL;
	*ret = -EDQUOT;
	if (!share_fits(&o->cache->storage.shares, body_spec_of(o).share, cache_bytes_needed(o->size)))
		return NULL;
	if (reservation && make_body_in(o, reservation - 1u, false, whole, &b) == 0) {
		reservation_used(o);
		return b;
	}
	*ret = -ENOSPC;
	for (int now = 1; now >= 0; now--)
		for (size_t i = 0; kinds[i] && *ret == -ENOSPC; i++)
			*ret = make_body_of_kind(o, kinds[i], now, whole, &b);
	for (uint8_t kind = 1; kind <= CACHE_TIER_KINDS && *ret == -ENOSPC; kind++)
		if (!strchr((const char *)kinds, kind))
			*ret = make_body_of_kind(o, kind, false, whole, &b);
	return *ret ? NULL : b;
}

/* Takes the body off and unlinks it. Under file_lock; object.lock is held on entry and let go. */
static uint64_t drop_body_unlock(struct cache_object *o, enum cache_cause cause)
{
	ASSERT_LOCKED(&o->lock);
	struct cache *c = o->cache;
	struct body *b = o->body;
	o->body = NULL;
	o->generation++;
	c->hooks->file_dropped(o);
	(void)pthread_mutex_unlock(&o->lock);
	if (!b)
		return 0;
	(void)pthread_mutex_lock(&c->table->lock);
	ledger_remove(o);
	(void)pthread_mutex_unlock(&c->table->lock);
	uint64_t freed = body_unlink(b);
	struct cache_departure d = ledger_describe(o, (size_t)(b->tier - c->storage.tiers), freed);
	d.cause = cause;
	ledger_left(c, &d);
	(void)body_unref(b);
	if (linger_is_any(&c->storage.tiers[d.tier]))
		c->hooks->space_needed(c); /* it looks when that ends */
	return freed;
}

void object_account(struct cache_object *o, struct body *b)
{
	(void)pthread_mutex_lock(&o->cache->table->lock);
	o->share = b->share;
	ledger_put(o, b->tier, body_charged(b));
	(void)pthread_mutex_unlock(&o->cache->table->lock);
}

/* Gives @o its first body, which may be sealed already. The eviction policy learns of it in the same step: otherwise a load that
 * finds it sealed could record its use before the policy knows the object, and the use would be lost. Under file_lock. */
static void attach_body(struct cache_object *o, struct body *b)
{
	(void)pthread_mutex_lock(&o->cache->table->lock);
	o->share = b->share;
	ledger_put(o, b->tier, body_charged(b));
	(void)pthread_mutex_lock(&o->lock);
	o->body = body_ref(b);
	(void)pthread_mutex_unlock(&o->lock);
	(void)pthread_mutex_unlock(&o->cache->table->lock);
	object_charge_users(o);
}

/* A doubt is over in a moment, and must cost no file that is half there. */
static bool takes_no_more(const struct tier *t)
{
	enum tier_state state = tier_state(t);
	return state != TIER_WORKS && state != TIER_DOUBTED;
}

int object_body_to_fill(struct cache_object *o, const struct body_whole *whole, struct body **ret)
{
	struct body *b = NULL;
	int r = -ENOSPC;
	bool doubted = storage_is_suspect(
		&o->cache->storage); /* before: a doubt that this one casts is its own failure */
	(void)pthread_mutex_lock(&o->file_lock);
	if (o->body && !atomic_load(&o->body->sealed) && takes_no_more(o->body->tier)) {
		(void)pthread_mutex_lock(&o->lock);
		(void)drop_body_unlock(o, CACHE_CAUSE_DEVICE);
	}
	if (!o->body) { /* only changed under file_lock, too */
		b = make_body(o, whole, &r);
		if (b)
			attach_body(o, b);
	} else if (!atomic_load(&o->body->sealed)) {
		b = body_ref(o->body);
		object_account(o, b);
	} else {
		r = -ENOENT; /* sealed meanwhile: nobody needs these bytes */
	}
	(void)pthread_mutex_unlock(&o->file_lock);
	*ret = b;
	return b ? 0 : r == -ENOSPC && doubted ? -EBUSY : r;
}

bool object_reserve(struct cache_object *o, struct body_spec *ret, struct tier **ret_tier)
{
	struct cache *c = o->cache;
	if (!atomic_load(&o->packs) || o->size == 0 || o->size > PACK_OBJECT_MAX ||
	    object_tier_kinds(o)[0] != CACHE_TIER_DISK)
		return false;
	(void)pthread_mutex_lock(&o->lock);
	bool has_files = o->body != NULL;
	(void)pthread_mutex_unlock(&o->lock);
	struct body_spec spec = body_spec_of(o);
	uint64_t bytes = body_record_bytes(&spec);
	size_t tier = atomic_load(&o->queued_tier);
	if (has_files || tier >= c->storage.tier_count || !share_fits(&c->storage.shares, spec.share, bytes))
		return false;
	struct tier *t = &c->storage.tiers[tier];
	bool is_reserved = atomic_load(&o->reservation.tier) == tier + 1;
	if (!tier_takes(t, o, CACHE_TIER_DISK, !is_reserved) || atomic_load(&t->without_packs) ||
	    tier_take(t, spec.share, bytes) != 0)
		return false;
	tier_trust(t, spec.boot);
	*ret = spec;
	*ret_tier = t;
	return true;
}

int object_take_record(struct cache_object *o, struct tier *t, const struct body_spec *spec,
		       const uint8_t record[PACK_BLOCK], uint32_t generation, struct body **ret)
{
	int r = -ENOENT;
	(void)pthread_mutex_lock(&o->file_lock);
	(void)pthread_mutex_lock(&o->lock);
	bool wanted = !o->body && o->generation == generation;
	(void)pthread_mutex_unlock(&o->lock);
	/* A tier that failed meanwhile has forgotten its objects, and did not know of this one. */
	enum tier_state state = tier_state(t);
	wanted = wanted && (state == TIER_WORKS || state == TIER_DOUBTED) &&
		 pack_is_own(t, pack_number(spec->place));
	if (wanted) /* the body only changes under file_lock */
		r = body_new_packed(t, spec, record, ret);
	if (r == 0)
		attach_body(o, *ret);
	(void)pthread_mutex_unlock(&o->file_lock);
	if (r) {
		pack_release(t, spec->place, body_record_bytes(spec));
		tier_give(t, spec->share, body_record_bytes(spec));
	}
	return r;
}

bool object_is_sealed(const struct cache_object *o)
{
	return o->body && atomic_load(&o->body->sealed);
}

struct plan *object_plan(struct cache_object *o)
{
	ASSERT_LOCKED(&o->lock);
	if (o->plan || o->size == 0 || plan_new(o->size, SIDECAR_BLOCK_BYTES, &o->plan) != 0)
		return o->plan;
	for (uint64_t b = 0; o->body && b < o->body->blocks; b++)
		if (body_has(o->body, b))
			plan_here(o->plan, b, 1);
	return o->plan;
}

void object_lose(struct cache_object *o, const struct tier *t)
{
	struct cache *c = o->cache;
	bool sealed = false;
	(void)pthread_mutex_lock(&o->file_lock);
	(void)pthread_mutex_lock(&o->lock);
	if (o->body && o->body->tier == t) {
		sealed = atomic_load(&o->body->sealed);
		(void)drop_body_unlock(o, CACHE_CAUSE_DEVICE);
	} else {
		(void)pthread_mutex_unlock(&o->lock);
	}
	(void)pthread_mutex_unlock(&o->file_lock);
	c->hooks->refetch(o); /* for loads */
	if (sealed && c->config.spoiled)
		c->config.spoiled(c->config.ctx, &o->id);
}

void object_drop_strays(struct cache_object *o, struct tier *t)
{
	object_lookup(o, false); /* who made it live may not have come to that */
	(void)pthread_mutex_lock(&o->file_lock);
	if (!o->body || o->body->tier != t)
		tier_unlink(t, &o->id);
	else if (o->body->place)
		tier_unlink_files(t, &o->id);
	(void)pthread_mutex_unlock(&o->file_lock);
}

/* The body that the copy on @to is now; NULL: it is not used after all. Under file_lock. */
static struct body *open_copy(struct cache_object *o, struct tier *to, uint16_t share, uint64_t charged)
{
	struct body_spec spec = body_spec_of(o);
	struct body *b = NULL;
	if (!tier_take_copy(to, &o->id, share, charged, atomic_load(&o->used_ns)))
		return NULL;
	tier_trust(to, spec.boot);
	spec.share = share;
	(void)!body_open(to, &spec, charged, true, &b); /* else it gave all back */
	return b;
}

bool object_move(struct cache_object *o, const struct tier *from, struct tier *to, uint16_t share,
		 uint64_t charged)
{
	struct cache *c = o->cache;
	struct body *b = NULL;
	(void)pthread_mutex_lock(&o->file_lock);
	struct body *old = o->body; /* only changed under file_lock */
	if (old && old->tier == from && old->share == share && atomic_load(&old->sealed))
		b = open_copy(o, to, share, charged);
	else
		tier_drop_copy(to, &o->id, share, charged);
	(void)pthread_mutex_lock(&c->table->lock);
	if (b) {
		ledger_put(o, to, charged);
		o->noted_ns = 0;
		(void)pthread_mutex_lock(&o->lock);
		o->body = b;
		(void)pthread_mutex_unlock(&o->lock);
	}
	(void)pthread_mutex_unlock(&c->table->lock);
	if (b) {
		(void)body_unlink(old);
		(void)body_unref(old);
	}
	(void)pthread_mutex_unlock(&o->file_lock);
	if (b && atomic_load(&o->openers) && c->config.spoiled)
		c->config.spoiled(c->config.ctx, &o->id); /* who opens it from now on gets the copy */
	return b != NULL;
}

bool object_leaves(struct cache_object *o, const struct body *b, int code)
{
	if (!tier_blames(code))
		return false;
	(void)pthread_mutex_lock(&o->lock);
	bool left = o->body != b; /* by another write that was on its way: that is one loss */
	bool again = !left && o->losses < OBJECT_LOSSES_MAX;
	o->losses = (uint8_t)(o->losses + again);
	(void)pthread_mutex_unlock(&o->lock);
	if (again)
		object_lose(o, b->tier);
	return left || again;
}

static bool is_its_body(struct cache_object *o, const struct body *b)
{
	(void)pthread_mutex_lock(&o->lock);
	bool is = o->body == b;
	(void)pthread_mutex_unlock(&o->lock);
	return is;
}

void object_bad_block(struct cache_object *o, struct body *b, uint64_t block, int code)
{
	struct cache *c = o->cache;
	bool spoiled = false;
	bool left = code == -ENOENT && !is_its_body(o, b); /* while it was read */
	if (!tier_blames(code) && !left) {                 /* else it is told once of all */
		(void)atomic_fetch_add(&c->counters.corrupt_blocks, 1);
		log_write(LOG_WARN, "a cached block is unreadable and will be fetched again",
			  LOG_STR("key", o->key), LOG_STR("tier", b->tier->name), LOG_INT("block", block),
			  LOG_STR("error", err_text(code)), NULL);
	}
	(void)pthread_mutex_lock(&o->file_lock);
	(void)pthread_mutex_lock(&o->lock);
	if (o->body != b) {
		(void)pthread_mutex_unlock(&o->lock);
	} else if (atomic_load(&b->sealed)) {
		spoiled = true;
		(void)drop_body_unlock(o, CACHE_CAUSE_BAD);
	} else {
		if (o->plan && !body_has(b, block) && !plan_in_flight(o->plan, block))
			plan_lost(o->plan, block, 1);
		(void)pthread_mutex_unlock(&o->lock);
	}
	(void)pthread_mutex_unlock(&o->file_lock);
	c->hooks->refetch(o); /* a load wants the block back */
	if (spoiled && c->config.spoiled)
		c->config.spoiled(c->config.ctx, &o->id);
}

int object_drop(struct cache_object *o, bool force, enum cache_cause cause, uint64_t *ret_freed)
{
	(void)pthread_mutex_lock(&o->file_lock);
	(void)pthread_mutex_lock(&o->lock);
	bool busy = atomic_load(&o->openers) || !list_empty(&o->ops) || !list_empty(&o->waits) ||
		    !list_empty(&o->loads);
	if (!force && busy) {
		(void)pthread_mutex_unlock(&o->lock);
		(void)pthread_mutex_unlock(&o->file_lock);
		return -EBUSY;
	}
	*ret_freed = drop_body_unlock(o, cause);
	(void)pthread_mutex_unlock(&o->file_lock);
	return 0;
}

enum cache_state cache_object_state(struct cache_object *o)
{
	(void)pthread_mutex_lock(&o->lock);
	enum cache_state state = CACHE_ABSENT;
	if (o->size == 0 || object_is_sealed(o))
		state = CACHE_COMPLETE;
	else if (!list_empty(&o->segments) || (o->body && atomic_load(&o->body->have)))
		state = CACHE_PARTIAL;
	(void)pthread_mutex_unlock(&o->lock);
	return state;
}

const struct hash256 *cache_object_hash(const struct cache_object *o)
{
	return &o->id;
}

uint64_t object_charged(struct cache_object *o)
{
	(void)pthread_mutex_lock(&o->lock);
	uint64_t bytes = o->body ? body_charged(o->body) : 0;
	(void)pthread_mutex_unlock(&o->lock);
	return bytes;
}

uint64_t cache_object_cached_bytes(struct cache_object *o)
{
	(void)pthread_mutex_lock(&o->lock);
	uint64_t bytes = o->body ? MIN(atomic_load(&o->body->have) * SIDECAR_BLOCK_BYTES, o->size) : 0;
	/* The last block may be short. */
	if (o->body && o->size % SIDECAR_BLOCK_BYTES && bytes < o->size &&
	    body_has(o->body, o->body->blocks - 1))
		bytes -= SIDECAR_BLOCK_BYTES - o->size % SIDECAR_BLOCK_BYTES;
	(void)pthread_mutex_unlock(&o->lock);
	return bytes;
}

bool cache_has_range(struct cache_object *o, uint64_t offset, uint64_t length)
{
	LOCK_GUARD(&o->lock);
	bool has = o->body != NULL;
	for (uint64_t b = offset / SIDECAR_BLOCK_BYTES; has && b < sidecar_blocks(offset + length); b++)
		has = body_has(o->body, b);
	return has;
}

const char *cache_object_tier(struct cache_object *o)
{
	(void)pthread_mutex_lock(&o->lock);
	const char *name = o->body ? o->body->tier->name : "";
	(void)pthread_mutex_unlock(&o->lock);
	return name;
}

void cache_share_files(struct cache_object *o)
{
	atomic_store(&o->packs, true);
}
