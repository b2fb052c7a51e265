#include "cache-node/cache/table/table.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

#include "cache-node/cache/table/admission.h"
#include "cache-node/cache/table/ledger.h"
#include "cache-node/cache/table/state.h"
#include "cache-node/cache/table/stripe.h"
#include "cache-node/cache/table/weights.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define TIMEOUT_DEFAULT (30 * NS_PER_S)
#define USE_NOTED_NS    (600 * NS_PER_S)

int table_init(struct cache *c)
{
	struct object_table *t = mem_calloc(1, sizeof *t);

	if (!t)
		return -ENOMEM;
	c->table = t;
	(void)pthread_mutex_init(&t->lock, NULL);
	(void)pthread_cond_init(&t->evicted, NULL);
	list_init(&t->evicting);
	t->objects_max = c->config.objects_max;
	t->index.count_max = t->objects_max + t->objects_max / 20; /* further objects are not kept */
	return ledger_init(c);
}

void table_done(struct cache *c)
{
	struct object_table *t = c->table;

	if (!t)
		return;
	CHECK(t->live.count == 0);
	ledger_done(c);
	index_done(&t->index);
	(void)mem_free(t->changes.items);
	hash_table_done(&t->live);
	(void)pthread_mutex_destroy(&t->lock);
	(void)pthread_cond_destroy(&t->evicted);
	c->table = mem_free(t);
}

/* As a log notes it. */
struct journal_record table_journal_record(struct cache *c, const struct index_entry *e)
{
	return (struct journal_record){.id = e->id,
				       .bytes = e->bytes,
				       .used_ns = e->used_ns,
				       .owners = share_owners(&c->storage.shares, e->share),
				       .place = e->place,
				       .kind = e->sealed ? JOURNAL_SEALED : JOURNAL_PARTIAL};
}

int cache_live_objects(struct cache *c, struct cache_object ***ret, size_t *ret_count)
{
	struct cache_object **all = NULL;
	size_t n = 0;
	(void)pthread_mutex_lock(&c->table->lock);
	if (c->table->live.count) {
		all = mem_calloc(c->table->live.count, sizeof(struct cache_object *));
		if (all)
			hash_table_for_each (struct cache_object, o, by_key, &c->table->live)
				all[n++] = cache_ref(o);
	}
	bool failed = c->table->live.count && !all;
	(void)pthread_mutex_unlock(&c->table->lock);
	if (failed)
		return -ENOMEM;
	*ret = all;
	*ret_count = n;
	return 0;
}

/* Any source that it was got with is as good as another: the id says so. 0, -ENOMEM. Under object.lock. */
static int add_source(struct cache_object *o, struct source *s)
{
	if (!o->source)
		o->source = s;
	bool known = o->source == s;
	for (size_t i = 0; i < o->spare_count; i++)
		known |= o->spares[i] == s;
	if (known)
		return 0;
	struct source **more = mem_resize(o->spares, o->spare_count + 1, sizeof(struct source *));
	if (!more)
		return -ENOMEM;
	o->spares = more;
	o->spares[o->spare_count++] = s;
	return 0;
}

struct hash256 cache_object_id(const char *trust_domain, const char *key, size_t key_len,
			       const struct validator *validator, uint64_t size)
{
	uint8_t kind = validator->kind, le[8];
	put_le64(le, size);
	const struct hash_part parts[] = {{trust_domain, strlen(trust_domain)},
					  {key, key_len},
					  {&kind, 1},
					  {validator->bytes, validator->len},
					  {le, sizeof le}};
	return hash256_of_parts(parts, LENGTH(parts));
}

struct cache_object *cache_find(struct cache *c, const struct hash256 *id)
{
	ASSERT_LOCKED(&c->table->lock);
	hash_table_for_each_with (struct cache_object, o, by_key, &c->table->live, index_key(id))
		if (hash256_compare(&o->id, id) == 0)
			return o;
	return NULL;
}

void table_evicting_begin(struct cache *c, struct evicting *e, const struct hash256 *id)
{
	ASSERT_LOCKED(&c->table->lock);
	e->id = *id;
	list_push_back(&c->table->evicting, &e->link);
}

void table_evicting_end(struct cache *c, struct evicting *e)
{
	ASSERT_LOCKED(&c->table->lock);
	list_remove(&e->link);
	(void)pthread_cond_broadcast(&c->table->evicted);
}

bool table_is_evicting(struct cache *c, const struct hash256 *id)
{
	ASSERT_LOCKED(&c->table->lock);
	list_for_each (l, &c->table->evicting)
		if (hash256_compare(&LIST_ENTRY(l, struct evicting, link)->id, id) == 0)
			return true;
	return false;
}

struct cache_object *cache_find_settled(struct cache *c, const struct hash256 *id)
{
	while (table_is_evicting(c, id))
		(void)pthread_cond_wait(&c->table->evicted, &c->table->lock);
	return cache_find(c, id);
}

struct cache_object *cache_find_key(struct cache *c, uint64_t key)
{
	ASSERT_LOCKED(&c->table->lock);
	return hash_link_item(hash_table_find(&c->table->live, key, NULL),
			      offsetof(struct cache_object, by_key));
}

struct whereabouts cache_where(struct cache *c, const struct hash256 *id)
{
	struct cache_object *o = cache_find(c, id);
	const struct index_entry *e = o ? NULL : index_find(&c->table->index, id);
	struct whereabouts w = {.live = o};

	if (o) {
		(void)pthread_mutex_lock(&o->lock);
		w.tier = o->body ? o->body->tier : NULL;
		w.place = o->body ? o->body->place : 0;
		(void)pthread_mutex_unlock(&o->lock);
	} else if (e) {
		w.tier = &c->storage.tiers[e->tier];
		w.place = e->place;
	}
	return w;
}

static struct cache_object *object_free(struct cache_object *o)
{
	(void)body_unref(o->body);
	(void)plan_free(o->plan);
	(void)mem_free(o->segment_buckets);
	(void)mem_free(o->spares);
	weights_free(o->weights);
	(void)mem_free(o->key);
	(void)pthread_mutex_destroy(&o->file_lock);
	(void)pthread_mutex_destroy(&o->lock);
	return mem_free(o);
}

void cache_note_tiers(struct cache *c, uint32_t dataset, const uint8_t *tiers)
{
	uint32_t kinds = 0;
	for (size_t i = 0; tiers[i]; i++)
		kinds |= 1u << tiers[i];
	if (atomic_load(&c->datasets[dataset].tier_kinds) != kinds)
		atomic_store(&c->datasets[dataset].tier_kinds, kinds);
}

static struct cache_object *object_new(struct cache *c, const struct cache_object_spec *spec)
{
	struct cache_object *o = mem_calloc(1, sizeof *o);
	if (!o)
		return NULL;
	o->key = mem_strdup(spec->key);
	if (!o->key)
		return mem_free(o);
	o->cache = c;
	o->id = spec->id;
	o->size = spec->size;
	o->base = spec->base;
	o->source_size = MAX(spec->source_size, spec->size);
	o->source = spec->source;
	o->validator = spec->validator;
	o->has_checksum = spec->has_checksum && o->size == o->source_size;
	o->route = spec->route;
	memcpy(o->tiers, spec->tiers, sizeof o->tiers);
	o->dataset = spec->dataset;
	cache_note_tiers(c, o->dataset, o->tiers);
	o->timeout_ns = spec->timeout_ns ? spec->timeout_ns : TIMEOUT_DEFAULT;
	o->outage_ns = spec->outage_ns;
	atomic_init(&o->refs, 1);
	(void)pthread_mutex_init(&o->file_lock, NULL); /* neither can fail without attributes */
	(void)pthread_mutex_init(&o->lock, NULL);
	list_init(&o->segments);
	list_init(&o->segment_bucket);
	atomic_init(&o->queued_tier, OBJECT_NO_TIER);
	list_init(&o->waits);
	list_init(&o->moved_reads);
	list_init(&o->loads);
	list_init(&o->ops);
	list_init(&o->budget_wait);
	list_init(&o->paced);
	return o;
}

/* The live object, with a reference; else NULL, and @fresh is in the table. */
static struct cache_object *find_or_add(struct cache *c, const struct hash256 *id, struct cache_object *fresh)
{
	(void)pthread_mutex_lock(&c->table->lock);
	struct cache_object *o = cache_find_settled(c, id);
	if (o) {
		(void)atomic_fetch_add(&o->refs, 1);
	} else if (fresh) {
		hash_table_add(&c->table->live, &fresh->by_key, index_key(id));
	}
	(void)pthread_mutex_unlock(&c->table->lock);
	return o;
}

int cache_get(struct cache *c, const struct cache_object_spec *spec, struct cache_object **ret)
{
	CHECK(spec->dataset < CACHE_DATASETS_MAX);
	CHECK(spec->size <= SIDECAR_SIZE_MAX);
	struct cache_object *o = find_or_add(c, &spec->id, NULL);
	if (!o) {
		struct cache_object *fresh = object_new(c, spec);
		if (!fresh)
			return -ENOMEM;
		o = find_or_add(c, &spec->id, fresh);
		if (o)
			(void)object_free(fresh);
		else
			o = fresh;
	}
	if (!atomic_load(&o->opened))
		object_lookup(o, spec->reads_all);
	if (!spec->inspects)
		admission_apply(o, spec);
	(void)pthread_mutex_lock(&o->lock);
	o->has_other_readers |= spec->dataset != o->dataset;
	int r = add_source(o, spec->source);
	(void)pthread_mutex_unlock(&o->lock);
	if (r)
		(void)cache_put(o);
	else
		*ret = o;
	return r;
}

/* As cache_peek(). Sets *@tier if the result is not 0. */
static uint64_t peek(struct cache *c, const struct hash256 *id, uint64_t size, const char **tier)
{
	uint64_t bytes = 0;

	(void)pthread_mutex_lock(&c->table->lock);
	struct cache_object *o = cache_find_settled(c, id);
	const struct index_entry *e = o ? NULL : index_find(&c->table->index, id);
	if (o)
		(void)cache_ref(o);
	else if (e && e->sealed)
		bytes = size;
	else if (e)
		bytes = MIN(
			e->bytes - MIN(e->bytes, tier_round(&c->storage.tiers[e->tier], sidecar_bytes(size))),
			size - 1);
	if (bytes)
		*tier = c->storage.tiers[e->tier].name;
	(void)pthread_mutex_unlock(&c->table->lock);
	if (!o)
		return bytes;
	if (!atomic_load(&o->opened))
		object_lookup(o, false);
	bytes = cache_object_cached_bytes(o);
	if (bytes)
		*tier = cache_object_tier(o);
	(void)cache_put(o);
	return bytes;
}

uint64_t cache_peek(struct cache *c, const struct hash256 *id, uint64_t size)
{
	const char *tier;

	return peek(c, id, size, &tier);
}

struct cache_file_usage cache_file_usage(struct cache_object *o)
{
	const struct cache_file_usage whole = {cache_object_state(o), cache_object_cached_bytes(o),
					       cache_object_tier(o)};
	struct cache_file_usage striped = {.tier = ""};

	if (whole.state == CACHE_COMPLETE || o->size <= CACHE_STRIPE_BYTES)
		return whole;
	for (uint64_t i = stripe_count(o->size); i-- > 0;) {
		const struct hash256 id = stripe_id(&o->id, o->size, i);
		striped.bytes += peek(o->cache, &id, stripe_bytes(o->size, i), &striped.tier);
	}
	striped.state = striped.bytes == o->size ? CACHE_COMPLETE : CACHE_PARTIAL;
	return striped.bytes > whole.bytes ? striped : whole;
}

uint64_t cache_file_bytes_held(struct cache_object *o)
{
	/* In this order, a buffer that is written meanwhile is not missed. */
	(void)pthread_mutex_lock(&o->lock);
	uint64_t queued = o->queued_bytes;
	(void)pthread_mutex_unlock(&o->lock);
	uint64_t held = queued + cache_file_usage(o).bytes;

	return MIN(held, o->size);
}

struct cache_object *cache_ref(struct cache_object *o)
{
	int before = atomic_fetch_add(&o->refs, 1);
	CHECK(before > 0);
	return o;
}

/* What a process that starts must know of it. That a sealed object was used is noted once in a while only. */
static void note_put(struct cache_object *o, const struct index_entry *e)
{
	struct cache *c = o->cache;
	struct tier *t = o->body->tier;
	if (e->sealed && e->used_ns / USE_NOTED_NS == o->noted_ns / USE_NOTED_NS &&
	    !atomic_load(&t->noting_all))
		return;
	struct journal_record r = table_journal_record(c, e);
	if (e->sealed) /* that it is there was noted when it was sealed */
		tier_note_late(t, &r);
	else
		tier_note(t, &r);
	if (tier_journal_is_due(t))
		c->hooks->space_needed(c);
}

struct placement_key object_placement(const struct cache_object *o)
{
	if (o->size == o->source_size)
		return (struct placement_key){o->id, 0, (uint32_t)stripe_count(o->size)};
	return (struct placement_key){o->route.file, (uint32_t)(o->base / CACHE_STRIPE_BYTES),
				      o->route.remote != NULL};
}

/* The object's last reference went: what the tiers hold of it goes to the index. Under table.lock. */
static void table_remove(struct cache *c, struct cache_object *o)
{
	ASSERT_LOCKED(&c->table->lock);
	hash_table_remove(&c->table->live, &o->by_key);
	admission_note_reads(o);
	changes_note_put(o);
	if (!o->body)
		return;
	struct index_entry e = {.id = o->id,
				.bytes = MAX(body_charged(o->body), 1),
				.used_ns = atomic_load(&o->used_ns),
				.place = o->body->place,
				.share = o->body->share,
				.tier = (uint16_t)(o->body->tier - c->storage.tiers),
				.sealed = atomic_load(&o->body->sealed),
				.mark = o->body->tier->mark & 3u}; /* noted below if that matters */
	ledger_put(o, o->body->tier, e.bytes);
	if (tier_state(o->body->tier) == TIER_FAILED || index_put(&c->table->index, &e) != 0) {
		changes_note(c, &o->id, o->share);
		ledger_remove(o);
		(void)body_unlink(o->body); /* what cannot be accounted for is not kept */
	} else {
		const struct placement_key key = object_placement(o);
		if (key.count && !e.place)
			index_set_placement(&c->table->index, &o->id, &key);
		note_put(o, &e);
	}
	if (c->table->index.count > c->table->objects_max)
		c->hooks->space_needed(c);
}

struct cache_object *cache_put(struct cache_object *o)
{
	if (!o)
		return NULL;
	int refs = atomic_load(&o->refs);
	while (refs > 1)
		if (atomic_compare_exchange_weak(&o->refs, &refs, refs - 1))
			return NULL;
	struct cache *c = o->cache;
	if (atomic_load(&o->is_discarded))
		(void)!object_drop(o, false, CACHE_CAUSE_ASKED, &(uint64_t){0});
	(void)pthread_mutex_lock(&c->table->lock);
	bool last = atomic_fetch_sub(&o->refs, 1) == 1;
	if (last)
		table_remove(c, o);
	(void)pthread_mutex_unlock(&c->table->lock);
	if (last) {
		CHECK(list_empty(&o->waits) && list_empty(&o->ops));
		CHECK(list_empty(&o->segments));
		(void)object_free(o);
	}
	return NULL;
}
